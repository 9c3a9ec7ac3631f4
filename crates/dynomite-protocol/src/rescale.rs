//! A ring that changes its size: what the operator asks of the engines, and what they report.
//!
//! `docs/internals/rescale.md` has the steps of a move, and the argument for their safety.

use crate::order::Term;
use crate::ring_map::{Owners, RingMap};

/// The header of a seeds provider's answer that has a [`DesiredRescale`], as JSON.
pub const RESCALE_HEADER: &str = "dynomite-rescale";
/// The keys that a move keeps for itself begin like this. No group owns them.
pub const MOVE_KEY_PREFIX: &[u8] = b"\0dynomite:move:";
/// The command that names the keys which hold up a change of size. Reports leave them out.
pub const OBSTACLES_COMMAND: &str = "dyno_rescale:obstacles";

/// The same for all nodes of a ring. A node saves it before its engine gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct DesiredRescale {
    pub map: RingMap,
    /// An engine that knows a later map ignores the task.
    pub task: Option<RescaleTask>,
    /// The most that a move copies before its handover.
    pub bytes_per_second: Option<u64>,
}

/// Within one epoch the tasks come in this order. Only a new epoch ends a move.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(tag = "kind"))]
pub enum RescaleTask {
    /// Each leader deletes the keys that its group does not own. Every node must have saved the map.
    Sweep,
    /// The source copies the range, and keeps the copy current. The operator may still abandon the move.
    Copy(Move),
    /// The engines complete or abandon the move. The operator only learns the outcome.
    HandOver(Move),
}

/// One attempt to give keys of one group to another group. An election in either group ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Move {
    /// The owners afterwards. [`Owners::move_to`] names source and target.
    pub owners: Owners,
    /// The terms of the two leaders, each from a report with [`RescaleFacts::is_swept`] in this epoch.
    pub source_term: Term,
    pub target_term: Term,
}

/// An engine's report. Its progress refers to the epoch of `map`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RescaleFacts {
    /// The latest map that it knows, from its sidecar or from another engine.
    pub map: Option<RingMap>,
    /// The term in which it is the elected leader of its group.
    pub term: Option<Term>,
    /// Whether it has finished a sweep in that term.
    pub is_swept: bool,
    /// The sweep or the copy that it works on.
    pub progress: Option<Progress>,
    /// Whether the target has all keys but the latest changes, so that the handover may be ordered.
    pub is_copied: bool,
    /// Why the last move that it has led has failed.
    pub failure: Option<MoveFailure>,
    /// For how many milliseconds it has been holding the requests for the range.
    pub holding_ms: Option<u64>,
    /// For how long it held them in the last handover.
    pub last_hold_ms: u64,
    pub separable: SeparableRequests,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct Progress {
    /// The keys of the store at the start, and how many keys were looked at.
    pub total_keys: u64,
    pub scanned_keys: u64,
    /// Keys that were sent, or deleted by a sweep.
    pub keys: u64,
    pub bytes: u64,
    /// An estimate of what is left of the scanned keys: large keys, and changes.
    pub backlog_bytes: u64,
    pub elapsed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct MoveFailure {
    /// The epoch in which the move was ordered.
    pub epoch: u64,
    pub cause: FailureCause,
    /// For a person. It quotes no key, because it reaches the status and the token record.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "released::message"))]
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FailureCause {
    /// An election, a flush or a lost connection. The next attempt is likely to work.
    Interrupted,
    TargetFull,
    /// Clients change keys faster than they are copied.
    Outrun,
    /// A key can move neither whole nor in pieces, or a store refuses it.
    UnmovableKey,
}

/// Requests since the engine's start that work only because their keys happen to be on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct SeparableRequests {
    pub count: u64,
    /// The command of the first one, without its keys.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "released::example"))]
    pub example: String,
}

/// Earlier engines quote keys in their reports, and earlier operators saved those texts in the token
/// record. The keys are dropped where such a text is read.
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
