//! Tracks which entries and keys are in doubt after a follower's store has rejected a replicated
//! command. They stay in doubt until those keys are overwritten with correct values.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dynomite_protocol::order::Rejections;

use crate::limits::HEARTBEAT_TIMEOUT_TICKS;
use crate::log::{Log, Span};
use crate::rejection;
use crate::store::EffectFormat;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The replica waits for a *repair entry*: a log entry with the leader's values of the keys in
    /// doubt. It repeats its request after this many ticks.
    Asking(u32),
    /// The leader is gone. It had earlier sent values that undo this store's uncommitted entries,
    /// and the store executes those values again.
    Undoing,
    /// The leader is gone, so the replica *salvages* the keys in doubt: its store reads its own
    /// values of them. The number identifies that read.
    Salvaging(u64),
    /// The store writes the values from the leader's repair entry, or its own salvaged values.
    Repairing,
}

#[derive(Debug, Clone)]
pub(crate) struct Damage {
    /// The entries in doubt: the store has executed an unknown part of them.
    span: Span,
    keys: BTreeSet<Bytes>,
    stage: Stage,
}

impl Damage {
    /// Begins to track the entries in `span` as being in doubt. Returns `None` if the keys that
    /// they write are unknown.
    pub(super) fn new(format: &dyn EffectFormat, log: &Log, span: Span) -> Option<Self> {
        Some(Self {
            span,
            keys: rejection::keys_of(format, log, span).filter(|keys| !keys.is_empty())?,
            stage: Stage::Asking(0),
        })
    }

    /// The names of the commands in the entries in doubt. The rarest come first, because a common
    /// command is unlikely to be the one that the store rejected.
    pub(super) fn commands(format: &dyn EffectFormat, log: &Log, span: Span) -> Vec<String> {
        let mut counts = BTreeMap::<_, u64>::new();
        let units = log.within(span).flat_map(|it| format.units(&it.effects));
        for command in units.flat_map(|unit| unit.commands) {
            if let Some(name) = format.name_of(&command) {
                *counts.entry(name).or_default() += 1;
            }
        }
        let mut names: Vec<_> = counts.into_iter().collect();
        names.sort_by_key(|(_, count)| *count);
        names.truncate(Rejections::MAX_COMMANDS);
        names.into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn span(&self) -> Span {
        self.span
    }

    pub(crate) fn keys(&self) -> &BTreeSet<Bytes> {
        &self.keys
    }

    pub(crate) fn stage(&self) -> Stage {
        self.stage
    }

    pub(super) fn enter(&mut self, stage: Stage) {
        self.stage = stage;
    }

    /// Whether to ask the leader now for its values of the keys in doubt. The request is repeated,
    /// because a leader forgets it when its term ends.
    pub(super) fn take_due_request(&mut self) -> bool {
        let is_due = self.stage == Stage::Asking(0);
        if is_due {
            self.stage = Stage::Asking(HEARTBEAT_TIMEOUT_TICKS);
        }
        is_due
    }

    pub(super) fn tick(&mut self) {
        if let Stage::Asking(ticks) = &mut self.stage {
            *ticks = ticks.saturating_sub(1);
        }
    }
}
