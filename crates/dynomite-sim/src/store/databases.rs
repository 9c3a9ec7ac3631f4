//! The numbered databases of a model store, and the commands that concern more than one key space.

use std::fmt::Write as _;

use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::order::BOOKMARK_KEY;
use dynomite_protocol::resp::{Request, write};

use super::keyspace::{Execution, Expiry, Outcome};
use super::{Keys, Store, Value};

pub(super) const DATABASES: usize = 3;

/// A command for the replication stream, with its database.
pub(super) type Effect = (usize, Request);

/// The data of a store, in memory or in its files.
#[derive(Clone, Debug, Default)]
pub struct StoreFiles {
    /// Database 0, which clients use.
    pub keys: Keys,
    /// The engine's databases: for the bookmark and the ledger, and for drafts.
    further: [Keys; DATABASES - 1],
}

pub(super) fn database(word: &str) -> usize {
    let number = word.parse().ok().filter(|it| *it < DATABASES);
    number.expect("the engine uses three databases")
}

impl StoreFiles {
    fn database(&mut self, number: usize) -> &mut Keys {
        match number {
            0 => &mut self.keys,
            _ => &mut self.further[number - 1],
        }
    }

    pub(crate) fn bookmark(&self) -> Option<AppliedPosition> {
        match &self.further[0].get(BOOKMARK_KEY)?.value {
            Value::Text(text) => AppliedPosition::parse(text.as_bytes()),
            _ => None,
        }
    }

    /// The section `keyspace` of `INFO`.
    pub(super) fn info(&self) -> String {
        let all = [&self.keys].into_iter().chain(&self.further).enumerate();
        let mut text = String::new();
        for (number, keys) in all.filter(|it| !it.1.is_empty()) {
            let expiring = keys.values().filter(|it| it.expires.is_some()).count();
            let keys = keys.len();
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
        let ["COPY", from, to, _, target, ref replace @ ..] = *words else {
            return self.within(selected, expiry, effects, |it| it.run(words));
        };
        // The source is only read, so a replica does not delete it.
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

    pub(super) fn within<T>(
        &mut self,
        database: usize,
        expiry: Expiry,
        effects: &mut Vec<Effect>,
        act: impl FnOnce(&mut Execution) -> T,
    ) -> T {
        let mut execution = Execution {
            keys: self.data.database(database),
            random: &mut self.random,
            clock: self.clock,
            expiry,
            effects: Vec::new(),
        };
        let result = act(&mut execution);
        effects.extend(execution.effects.into_iter().map(|it| (database, it)));
        result
    }
}
