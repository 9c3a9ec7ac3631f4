//! Asks the leader of each token in this datacenter how far it has archived its log. Reading that
//! from the bucket would cost money for each request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{ArchiveReport, NodeDesired};
use dynomite_lifecycle::ArchiveRole;
use futures::StreamExt as _;
use jiff::Timestamp;
use tokio::time::timeout;

use super::SnapshotService;

/// Timeout for asking another node. It can be short, because a timeout only costs a request to the
/// bucket.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const GROUPS_AT_A_TIME: usize = 16;

pub struct OtherArchivers {
    snapshots: Arc<SnapshotService>,
    /// For each token, the host of its last known leader. That host is asked first.
    leaders: BTreeMap<Token, String>,
}

/// The tokens of all replica groups in the node's datacenter.
pub fn groups(desired: &NodeDesired) -> BTreeSet<Token> {
    let peers = desired.peers.iter();
    let own = peers.filter(|it| it.datacenter == desired.node.datacenter);
    own.map(|it| it.token).chain([desired.node.token]).collect()
}

impl OtherArchivers {
    pub fn new(snapshots: &Arc<SnapshotService>) -> Self {
        Self {
            snapshots: Arc::clone(snapshots),
            leaders: BTreeMap::new(),
        }
    }

    /// Asks the leaders of these replica groups how far they have archived their logs. A group is
    /// missing from the result if this node leads it, or if its leader does not answer.
    pub async fn reports(
        &mut self,
        desired: &NodeDesired,
        groups: BTreeSet<Token>,
    ) -> BTreeMap<Token, ArchiveReport> {
        let this = &*self;
        let asked = futures::stream::iter(groups).map(|group| this.ask(desired, group));
        let answers: Vec<_> = asked.buffer_unordered(GROUPS_AT_A_TIME).collect().await;
        let note = |(group, host, report)| {
            self.leaders.insert(group, host);
            (group, report)
        };
        answers.into_iter().flatten().map(note).collect()
    }

    async fn ask(
        &self,
        desired: &NodeDesired,
        group: Token,
    ) -> Option<(Token, String, ArchiveReport)> {
        let (client, port) = (
            self.snapshots.client.get()?,
            self.snapshots.site.ports.secure,
        );
        let mut replicas: Vec<_> = desired.peers.iter().collect();
        replicas.retain(|it| it.token == group && it.datacenter == desired.node.datacenter);
        replicas.sort_by_key(|it| Some(&it.host) != self.leaders.get(&group));
        for peer in replicas {
            // Check the token in the report, because the IP address may have been reassigned to
            // another node.
            if let Ok(Ok(report)) = timeout(REPORT_TIMEOUT, client.report_of(peer, port)).await
                && report
                    .archive
                    .as_ref()
                    .is_some_and(|it| it.group == Some(group))
                && ArchiveRole::of(&report, false) == ArchiveRole::Leader
            {
                return Some((group, peer.host.clone(), report.archive?));
            }
        }
        None
    }

    /// The time since which no token of the ring has had a write. The caller leads a token that has
    /// been idle since `own`. Only the first token's leader asks all other leaders, and the other
    /// leaders ask only that leader. So the number of requests grows only linearly with the ring.
    pub(super) async fn ring_idle_since(
        &mut self,
        desired: &NodeDesired,
        own: Timestamp,
    ) -> Option<Timestamp> {
        let mut others = groups(desired);
        let first = others.pop_first()?;
        if first != desired.node.token {
            let mut reports = self.reports(desired, [first].into()).await;
            return reports.remove(&first)?.ring_idle_since;
        }
        let reports = self.reports(desired, others.clone()).await;
        let since = |group| reports.get(group)?.idle_since;
        others
            .iter()
            .map(since)
            .try_fold(own, |last, it| Some(last.max(it?)))
    }
}
