//! Runs the task that queries the donor and the peers during a warm-up.
//!
//! The task reads the state of the donor's store before this node drops any data. It refuses a
//! donor whose store version is too new to copy.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{Donor, NodeReport, Peer, ProofKind, WarmUpStage};
use dynomite_lifecycle::{CommandId, DonorObservation, Event};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::fill_watch::RunningFill;
use super::tasks::COMMAND_TIMEOUT;
use crate::copy_stream::Gate;
use crate::driver_channels::SidecarView;
use crate::peer_client::{PeerClient, PeerError};
use crate::site::Site;
use crate::store::answer;
use crate::tunnel;

const PEERS_AT_A_TIME: usize = 32;

const PEER_TIMEOUT: Duration = Duration::from_secs(1);

const PEERS_TIMEOUT: Duration = Duration::from_secs(8);

/// Timeout for reading the donor's status report, which describes the donor's proof.
const REPORT_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
pub(crate) struct PeerAccess {
    pub(crate) client: PeerClient,
    /// Controls how far the donor's replication stream may reach the local store.
    pub(crate) gate: Arc<Gate>,
}

#[derive(Clone, Debug)]
pub(super) enum DonorCommand {
    Read,
    /// Read a cutover point, at which this node can switch from copying to live writes. The point
    /// is the donor's replication offset, with the writes that the donor's engine had received at
    /// that offset.
    Cut,
    /// Ask the peers whether they know this node's address.
    Peers,
    /// Copy the donor key by key (memcached). `began` is the start time of the warm-up attempt, and
    /// identifies it.
    Fill {
        began: jiff::Timestamp,
    },
    /// Let the donor's paused replication stream reach the local store up to an offset.
    LetThrough {
        history: String,
        offset: u64,
    },
}

/// Carries out commands one at a time, until the sidecar's main loop exits.
pub async fn attend(
    site: Arc<Site>,
    reach: PeerAccess,
    view: watch::Receiver<SidecarView>,
    mut commands: mpsc::Receiver<(CommandId, DonorCommand)>,
    events: mpsc::Sender<Event>,
) {
    while let Some((id, command)) = commands.recv().await {
        let client = reach.client.with_links(view.borrow().desired.clone());
        let event = match command {
            DonorCommand::Read => read(id, &site, &client, &view).await,
            DonorCommand::Cut => {
                let wanted = tunnel::wanted(&view.borrow());
                match wanted {
                    Some((donor, ask)) => match client.cut(&donor, &ask).await {
                        Ok(sight) => Event::Cut(id, sight),
                        Err(error) => Event::Failed(id, error.to_string()),
                    },
                    None => Event::Failed(id, "there is no donor".to_owned()),
                }
            }
            DonorCommand::Fill { began } => {
                let fill = RunningFill {
                    id,
                    site: &site,
                    client: &client,
                    view: &view,
                    events: &events,
                };
                fill.run(began).await
            }
            DonorCommand::Peers => Event::Introduced(id, unaware(&site, &client, &view).await),
            DonorCommand::LetThrough { history, offset } => {
                let through = reach.gate.let_through(&history, offset);
                match tokio::time::timeout(COMMAND_TIMEOUT, through).await {
                    Ok(outcome) => answer(id, outcome),
                    Err(_) => Event::Failed(id, "the replication stream has stalled".to_owned()),
                }
            }
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

async fn read(
    id: CommandId,
    site: &Site,
    client: &PeerClient,
    view: &watch::Receiver<SidecarView>,
) -> Event {
    let store = view.borrow().store();
    let sight = match store
        .read_donor(site, &|| begins_copy(&view.borrow()))
        .await
    {
        Ok(sight) => sight,
        Err(error) => return Event::Failed(id, error.to_string()),
    };
    match tokio::time::timeout(REPORT_TIMEOUT, add_report(sight, client, view)).await {
        Ok(Ok(mut sight)) => {
            add_writes(&mut sight, client, view).await;
            Event::Donor(id, sight)
        }
        // Fail if the donor's report cannot be read. The report decides whether this node must keep
        // its old files before the copy replaces them.
        Ok(Err(error)) => Event::Failed(id, format!("its report could not be read: {error}")),
        Err(_) => Event::Failed(id, "the donor's sidecar did not answer".to_owned()),
    }
}

fn begins_copy(view: &SidecarView) -> bool {
    let copy = view.report.warm_up.as_ref();
    copy.is_some_and(|copy| copy.stage == WarmUpStage::Connecting)
}

fn begins_warm_up(view: &SidecarView) -> bool {
    // Also cover a node that is about to resume from its own files. Such a node has no proof, but
    // reports no warm-up yet.
    let may_resume = view.report.unproven.is_some() && view.report.warm_up.is_none();
    may_resume || begins_copy(view)
}

/// Reads the donor's status report, and adds the facts that matter before a warm-up begins. These
/// are the donor's log position, and the time at which its data was last accepted as complete
/// without a proof. If the donor's store has no run id, also derives an id from the report.
async fn add_report(
    mut sight: DonorObservation,
    client: &PeerClient,
    view: &watch::Receiver<SidecarView>,
) -> Result<DonorObservation, PeerError> {
    let donor = {
        let view = view.borrow();
        view.donor
            .clone()
            .filter(|_| begins_warm_up(&view) || sight.run_id.is_empty())
    };
    let Some(donor) = donor else {
        return Ok(sight);
    };
    // Retry once. The donor has just answered at the same port, so a failure is most likely a
    // single lost connection.
    let report = match client.report(&donor).await {
        Ok(report) => report,
        Err(_) => client.report(&donor).await?,
    };
    let (proof, engine) = (&report.proof, report.engine.as_ref());
    sight.order = engine.and_then(|it| it.order.clone()).map(Box::new);
    // Fall back to the time at which the donor accepted its own data, because sidecars of older
    // releases do not report `accepted`.
    let own = proof
        .since
        .filter(|_| proof.kind == ProofKind::AcceptedLocal);
    sight.accepted = proof.accepted.or(own);
    if sight.run_id.is_empty() {
        // Use the start time of the donor's proof as a run id. That works because a restart, a copy
        // and a restore each lead to a new proof.
        sight.run_id = format!("proven at {}", proof.since.unwrap_or_default());
    }
    sight.reports.push(report);
    Ok(sight)
}

/// Adds the status reports of all candidate donors, with the writes that each has received. In
/// leaderless (classical) replication, a node chooses its donor by those writes.
async fn add_writes(
    sight: &mut DonorObservation,
    client: &PeerClient,
    view: &watch::Receiver<SidecarView>,
) {
    let desired = {
        let view = view.borrow();
        view.desired.clone().filter(|_| begins_warm_up(&view))
    };
    let (Some(desired), Some(known)) = (desired, sight.reports.first()) else {
        return;
    };
    let received = known.engine.as_ref().and_then(|it| it.received.as_ref());
    // Also check whether the donor has a log position. A ring that is configured for leader-based
    // replication may still be running in leaderless (classical) mode.
    let is_classical =
        received.is_some_and(|it| desired.order.is_classical() || it.position.is_none());
    if !is_classical || desired.store.kind.is_cache() {
        return;
    }
    let asked = desired.donors.iter();
    let asked = asked.map(|it| current_report(client, it, known));
    let answers = futures::future::join_all(asked).await;
    let mut reports: Vec<_> = answers.into_iter().flatten().collect();
    // Always include the current donor, although the operator may have removed it from the list
    // since the attempt began.
    if reports.iter().all(|it| it.node != known.node) {
        reports.push(known.clone());
    }
    sight.reports = reports;
}

/// Fetches a donor's status report, and updates it with the writes that the donor has received up
/// to this moment. The report alone lists the writes as of the donor's last health check. The donor
/// could then seem to be behind this node.
async fn current_report(
    client: &PeerClient,
    donor: &Donor,
    known: &NodeReport,
) -> Option<NodeReport> {
    let report = async {
        if donor.name == known.node {
            return Ok(known.clone());
        }
        client.report(donor).await
    };
    let (report, received) = tokio::join!(
        tokio::time::timeout(PEER_TIMEOUT, report),
        tokio::time::timeout(PEER_TIMEOUT, client.received(donor)),
    );
    let mut report = report.ok()?.ok()?;
    if let (Some(engine), Ok(Ok(received))) = (&mut report.engine, received) {
        engine.received = received;
    }
    Some(report)
}

/// Returns the peers in this datacenter that are unreachable, or whose engine does not know this
/// node's address yet.
async fn unaware(
    site: &Site,
    client: &PeerClient,
    view: &watch::Receiver<SidecarView>,
) -> Vec<String> {
    let desired = view.borrow().desired.clone();
    // Skip the check for a node without a pod address. Such a node has a stable name, so its peers
    // have no new address to learn.
    let (Some(desired), Some(own)) = (desired, site.address) else {
        return Vec::new();
    };
    let datacenter = &desired.node.datacenter;
    let mut left: Vec<Peer> = desired
        .peers
        .iter()
        .filter(|peer| peer.datacenter == *datacenter)
        // Skip a pod without an address. It has no engine yet, and gets the current addresses when
        // it starts.
        .filter(|peer| peer.address.is_some())
        .cloned()
        .collect();
    let mut names: Vec<String> = left.iter().map(|peer| peer.host.clone()).collect();
    let asking = async {
        let mut asked = JoinSet::new();
        loop {
            while asked.len() < PEERS_AT_A_TIME
                && let Some(peer) = left.pop()
            {
                asked.spawn(knows(client.clone(), peer, site.ports.secure, own));
            }
            match asked.join_next().await {
                Some(Ok(Some(host))) => names.retain(|name| *name != host),
                Some(_) => {}
                None => return,
            }
        }
    };
    // Ignore the timeout, so that a peer that has not answered stays in the list.
    let _ = tokio::time::timeout(PEERS_TIMEOUT, asking).await;
    names
}

/// Returns the peer's host if its engine knows the address `own`.
async fn knows(client: PeerClient, peer: Peer, port: u16, own: IpAddr) -> Option<String> {
    let asked = tokio::time::timeout(PEER_TIMEOUT, client.ring(&peer, port)).await;
    let ring = asked.ok()?.ok()?;
    let known = |text: &String| text.parse::<IpAddr>().is_ok_and(|address| address == own);
    ring.addresses.iter().any(known).then_some(peer.host)
}

#[cfg(test)]
mod tests {
    use crate::fixture::site_in;
    use crate::run::fakes::Fakes;
    use crate::store::{DonorError, Store as _, redis::Redis};

    #[tokio::test]
    async fn a_node_with_a_silent_store_finds_a_donor_and_begins_no_copy() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut site = site_in(directory.path());
        let _fakes = Fakes::start(&mut site).await;
        Redis
            .read_donor(&site, &|| false)
            .await
            .expect("the donor answers");
        let read = Redis.read_donor(&site, &|| true).await;
        assert!(matches!(read, Err(DonorError::OwnStore(_))), "{read:?}");
    }
}
