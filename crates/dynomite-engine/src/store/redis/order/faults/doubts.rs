//! Tracks the parts of keys in which a replica may differ from the leader's store because of a
//! known store bug. Such a part is called a *doubt*. The leader then writes these parts again, so
//! that all replicas get the right data. This is called *restating* them.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::database::{Database, QualifiedKey};
use dynomite_protocol::resp::Request;

use super::super::databases::target_of;
use super::super::effects::key_places;
use crate::store::is_any;

const SCRIPT: &str = include_str!("restatement.lua");

/// A part of a key that may differ between the leader's store and a replica. The leader rewrites
/// the parts in the order of these variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// The values and TTLs of the listed fields.
    Fields,
    /// Like `Fields`, but only for fields that hold an integer.
    Counters,
    /// Those of the listed fields that have expired, and must therefore be deleted.
    ExpiredFields,
    /// The length of a string. The engine records this part when it sends the request, which may be
    /// before the store has replicated earlier requests.
    Length,
    Lifetime,
    /// The whole key, if it is a hash.
    Hash,
    /// The whole key, unless it is a large sorted set whose members all have one score.
    MixedScores,
    /// The whole key, or its absence.
    Value,
    /// Whether the key exists. It may be missing on a replica until the leader rewrites its other
    /// parts. Until then, later commands on the key may have a different result on that replica.
    Existence,
}

impl Part {
    /// The function in `restatement.lua` that rewrites this part.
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

/// The parts of one key that must be rewritten, each with the names of the affected hash fields.
type Parts = BTreeMap<Part, BTreeSet<Vec<u8>>>;

#[derive(Debug, Default)]
pub(super) struct Doubts {
    keys: BTreeMap<QualifiedKey, Parts>,
    database: Database,
    /// Whether the leader's append-only file contains a broken command that rewriting the key
    /// cannot correct.
    file: bool,
    /// Whether the previous (index 0) and the current (index 1) replicated command is an `HDEL`.
    field_deletions: [bool; 2],
}

impl Doubts {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.file
    }

    /// Sets the database to which the keys and commands of the following calls belong.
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

    /// Whether a hash command need not be replicated, because the leader will rewrite its whole key
    /// anyway. Until then, a replica may have a value of another type under that key.
    pub(super) fn supersede(&self, effect: &Request) -> bool {
        matches!(effect.arg(0), [b'h' | b'H', ..])
            && self.has(effect.arg(1), Part::Value)
            && self.has(effect.arg(1), Part::Existence)
    }

    /// Handles a replicated command that may use a *doubtful* key (one that may differ on a
    /// replica). Marks everything that the command derives from such a key as doubtful too. May
    /// return an extra command to replicate first, so that a replica does not reject `effect`.
    pub(super) fn follow(&mut self, effect: &Request) -> Option<Request> {
        self.field_deletions = [self.field_deletions[1], effect.arg_is(0, "hdel")];
        if self.is_empty() {
            return None;
        }
        if target_of(effect).is_some() {
            // Rewrite both keys if either is doubtful, because `MOVE` and `COPY` do nothing on a
            // replica where the source is missing or the target exists.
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
        // Most commands on a doubtful key make all their keys doubtful as a whole. A change of TTL
        // on a key with `Part::Hash` is an exception. A hash is rewritten with its TTL anyway, and
        // a large key of another type must not be rewritten.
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
        // Create the source key on the replicas, because `RENAME` fails without it. Its content
        // does not matter, because the leader will rewrite the target.
        (may_be_missing && !effect.arg_is(0, "copy"))
            .then(|| Request::from_args(&[b"SETNX", source, b""]))
    }

    /// Builds the `EVAL` request that rewrites every part that may differ on a replica. If the
    /// store supports script flags, the script also runs when the store is out of memory.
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
