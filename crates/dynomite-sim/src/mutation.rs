//! Lists the safeguards of the product that a mutation test can disable.

use dynomite_api::contract::{NodeReport, StoredPosition};
use dynomite_engine::Protection;

/// A safeguard to disable in a simulation, to test that the simulation's checks notice the
/// resulting bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Without {
    #[default]
    Nothing,
    /// The engine uses the store even if the store's data is not proven complete.
    Proof,
    /// A node accepts any configuration from the operator, however old. It also does not report
    /// which generation of the DynomiteCluster it has.
    OrderOfDocuments,
    /// Every configuration from the operator tells its node to serve clients.
    ServeGate,
    /// Pods are replaced two at a time.
    Headroom,
    /// The status does not list what the operator is waiting for.
    Reasons,
    /// Every configuration from the operator grants `AcceptLocal`, which lets a node serve its own
    /// data without a proof.
    Grants,
    /// The operator does not learn which writes the nodes have received.
    Numbers,
    /// The operator does not replace nodes that are permanently lost.
    Replacement,
    /// Nodes keep serving when the operator takes them out of service, for example for a restore.
    Holds,
    /// A restarted sidecar forgets which processes an administrator has stopped.
    HaltedProcesses,
    /// A running sidecar follows the jumps of its machine's clock.
    SteadyClock,
    /// Stores report too early that their files hold the copied data.
    Files,
    /// A node that restarts forgets which writes it had received.
    Accounts,
    /// The operator's planner does not learn which log entry each store's files have applied last.
    AppliedPositions,
    /// A node does not learn its donor's position in the replicated log.
    DonorPosition,
    /// A restarted node does not learn which writes its donors have.
    DonorWrites,
    /// In a warm-up, the store keeps replicating from its donor after the node has switched to live
    /// writes, and nothing detects that.
    Cut,
    /// The operator's planner assumes that every replica is admitted as a voter.
    Admission,
    /// The operator's planner assumes that every replica is admitted as a voter, and reaches a
    /// majority.
    Votes,
    /// In a rescale, no engine deletes the keys that it does not own, and the planner assumes that
    /// this cleanup is done.
    Sweep,
    /// A node that shuts down does not learn of writes that only it has.
    Drain,
    /// The operator's planner does not learn of unreplicated writes, which only one node has.
    LoneWrites,
    /// One safeguard of the engines is disabled.
    Engine(Protection),
}

impl Without {
    /// Removes facts from a node's report, if this mutation works by hiding those facts from the
    /// operator's planner.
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
