//! Implements the numbered databases of the simulated Redis, and the commands that involve more
//! than one database.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::database::{Database, ENGINE_DATABASES, StoreDatabase};
use dynomite_protocol::order::POSITION_KEY;
use dynomite_protocol::resp::{Request, write};

use super::keyspace::{Execution, Expiry, Outcome, is_write, ok};
use super::{Item, Keys, SEQUENCE_PREFIX, Store, Value};
use crate::key_name;

const OF_ENGINE: usize = ENGINE_DATABASES as usize;
const DATABASES: usize = Database::COUNT as usize + OF_ENGINE;

/// A command for the replication stream, with its database.
pub(super) type Effect = (usize, Request);

/// The data of a store, in memory or in its files.
#[derive(Clone, Debug, Default)]
pub struct StoreFiles {
    /// The keys of all databases that clients use. The key `list` of database 3 has the name
    /// `list@3`.
    pub keys: Keys,
    /// The names of the search indexes. The simulated indexes have no content.
    pub indexes: BTreeSet<String>,
    /// The engine's two internal databases. The first records the last applied log entry, and which
    /// writes of follower datacenters were delivered. The second has the values of keys whose
    /// locally acknowledged writes the home has not confirmed yet.
    further: [Keys; OF_ENGINE],
    /// The numbers of the databases that any command has used, apart from 0 and the engine's two.
    /// Periodic work skips the unused databases.
    used: BTreeSet<usize>,
}

pub(super) fn database(word: &str) -> usize {
    let number = word.parse().ok().filter(|it| *it < DATABASES);
    number.expect("a store has 18 databases")
}

impl StoreFiles {
    pub(crate) fn of(keys: Keys) -> Self {
        let numbers = keys
            .keys()
            .map(|it| key_name::split(it).0.in_store().0 as usize);
        let used = numbers.filter(|it| *it > OF_ENGINE).collect();
        Self {
            keys,
            used,
            ..Self::default()
        }
    }

    fn database(&mut self, number: usize) -> (Database, &mut Keys) {
        if number > OF_ENGINE {
            self.used.insert(number);
        }
        match StoreDatabase(number.try_into().unwrap_or(u32::MAX)).for_clients() {
            Some(database) => (database, &mut self.keys),
            None => (Database::ZERO, &mut self.further[number - 1]),
        }
    }

    /// The numbers of the databases that may have keys.
    pub(super) fn numbers(&self) -> impl Iterator<Item = usize> + use<> {
        (0..=OF_ENGINE).chain(self.used.clone())
    }

    /// For each database, the number of keys, and how many of them have a TTL.
    fn counts(&self) -> [(usize, usize); DATABASES] {
        let mut counts = [(0, 0); DATABASES];
        let mut count = |number: usize, item: &Item| {
            counts[number].0 += 1;
            counts[number].1 += usize::from(item.expires.is_some());
        };
        let database = |name| key_name::split(name).0.in_store().0 as usize;
        for (name, item) in &self.keys {
            count(
                if self.used.is_empty() {
                    0
                } else {
                    database(name)
                },
                item,
            );
        }
        for (number, keys) in (1..).zip(&self.further) {
            for item in keys.values() {
                count(number, item);
            }
        }
        counts
    }

    /// The number of keys in the clients' databases 1 to 15.
    pub(super) fn other_keys(&self) -> u64 {
        if self.used.is_empty() {
            return 0;
        }
        self.counts()[OF_ENGINE + 1..]
            .iter()
            .map(|it| it.0 as u64)
            .sum()
    }

    pub(crate) fn applied_position(&self) -> Option<AppliedPosition> {
        match &self.further[0].get(POSITION_KEY)?.value {
            Value::Text(text) => AppliedPosition::parse(text.as_bytes()),
            _ => None,
        }
    }

    /// The section `keyspace` of `INFO`.
    pub(super) fn info(&self) -> String {
        let all = self.counts().into_iter().enumerate();
        let mut text = String::new();
        for (number, (keys, expiring)) in all.filter(|(_, (keys, _))| *keys > 0) {
            write!(
                text,
                "db{number}:keys={keys},expires={expiring},avg_ttl=0\r\n"
            )
            .unwrap();
        }
        text
    }
}

impl Store {
    pub(super) fn run(
        &mut self,
        selected: usize,
        expiry: Expiry,
        words: &[&str],
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        for connection in self.connections.values_mut() {
            let is_written = |(database, key): &(usize, String)| {
                *database == selected && is_write(words[0]) && words[1..].contains(&key.as_str())
            };
            connection.is_dirty |= connection.watched.iter().any(is_written);
        }
        if let [name, index, ..] = *words
            && name.contains("FT.")
        {
            return self.change_index(name, index, effects);
        }
        let ["COPY", from, to, _, target, ref replace @ ..] = *words else {
            return self.within(selected, expiry, effects, |it| it.run(words));
        };
        // The source key is only read, so a replica hides it if it has expired, and does not delete
        // it.
        let reading = if expiry == Expiry::Overwrite {
            Expiry::Hide
        } else {
            expiry
        };
        let item = self.within(selected, reading, effects, |it| it.item(from).cloned());
        let is_copied = item.is_some_and(|item| {
            self.within(database(target), expiry, effects, |it| {
                let is_free = it.item(to).is_none() || !replace.is_empty();
                if is_free {
                    it.put(to, item.value, item.expires);
                }
                is_free
            })
        });
        if is_copied {
            self.within(selected, expiry, effects, |it| it.effect(words));
        }
        Ok(write::integer_reply(is_copied.into()))
    }

    /// Creates or drops a search index. As in `RediSearch`, the replicated form of the command
    /// always succeeds. So if replicas have different indexes, no error reveals the difference.
    fn change_index(&mut self, name: &str, index: &str, effects: &mut Vec<Effect>) -> Outcome {
        let (has_changed, effect) = if name.contains("CREATE") {
            (
                self.data.indexes.insert(index.to_owned()),
                "_FT._CREATEIFNX",
            )
        } else {
            (self.data.indexes.remove(index), "_FT._DROPINDEXIFX")
        };
        if !has_changed && name != effect {
            return Err("ERR the index is as it was");
        }
        effects.push((0, Request::from_args(&[effect, index])));
        Ok(ok())
    }

    pub(super) fn note_append(&mut self, selected: usize, key: &str) {
        if key.starts_with(SEQUENCE_PREFIX) {
            let (database, keys) = self.data.database(selected);
            let name = key_name::join(database, key).into_owned();
            let value = keys.get(&name).map(|it| it.value.clone());
            self.appends.extend(value.map(|it| (name, it)));
        }
    }

    pub(super) fn within<T>(
        &mut self,
        number: usize,
        expiry: Expiry,
        effects: &mut Vec<Effect>,
        act: impl FnOnce(&mut Execution) -> T,
    ) -> T {
        let (database, keys) = self.data.database(number);
        let mut execution = Execution {
            keys,
            database,
            random: &mut self.random,
            clock: self.clock,
            expiry,
            effects: Vec::new(),
        };
        let result = act(&mut execution);
        effects.extend(execution.effects.into_iter().map(|it| (number, it)));
        result
    }
}
