//! The parts of keys in which a replica may differ from the leader's store.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::database::{Database, QualifiedKey};
use dynomite_protocol::resp::Request;

use super::super::databases::target_of;
use super::super::effects::key_places;
use crate::store::is_any;

const SCRIPT: &str = include_str!("restatement.lua");

/// The parts of a key are restated in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// The values and lifetimes of the named fields.
    Fields,
    /// The same, for fields that hold an integer.
    Counters,
    /// The absence of the named fields that have expired.
    ExpiredFields,
    /// The length of a string. This doubt comes from a request, so it is ahead of the effects.
    Length,
    Lifetime,
    /// The whole key, if it is a hash.
    Hash,
    /// The whole key, unless it is a large sorted set whose members all have one score.
    MixedScores,
    /// The whole key, or its absence.
    Value,
    /// A replica may lack the key until its other parts are restated. That spoils later effects.
    Existence,
}

impl Part {
    /// The script's function for it.
    fn function(self) -> Option<&'static str> {
        match self {
            Self::Fields => Some("fields"),
            Self::Counters => Some("counters"),
            Self::ExpiredFields => Some("expired_fields"),
            Self::Length => Some("length"),
            Self::Lifetime => Some("lifetime"),
            Self::Hash => Some("hash"),
            Self::MixedScores => Some("mixed_scores"),
            Self::Value => Some("value"),
            Self::Existence => None,
        }
    }
}

/// Each part with the names of its fields.
type Parts = BTreeMap<Part, BTreeSet<Vec<u8>>>;

#[derive(Debug, Default)]
pub(super) struct Doubts {
    keys: BTreeMap<QualifiedKey, Parts>,
    database: Database,
    /// The leader's append-only file has a command that no restatement makes good.
    file: bool,
    /// Whether the previous and the present effect are an `HDEL`.
    field_deletions: [bool; 2],
}

impl Doubts {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.file
    }

    /// The keys and effects of the next calls are in this database.
    pub(super) fn select(&mut self, database: Database) {
        self.database = database;
    }

    pub(super) fn add<'a>(
        &mut self,
        key: &[u8],
        part: Part,
        fields: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let parts = self.keys.entry(self.database.qualify(key)).or_default();
        let fields = fields.into_iter().map(<[u8]>::to_vec);
        parts.entry(part).or_default().extend(fields);
    }

    /// The key that a `COPY` or a `MOVE` writes.
    fn target(&self, effect: &Request) -> Option<QualifiedKey> {
        match target_of(effect) {
            Some((database, key)) => Some(database.for_clients()?.qualify(key)),
            None => Some(self.database.qualify(effect.arg(2))),
        }
    }

    pub(super) fn add_target(&mut self, effect: &Request, part: Part) {
        if let Some(key) = self.target(effect) {
            self.keys.entry(key).or_default().entry(part).or_default();
        }
    }

    pub(super) fn add_file(&mut self) {
        self.file = true;
    }

    pub(super) fn include_file(&self) -> bool {
        self.file
    }

    pub(super) fn follows_field_deletion(&self) -> bool {
        self.field_deletions[0]
    }

    fn parts(&self, key: &[u8]) -> Option<&Parts> {
        self.keys.get(&self.database.qualify(key))
    }

    fn has(&self, key: &[u8], part: Part) -> bool {
        !self.keys.is_empty() && self.parts(key).is_some_and(|it| it.contains_key(&part))
    }

    /// Whether a hash command can be left out, because its key is restated as a whole. A replica may have
    /// another type there until then.
    pub(super) fn supersede(&self, effect: &Request) -> bool {
        matches!(effect.arg(0), [b'h' | b'H', ..])
            && self.has(effect.arg(1), Part::Value)
            && self.has(effect.arg(1), Part::Existence)
    }

    /// Extends the doubts to all that an effect derives from doubtful keys. Returns a command without
    /// which a replica could reject the effect.
    pub(super) fn follow(&mut self, effect: &Request) -> Option<Request> {
        self.field_deletions = [self.field_deletions[1], effect.arg_is(0, "hdel")];
        if self.is_empty() {
            return None;
        }
        if target_of(effect).is_some() {
            // A replica does nothing if it lacks the source or has the target.
            if self.parts(effect.arg(1)).is_some() || self.keys.contains_key(&self.target(effect)?)
            {
                self.add(effect.arg(1), Part::Value, []);
                self.add_target(effect, Part::Value);
                self.add_target(effect, Part::Existence);
            }
            return None;
        }
        let keys: Vec<_> = (key_places(effect).iter().map(|&at| effect.arg(at))).collect();
        if is_any(effect, &["del", "unlink", "mset"]) {
            for key in keys {
                if !self.has(key, Part::Length) {
                    self.keys.remove(&self.database.qualify(key));
                }
            }
            return None;
        }
        // A hash is restated with its lifetime, and a large copy of another type must not be.
        let spreads = |key: &&[u8]| {
            self.has(key, Part::Value)
                || self.has(key, Part::Hash) && !is_any(effect, &["persist", "pexpireat"])
                || self.has(key, Part::Length)
                    && !is_any(effect, &["bitfield", "setbit", "pexpireat"])
                || keys.len() > 1 && self.has(key, Part::MixedScores)
        };
        if keys.iter().any(spreads) {
            for key in &keys {
                self.add(key, Part::Value, []);
            }
        }
        let source = *keys.first()?;
        let may_be_missing = self.has(source, Part::Existence);
        if !is_any(effect, &["rename", "renamenx", "copy"]) {
            if may_be_missing {
                self.add(source, Part::Lifetime, []);
            }
            return None;
        }
        let target = effect.arg(2);
        for (part, fields) in self.parts(source)?.clone() {
            self.add(target, part, fields.iter().map(Vec::as_slice));
        }
        if may_be_missing {
            self.add(target, Part::Value, []);
        }
        // `RENAME` needs a source. Its content does not matter, because the target is restated.
        (may_be_missing && !effect.arg_is(0, "copy"))
            .then(|| Request::from_args(&[b"SETNX", source, b""]))
    }

    /// A script with flags also runs in a full store.
    pub(super) fn restatement(&self, takes_flags: bool) -> Request {
        let flags = if takes_flags {
            "#!lua flags=allow-oom\n"
        } else {
            ""
        };
        let mut words: Vec<Vec<u8>> =
            vec!["EVAL".into(), [flags, SCRIPT].concat().into(), "0".into()];
        let mut selected = Database::ZERO;
        for (key, parts) in &self.keys {
            let (database, key) = key.split();
            if std::mem::replace(&mut selected, database) != database {
                words.extend(["database", &database.in_store().to_string(), "0"].map(Vec::from));
            }
            let whole = parts.contains_key(&Part::Value);
            for (part, fields) in parts.iter().filter(|it| !whole || *it.0 == Part::Value) {
                if let Some(function) = part.function() {
                    words.extend([function.into(), key.to_vec()]);
                    words.push(fields.len().to_string().into());
                    words.extend(fields.iter().cloned());
                }
            }
        }
        Request::from_args(&words)
    }
}
