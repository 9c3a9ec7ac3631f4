//! The safeguards of the product that a mutation test can disable.

use dynomite_api::contract::{NodeReport, StoredPosition};
use dynomite_engine::Protection;

/// A safeguard that is disabled in a world, to check that the oracles notice the resulting bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Without {
    #[default]
    Nothing,
    /// The engine uses the store even if the store's data is not proven complete.
    Proof,
    /// A node accepts any desired document, however old, and does not report its cluster
    /// generation.
    OrderOfDocuments,
    /// Every desired document tells its node to serve.
    ServeGate,
    /// Pods are replaced two at a time.
    Headroom,
    /// Waits are left out of the status.
    Reasons,
    /// Every desired document grants `AcceptLocal`, which lets a node serve its own unproven data.
    Grants,
    /// The operator does not learn which writes the nodes have received.
    Numbers,
    /// Nodes that are lost for good are not replaced.
    Replacement,
    /// Nodes ignore holds, which should take them out of service.
    Holds,
    /// A restarted sidecar forgets which processes an administrator has stopped.
    HaltedProcesses,
    /// A running sidecar follows the jumps of its machine's clock.
    SteadyClock,
    /// Stores report too early that their files hold the copied data.
    Files,
    /// A node that restarts has no record of the writes that it had received.
    Accounts,
    /// The planner does not learn the applied log positions that are stored in the stores' files.
    AppliedPositions,
    /// A node does not learn its donor's position in the log.
    DonorPosition,
    /// A restarted node does not learn which writes its donors have.
    DonorWrites,
    /// In a warm-up, the donor's replication stream continues past the cutover, and nothing detects
    /// that.
    Cut,
    /// The planner assumes that every replica is admitted as a voter.
    Admission,
    /// The planner assumes that every replica is admitted as a voter, and has a majority.
    Votes,
    /// In a rescale, no engine deletes the keys that it does not own, and the planner assumes that
    /// this cleanup is done.
    Sweep,
    /// A node that shuts down does not learn of writes that only it has.
    Drain,
    /// The planner does not learn of unreplicated writes, which only one node has.
    LoneWrites,
    /// One safeguard of the engines is disabled.
    Engine(Protection),
}

impl Without {
    /// Removes from a node's report the facts that the planner must not see under this mutation.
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
