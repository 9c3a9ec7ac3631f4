//! The operations of a load, their outcomes, and the resulting data.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, Write};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::power::Unsynced;

/// The effect of an operation on its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OperationEffect {
    /// `INCRBY`; any number of writers share the key.
    Add(u64),
    /// `SADD` of an element that no other operation uses. Any number of writers share the key.
    Insert(u64),
    /// `RPUSH` of an element that no other operation uses. The key has one writer.
    Append(u64),
    /// `SET` to a value that no other operation uses. The key has one writer.
    Set(u64),
    /// `DEL`. The key has one writer.
    Delete,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OperationOutcome {
    /// It was answered with success.
    Acknowledged,
    /// The operation failed or got no answer. It may have been applied, or may still be applied
    /// later.
    Unknown,
}

/// One operation. Operations on a key with one writer are listed in the order in which
/// they began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The key.
    pub key: String,
    /// The effect on the key.
    pub what: OperationEffect,
    /// The outcome.
    pub outcome: OperationOutcome,
    /// When it was begun, milliseconds since 1970.
    pub begun: u64,
    /// How long it took, milliseconds.
    pub took: u64,
}

/// All operations of a load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The operations, grouped by writer, each writer's in the order in which it sent them.
    pub operations: Vec<Operation>,
}

impl History {
    /// Writes one operation per line.
    pub fn save(&self, out: &mut impl Write) -> Result<()> {
        for operation in &self.operations {
            serde_json::to_writer(&mut *out, operation)?;
            out.write_all(b"\n")?;
        }
        Ok(())
    }

    /// Marks the operations between the last fsync and a power cut as having an unknown outcome,
    /// because the power cut may have lost them.
    pub fn allow_loss(&mut self, of: Unsynced) {
        for operation in &mut self.operations {
            let answered = operation.begun + operation.took;
            if answered >= of.from && operation.begun <= of.to {
                operation.outcome = OperationOutcome::Unknown;
            }
        }
    }

    /// Reads what [`save`](Self::save) wrote.
    pub fn load(input: impl BufRead) -> Result<Self> {
        let mut operations = Vec::new();
        for (number, line) in input.lines().enumerate() {
            let operation = serde_json::from_str(&line?);
            operations.push(operation.with_context(|| format!("line {}", number + 1))?);
        }
        Ok(Self { operations })
    }
}

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Value {
    /// Nothing: there is no such key.
    Absent,
    /// A number: counters and single values.
    Number(u64),
    /// The elements of a set, sorted.
    Set(Vec<u64>),
    /// The elements of a list, in its order.
    List(Vec<u64>),
    /// A value that no operation of the load could have written.
    Foreign(String),
}

/// The keys of a load as one rack has them.
pub type RackData = BTreeMap<String, Value>;

/// A hash of a state, comparable only within one build of these programs.
pub fn digest(state: &RackData) -> u64 {
    let mut hasher = DefaultHasher::new();
    let held = state.iter().filter(|(_, value)| **value != Value::Absent);
    held.for_each(|entry| entry.hash(&mut hasher));
    hasher.finish()
}
