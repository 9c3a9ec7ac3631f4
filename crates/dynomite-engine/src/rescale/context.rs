//! The lower parts of the engine, as a move may use them.

use std::time::Duration;

use dynomite_protocol::order::Term;

use crate::interface::Protections;
use crate::replicate;
use crate::replicate::Replication;

pub(crate) struct Context<'a> {
    pub replication: &'a mut Replication,
    pub lower: replicate::Context<'a>,
    /// Numbers the requests of all internal clients.
    pub last_own_request: &'a mut u64,
    pub protections: Protections,
}

impl Context<'_> {
    pub(super) fn time(&self) -> Duration {
        self.lower.now.since_start
    }

    /// The elected term in which the own store leads.
    pub(super) fn term(&self) -> Option<Term> {
        self.replication.order().leading_term()
    }
}
