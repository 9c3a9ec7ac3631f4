//! The lower parts of the engine, as a move may use them.

use std::time::Duration;

use dynomite_protocol::hash::HashTag;
use dynomite_protocol::order::Term;

use crate::interface::Protection;
use crate::replicate;
use crate::replicate::Replication;

pub(crate) struct Context<'a> {
    pub replication: &'a mut Replication,
    pub lower: replicate::Context<'a>,
    /// Numbers the requests of all couriers.
    pub last_errand: &'a mut u64,
    /// Prepares a dump of function libraries for a rack of several nodes.
    pub guard_libraries: fn(&[u8], Option<HashTag>) -> Option<Vec<u8>>,
}

impl Context<'_> {
    pub(super) fn time(&self) -> Duration {
        self.lower.now.since_start
    }

    /// The elected term in which the own store leads.
    pub(super) fn term(&self) -> Option<Term> {
        self.replication.ordered().leading_term()
    }

    pub(super) fn protects_by(&self, protection: Protection) -> bool {
        self.replication.classical().protects_by(protection)
    }
}
