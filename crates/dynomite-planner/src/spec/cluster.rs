//! Validates a `DynomiteCluster`, and resolves its defaults and annotations into a [`Cluster`].

use std::collections::BTreeMap;
use std::fmt;

use dynomite_api::Token;
use dynomite_api::annotations::{
    ANNOTATION_ACCEPT_LOSS, ANNOTATION_ACCEPT_MISSED_WRITES, ANNOTATION_AUTOSCALER,
    ANNOTATION_BACKUP, ANNOTATION_CATALOG, ANNOTATION_CHECK_SIZE, ANNOTATION_MAINTENANCE_UNTIL,
    ANNOTATION_NO_LEADERS_IN, ANNOTATION_RESTARTED_AT, ANNOTATION_RESTORE, ANNOTATION_SKIP_CHECKS,
    ANNOTATION_UPDATE_IMAGES, FINALIZER,
};
use dynomite_api::contract::{
    ClusterRef, ConsistencyLevel, DatacenterId, EngineSettings, HealthSettings, HomeRole,
    NodePhase, Peer, Persistence, ReadWriteConsistency, StoreSettings,
};
use dynomite_api::crd::{
    AccessStatus, Afterwards, Durability, DynomiteCluster, DynomiteClusterSpec,
    DynomiteClusterStatus, EffectiveStatus, HomeSpec, HomeStatus, RackSpec, RefreshStatus,
    ResolvedAccess, RestoreWindow, RingFacts, StorageMedium, StorageSpec,
};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;
use kube::ResourceExt;
use serde::Serialize;

use super::checks::{
    self, check_consistency, check_racks, check_refresh, declared_tokens, identity,
};
use super::datacenters::{self, Remote, seeds};
use super::pod_extension::PodExtension;
use super::settings::{self, InvalidSetting, share, store_settings};
use crate::helpers::{digest, kubectl, quantity};

/// Defaults that come from the operator's installation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defaults {
    /// The operator's own image, which is also the sidecar's.
    pub sidecar_image: String,
    /// The engine's image where `spec.dynomite.image` is absent.
    pub engine_image: String,
    /// The `imagePullPolicy` of the sidecar and engine images; `None` leaves it to the API server's
    /// default.
    pub image_pull_policy: Option<String>,
    /// Whether the API server accepts `trafficDistribution: PreferSameZone` in a Service. Before
    /// Kubernetes 1.34, that value was called `PreferClose`.
    pub knows_same_zone: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    pub id: ClusterRef,
    pub generation: i64,
    pub created: Option<Timestamp>,
    pub deleting: bool,
    pub has_finalizer: bool,
    /// The value of `kubectl.kubernetes.io/restartedAt`, if set.
    pub restarted_at: Option<String>,
    /// The operator image that an administrator has approved for this ring's pods, by annotation.
    pub approved_image: Option<String>,
    /// The generation of the spec for which an administrator has switched off the safety checks of
    /// a rollout or rescale, such as the dry run of new pods. From an annotation.
    pub unchecked_generation: Option<i64>,
    /// How many writes other datacenters may have missed without a warning. An administrator
    /// accepts this number with an annotation.
    pub accepted_missed_writes: Option<u64>,
    /// A value of `nodesPerRack` for which an administrator has requested a dry run of a rescale,
    /// by annotation.
    pub size_to_check: Option<u8>,
    /// The end of a maintenance window that an administrator has opened, by annotation.
    pub(crate) maintenance_until: Option<String>,
    /// The name of a backup that an administrator has requested, by annotation.
    pub backup_asked: Option<String>,
    /// The backup that an administrator has asked to restore, by annotation.
    pub restore_asked: Option<String>,
    /// The ring whose `DynomiteBackup` objects an administrator has asked to rebuild, by
    /// annotation.
    pub catalog_asked: Option<String>,
    /// The racks that should have no leaders, by annotation.
    pub no_leaders_in: Vec<String>,
    /// The value of the annotation with which an administrator accepts a loss of data. The value
    /// identifies the loss, for example by the ring's UID or a digest of the home's CA.
    pub(crate) loss_accepted_for: Option<String>,
    /// The kind of autoscaler, such as `vertical`, for which `status.selector` must select pods.
    /// From an annotation.
    pub(crate) autoscaler: Option<String>,
    pub annotation_keys: Vec<String>,
    /// A digest of all annotations. When it changes, the operator reads the Secrets with passwords
    /// and certificates again.
    pub annotations_digest: String,
    /// For each backup schedule, the last scheduled time that the operator has handled. From the
    /// status.
    pub schedules_heeded: BTreeMap<String, Timestamp>,
    /// The state of the scheduled restores from another ring's backups (`spec.refresh`). From the
    /// status.
    pub refreshed: Option<RefreshStatus>,
    /// Since when the ring has served, from the status.
    pub served_since: Option<Timestamp>,
    /// The racks that count for a quorum, from the status.
    pub status_quorum_racks: Vec<String>,
    /// The token of each node, by node name. From the status.
    pub status_tokens: BTreeMap<String, Token>,
    pub status_access: Option<AccessStatus>,
    /// The durability that the ring has by default, from the status. `None` if the spec sets it.
    pub(crate) status_durability: Option<Durability>,
    pub(crate) status_home: Option<HomeStatus>,
    pub(crate) status_windows: Vec<RestoreWindow>,
    /// When the archived write log was last replayed successfully. From the status.
    pub(crate) last_replay: Option<Timestamp>,
    pub status_hash_tag: Option<String>,
    /// The last address of each node, from the status. While a node has no pod, its peers keep it
    /// in the ring under this address.
    pub status_addresses: BTreeMap<String, String>,
    /// The UIDs of the pods that the status shows as held (kept out of service).
    pub(crate) status_held: Vec<String>,
    /// The ring's racks, in the order of the spec.
    pub racks: Vec<DeclaredRack>,
    /// The tokens of a rack's nodes by pod ordinal, which are the same in every rack. They are
    /// listed in the spec, or else evenly spread.
    pub tokens: Vec<Token>,
    pub tokens_given: bool,
    /// The nodes of other datacenters, as the spec lists them in `seeds`.
    pub remote_peers: Vec<Peer>,
    pub remotes: Vec<Remote>,
    /// What the defaults depend on besides the spec. [`Self::given`] completes these facts.
    pub(crate) facts: RingFacts,
    /// The consistency levels, the durability and the recovery, with their defaults.
    pub(crate) effective: EffectiveStatus,
    /// The password and TLS, with their defaults. Read these in place of `spec.access` and
    /// `spec.tls`.
    pub(crate) access: ResolvedAccess,
    /// The consistency levels for reads and writes.
    pub consistency: ReadWriteConsistency,
    pub engine: EngineSettings,
    pub store: StoreSettings,
    /// Engine and store settings that are dropped, because no process would start with them.
    pub faults: Vec<InvalidSetting>,
    /// Invalid fields that the ring ignores.
    pub left_out: Vec<Violation>,
    pub(crate) extension: PodExtension,
    pub health: HealthSettings,
    /// How many nodes may copy data from a donor at the same time.
    pub max_parallel: usize,
    pub storage: StorageSpec,
    pub defaults: Defaults,
    /// The raw spec, for the fields that are copied unchanged into Kubernetes objects.
    pub spec: DynomiteClusterSpec,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DeclaredRack {
    pub name: String,
    /// The rack's zone, if it is bound to one.
    pub zone: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The field, such as `spec.racks[1].name`.
    pub field: String,
    /// The problem and how to fix it.
    pub message: String,
}

/// The validation errors of a resource. The list is never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violations(pub Vec<Violation>);

impl fmt::Display for Violations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, violation) in self.0.iter().enumerate() {
            if i > 0 {
                f.write_str("; ")?;
            }
            write!(f, "{}: {}", violation.field, violation.message)?;
        }
        Ok(())
    }
}

impl std::error::Error for Violations {}

impl Cluster {
    /// Validates a resource. On failure, returns all errors and not just the first. Call
    /// [`Self::given`] before planning, because some defaults depend on the observed state.
    ///
    /// The schema rejects most of these errors at admission, but a resource may have been admitted
    /// under an older schema.
    pub fn new(resource: &DynomiteCluster, defaults: &Defaults) -> Result<Self, Violations> {
        let mut found = Vec::new();
        let cluster = Self::resolve(resource, defaults, &mut found);
        if found.is_empty() {
            Ok(cluster)
        } else {
            Err(Violations(found))
        }
    }

    /// Reads a resource that is being deleted, even with an invalid spec; `None` for any other
    /// resource. Only the fields that the deletion needs are reliable.
    pub fn leaving(resource: &DynomiteCluster, defaults: &Defaults) -> Option<Self> {
        resource.metadata.deletion_timestamp.as_ref()?;
        Some(Self::resolve(resource, defaults, &mut Vec::new()))
    }

    /// Whether the ring acknowledges a write only when a majority has it on disk.
    pub fn is_durable(&self) -> bool {
        self.effective.durability == Durability::Disk
    }

    /// Whether the ring stops waiting for a missing replica after `spec.recovery.waitSeconds`, and
    /// accepts the loss of its writes.
    pub(crate) fn gives_up_by_timer(&self) -> bool {
        self.effective.afterwards == Afterwards::Serve
    }

    /// Resolves the defaults again, for a ring with these facts.
    pub(crate) fn with_facts(mut self, facts: RingFacts) -> Self {
        self.access = self.spec.resolved_access(&facts);
        let earlier = std::mem::replace(&mut self.effective, self.spec.effective(&facts));
        if (earlier.durability, earlier.syncs) != (self.effective.durability, self.effective.syncs)
        {
            let (spec, store) = (&self.spec, &mut self.store);
            self.faults = settings::resolve(spec, &self.effective, &self.defaults, store);
        }
        Self { facts, ..self }
    }

    fn resolve(
        resource: &DynomiteCluster,
        defaults: &Defaults,
        found: &mut Vec<Violation>,
    ) -> Self {
        let spec = &resource.spec.clone().with_defaults_of_kind();
        let meta = &resource.metadata;
        let id = identity(resource, found);
        check_racks(&id.name, spec, found);
        let (tokens, tokens_given) = declared_tokens(spec, found);
        check_consistency(spec, found);
        checks::check_abilities(spec, found);
        checks::check_home(spec, found);
        checks::check_backup_log(spec, found);
        let mut left_out = Vec::new();
        check_refresh(&id, spec, &mut left_out);
        let refresh = spec.refresh.clone().filter(|_| left_out.is_empty());
        let extension = PodExtension::of(&id.name, spec, &mut left_out);
        let mut store = store_settings(spec, found);
        let status = resource.status.as_ref();
        let facts = facts_in(spec, status);
        let effective = spec.effective(&facts);
        let faults = settings::resolve(spec, &effective, defaults, &mut store);
        let engine = &spec.dynomite.settings.texts();
        let mut remote_peers = seeds(spec, found, &mut left_out);
        if quantity::parse(&spec.storage.size.0).is_none_or(|size| size <= 0) {
            push(
                found,
                "spec.storage.size",
                "must be a quantity above zero, such as 10Gi",
            );
        }
        let remotes = datacenters::remotes(spec, status, |i, why| {
            // The `describe` URL is invalid. Keep the remote datacenter's last known nodes, so that
            // replication to them continues.
            remote_peers.extend(datacenters::last_known(
                status,
                &spec.remote_datacenters[i].name,
            ));
            push(
                &mut left_out,
                format!("spec.remoteDatacenters[{i}].describe"),
                format!("is not a valid describe URL: {why}"),
            );
        });
        let served_since = status.and_then(|s| s.served_since.as_ref()).map(|t| t.0);
        if served_since.is_none() {
            // `left_out` lists invalid fields that a serving ring just ignores. For a ring that has
            // never served, they are errors: if a new ring ignored its other datacenters, it would
            // start empty instead of copying their data.
            found.append(&mut left_out);
        }
        let backup = || status.iter().flat_map(|s| &s.backup);
        let nodes = || status.iter().flat_map(|s| &s.racks).flat_map(|r| &r.nodes);
        let annotation = |key: &str| resource.annotations().get(key).cloned();
        let request = |key| annotation(key).filter(|_| spec.store.kind.has(Ability::Backups));
        Self {
            id,
            generation: meta.generation.unwrap_or_default(),
            created: meta.creation_timestamp.as_ref().map(|t| t.0),
            deleting: meta.deletion_timestamp.is_some(),
            has_finalizer: meta.finalizers.iter().flatten().any(|f| f == FINALIZER),
            restarted_at: annotation(ANNOTATION_RESTARTED_AT),
            approved_image: annotation(ANNOTATION_UPDATE_IMAGES),
            unchecked_generation: annotation(ANNOTATION_SKIP_CHECKS)
                .and_then(|text| text.parse().ok()),
            accepted_missed_writes: annotation(ANNOTATION_ACCEPT_MISSED_WRITES)
                .and_then(|it| it.parse().ok()),
            size_to_check: annotation(ANNOTATION_CHECK_SIZE).and_then(|it| it.parse().ok()),
            maintenance_until: annotation(ANNOTATION_MAINTENANCE_UNTIL),
            backup_asked: request(ANNOTATION_BACKUP),
            restore_asked: request(ANNOTATION_RESTORE),
            catalog_asked: request(ANNOTATION_CATALOG),
            no_leaders_in: rack_names(&annotation(ANNOTATION_NO_LEADERS_IN).unwrap_or_default()),
            loss_accepted_for: annotation(ANNOTATION_ACCEPT_LOSS),
            autoscaler: annotation(ANNOTATION_AUTOSCALER),
            annotation_keys: resource.annotations().keys().cloned().collect(),
            annotations_digest: digest(&meta.annotations),
            status_access: status.and_then(|s| s.access.clone()),
            status_durability: (status.and_then(|s| Some(s.effective.as_ref()?.durability)))
                .filter(|_| spec.consistency.durability.is_none()),
            schedules_heeded: backup()
                .flat_map(|backup| &backup.schedules)
                .map(|schedule| (schedule.name.clone(), schedule.last.0))
                .collect(),
            refreshed: status.and_then(|s| s.refresh.clone()),
            served_since,
            status_quorum_racks: status.map_or_default(|s| s.quorum_racks.clone()),
            status_tokens: nodes().map(|n| (n.name.clone(), n.token)).collect(),
            status_home: status.and_then(|s| s.home.clone()),
            status_windows: backup().flat_map(|it| it.windows.clone()).collect(),
            last_replay: backup().find_map(|it| Some(it.last_replayed_at.as_ref()?.0)),
            status_hash_tag: status.and_then(|s| s.hash_tag.clone()),
            status_held: nodes()
                .filter(|n| n.phase == Some(NodePhase::Held))
                .filter_map(|n| n.pod_uid.clone())
                .collect(),
            status_addresses: nodes()
                .filter_map(|n| Some((n.name.clone(), n.addresses.first()?.clone())))
                .collect(),
            racks: spec.racks.iter().map(DeclaredRack::from).collect(),
            tokens,
            tokens_given,
            remote_peers,
            remotes,
            consistency: ReadWriteConsistency {
                read: effective.read,
                write: effective.write,
            },
            effective,
            access: spec.resolved_access(&facts),
            facts,
            engine: EngineSettings {
                timeout_ms: spec.dynomite.timeout_milliseconds,
                settings: settings::without(&faults, "dynomite.settings", engine),
            },
            store,
            faults,
            left_out,
            extension,
            max_parallel: usize::try_from(spec.warm_up.max_parallel).unwrap_or(usize::MAX),
            health: HealthSettings {
                interval_ms: spec.health.interval_milliseconds,
                timeout_ms: spec.health.timeout_milliseconds,
                failure_threshold: spec.health.failure_threshold,
            },
            storage: spec.storage.clone(),
            defaults: defaults.clone(),
            spec: DynomiteClusterSpec {
                refresh,
                ..spec.clone()
            },
        }
    }

    pub fn paused(&self) -> bool {
        self.spec.paused
    }

    /// Whether the ring's first data comes from a backup.
    pub(crate) fn begins_with_backup(&self) -> bool {
        let bootstrap = self.spec.bootstrap.as_ref();
        bootstrap.is_some_and(|bootstrap| bootstrap.restore_from.is_some())
    }

    pub(crate) fn annotate_command(&self, key: &str, value: &str) -> String {
        kubectl::annotate("dyn", &self.id.name, &self.id.namespace, key, value)
    }

    /// How many replicas of a token must be up in this datacenter, for both the read and the write
    /// consistency level.
    pub fn required(&self) -> usize {
        self.required_of(self.racks.len())
    }

    /// Like `required`, if `racks` racks count for a quorum.
    pub(crate) fn required_of(&self, racks: usize) -> usize {
        let ReadWriteConsistency { read, write } = self.consistency;
        read.required(racks).max(write.required(racks))
    }

    /// Whether the data survives the restart of a store.
    pub fn persistent(&self) -> bool {
        self.store.persistence != Persistence::None
    }

    pub fn has_volumes(&self) -> bool {
        self.storage.medium == StorageMedium::Volume
    }

    pub(crate) fn rack_spec(&self, rack: &str) -> Option<&RackSpec> {
        self.spec.racks.iter().find(|r| r.name == rack)
    }

    /// Whether an administrator has switched off the safety checks of a rollout or rescale for the
    /// current generation of the spec.
    pub(crate) fn skips_checks(&self) -> bool {
        self.unchecked_generation == Some(self.generation)
    }

    /// The `kubectl` command that switches off those safety checks for the current generation of
    /// the spec.
    pub(crate) fn skip_checks_command(&self) -> String {
        self.annotate_command(ANNOTATION_SKIP_CHECKS, &self.generation.to_string())
    }

    pub(crate) fn datacenter_id(&self) -> DatacenterId {
        DatacenterId::of(&self.spec.datacenter)
    }

    pub(crate) fn remote_names(&self) -> impl Iterator<Item = &str> {
        self.spec
            .remote_datacenters
            .iter()
            .map(|it| it.name.as_str())
    }

    /// A phrase that names the other datacenters, for use in a message.
    pub(crate) fn remote_list(&self) -> String {
        match self.remote_names().collect::<Vec<_>>().as_slice() {
            [] => "any datacenter that is linked later".to_owned(),
            [name] => format!("datacenter {name}"),
            names => format!("datacenters {}", names.join(", ")),
        }
    }

    pub(crate) fn remote_name(&self, id: DatacenterId) -> Option<&str> {
        self.remote_names()
            .find(|name| DatacenterId::of(name) == id)
    }

    /// Whether an administrator has accepted a loss of data, by annotation. The annotation's value
    /// must be the ring's UID. That way, an annotation left in a YAML file has no effect on a ring
    /// that is created again from the file.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.loss_accepted_for.as_ref() == Some(&self.id.uid)
    }

    pub(crate) fn acceptance_command(&self) -> String {
        self.annotate_command(ANNOTATION_ACCEPT_LOSS, &self.id.uid)
    }

    /// Whether reads or writes need a majority of the racks.
    pub(crate) fn needs_majority(&self) -> bool {
        [self.consistency.read, self.consistency.write] != [ConsistencyLevel::DcOne; 2]
    }

    /// Whether an administrator has approved, by annotation, that this operator upgrades the ring's
    /// pods to its own image.
    pub(crate) fn approves_upgrade(&self) -> bool {
        self.approved_image.as_deref() == Some(self.defaults.sidecar_image.as_str())
    }

    /// How many bytes of a store's memory limit the data may fill.
    pub(crate) fn share_of(&self, limit: u64) -> u64 {
        share(&self.spec, limit)
    }
}

/// The facts for the defaults that a ring's status shows.
fn facts_in(spec: &DynomiteClusterSpec, status: Option<&DynomiteClusterStatus>) -> RingFacts {
    let in_force = status.and_then(|it| it.home.as_ref());
    let is_deposed = |(in_force, declared): (&HomeStatus, &HomeSpec)| {
        in_force.role == HomeRole::Following && in_force.epoch > declared.epoch
    };
    let effective = status.and_then(|it| it.effective.as_ref());
    RingFacts {
        is_deposed: in_force.zip(spec.home.as_ref()).is_some_and(is_deposed),
        has_netflix_engine: effective.is_some_and(|it| it.netflix_engine),
        ..RingFacts::default()
    }
}

impl From<&RackSpec> for DeclaredRack {
    fn from(spec: &RackSpec) -> Self {
        Self {
            name: spec.name.clone(),
            zone: spec.zone.clone(),
        }
    }
}

pub(crate) fn push(
    found: &mut Vec<Violation>,
    field: impl Into<String>,
    message: impl Into<String>,
) {
    found.push(Violation {
        field: field.into(),
        message: message.into(),
    });
}

/// Splits an annotation's value into rack names, at commas and spaces.
pub(crate) fn rack_names(text: &str) -> Vec<String> {
    text.split([',', ' '])
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use dynomite_api::crd::RemoteDatacenter;
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{defaults, resource};
    use crate::spec::datacenters::parse_seed;

    fn fields(resource: &DynomiteCluster) -> Vec<String> {
        match Cluster::new(resource, &defaults()) {
            Ok(_) => Vec::new(),
            Err(found) => found.0.into_iter().map(|v| v.field).collect(),
        }
    }

    #[test]
    fn tokens_are_one_list_for_all_racks_and_each_is_one_nodes() {
        let refused = |a: &[u32], b: &[u32]| {
            let mut resource = resource(2, 2);
            for (rack, tokens) in resource.spec.racks.iter_mut().zip([a, b]) {
                rack.tokens = Some(tokens.iter().copied().map(Token).collect());
            }
            fields(&resource)
        };
        let (first, second) = ("spec.racks[0].tokens", "spec.racks[1].tokens");
        assert_eq!(refused(&[5, 6], &[5, 6]), Vec::<String>::new());
        assert_eq!(
            refused(&[5, 5], &[5, 5]),
            [first, second],
            "one token twice"
        );
        assert_eq!(refused(&[5], &[5]), [first, second], "a node without one");
        assert_eq!(refused(&[5, 6], &[6, 5]), [second], "no replicas");
    }

    #[test]
    fn all_violations_are_found_at_once() {
        let mut bad = resource(2, 2);
        bad.metadata.name = Some("9ring".to_owned());
        bad.spec.racks[0].name = "nodes".to_owned();
        bad.spec.racks[1].name = "x".repeat(60);
        bad.spec.racks[1].tokens = Some(vec![Token(5), Token(5), Token(6)]);
        bad.spec.consistency.write = Some(ConsistencyLevel::DcQuorum);
        bad.spec.store.persistence = Some(Persistence::Aof);
        bad.spec.storage.medium = StorageMedium::None;
        bad.spec.remote_datacenters = vec![RemoteDatacenter {
            link_secret: None,
            accept_missed_writes: true,
            name: "dc1".to_owned(),
            describe: None,
            seeds: vec!["host:8101:r:dc2:1".to_owned()],
        }];
        let found = fields(&bad);
        for field in [
            "metadata.name",
            "spec.racks[0].name",
            "spec.racks[1].name",
            "spec.racks[1].tokens",
            "spec.consistency.write",
            "spec.store.persistence",
            "spec.remoteDatacenters[0].name",
            "spec.remoteDatacenters[0].seeds[0]",
        ] {
            assert!(found.iter().any(|f| f == field), "{field} in {found:?}");
        }
        assert_eq!(fields(&resource(3, 2)), Vec::<String>::new());
    }

    #[test]
    fn racks_must_differ() {
        let mut bad = resource(3, 2);
        bad.spec.racks[2].name = "a".to_owned();
        assert_eq!(fields(&bad), ["spec.racks[2].name"]);
    }

    #[test]
    fn memory_is_a_share_of_the_limit() {
        let mut given = resource(1, 1);
        given.spec.store.resources =
            serde_json::from_value(json!({"limits": {"memory": "1000Mi"}})).expect("resources");
        let cluster = Cluster::new(&given, &defaults()).expect("valid");
        assert_eq!(cluster.store.max_memory_bytes, 650 * 1024 * 1024);
        given.spec.store.resources = None;
        let cluster = Cluster::new(&given, &defaults()).expect("valid");
        assert_eq!(cluster.store.max_memory_bytes, 0);
    }

    #[test]
    fn seeds_are_read_from_the_right() {
        let peer = parse_seed("[2001:db8::1]:8101:dc2-a:dc2:17").expect("a seed");
        assert_eq!(
            (peer.host.as_str(), peer.address.as_deref(), peer.token),
            ("2001:db8::1", Some("2001:db8::1"), Token(17))
        );
        let named = parse_seed("node.example:8101:dc2-a:dc2:17").expect("a seed");
        assert_eq!((named.address, named.port), (None, 8101));
        for bad in [
            "host:0:r:d:1",
            "host:70000:r:d:1",
            "host:1:r:d:-1",
            ":1:r:d:1",
            "h:1:r:d",
            "u:hush-hush-password@h:1:r:d:1",
        ] {
            assert_eq!(parse_seed(bad), None, "{bad}");
        }
    }
}
