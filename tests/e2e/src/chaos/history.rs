//! Defines the history that test clients record (their operations, with the outcomes), and the data
//! that is checked against it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, Write};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::power::Unsynced;

/// What a recorded operation does to its key.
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

/// What a test client knows about the result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OperationOutcome {
    /// The ring replied with success.
    Acknowledged,
    /// The operation failed or got no answer. It may have been applied, or may still be applied
    /// later.
    Unknown,
}

/// One recorded write of a test client. If a key has only one writer, its operations are listed in
/// the order in which they began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The key that the operation writes.
    pub key: String,
    /// The effect on the key.
    pub what: OperationEffect,
    /// Whether the operation was acknowledged, or has an unknown outcome.
    pub outcome: OperationOutcome,
    /// When the operation began, in milliseconds since 1970.
    pub begun: u64,
    /// How long the operation took, in milliseconds.
    pub took: u64,
}

/// All operations that the test clients have recorded in one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The operations, grouped by writer. Each writer's operations are in the order in which it
    /// sent them.
    pub operations: Vec<Operation>,
}

impl History {
    /// Writes the history as JSON, with one operation on each line.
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
    /// A value that none of the test clients' operations could have written.
    Foreign(String),
}

/// The test clients' keys with their values, as read from one rack.
pub type RackData = BTreeMap<String, Value>;

/// A hash of the keys and values in `state`. Such hashes can be compared only within one build of
/// these programs.
pub fn digest(state: &RackData) -> u64 {
    let mut hasher = DefaultHasher::new();
    let held = state.iter().filter(|(_, value)| **value != Value::Absent);
    held.for_each(|entry| entry.hash(&mut hasher));
    hasher.finish()
}
