//! Answers questions about the state of a ring's rescale, for the rest of the planner and for the
//! status. A *group* is the set of replicas that own one key range.

use dynomite_api::Token;
use dynomite_api::crd::MoveStatus;
use dynomite_protocol::rescale::{DesiredRescale, Move, MoveFailure, RescaleTask};
use dynomite_protocol::ring_map::RingMap;
use jiff::Timestamp;

use super::pieces::{cut, distance};
use super::record::{Record, sequence};
use crate::ring::Node;
use crate::ring::tokens::Tokens;

pub struct RescaleState {
    record: Option<Record>,
    is_outdated: bool,
    /// The group that holds databases 1 to 15.
    pub(in crate::ring) first_group: Option<Token>,
}

/// The progress of a rescale. A width is a number of hash values, out of 2^32 in the whole ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeProgress {
    pub from: usize,
    pub to: usize,
    pub started: Timestamp,
    pub moves_done: usize,
    pub moves_left: usize,
    pub width_done: u64,
    /// The width still to move, including the range that is moving now.
    pub width_left: u64,
    pub width_moving: u64,
}

impl RescaleState {
    pub(crate) fn new(tokens: &Tokens, nodes: &[Node<'_>]) -> Self {
        let record = tokens.rescaled.clone();
        let recorded = record.as_ref().map(|it| sequence(&it.desired));
        let is_outdated = latest_saved(nodes.iter()).map(sequence) > recorded
            || tokens.groups.as_ref() != record.as_ref().map(|it| &it.groups);
        Self {
            record,
            is_outdated,
            first_group: None,
        }
    }

    pub(crate) fn record(&self) -> Option<&Record> {
        self.record.as_ref()
    }

    /// Whether a node or a Kubernetes object has a newer rescale state than the ConfigMap with the
    /// ring's tokens. That happens if the ConfigMap was lost, restored from a backup, or read from
    /// a stale cache.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// The stored rescale instruction for the nodes; `None` if the ring was never rescaled.
    pub fn desired(&self) -> Option<&DesiredRescale> {
        Some(&self.record()?.desired)
    }

    /// The hash at which the key range of the replica group `id` ends; `None` if that group owns no
    /// range.
    pub fn token_of(&self, id: Token) -> Option<Token> {
        let Some(record) = self.record() else {
            return Some(id);
        };
        let end = record
            .owners()
            .token_of(dynomite_protocol::token::Token(id.0))?;
        Some(Token(end.0))
    }

    /// The ID of the replica group whose key range ends at the hash `end`.
    pub(crate) fn group_at(&self, end: Token) -> Token {
        let key = dynomite_protocol::token::Token(end.0);
        self.record()
            .map_or(end, |it| Token(it.owners().group_of(key).0))
    }

    /// The hashes at which the key ranges end, in ascending order. A backup records these values as
    /// its tokens.
    pub(crate) fn ends(&self, tokens: &Tokens) -> Vec<Token> {
        let ids = tokens.by_ordinal.iter();
        let mut ends: Vec<Token> = ids.filter_map(|id| self.token_of(*id)).collect();
        ends.sort_unstable();
        ends
    }

    /// Whether a rescale, or the deletion of moved keys after it, is still in progress.
    pub fn is_changing(&self) -> bool {
        self.record()
            .is_some_and(|it| it.change.is_some() || it.desired.task.is_some())
            || !self.is_swept()
    }

    /// Whether each key is only on the nodes that own it.
    pub(crate) fn is_swept(&self) -> bool {
        self.record().is_none_or(|it| it.swept_at.is_some())
    }

    /// Whether the replica group `id` holds keys that clients need. During a rescale, a group may
    /// own no key range but still hold databases 1 to 15.
    pub(crate) fn owns_keys(&self, id: Token) -> bool {
        self.token_of(id).is_some() || self.first_group == Some(id)
    }

    /// Whether the replica group `id` may start with empty stores. It must own no keys. It must
    /// also not be the target of the current key migration, because that migration may already have
    /// completed.
    pub(crate) fn is_vacant(&self, id: Token) -> bool {
        let is_target = self.moving().is_some_and(|(_, target)| target == id);
        !self.is_outdated && !self.owns_keys(id) && !is_target
    }

    /// The IDs of the replica groups from which and to which a key range is being migrated now.
    pub fn moving(&self) -> Option<(Token, Token)> {
        let (source, target) = self
            .record()?
            .owners()
            .move_to(&self.current_move()?.owners)?;
        Some((Token(source.0), Token(target.0)))
    }

    /// The key range that is being migrated now, in the form that the status shows.
    pub(crate) fn moving_range(&self) -> Option<MoveStatus> {
        let (record, (source, target)) = (self.record()?, self.moving()?);
        let ordinal = |id| {
            record
                .groups
                .ids
                .iter()
                .position(|it| *it == id)?
                .try_into()
                .ok()
        };
        let pieces = cut(record.owners(), &self.current_move()?.owners);
        let piece = pieces.iter().find(|it| it.from != it.to)?;
        Some(MoveStatus {
            source: ordinal(source)?,
            target: ordinal(target)?,
            after: Token(piece.end.0.wrapping_sub(piece.width.try_into().ok()?)),
            end: Token(piece.end.0),
        })
    }

    fn current_move(&self) -> Option<&Move> {
        match self.desired()?.task.as_ref()? {
            RescaleTask::Sweep => None,
            RescaleTask::Copy(it) | RescaleTask::HandOver(it) => Some(it),
        }
    }

    /// Why the last attempt to migrate a key range has failed. It is cleared when a migration
    /// completes.
    pub fn last_failure(&self) -> Option<&MoveFailure> {
        Some(self.record()?.setback.as_ref()?.failure())
    }

    pub fn progress(&self) -> Option<ChangeProgress> {
        let record = self.record()?;
        let (change, goal, present) = (record.change.as_ref()?, record.goal()?, record.owners());
        let (width_done, moves_done) = distance(&change.start, present);
        let (width_left, moves_left) = distance(present, goal);
        Some(ChangeProgress {
            from: change.start.list().len(),
            to: goal.list().len(),
            started: change.started,
            moves_done,
            moves_left,
            width_done,
            width_left,
            width_moving: self
                .current_move()
                .map_or(0, |it| distance(present, &it.owners).0),
        })
    }
}

/// The operator's rescale instruction that a node has saved on its disk.
pub(crate) fn saved<'a>(node: &Node<'a>) -> Option<&'a DesiredRescale> {
    node.heard()?.rescale.as_ref()
}

pub(crate) fn latest_saved<'n, 'a: 'n>(
    nodes: impl Iterator<Item = &'n Node<'a>>,
) -> Option<&'a DesiredRescale> {
    nodes.filter_map(saved).max_by_key(|it| sequence(it))
}

pub(crate) fn has_saved(node: &Node<'_>, map: &RingMap) -> bool {
    saved(node).is_some_and(|it| it.map == *map)
}
