//! Describes the migration of one key range as the operator has requested it, together with the
//! values derived from that request.

use dynomite_protocol::hash::Placement;
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::Move;
use dynomite_protocol::ring_map::{Owners, RingMap};
use dynomite_protocol::token::Token;

use super::internal_client::Address;
use crate::interface::Range;
use crate::store::Stamp;

#[derive(Debug)]
pub(super) struct Assignment {
    pub epoch: u64,
    pub range: Range,
    pub source: Token,
    pub source_term: Term,
    pub target: Token,
    pub target_term: Term,
    /// Whether the target's token owns no key range yet. Its stores have then missed all changes of
    /// Redis function libraries, so the libraries must be copied too.
    pub is_target_new: bool,
    pub is_source_alone: bool,
    pub owners_after: Owners,
}

impl Assignment {
    /// Returns `None` unless the requested migration moves keys from exactly one token to exactly
    /// one other token.
    pub(super) fn new(placement: Placement, map: &RingMap, order: Move) -> Option<Self> {
        let (source, target) = map.owners.move_to(&order.owners)?;
        Some(Self {
            epoch: map.epoch,
            range: Range::moving(placement, &map.owners, &order.owners),
            source,
            source_term: order.source_term,
            target,
            target_term: order.target_term,
            is_target_new: map.owners.token_of(target).is_none(),
            is_source_alone: map.owners.list().len() == 1,
            owners_after: order.owners,
        })
    }

    pub(super) fn target_in_its_term(&self) -> Address {
        self.target_in(Some(self.target_term))
    }

    pub(super) fn target_in_any_term(&self) -> Address {
        self.target_in(None)
    }

    fn target_in(&self, term: Option<Term>) -> Address {
        Address {
            group: self.target,
            stamp: Some(Stamp {
                epoch: self.epoch,
                term,
            }),
        }
    }
}
