//! Chooses the parameters of the ring for a random test: its size, modes, limits and client load.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde::{Deserialize, Serialize};

use crate::history::Mix;
use crate::mutation::Without;
use crate::random::Random;
use crate::ring::SEVERAL_DATABASES;
use crate::world::{World, WorldConfig};

/// The parameters of a generated ring. A field that is missing in JSON has its default, which is
/// the simplest value. To minimise a failing test, the shrinker resets fields to their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub(super) struct Shape {
    pub(super) datacenters: usize,
    pub(super) racks: usize,
    /// The number of nodes in each rack.
    pub(super) nodes: u32,
    pub(super) is_classical: bool,
    pub(super) is_dc_one: bool,
    pub(super) is_durable: bool,
    pub(super) is_in_memory: bool,
    pub(super) has_databases: bool,
    /// Whether clients create and drop search indexes just before each fault.
    pub(super) has_search: bool,
    /// Whether engines start in the state `Standby` instead of `Normal`.
    pub(super) starts_on_standby: bool,
    /// Whether the faults begin while the ring is still being created.
    pub(super) begins_at_once: bool,
    /// Whether a replica may crash even if that leaves its token without a majority.
    pub(super) is_reckless: bool,
    /// Whether most of the concurrent requests are writes that cannot fail, such as `SET`.
    /// Followers confirm those writes before their stores have executed them.
    pub(super) has_plain_writes: bool,
    /// Whether the operator is unreliable: some of its API calls fail, and a paused operator
    /// process resumes while its successor already runs.
    pub(super) has_shaky_operator: bool,
    /// `spec.recovery.waitSeconds`.
    pub(super) wait_seconds: u32,
    /// The size limit of each engine's replication log, in bytes. `None` keeps the default of 64
    /// MiB.
    pub(super) log_bytes: Option<u64>,
    /// Whether `spec.storage.backlogSize` is 0.
    pub(super) lacks_backlog: bool,
    /// On average, clients send requests once in this many steps.
    pub(super) write_every: u64,
}

impl Default for Shape {
    fn default() -> Self {
        Self {
            datacenters: 1,
            racks: 3,
            nodes: 1,
            is_classical: false,
            is_dc_one: false,
            is_durable: false,
            is_in_memory: false,
            has_databases: false,
            has_search: false,
            starts_on_standby: false,
            begins_at_once: false,
            is_reckless: false,
            has_plain_writes: false,
            has_shaky_operator: false,
            wait_seconds: 10,
            log_bytes: None,
            lacks_backlog: false,
            write_every: 3,
        }
    }
}

impl Shape {
    pub(super) fn draw(random: &mut Random) -> Self {
        loop {
            let shape = Self {
                datacenters: if random.one_in(5) {
                    random.choose(&[2, 3])
                } else {
                    1
                },
                racks: random.choose(&[1, 2, 3, 3, 3, 3, 4, 5]),
                nodes: random.choose(&[1, 1, 1, 2]),
                is_classical: random.one_in(3),
                is_dc_one: random.one_in(3),
                is_durable: random.one_in(4),
                is_in_memory: random.one_in(3),
                has_databases: random.one_in(4),
                has_search: false,
                starts_on_standby: random.one_in(2),
                begins_at_once: random.one_in(8),
                is_reckless: random.one_in(3),
                has_plain_writes: random.one_in(4),
                has_shaky_operator: random.one_in(6),
                wait_seconds: random.choose(&[10, 10, 30, 60]),
                log_bytes: random.one_in(4).then(|| random.choose(&[4_000, 40_000])),
                lacks_backlog: random.one_in(6),
                write_every: random.choose(&[1, 2, 3, 6]),
            };
            if shape.is_valid() {
                return shape;
            }
        }
    }

    /// The same ring with `has_search` set, or `None` if that combination is invalid.
    pub(super) fn with_search(&self) -> Option<Self> {
        let shape = Self {
            has_search: true,
            ..self.clone()
        };
        shape.is_valid().then_some(shape)
    }

    /// Whether the API accepts such a ring, and the simulation's checks support it.
    pub(super) fn is_valid(&self) -> bool {
        let is_linked = self.datacenters > 1;
        (self.racks >= 3 || self.is_dc_one)
            && !(self.is_classical && (self.is_durable || self.has_databases || is_linked))
            && !(self.is_durable && (self.is_dc_one || self.is_in_memory))
            && !(self.has_search && (self.is_classical || self.has_databases || self.nodes > 1))
            // With linked datacenters, avoid faults that could lose the home's data, because the
            // ring would then wait for an administrator's decision.
            && !(is_linked && (self.racks != 3 || self.is_reckless || self.begins_at_once))
            // Linked datacenters need a larger replication log, because a node that makes a full
            // copy never catches up if the log overflows within a second.
            && !(is_linked && self.log_bytes.is_some_and(|it| it < 40_000))
    }

    pub(super) fn config(&self, without: Without) -> WorldConfig {
        WorldConfig {
            racks: self.racks,
            nodes: self.nodes,
            persistent: !self.is_in_memory,
            quorum: !self.is_dc_one,
            durable: self.is_durable,
            classical: self.is_classical,
            databases: if self.has_databases {
                SEVERAL_DATABASES
            } else {
                &[0]
            },
            starts_normal: !self.starts_on_standby,
            write_every: self.write_every,
            errors: if self.has_shaky_operator { 10 } else { 0 },
            late: self.has_shaky_operator,
            without,
            ..WorldConfig::default()
        }
    }

    /// Applies the parameters for which [`WorldConfig`] has no field.
    pub(super) fn equip(&self, world: &mut World) {
        (world.ring.log_bytes, world.ring.has_search) = (self.log_bytes, self.has_search);
        if self.has_plain_writes && world.application.races.is_some() {
            world.application.races = Some(Mix::infallible());
        }
        world.edit(|spec| {
            spec.recovery.wait_seconds = self.wait_seconds;
            spec.storage.backlog_size = self.lacks_backlog.then(|| Quantity("0".to_owned()));
        });
    }

    /// The simpler variants of this ring: each has one field reset to its default. Invalid variants
    /// are left out.
    pub(super) fn plainer(&self) -> Vec<Self> {
        let [own, plain] = [self, &Self::default()].map(|it| serde_json::json!(it));
        let fields = plain.as_object().into_iter().flatten();
        let shapes = fields
            .filter(|(name, it)| own[name] != **it)
            .map(|(name, it)| {
                let mut changed = own.clone();
                changed[name] = it.clone();
                serde_json::from_value(changed).expect("it has the fields of a shape")
            });
        shapes.filter(Self::is_valid).collect()
    }
}
