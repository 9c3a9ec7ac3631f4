//! Explains in the status why a token is not served, when the outage ends, and what an
//! administrator can do.

use dynomite_api::Token;
use jiff::{SignedDuration, Timestamp};

use super::StatusInput;
use crate::reason;
use crate::ring::{Node, home};
use crate::wait::Notice;

/// The status shows when the engines will stop waiting for a missing replica. A new estimate of
/// that time replaces the old one only if they differ by more than this. Estimates jitter, because
/// the nodes' reports vary in age.
const END_ESTIMATE_MARGIN: SignedDuration = SignedDuration::from_secs(5);

impl<'a> StatusInput<'a> {
    /// Explains why a token is not served. Call it only for a token that is known to be
    /// unavailable.
    pub(super) fn outage_cause(&self, token: Token) -> Notice {
        if self.awaits_admission(token) {
            return self.admission_notice(token);
        }
        let running = || self.counted(token).filter(|node| self.runs(node));
        if running().count() >= self.headroom(token).required
            && running().any(|node| self.is_cut_from_quorum(node))
        {
            let message = format!(
                "token {token}: the engines of {} run, but too few of them reach each other, so quorum requests fail. Check the network between these nodes",
                names(running())
            );
            return Notice::waits(reason::NO_MAJORITY, message);
        }
        if !self.lacks_only_majority(token) {
            let mut message = self.shortage(token);
            if self.cluster.is_durable() && self.missing(token).count() > 1 {
                message.push_str(". Bring one back; if you cannot, see docs/guides/durability.md");
            }
            return Notice::waits(reason::TOO_FEW_REPLICAS, message);
        }
        // Report a planned switchover to another home as the cause, because the old home then gives
        // up its majority on purpose.
        if let Some(notice) = home::notices::switchover(self.cluster, self.ring) {
            return notice;
        }
        let message = format!(
            "token {token}: the engines of {} run, but no leader has a majority, so quorum requests fail. The cause is unknown: if this lasts longer than an election, check the network between these nodes, and the logs of their engines",
            names(self.with_data(token))
        );
        Notice::waits(reason::NO_MAJORITY, message)
    }

    /// A notice for a token that has enough running replicas with data, but no majority. No single
    /// node's problem explains such an outage.
    pub(super) fn wait_for_majority(&self) -> Option<Notice> {
        let mut tokens = self.owning_tokens();
        let token = tokens.find(|token| self.lacks_only_majority(*token))?;
        Some(self.outage_cause(token))
    }

    /// A message that says how many replicas of a token serve, and why the other replicas do not.
    pub(super) fn shortage(&self, token: Token) -> String {
        let counted = self.headroom(token);
        let count = format!(
            "token {token}: {} replicas are ready, the consistency needs {}",
            counted.ready, counted.required
        );
        let causes = self.counted(token).filter_map(|node| {
            // Do not quote the node's own message. It may contain numbers that change, such as a
            // copy's progress.
            let cause = if node.order().is_some_and(|it| it.needs_copy) {
                "needs a copy"
            } else if self.runs(node) || self.serves_token(node) == Some(true) {
                return None;
            } else if let Some(name) = node.kept_out_by() {
                return Some(format!(
                    "node {} is in no Service, because its container {name} is not ready",
                    node.name
                ));
            } else if node.may_serve() {
                "does not answer the operator"
            } else {
                "is not ready"
            };
            Some(format!("node {} {cause}", node.name))
        });
        [count]
            .into_iter()
            .chain(causes)
            .collect::<Vec<_>>()
            .join("; ")
    }

    pub(super) fn counted(&self, token: Token) -> impl Iterator<Item = &'a Node<'a>> {
        self.ring
            .holders(token)
            .filter(|node| self.ring.counts(node))
    }

    /// The token's running replicas that use leader-based replication, and do not need a full
    /// resync.
    fn with_data(&self, token: Token) -> impl Iterator<Item = &'a Node<'a>> {
        let has_data = |node: &Node<'_>| node.order().is_some_and(|it| !it.needs_copy);
        self.counted(token)
            .filter(move |node| self.runs(node) && has_data(node))
    }

    fn unadmitted(&self, token: Token) -> impl Iterator<Item = &'a Node<'a>> {
        self.with_data(token)
            .filter(|node| node.lacks_vote(self.cluster))
    }

    /// For each of the token's engines that cannot reach a voting replica, the time at which it
    /// lost contact.
    fn silences(&self, token: Token) -> impl Iterator<Item = Timestamp> {
        self.with_data(token).filter_map(|node| {
            let seconds = i64::try_from(node.order()?.unheard_seconds?).ok()?;
            node.heard()?
                .at
                .checked_sub(SignedDuration::from_secs(seconds))
                .ok()
        })
    }

    /// The replicas whose engine is not running, whose store has not started, or that the operator
    /// cannot reach.
    fn missing(&self, token: Token) -> impl Iterator<Item = &'a Node<'a>> {
        let is_missing =
            |it: &&Node<'_>| it.engine().is_none() || it.store().is_none() && !it.has_proof();
        self.counted(token).filter(is_missing)
    }

    fn lacks_only_majority(&self, token: Token) -> bool {
        self.is_served(token) == Some(false)
            && self.with_data(token).count() >= self.headroom(token).required
    }

    fn awaits_admission(&self, token: Token) -> bool {
        // Counting the voters is not enough, because a partitioned replica still appears as a
        // voter. So also look for a voter that has been unreachable for 3 s. An election would have
        // ended by then.
        let misses_voter =
            |it: &Node<'_>| it.order().is_some_and(|it| it.unheard_seconds >= Some(3));
        self.unadmitted(token).next().is_some()
            && self.lacks_only_majority(token)
            && (self.voters(token).count() < self.headroom(token).required
                || self.with_data(token).any(misses_voter))
            && (self.missing(token).next().is_some() || self.silences(token).next().is_some())
    }

    /// Restarted replicas may not vote while a missing replica may have newer writes. Returns when
    /// the engines stop waiting for the missing replicas; `None` if they are not waiting, or wait
    /// without a timeout.
    pub(super) fn end_of_admission_wait(&self, token: Token) -> Option<Timestamp> {
        if !self.cluster.gives_up_by_timer() || !self.awaits_admission(token) {
            return None;
        }
        self.recovery_deadline(token)
    }

    /// The time at which the missing replicas will have been gone for `spec.recovery.waitSeconds`.
    fn recovery_deadline(&self, token: Token) -> Option<Timestamp> {
        let recovery = &self.cluster.spec.recovery;
        // Engines of older releases do not report how long a replica has been unreachable. For
        // them, use the time at which the restarted nodes got their proofs, because the replica was
        // already missing then.
        let proofs = self
            .unadmitted(token)
            .filter_map(|node| node.heard()?.proof.since);
        let since = self.silences(token).min().or_else(|| proofs.min())?;
        let end =
            Timestamp::from_second(since.as_second() + i64::from(recovery.wait_seconds)).ok()?;
        let before = self
            .previous_token(token)
            .and_then(|it| it.wait_ends_at.as_ref());
        let kept =
            before.filter(|before| before.0.duration_since(end).abs() <= END_ESTIMATE_MARGIN);
        Some(kept.map_or(end, |before| before.0))
    }

    fn admission_notice(&self, token: Token) -> Notice {
        let (cluster, restarted) = (self.cluster, names(self.unadmitted(token)));
        let missing = match names(self.missing(token)) {
            names if names.is_empty() => "the replica that the engines cannot reach".to_owned(),
            names => names,
        };
        let end = self.end_of_admission_wait(token).map_or_else(
            || "The wait has no timeout".to_owned(),
            |end| format!("The wait ends by {end}"),
        );
        let message = format!(
            "token {token}: quorum requests fail, because {restarted} restarted and may not vote without {missing}, which may have the newest writes. {end}. Bring the missing replica back"
        );
        let is_early = self
            .recovery_deadline(token)
            .is_some_and(|end| self.now < end);
        let message = if is_early {
            format!("{message}; if you cannot, see docs/runbooks/unavailable.md")
        } else {
            let fields = if cluster.is_durable() {
                "spec.consistency.durability and spec.recovery"
            } else {
                "spec.recovery"
            };
            format!(
                "{message}. To continue and lose the writes that only it has, run this, and set {fields} back afterwards: {}",
                self.command_to_end_wait()
            )
        };
        if is_early || cluster.gives_up_by_timer() {
            Notice::waits(reason::AWAITING_ADMISSION, message)
        } else {
            Notice::asks_person(reason::AWAITING_ADMISSION, message)
        }
    }

    fn command_to_end_wait(&self) -> String {
        let resume = if self.cluster.paused() {
            r#""paused":false,"#
        } else {
            ""
        };
        let in_memory = if self.cluster.is_durable() {
            r#""consistency":{"durability":"Memory"},"#
        } else {
            ""
        };
        format!(
            r#"kubectl patch dynomitecluster {} --namespace {} --type merge --patch '{{"spec":{{{resume}{in_memory}"recovery":{{"waitSeconds":0,"afterwards":"Serve"}}}}}}'"#,
            self.cluster.id.name, self.cluster.id.namespace
        )
    }
}

fn names<'a>(nodes: impl Iterator<Item = &'a Node<'a>>) -> String {
    let names: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
    names.join(" and ")
}
