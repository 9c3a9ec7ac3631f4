//! Generates random requests that race for shared keys.

use std::collections::BTreeMap;

use dynomite_protocol::database::Database;

use crate::key_name::join;
use crate::ring::Ring;

/// Limit on the writes with an unknown outcome for one key. Further writes go to a new key, because
/// each such write doubles the work of the linearizability checker.
const MAX_UNKNOWN: usize = 5;

type SeriesName = (Database, String);

fn key((database, prefix): &SeriesName, number: u64) -> String {
    join(*database, &format!("{prefix}{number}")).into_owned()
}

/// A numbered series of keys. Only the newest key of the series gets writes.
#[derive(Default)]
struct Series {
    number: u64,
    open_writes: Vec<usize>,
}

#[derive(Default)]
pub struct Mix {
    series: BTreeMap<SeriesName, Series>,
    is_wide: bool,
    is_infallible: bool,
}

impl Mix {
    /// A request generator that uses several sets of keys, so that any hash range that moves in a
    /// rescale contains some of the keys.
    pub fn wide() -> Self {
        Self {
            is_wide: true,
            ..Self::default()
        }
    }

    /// A request generator that sends long runs of writes that cannot fail, such as `SET`.
    /// Followers confirm those writes as they arrive, before their stores execute them.
    pub fn infallible() -> Self {
        Self {
            is_infallible: true,
            ..Self::default()
        }
    }

    /// Forgets the keys used so far. Call this when a new history begins for the linearizability
    /// check, because that history uses new keys.
    pub(crate) fn forget_keys(&mut self) {
        self.series.clear();
    }

    /// Returns the next random request. The caller must send it before asking for another, because
    /// this assumes that the request becomes the next entry of `ring.operations`.
    pub fn request(&mut self, ring: &mut Ring) -> String {
        let unique = ring.operations.len();
        let set = if self.is_wide {
            ring.random.choose(&["A", "B", "C", "D", "E"])
        } else {
            ""
        };
        let set = &format!("{}{set}", super::key_part(ring));
        let database = ring.any_database();
        let counter = &(database, format!("c{set}"));
        let register = &(
            database,
            format!("{}{set}", ring.random.choose(&["ra", "rb"])),
        );
        let expiring = format!("e{set}{}", ring.random.below(3));
        let expiring = join(database, &expiring);
        let ending = join(database, set);
        let kind = if self.is_infallible && !ring.random.one_in(50) {
            ring.random.choose(&[6, 7, 9, 10, 12, 18, 19, 20])
        } else {
            ring.random.below(22)
        };
        match kind {
            0..=3 => format!("INCR {}", self.written(ring, counter)),
            4..=5 => format!("GET {}", self.read(ring, counter)),
            6..=8 => format!("GET {}", self.read(ring, register)),
            9 => format!("SET {} v{unique}", self.written(ring, register)),
            10 => format!("SETNX {} v{unique}", self.written(ring, register)),
            11 => format!("GETSET {} v{unique}", self.written(ring, register)),
            12 => format!("DEL {}", self.written(ring, register)),
            13..=14 => format!("RPUSH list{ending} v{unique}"),
            15..=16 => format!("SADD pool{ending} v{unique}"),
            17 => format!("SPOP pool{ending}"),
            18 => format!("SET {expiring} 1 NX PX {}", 1 + ring.random.below(900)),
            19 | 20 => format!("SET {} 1", ring.numbered_key("u", unique)),
            _ if ring.random.one_in(2) => format!("INCR {expiring}"),
            _ => format!("PEXPIRE {expiring} {}", 1 + ring.random.below(900)),
        }
    }

    fn written(&mut self, ring: &Ring, name: &SeriesName) -> String {
        let series = self.series.entry(name.clone()).or_default();
        let open = &mut series.open_writes;
        open.retain(|it| !ring.operations[*it].is_acknowledged());
        if open.len() >= MAX_UNKNOWN {
            open.clear();
            series.number += 1;
        }
        open.push(ring.operations.len());
        key(name, series.number)
    }

    fn read(&mut self, ring: &mut Ring, name: &SeriesName) -> String {
        let last = self.series.entry(name.clone()).or_default().number;
        let back = u64::from(ring.random.one_in(4));
        key(name, last.saturating_sub(back))
    }

    /// A `GET` for every counter and register used so far, so that the linearizability check
    /// notices a lost write.
    pub fn last_reads(&self) -> impl Iterator<Item = String> {
        self.series.iter().flat_map(|(name, series)| {
            (0..=series.number).map(move |number| format!("GET {}", key(name, number)))
        })
    }
}
