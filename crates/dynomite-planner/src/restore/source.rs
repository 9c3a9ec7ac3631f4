//! The source of a restore: which backup it names, whether that fits the ring, and the parts that each
//! token loads.

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::contract::{BackupPlace, BucketAnswer, RestorePart, StoreFacts, TokenRange};
use dynomite_api::crd::{BackupPhase, DynomiteRestore, RestoreFileStatus};
use dynomite_protocol::token::Token as FitToken;
use dynomite_snapshot::errand::{
    BackupChoice, BackupSearch, Choice, Errand, ErrandOutput, FailureOrigin,
};
use dynomite_snapshot::fit::{Misfit, Part, PlannedLoad, Room, TargetRing, fits};
use dynomite_snapshot::manifest::{Manifest, RingShape};
use dynomite_snapshot::rdb::Version;
use dynomite_snapshot::sha256::Sha256;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::take_hash_tag::take_hash_tag;
use super::{RestoreView, file_source, outcome};
use crate::backup_stores::{NoPlace, place, rings_prefix};
use crate::errands::{ErrandProgress, carriers, order, read_manifest};
use crate::hash_tag;
use crate::quantity;
use crate::ring::Node;
use crate::step::Step;

/// How many skipped backups the status names.
const SKIPPED: usize = 10;
/// How long rejected credentials are retried. They may be about to be replaced.
const DENIED: SignedDuration = SignedDuration::from_mins(2);
/// A smaller volume size is a typing slip, and works only where the provisioner ignores sizes.
const VOLUME_MIN: u64 = 1 << 20;

/// The data to restore, and the parts that each token loads.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Source {
    pub(crate) place: BackupPlace,
    /// The name of the backup's directory, or a name for the files.
    pub(crate) id: String,
    /// The prefix of the backup's keys; empty for files without a manifest.
    pub(crate) directory: String,
    /// Files without a manifest.
    pub(crate) files: Vec<RestoreFileStatus>,
    /// The time of the data, if known. It has no later writes.
    pub(crate) as_of: Option<Timestamp>,
    pub(crate) loads: Vec<TokenLoad>,
    /// Keys outside of database 0.
    pub(crate) unreachable: u64,
    /// Newer backups that are damaged or incomplete.
    pub(crate) skipped: Vec<String>,
    /// The newest older backup with no known damage; empty if there is none.
    pub(crate) older: String,
}

/// The parts that one token loads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TokenLoad {
    pub(crate) token: Token,
    pub(crate) parts: Vec<RestorePart>,
    pub(crate) keep: Option<TokenRange>,
}

/// The load of a token, as the status keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Pinned {
    /// The fallback if the current place of the store is unknown.
    pub(crate) place: BackupPlace,
    pub(crate) parts: Vec<RestorePart>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keep: Option<TokenRange>,
}

impl Source {
    /// Serialises the load of a token. With it, later passes need no bucket.
    pub(crate) fn pin(&self, load: &TokenLoad) -> String {
        let pinned = Pinned {
            place: self.place.clone(),
            parts: load.parts.clone(),
            keep: load.keep.clone(),
        };
        // Structs and strings always serialise.
        serde_json::to_string(&pinned).unwrap_or_default()
    }
}

/// Why there is no source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoSource {
    /// The search goes on. The text is its last error, or empty.
    Pending(String),
    /// The ring is changing to the backup's hash tag, with this message.
    TakesHashTag(String),
    /// The search has failed, with this reason and message.
    Never(String, String),
}

impl NoSource {
    pub(super) fn never(reason: &str, message: String) -> Self {
        Self::Never(reason.to_owned(), message)
    }

    pub(super) fn unexpected(output: &ErrandOutput) -> Self {
        let message = format!("the node answered something else: {output:?}");
        Self::never("UnexpectedAnswer", message)
    }
}

impl From<NoPlace> for NoSource {
    fn from(why: NoPlace) -> Self {
        match why {
            NoPlace::Credentials(_) => Self::Pending(why.message()),
            _ => Self::never(why.reason(), why.message()),
        }
    }
}

/// Finds the data of a restore and checks it against the ring.
pub(crate) fn source(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    step: &mut Step,
) -> Result<Source, NoSource> {
    let store = store_of(view, restore)?;
    let place = place(view.cluster, view.observed, &store)?;
    if let Some(named) = file_source::FileSource::of(&restore.spec.from) {
        return file_source::source(view, restore, place, &named, step);
    }
    let Choice {
        directory,
        manifest,
        mut skipped,
        older,
    } = match &restore.spec.from.backup {
        Some(name) => named(view, &place, name, step)?,
        None => search(view, restore, &place, step)?,
    };
    skipped.truncate(SKIPPED);
    take_hash_tag(view, manifest.ring.hash_tag.as_deref(), step)?;
    let wish = wish(view, restore)?;
    let plan = fits(&manifest, &wish).map_err(|misfits| does_not_fit(&misfits))?;
    let context = format!("{}/{}", manifest.ring.uid, manifest.backup.id);
    let part = |part: &Part| {
        let of = |snapshot: &&dynomite_snapshot::manifest::Snapshot| snapshot.object == part.object;
        let entry = manifest.snapshots.iter().find(of);
        RestorePart {
            key: format!("{directory}{}", part.object),
            entry: entry.and_then(|entry| serde_json::to_value(entry).ok()),
            context: context.clone(),
            owned: entry.map(|entry| range(entry.token, &manifest.ring.tokens)),
            untagged: plan.adds_hash_tag,
        }
    };
    let loads = plan.nodes.iter();
    Ok(Source {
        place,
        id: manifest.backup.id.clone(),
        as_of: Some(manifest.backup.finished_at),
        loads: loads.map(|load| token_load(load, &wish, part)).collect(),
        directory,
        files: Vec::new(),
        unreachable: plan.unreachable,
        skipped,
        older,
    })
}

pub(super) fn does_not_fit(misfits: &[Misfit]) -> NoSource {
    let all: Vec<String> = misfits.iter().map(ToString::to_string).collect();
    NoSource::never("DoesNotFit", all.join("; "))
}

/// The range that a token owns in a ring.
pub(super) fn range(own: FitToken, ring: &[FitToken]) -> TokenRange {
    let mut tokens: Vec<Token> = ring.iter().map(|token| Token(token.0)).collect();
    tokens.sort_unstable();
    TokenRange {
        tokens,
        own: Token(own.0),
    }
}

pub(super) fn token_load(
    load: &PlannedLoad,
    wish: &TargetRing,
    part: impl Fn(&Part) -> RestorePart,
) -> TokenLoad {
    TokenLoad {
        token: Token(load.token.0),
        parts: load.parts.iter().map(part).collect(),
        keep: load.keep.is_some().then(|| range(load.token, &wish.tokens)),
    }
}

/// The store that the data lies in.
fn store_of(view: &RestoreView<'_>, restore: &DynomiteRestore) -> Result<String, NoSource> {
    let spec = &restore.spec;
    if let Some(store) = &spec.store {
        return Ok(store.clone());
    }
    let named = spec.from.backup.as_ref();
    let named = named.and_then(|name| view.observed.backups.get(name)?.status.as_ref());
    if let Some(status) = named.filter(|status| !status.store.is_empty()) {
        return Ok(status.store.clone());
    }
    let backup = view.cluster.spec.backup.as_ref();
    let first = backup.and_then(|backup| backup.store(None));
    Ok(first.ok_or(NoPlace::NoStores)?.name.clone())
}

/// Searches the store for the backup that an id, a time or `latest` means.
fn search(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    place: &BackupPlace,
    step: &mut Step,
) -> Result<Choice, NoSource> {
    let (id, from) = (&view.cluster.id, &restore.spec.from);
    let source = restore.spec.source_cluster.as_ref();
    let namespace = source.and_then(|source| source.namespace.as_ref());
    let name = source.map_or(&id.name, |source| &source.name);
    let mut under = rings_prefix(place, namespace.unwrap_or(&id.namespace), name);
    if let Some(uid) = source.and_then(|source| source.uid.as_ref()) {
        under = format!("{under}{uid}/");
    }
    let damaged = outcome::known_damage(view.observed).into_iter();
    let search = BackupSearch {
        prefix: place.prefix.clone(),
        under,
        own_uid: id.uid.clone(),
        selector: match (&from.id, &from.as_of) {
            (Some(name), _) => BackupChoice::Id(name.clone()),
            (None, Some(at)) => BackupChoice::AsOf(at.0),
            (None, None) => BackupChoice::Latest,
        },
        damaged: damaged.map(str::to_owned).collect(),
    };
    match run(view, place, Errand::Search(search), step)? {
        ErrandOutput::Chosen(choice) => Ok((**choice).clone()),
        other => Err(NoSource::unexpected(other)),
    }
}

/// The backup of a `DynomiteBackup`.
fn named(
    view: &RestoreView<'_>,
    place: &BackupPlace,
    name: &str,
    step: &mut Step,
) -> Result<Choice, NoSource> {
    let Some(backup) = view.observed.backups.get(name) else {
        let why = format!("there is no DynomiteBackup {name} of this cluster: name one, or use id");
        return Err(NoSource::never("NoSuchBackup", why));
    };
    let status = backup.status.clone().unwrap_or_default();
    if status.phase != Some(BackupPhase::Completed) {
        let why = format!("DynomiteBackup {name} is not Completed: it cannot be restored");
        return Err(NoSource::never("BackupIncomplete", why));
    }
    let text = match run(view, place, read_manifest(&status.directory), step)? {
        ErrandOutput::Answer(BucketAnswer::Text { text }) => text.as_bytes(),
        ErrandOutput::Answer(BucketAnswer::Missing) => {
            let why = format!("the manifest of DynomiteBackup {name} is gone from the store");
            return Err(NoSource::never("BackupGone", why));
        }
        other => return Err(NoSource::unexpected(other)),
    };
    let manifest = Manifest::read(text)
        .map_err(|why| NoSource::never("ManifestUnreadable", why.to_string()))?;
    let (digest, recorded) = (Sha256::of(text).to_string(), &status.manifest_digest);
    if !recorded.is_empty() && *recorded != digest {
        let why = format!(
            "the manifest of DynomiteBackup {name} was changed: its SHA-256 is {digest}, and \
             {recorded} is recorded. To restore it anyway, name its directory in from.id"
        );
        return Err(NoSource::never("ManifestDiffers", why));
    }
    Ok(Choice {
        directory: status.directory,
        manifest,
        skipped: Vec::new(),
        older: String::new(),
    })
}

/// Orders an errand for a restore, and returns its output once it has succeeded.
pub(super) fn run<'a>(
    view: &RestoreView<'a>,
    place: &BackupPlace,
    errand: Errand,
    step: &mut Step,
) -> Result<&'a ErrandOutput, NoSource> {
    let carriers = carriers(view.ring);
    match order(view.observed, &carriers, place, errand, view.now, step) {
        ErrandProgress::Done(output) => Ok(output),
        ErrandProgress::Running => Err(NoSource::Pending(String::new())),
        ErrandProgress::Failing(error, lasted) => Err(match error.origin {
            FailureOrigin::Content => NoSource::Never(error.reason, error.message),
            FailureOrigin::Refusal if !error.is_denial() || lasted >= DENIED => {
                NoSource::never("StoreRefuses", error.message)
            }
            _ => NoSource::Pending(error.message),
        }),
    }
}

/// The properties of the ring that the data must fit.
pub(super) fn wish(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
) -> Result<TargetRing, NoSource> {
    let cluster = view.cluster;
    let shape = RingShape {
        cluster: String::new(),
        namespace: String::new(),
        uid: String::new(),
        datacenter: String::new(),
        racks: Vec::new(),
        nodes_per_rack: 0,
        tokens: Vec::new(),
        hash: hash_tag::hash(cluster).to_owned(),
        hash_tag: view.ring.tokens.hash_tag.clone(),
    };
    let placement = shape
        .placement()
        .map_err(|flaw| NoSource::never("PlacementUnknown", flaw.to_string()))?;
    let only = scope(view, restore)?;
    let stores = || view.ring.nodes.iter().filter_map(Node::store);
    let reads = stores().map(reads).reduce(read_by_both);
    // If no store starts, for example with damaged files everywhere, the load itself is the test.
    let hopeless = |node: &Node<'_>| node.store_is_broken() || node.address().is_none();
    let nodes = &view.ring.nodes;
    let none_starts = nodes.iter().all(hopeless) && nodes.iter().any(Node::store_is_broken);
    if reads.is_none() && !none_starts {
        let why = "no store of the ring has said its version yet";
        return Err(NoSource::Pending(why.to_owned()));
    }
    let limits = stores().map(|store| store.max_memory_bytes);
    let memory = limits.filter(|limit| *limit > 0).min();
    // A provisioner may give more than the spec asks for.
    let capacities = nodes
        .iter()
        .filter_map(|node| crate::provision::volume_size::has(node.claim?));
    let sizes = capacities.chain([&cluster.spec.storage.size]);
    let size = sizes.filter_map(|size| quantity::bytes(&size.0)).max();
    let disk = size.filter(|size| cluster.persistent() && *size >= VOLUME_MIN);
    let tokens = &view.ring.tokens.by_ordinal;
    Ok(TargetRing {
        tokens: tokens.iter().map(|token| FitToken(token.0)).collect(),
        placement,
        // Sidecars of rings with a declared tag may be too old to place keys again.
        takes_untagged: hash_tag::declared(cluster).is_none(),
        reads,
        stores: stores().map(StoreFacts::release).collect(),
        only: only.iter().map(|token| FitToken(token.0)).collect(),
        memory: memory.map_or(Room::Unlimited, Room::Bytes),
        disk: disk.map_or(Room::Unlimited, Room::Bytes),
        key_ids: view.observed.encryption_keys.clone(),
    })
}

/// The tokens to restore; empty for all tokens.
fn scope(view: &RestoreView<'_>, restore: &DynomiteRestore) -> Result<BTreeSet<Token>, NoSource> {
    let spec = &restore.spec;
    let mut tokens: BTreeSet<Token> = spec.tokens.iter().copied().collect();
    for name in &spec.nodes {
        let Some(node) = view.ring.node(name) else {
            let why = format!(
                "spec.nodes names {name:?}, which is no node of the ring: name pods of it, as \
                 status.racks of the DynomiteCluster has them"
            );
            return Err(NoSource::never("NoSuchNode", why));
        };
        tokens.insert(node.token);
    }
    if !tokens.is_empty() && view.ring.served_since.is_none() {
        let why = "spec.tokens and spec.nodes take back a part of a ring that has data, and this \
                   ring has never served: leave them out";
        return Err(NoSource::never("NeverServed", why.to_owned()));
    }
    Ok(tokens)
}

/// The newest format that a store is known to read. If it reads less, it refuses the data and the ring
/// rolls back.
fn reads(store: &StoreFacts) -> Version {
    store.release().format()
}

/// The newest format that both stores read. Their vendors differ while a ring changes its store.
fn read_by_both(one: Version, other: Version) -> Version {
    if one.covers(other) {
        other
    } else if other.covers(one) {
        one
    } else {
        Version::COMMON
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::StoreMake;

    use super::*;

    #[test]
    fn each_store_version_has_its_rdb_format() {
        let (redis, valkey) = (Some(StoreMake::Redis), Some(StoreMake::Valkey));
        let table = [
            (redis, "6.2.14", Version::Redis(9)),
            (redis, "7.0.15", Version::Redis(10)),
            (redis, "7.2.4", Version::Redis(11)),
            (redis, "7.4.1", Version::Redis(12)),
            (redis, "8.0.1", Version::Redis(12)),
            (redis, "8.6.2", Version::Redis(13)),
            (redis, "9.0.0", Version::Redis(14)),
            (redis, "", Version::Redis(9)),
            (valkey, "7.2.5", Version::Redis(11)),
            (valkey, "8.1.3", Version::Redis(11)),
            (valkey, "9.0.0", Version::Valkey(80)),
            (None, "7.4.1", Version::Redis(12)),
            (None, "8.0.1", Version::Redis(11)),
            (None, "9.0.0", Version::Valkey(80)),
            (None, "", Version::Redis(9)),
        ];
        for (make, version, expected) in table {
            let store = StoreFacts {
                make,
                version: version.to_owned(),
                ..StoreFacts::default()
            };
            assert_eq!(reads(&store), expected, "{make:?} {version}");
        }
    }

    #[test]
    fn a_ring_reads_what_all_of_its_stores_read() {
        let table = [
            (Version::Redis(10), Version::Redis(12), Version::Redis(10)),
            (Version::Valkey(80), Version::Redis(11), Version::Redis(11)),
            (Version::Valkey(80), Version::Redis(12), Version::Redis(11)),
        ];
        for (one, other, expected) in table {
            assert_eq!(read_by_both(one, other), expected);
            assert_eq!(read_by_both(other, one), expected);
        }
    }
}
