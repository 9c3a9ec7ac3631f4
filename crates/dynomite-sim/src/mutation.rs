//! The protections that a test can take out.

use dynomite_api::contract::{NodeReport, StoredPosition};
use dynomite_engine::Protection;

/// A protection that is removed from a world, to check that its oracles notice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Without {
    #[default]
    Nothing,
    /// The engine reaches the store even without a proof.
    Proof,
    /// A node accepts any document, however old, and does not report its cluster generation.
    OrderOfDocuments,
    /// Every document says `serve`.
    ServeGate,
    /// Pods are replaced two at a time.
    Headroom,
    /// Waits are left out of the status.
    Reasons,
    /// Every document grants `AcceptLocal`.
    Grants,
    /// The operator does not learn which writes the nodes have received.
    Numbers,
    /// Nodes that are lost for good are not replaced.
    Replacement,
    /// Nodes ignore holds.
    Holds,
    /// A restarted sidecar forgets the processes that a person stopped.
    HaltedProcesses,
    /// A running sidecar follows the jumps of its machine's clock.
    SteadyClock,
    /// Stores report too early that their files hold the copied data.
    Files,
    /// Nodes forget the account of their writes when they end.
    Accounts,
    /// The planner does not learn the positions in the stores' files.
    AppliedPositions,
    /// A node does not learn how far its donor is.
    DonorPosition,
    /// A restarted node does not learn which writes its donors have.
    DonorWrites,
    /// The donor's stream runs past the cut, unnoticed.
    Cut,
    /// The planner takes every replica for admitted.
    Admission,
    /// The planner takes every replica for an admitted member of a majority.
    Votes,
    /// No engine sweeps, and the planner takes every leader for swept.
    Sweep,
    /// A node that shuts down does not learn of writes that only it has.
    Drain,
    /// The planner does not learn of such writes.
    LoneWrites,
    /// The engines lack one of their protections.
    Engine(Protection),
}

impl Without {
    /// Hides from the planner the facts that it is to ignore.
    pub(crate) fn hide_in(self, report: &mut NodeReport) {
        if let (Self::OrderOfDocuments, Some(mark)) = (self, &mut report.desired) {
            mark.cluster_generation = 0;
        }
        if let (Self::AppliedPositions, Some(unproven)) = (self, &mut report.unproven) {
            unproven.applied_position = StoredPosition::Absent;
        }
        let Some(engine) = &mut report.engine else {
            return;
        };
        match (self, &mut engine.order) {
            (Self::Numbers, _) => engine.received = None,
            (Self::LoneWrites, Some(facts)) => facts.lone_writes = None,
            (Self::Admission, Some(facts)) => facts.admitted = true,
            (Self::Votes, Some(facts)) => {
                (facts.admitted, facts.majority, facts.refuses_quorum) = (true, true, false);
            }
            (Self::Sweep, Some(facts)) => facts.rescale.get_or_insert_default().is_swept = true,
            _ => {}
        }
    }
}
