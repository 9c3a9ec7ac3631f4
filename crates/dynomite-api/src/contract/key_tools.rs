//! What the plugin asks a node's sidecar about users' keys, as JSON lines through `kubectl exec`.
//!
//! ```text
//! Writes:  request ─▶ Progress.. Writes
//! Show:    request ─▶ Progress.. Values
//! Recover: request ─▶ Progress.. Recovery (a forecast) ─▶ consent ─▶ Progress.. Recovery
//! ```
//!
//! The sidecar stops when the caller closes its input. It refuses unknown fields, because ignoring
//! a newer plugin's restriction would write too many keys.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Hidden;

/// The first line of the caller.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KeyRequest {
    /// A pattern as for `KEYS`.
    pub pattern: String,
    /// The clients' number of a database; all databases if absent.
    pub database: Option<u8>,
    /// What to do with these keys.
    pub task: KeyTask,
}

impl KeyRequest {
    /// The line with which the caller accepts the forecast of a recovery.
    pub const CONSENT: &str = "true\n";
}

// Not derived, because `Debug` output ends up in logs.
impl std::fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (Hidden::new(&self.pattern), self.database, &self.task).fmt(f)
    }
}

/// The kinds of requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyTask {
    /// List archived writes.
    Writes(WriteSearch),
    /// Copy keys from a backup into the serving ring.
    Recover(KeyRecovery),
    /// Show the keys of the backup with this name of a directory.
    Show(String),
}

/// Which writes to list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct WriteSearch {
    /// The first millisecond.
    pub since: Timestamp,
    /// The last millisecond; the present if absent.
    pub until: Option<Timestamp>,
    /// Names of commands; all commands if empty.
    pub commands: Vec<String>,
    /// So many of the oldest writes are listed, and the others only counted.
    pub limit: u16,
}

impl WriteSearch {
    /// The highest limit. The sidecar sorts the list in memory.
    pub const LIMIT_MAX: u16 = 2000;
}

/// Which values to bring back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KeyRecovery {
    /// The name of a backup's directory, of this ring and in the store of its log.
    pub backup: String,
    /// Whether keys that exist are overwritten.
    pub replace: bool,
    /// Only keys that were written after a derived backup's time, up to and including this time.
    pub damaged_until: Option<Timestamp>,
    /// Takes back the writes of that period with these commands, or with any if the list is empty. Changed keys are
    /// overwritten, and created keys removed. A key with any other write stays, except with `replace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<Vec<String>>,
}

/// A line of the sidecar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyAnswer {
    /// The percentage of the work that is done. It also shows that the sidecar is alive.
    Progress(u8),
    /// The result of a search.
    Writes(WriteList),
    /// The forecast or the result of a recovery.
    Recovery(RecoveryTally),
    /// The keys of a backup.
    Values(ShownValues),
    /// For people, with what they can do.
    Failed(String),
}

/// The writes that a search has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WriteList {
    /// The oldest writes, in time order.
    pub writes: Vec<LoggedWrite>,
    /// The number of all writes, listed or not.
    pub total: u64,
    /// The sum of their matching keys.
    pub keys: u64,
    /// The time of the last write, listed or not.
    pub last: Option<Timestamp>,
    /// How far the archive reaches for all groups.
    pub archived_until: Option<Timestamp>,
    /// The parts of the searched period whose writes may be missing.
    pub gaps: Vec<ArchiveGap>,
    /// To undo the writes, a recovery goes back to each of these times, in this order. Absent if that is unknown.
    pub undo_times: Option<Vec<Timestamp>>,
    /// Keys that had another write in the millisecond of a listed write. No time has their value from between.
    pub inseparable: u64,
}

/// A command as the replicas got it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoggedWrite {
    /// By the leader's clock.
    pub time: Timestamp,
    /// Absent if it concerns several databases.
    pub database: Option<u8>,
    /// In capitals.
    pub command: String,
    /// The first matching keys, escaped and shortened.
    pub keys: Vec<String>,
    /// The number of matching keys; 0 for a write to whole databases.
    pub key_count: u64,
}

/// A period whose writes could not all be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveGap {
    /// Its first millisecond.
    pub from: Timestamp,
    /// Its last millisecond.
    pub until: Timestamp,
    /// For people.
    pub why: String,
}

/// What becomes of a backup's matching keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryTally {
    /// Keys that come back.
    pub restored: u64,
    /// The restored keys that overwrite a present value.
    pub replaced: u64,
    /// The restored keys that were written more than once in the damaged period.
    pub rewritten: u64,
    /// Keys that keep their present value.
    pub existing: u64,
    /// The first of those keys, if the damaged period is known. A client may have begun them anew.
    pub still_damaged: Vec<String>,
    /// Keys that an undo removes, because the writes have created them.
    pub removed: u64,
    /// Keys that an undo leaves, because they have had other writes.
    pub overtaken: u64,
    /// Why an undo cannot tell which keys have had other writes, and so leaves all that exist.
    pub doubt: Option<String>,
    /// Keys that were not written in the damaged period, whether or not they exist.
    pub undamaged: u64,
    /// Keys that were written in the damaged period, and that the backup does not have.
    pub younger: u64,
    /// Keys whose lifetime has ended.
    pub expired: u64,
    /// Keys that should come back, and cannot.
    pub failed: u64,
    /// The first failed keys, each with its reason.
    pub failures: Vec<String>,
}

/// The matching keys of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShownValues {
    /// The first keys, each as one escaped and shortened line.
    pub lines: Vec<String>,
    /// The number of all keys, shown or not.
    pub total: u64,
}
