//! Rescaling a ring: what the operator asks of the engines, and what they report.
//!
//! `docs/internals/rescale.md` has the steps of a move, and the argument for their safety.

use crate::order::Term;
use crate::ring_map::{Owners, RingMap};

/// The header of a seeds provider's answer that has a [`DesiredRescale`], as JSON.
pub const RESCALE_HEADER: &str = "dynomite-rescale";
/// The prefix of the internal keys that a move uses for its bookkeeping. No group owns these keys.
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
    /// An engine that knows a later map ignores the task.
    pub task: Option<RescaleTask>,
    /// The rate limit for a move's copy, which applies until the handover.
    pub bytes_per_second: Option<u64>,
}

/// A step of a rescale. Within one epoch of the ring map, the steps happen in this order. Only a
/// new epoch ends a move.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(tag = "kind"))]
pub enum RescaleTask {
    /// Each leader deletes the keys that its group does not own. Every node must have saved the map.
    Sweep,
    /// The source group copies the range to the target group, and keeps the copy up to date. The
    /// operator may still abandon the move.
    Copy(Move),
    /// The engines complete or abandon the move. The operator only learns the outcome.
    HandOver(Move),
}

/// One attempt to move keys from one group to another group. An election in either group ends the
/// attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Move {
    /// The owners after the move. [`Owners::move_to`] returns the source and the target.
    pub owners: Owners,
    /// The terms of the two leaders, each from a report with [`RescaleFacts::is_swept`] in this epoch.
    pub source_term: Term,
    pub target_term: Term,
}

/// An engine's report on a rescale. Its progress refers to the epoch of `map`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RescaleFacts {
    /// The latest map that the engine knows, from its sidecar or from another engine.
    pub map: Option<RingMap>,
    /// The term in which the engine is the elected leader of its group.
    pub term: Option<Term>,
    /// Whether the engine has finished a sweep in that term, that is, has deleted the keys that its
    /// group does not own.
    pub is_swept: bool,
    /// The progress of the running sweep or copy.
    pub progress: Option<Progress>,
    /// Whether the target has all keys except the latest changes, so that the operator may request
    /// the handover.
    pub is_copied: bool,
    /// Why the last move that this engine led has failed.
    pub failure: Option<MoveFailure>,
    /// For how many milliseconds the engine has been pausing requests for the moving range.
    pub holding_ms: Option<u64>,
    /// For how many milliseconds it paused those requests in the last handover.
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
    /// Keys that were sent, or deleted by a sweep.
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
    /// The epoch in which the move was requested.
    pub epoch: u64,
    pub cause: FailureCause,
    /// A message for the administrator. It contains no key names, because it is shown in the status
    /// and saved in the token record.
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

/// Engines of older releases quote keys in their reports, and older operators saved those texts in
/// the token record. These deserialisers remove the keys.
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
