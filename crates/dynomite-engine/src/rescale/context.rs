//! Gives the rescale code access to the lower layers of the engine, such as replication and
//! connections.

use std::time::Duration;

use dynomite_protocol::order::Term;

use crate::interface::Protections;
use crate::replicate;
use crate::replicate::Replication;

pub(crate) struct Context<'a> {
    pub replication: &'a mut Replication,
    pub lower: replicate::Context<'a>,
    /// The counter that numbers the requests that the engine itself sends during a rescale.
    pub last_own_request: &'a mut u64,
    pub protections: Protections,
}

impl Context<'_> {
    pub(super) fn time(&self) -> Duration {
        self.lower.now.since_start
    }

    /// The term in which this node is the elected leader, if its store currently acts as the
    /// leader's store.
    pub(super) fn term(&self) -> Option<Term> {
        self.replication.order().leading_term()
    }
}
