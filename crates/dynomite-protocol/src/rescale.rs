//! Defines what the operator asks of the engines during a rescale, and what they report back.
//!
//! A *group* is the replicas of one token. A *move* migrates one range of keys from one group to
//! another. The *ring map* says which group owns which keys, and its *epoch* is its version number.
//! `docs/internals/rescale.md` has the steps of a move, and the argument for their safety.

use crate::order::Term;
use crate::ring_map::{Owners, RingMap};

/// The HTTP header that carries a [`DesiredRescale`] as JSON. The sidecar sets it when the engine
/// polls for its list of peers.
pub const RESCALE_HEADER: &str = "dynomite-rescale";
/// The prefix of the internal keys that a key migration uses for its bookkeeping. These keys are
/// not assigned to any replica group.
pub const MOVE_KEY_PREFIX: &[u8] = b"\0dynomite:move:";
/// The command that lists the keys which block a rescale. Reports never contain key names.
pub const OBSTACLES_COMMAND: &str = "dyno_rescale:obstacles";

/// The operator's instructions for a rescale, which are the same for all nodes of a ring. The
/// sidecar saves them before its engine gets them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct DesiredRescale {
    pub map: RingMap,
    /// The step to perform. An engine that knows a newer ring map than `map` ignores it.
    pub task: Option<RescaleTask>,
    /// The rate limit for copying keys to their new owner. It applies until the ownership is handed
    /// over.
    pub bytes_per_second: Option<u64>,
}

/// A step of a rescale. For one version (epoch) of the ring map, which assigns keys to replica
/// groups, the steps happen in this order. A key migration ends only with a new version of the map.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(tag = "kind"))]
pub enum RescaleTask {
    /// Each leader deletes the keys that its replica group does not own. Every node must have saved
    /// the ring map first.
    Sweep,
    /// The source group copies the key range to the target group, and keeps the copy up to date.
    /// The operator may still abandon the migration.
    Copy(Move),
    /// The engines switch the key range to its new owner, or abandon the migration. They decide
    /// that themselves, and the operator only learns the outcome.
    HandOver(Move),
}

/// One attempt to migrate keys from one replica group to another. A leader election in either group
/// ends the attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Move {
    /// Which group owns which key range after the migration. [`Owners::move_to`] finds the source
    /// and the target group from this.
    pub owners: Owners,
    /// The Raft terms of the two groups' leaders. Each leader must have reported
    /// [`RescaleFacts::is_swept`] in that term, for the current ring map.
    pub source_term: Term,
    pub target_term: Term,
}

/// What an engine reports about a rescale. The progress refers to the version of the ring map in
/// `map`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RescaleFacts {
    /// The newest ring map (assignment of keys to replica groups) that the engine has got from its
    /// sidecar or from another engine.
    pub map: Option<RingMap>,
    /// The Raft term in which the engine is the elected leader of its token; `None` if it is not
    /// the leader.
    pub term: Option<Term>,
    /// Whether the engine has, in that term, finished deleting the keys that its replica group does
    /// not own.
    pub is_swept: bool,
    /// The progress of the running task, which is either deleting such keys or copying a key range.
    pub progress: Option<Progress>,
    /// Whether the target group has all keys of the migrating range, except the latest changes. The
    /// operator may then ask the engines to switch the range to its new owner.
    pub is_copied: bool,
    /// Why the last key migration that this engine led has failed.
    pub failure: Option<MoveFailure>,
    /// For how many milliseconds the engine has been pausing requests for the migrating key range.
    pub holding_ms: Option<u64>,
    /// For how many milliseconds the engine paused such requests when a range last switched to its
    /// new owner.
    pub last_hold_ms: u64,
    pub separable: SeparableRequests,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct Progress {
    /// The number of keys in the store at the start. `scanned_keys` is how many have been scanned.
    pub total_keys: u64,
    pub scanned_keys: u64,
    /// The number of keys that were sent to their new owner, or were deleted as leftovers.
    pub keys: u64,
    pub bytes: u64,
    /// An estimate of the bytes that remain to be sent for the scanned keys: large keys, and later
    /// changes.
    pub backlog_bytes: u64,
    pub elapsed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct MoveFailure {
    /// The version of the ring map (the assignment of keys to nodes) for which the failed key
    /// migration was requested.
    pub epoch: u64,
    pub cause: FailureCause,
    /// A message for the administrator. It contains no key names, because it is shown in the status
    /// and saved in a ConfigMap.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "released::message"))]
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FailureCause {
    /// A leader election, a flush of the data or a lost connection has interrupted the migration.
    /// The next attempt is likely to work.
    Interrupted,
    TargetFull,
    /// Clients change keys faster than they are copied.
    Outrun,
    /// A key can be moved neither in one piece nor in parts, or a store rejects it.
    UnmovableKey,
}

/// Multi-key requests since the engine's start that work only because their keys happen to be on
/// one node. A rescale may separate those keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct SeparableRequests {
    pub count: u64,
    /// The command of the first such request, without its keys.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "released::example"))]
    pub example: String,
}

/// Deserialisers that remove key names from the messages in reports. Engines of older releases
/// quote keys in those messages, and older operators saved the messages in the ring's ConfigMap.
#[cfg(feature = "serde")]
mod released {
    use serde::{Deserialize, Deserializer};

    use crate::hidden::Gist;

    const BEFORE_ANSWER: [&str; 2] = ["a store answered: ", "the handover has failed: "];
    const WITHOUT_KEYS: [&str; 2] = ["with a pattern in ", "after a WATCH of other keys"];

    pub(super) fn message<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
        let text = String::deserialize(deserializer)?;
        for words in BEFORE_ANSWER {
            if let Some(answer) = text.strip_prefix(words) {
                return Ok(format!("{words}{}", Gist::of_text(answer)));
            }
        }
        Ok(match (text.split_once(" \""), text.rsplit_once('"')) {
            (Some((before, _)), Some((_, after))) => format!("{before}{after}"),
            _ => text,
        })
    }

    pub(super) fn example<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
        let text = String::deserialize(deserializer)?;
        let has_no_keys = |rest: &str| {
            let option = rest.strip_prefix(WITHOUT_KEYS[0]);
            matches!(option, Some("BY" | "GET")) || rest == WITHOUT_KEYS[1]
        };
        Ok(match text.split_once(' ') {
            Some((command, rest)) if !has_no_keys(rest) => command.to_owned(),
            _ => text,
        })
    }
}
