//! The protocol with which the kubectl plugin asks a sidecar to search, show and recover keys. It
//! consists of JSON lines, sent through `kubectl exec`.
//!
//! ```text
//! Writes:  request ─▶ Progress.. Writes
//! Show:    request ─▶ Progress.. Values
//! Recover: request ─▶ Progress.. Recovery (a forecast) ─▶ consent ─▶ Progress.. Recovery
//! ```
//!
//! The sidecar stops when the caller closes its input. The sidecar refuses unknown fields, because
//! a newer plugin may use such a field to restrict a recovery. Ignoring the field would then
//! overwrite too many keys.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Hidden;

/// A request from the kubectl plugin to a sidecar, to search, show or recover keys. It is the first
/// line that the plugin sends.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KeyRequest {
    /// A pattern as for `KEYS`.
    pub pattern: String,
    /// The database number as clients see it; all databases if absent.
    pub database: Option<u8>,
    /// What to do with these keys.
    pub task: KeyTask,
}

impl KeyRequest {
    /// The line with which the caller confirms a recovery after seeing its forecast (a dry run).
    pub const CONSENT: &str = "true\n";
}

// Implement `Debug` by hand to hide the key pattern, because `Debug` output ends up in logs.
impl std::fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (Hidden::new(&self.pattern), self.database, &self.task).fmt(f)
    }
}

/// What the sidecar should do with the keys that match the pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyTask {
    /// List archived writes.
    Writes(WriteSearch),
    /// Copy keys from a backup into the serving ring.
    Recover(KeyRecovery),
    /// Show the keys of the backup that has this directory name.
    Show(String),
}

/// Which writes to list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct WriteSearch {
    /// The start of the period, inclusive, to the millisecond.
    pub since: Timestamp,
    /// The end of the period, inclusive; the current time if absent.
    pub until: Option<Timestamp>,
    /// Names of commands; all commands if empty.
    pub commands: Vec<String>,
    /// The most writes to list, oldest first. Further writes are only counted.
    pub limit: u16,
}

impl WriteSearch {
    /// The highest allowed `limit`. It is bounded because the sidecar sorts the list in memory.
    pub const LIMIT_MAX: u16 = 2000;
}

/// Which keys to recover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KeyRecovery {
    /// The directory name of a backup. The backup must belong to this ring, and be in the same
    /// backup store as the ring's log archive.
    pub backup: String,
    /// Whether keys that exist are overwritten.
    pub replace: bool,
    /// If present, recover only the keys that were written in the *damaged period*. That period
    /// starts after the point in time that the backup holds, and ends at this time, inclusive.
    pub damaged_until: Option<Timestamp>,
    /// Undoes the writes of the damaged period that used these commands, or all writes if the list
    /// is empty. Changed keys are overwritten, and created keys are deleted. A key that has also
    /// had any other write is left alone, unless `replace` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<Vec<String>>,
}

/// One line of the sidecar's answer to the kubectl plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyAnswer {
    /// The percentage of the work that is done. It also shows that the sidecar is alive.
    Progress(u8),
    /// The result of a search.
    Writes(WriteList),
    /// The result of a recovery of keys, or of its dry run.
    Recovery(RecoveryTally),
    /// The keys of a backup.
    Values(ShownValues),
    /// The request failed: a human-readable explanation, with what to do.
    Failed(String),
}

/// The writes that a search of the log archive has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WriteList {
    /// The oldest writes, in time order.
    pub writes: Vec<LoggedWrite>,
    /// The number of all writes, listed or not.
    pub total: u64,
    /// The number of matching keys, summed over all those writes.
    pub keys: u64,
    /// The time of the last write, listed or not.
    pub last: Option<Timestamp>,
    /// The time up to which the logs of all tokens are archived.
    pub archived_until: Option<Timestamp>,
    /// The parts of the searched period whose writes may be missing.
    pub gaps: Vec<ArchiveGap>,
    /// To undo the writes, run one recovery to each of these points in time, in this order. Absent
    /// if the times are unknown.
    pub undo_times: Option<Vec<Timestamp>>,
    /// The number of keys that had another write in the same millisecond as a listed write. A
    /// point-in-time recovery cannot get their value from between the two writes.
    pub inseparable: u64,
}

/// One write from the log archive, in the form in which the leader sent it to its followers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoggedWrite {
    /// The time of the write, by the leader's clock.
    pub time: Timestamp,
    /// The database number; absent if the write concerns several databases.
    pub database: Option<u8>,
    /// The command's name, in upper case.
    pub command: String,
    /// The first matching keys, escaped and shortened.
    pub keys: Vec<String>,
    /// The number of matching keys; 0 for a write to whole databases.
    pub key_count: u64,
}

/// A period for which some writes could not be read from the log archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveGap {
    /// Its first millisecond.
    pub from: Timestamp,
    /// Its last millisecond.
    pub until: Timestamp,
    /// A human-readable reason.
    pub why: String,
}

/// The counts of what a recovery does with the matching keys of a backup. The *damaged period* is
/// the time after the backup whose writes the user wants to revert. An *undo* reverts only chosen
/// commands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryTally {
    /// Keys that are restored.
    pub restored: u64,
    /// The restored keys that overwrite a present value.
    pub replaced: u64,
    /// The restored keys that were written more than once in the damaged period.
    pub rewritten: u64,
    /// Keys that keep their present value.
    pub existing: u64,
    /// The first few keys that keep their present value, if the damaged period is known. A client
    /// may have recreated them since the damage.
    pub still_damaged: Vec<String>,
    /// Keys that an undo deletes, because the undone writes created them.
    pub removed: u64,
    /// Keys that an undo leaves unchanged, because they have also had writes that are not to be
    /// undone.
    pub overtaken: u64,
    /// Why an undo cannot tell which keys have also had such other writes. The undo then leaves all
    /// existing keys unchanged.
    pub doubt: Option<String>,
    /// Keys that were not written in the damaged period, whether or not they exist.
    pub undamaged: u64,
    /// Keys that were written in the damaged period, and that the backup does not have.
    pub younger: u64,
    /// Keys whose TTL has expired.
    pub expired: u64,
    /// Keys that should be restored, but cannot be.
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
