//! Keeps a restarted node of a classical (leaderless) ring from copying a donor that is missing
//! some of the node's writes.
//!
//! ```text
//! the donor has every write that the node's data may have -> copy
//! another serving replica has them all                    -> that replica is the next donor
//! no replica has them all                                 -> rejoin: the node serves its own data again
//! ```
//!
//! For example, B restarts, A has missed write 1, and C has missed write 2. If B copied A, only C
//! would have write 1, and A and B would outvote C. So B keeps its data with both writes. B's
//! engine adopts the sequence numbers from B's *account*, the saved record of which writes its
//! files hold. The writes that B missed while it was down become gaps in those numbers.
//!
//! B is then like a replica after a partition. The operator has the replicas compare their keys,
//! and every quorum write wins by its majority. The operator then resyncs one node at a time, which
//! is called a *renewal*. Until then, no data is overwritten.
//!
//! If B has lost its data, it must copy A anyway. That copy is marked as *partial*: the operator
//! assumes that B had every write, and B does not vote against a key that it does not have. A
//! renewal clears that mark.
//!
//! A renewal may discard writes, but no more than the operator has counted. It must not discard a
//! write that reaches the node after the operator's instruction. The node checks this itself,
//! because the donor may be cut off while the instruction is on its way, or while the node drains
//! its clients.

use std::time::Duration;

use dynomite_api::contract::{
    Account, Distrust, Donor, EngineState, NodeDesired, NodeReport, ProofKind, Received, Source,
    StoreRole,
};
use jiff::Timestamp;

use super::Outcome;
use super::attempt::{Step, WarmUp, ask};
use crate::context::Context;
use crate::effect::Command;
use crate::event::DonorObservation;
use crate::proof::{Prover, Rejoin};
use crate::reason;
use crate::record::Rejoined;
use crate::time::elapsed;

/// How long a write may take to reach a donor.
const IN_FLIGHT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The operator's instruction to resync this node, with the state on which the operator based it.
#[derive(Clone, Debug)]
pub(super) struct RenewalOrder {
    donors: Vec<String>,
    /// The writes that the node had when the instruction arrived.
    received: Received,
    /// How many writes the resync may discard ([`Distrust::drops`]). The operator counted them from
    /// reports that are older than its instruction.
    drops: Option<u64>,
    /// The writes that the node had when it dropped its proof. The record of its writes on disk may
    /// be a second older.
    last: Option<Received>,
}

impl RenewalOrder {
    pub(super) fn new(cx: &Context, distrust: &Distrust) -> Option<Self> {
        let donors = cx.desired.donors().iter();
        Some(Self {
            donors: donors.map(|it| it.name.clone()).collect(),
            received: cx.engine.last()?.facts.received.clone()?,
            drops: distrust.drops,
            last: None,
        })
    }

    pub(super) fn note_last_writes(&mut self, cx: &Context) {
        self.last = cx.engine.last().and_then(|it| it.facts.received.clone());
    }

    pub(super) fn names(&self, donor: &Donor) -> bool {
        self.donors.contains(&donor.name)
    }
}

impl WarmUp {
    /// Decides what the node does instead of a copy, if the donor may be missing writes that this
    /// node or another replica has. Returns `None` if the copy can proceed.
    pub(super) fn check_donor_writes(
        &self,
        cx: &Context,
        prover: &Prover,
        donor: &DonorObservation,
    ) -> Option<Outcome> {
        let report = donor.reports.iter().find(|it| it.node == self.donor.name)?;
        let account = self.own_account.as_deref();
        // Treat a ring that is switching to leaders as classical (leaderless), because it gets
        // leaders only after its missed writes are repaired.
        let is_classical =
            cx.desired.is_classical() || account.is_some() && report.unproven.is_none();
        let theirs = numbers_of(report).filter(|_| is_classical)?;
        let own = account.and_then(|it| OwnData::new(cx, it, &donor.reports));
        let Some(own) = own.filter(|it| it.shares_history(theirs) && !it.is_superseded(donor))
        else {
            // The node has no data of its own to protect. Still prefer a donor with more writes,
            // because the copy then adds a replica of writes that few nodes have.
            let has_more = |it: &Received| theirs.lacks(it) > 0 && it.lacks(theirs) == 0;
            return self.skip_donor(cx, donor, has_more);
        };
        let order = self.order.as_deref();
        let later = order.map(|it| writes_after(&own.has, &it.received));
        let (has, can_have) = later
            .as_ref()
            .map_or((&own.has, &own.can_have), |it| (it, it));
        let has_all = |it: &Received| it.lacks(can_have) == 0;
        if has_all(theirs) && (later.is_some() || !report.proof.is_approximate) {
            let drops = order.and_then(|it| it.drops);
            if theirs.awaits(has) == 0 && drops.is_none_or(|it| theirs.awaits(&own.has) <= it) {
                return None;
            }
            // Wait only briefly for writes in flight to reach the donor. They may never arrive: the
            // donor's engine takes seconds to notice that the sending node is cut off.
            if prover.unproven_for(cx.now) < IN_FLIGHT_GRACE_PERIOD {
                return Some(Outcome::DonorLags);
            }
        }
        self.skip_donor(cx, donor, has_all).or_else(|| {
            let rejoin = own.into_rejoin(&donor.reports);
            Some(Outcome::Advance(Step::Rejoin(Box::new(rejoin))))
        })
    }

    /// Marks the copy as partial if this node has lost its data, and the donor may be missing writes
    /// that this node had acknowledged. Another replica would have those writes. So the donor counts
    /// as complete only if every replica reports no more writes than the donor has.
    pub(super) fn check_lost_writes(&mut self, cx: &Context, donor: &DonorObservation) {
        let report = donor.reports.iter().find(|it| it.node == self.donor.name);
        let desired = cx
            .desired
            .get()
            .filter(|it| serves(it) && it.order.is_classical());
        let (Some(desired), Some(theirs)) = (desired, report.and_then(numbers_of)) else {
            return;
        };
        let account = self.own_account.as_deref();
        let own = account.and_then(|it| OwnData::new(cx, it, &donor.reports));
        let (node, voters) = (&desired.node, &desired.quorum_racks);
        let counts = voters.is_empty() || voters.contains(&node.rack);
        if !counts || self.order.is_some() || own.is_some() && !cx.record.is_partial {
            return;
        }
        let may_have_more = |it: &NodeReport| {
            // Assume that a replica with a log position may have more writes. It crashed while its
            // token still had a leader, and sequence numbers do not show the writes from that log.
            let position = it.received_in_files().and_then(|it| it.position);
            it.proof.is_approximate
                || position.is_some()
                || numbers_of(it).is_some_and(|it| theirs.lacks(it) > 0)
        };
        self.is_partial =
            donor.reports.len() < cx.desired.replicas() || donor.reports.iter().any(may_have_more);
        self.replicas_had = donor
            .reports
            .iter()
            .filter_map(numbers_of)
            .cloned()
            .collect();
    }

    /// Repeats that check with the writes of the finished copy. A write that seemed to be in flight
    /// to the donor may never have arrived.
    pub(super) fn check_writes_in_flight(&mut self, copied: &Received) {
        self.is_partial |= self.replicas_had.iter().any(|it| copied.lacks(it) > 0);
    }

    /// Abandons the donor if another replica is a better donor. This happens only in the first
    /// round of attempts, because the better replica may refuse for ever.
    fn skip_donor(
        &self,
        cx: &Context,
        donor: &DonorObservation,
        is_better: impl Fn(&Received) -> bool,
    ) -> Option<Outcome> {
        let may_be_copied = |it: &&NodeReport| {
            it.node != self.donor.name
                && it.ready
                && !it.proof.is_approximate
                && it.proof.accepted >= donor.accepted
        };
        let mut others = donor.reports.iter().filter(may_be_copied);
        let better = others.find(|it| numbers_of(it).is_some_and(&is_better))?;
        let why = format!("it may lack writes that {} has", better.node);
        (self.attempt <= cx.desired.donors_in_round())
            .then_some(Outcome::Fail(reason::DONOR_UNAVAILABLE, why))
    }

    /// Whether the store must stop replicating after a failed attempt. Otherwise the store would
    /// copy the next donor by itself, before the node has checked which writes that donor has.
    pub(super) fn must_detach(&self, cx: &Context) -> bool {
        self.own_account.is_some() && self.attempt > 1 && is_replica(cx)
    }
}

/// The saved record of which writes the node's own data holds, so that a copy does not overwrite
/// them. Returns `None` unless that data was written without a leader and the ring is serving.
pub(super) fn account_to_protect(
    cx: &Context,
    prover: &Prover,
    order: Option<&RenewalOrder>,
) -> Option<Account> {
    let applies = serves(cx.desired.get()?);
    let account = prover.account_of_store(cx).filter(|_| applies)?;
    let last = order.and_then(|it| it.last.as_ref());
    let received = last.or(account.received.as_ref())?;
    received.position.is_none().then(|| Account {
        received: Some(received.clone()),
        ..account.clone()
    })
}

fn serves(desired: &NodeDesired) -> bool {
    desired.serve && desired.hold.is_none()
}

/// Waits until the store and the engine are ready to serve the node's own data.
pub(super) fn advance_rejoin(cx: &mut Context, rejoin: Box<Rejoin>) -> Outcome {
    // Make the store a primary first. A store that started as a replica of its engine accepts no
    // writes, and a later log could not continue its stream anyway.
    if is_replica(cx) || cx.store.fresh().is_some_and(|it| it.is_fed) {
        return ask(cx, Command::Detach);
    }
    if cx.store.fresh().is_none() || cx.engine_state() != Some(EngineState::Standby) {
        return Outcome::Stay;
    }
    if !cx.numbers_writes() {
        let why = "it may lack writes of this node, whose engine cannot number them now";
        return Outcome::Fail(reason::DONOR_UNAVAILABLE, why.to_owned());
    }
    Outcome::Rejoined(rejoin)
}

fn is_replica(cx: &Context) -> bool {
    let store = cx.store.fresh();
    store.is_some_and(|it| it.facts.role == StoreRole::Replica)
}

/// Which writes this node's own, unproven data holds.
struct OwnData {
    rejoined: Rejoined,
    until: Timestamp,
    /// The writes that the data holds according to the record on disk.
    has: Received,
    /// The writes that the data may hold. After a crash, that includes every later write, because
    /// the record on disk is saved only once a second.
    can_have: Received,
}

impl OwnData {
    /// `None` if the data is gone, or if this node now runs Netflix's engine.
    fn new(cx: &Context, account: &Account, replicas: &[NodeReport]) -> Option<Self> {
        let is_gone = cx.store.last()?.empty && account.keys > 0;
        let engine = cx.engine.last();
        if is_gone || engine.is_some_and(|it| it.facts.incarnation.is_empty()) {
            return None;
        }
        let was_approximate = cx.record.rejoined.is_some_and(|it| it.is_approximate);
        let is_approximate = was_approximate || !account.complete || cx.volume.has_loaded_flaw();
        // Add the node's downtime to the time for which each coordinator (a node that sends writes)
        // has been disconnected. None of them was connected while this data did not serve.
        let age = elapsed(cx.now, account.until()).as_secs();
        let aged = |(name, source): (&String, &Source)| {
            let source = Source {
                closed_seconds: Some(source.closed_seconds.unwrap_or(0).saturating_add(age)),
                ..source.clone()
            };
            (name.clone(), source)
        };
        let sources = account.received.as_ref()?.sources();
        let has: Received = sources.iter().map(aged).collect();
        let mut can_have = has.clone();
        if is_approximate {
            extend(&mut can_have, replicas, |own, last| {
                own.last = own.last.max(last);
            });
        }
        if was_approximate {
            // Clear the gaps, because the data may hold those writes. The last writes before an
            // earlier crash were recorded as gaps.
            for name in sources.keys() {
                can_have.source_mut(name).missing.clear();
            }
        }
        Some(Self {
            rejoined: Rejoined {
                since: account.since?,
                is_approximate,
            },
            until: account.until(),
            has,
            can_have,
        })
    }

    /// Whether the donor knows any of the nodes that sent writes to this data. If not, this is an
    /// old volume in a new ring.
    fn shares_history(&self, theirs: &Received) -> bool {
        let mut names = self.has.sources().keys();
        names.any(|it| theirs.sources().contains_key(it))
    }

    /// Whether a recovery or a restore has since replaced the token's data.
    fn is_superseded(&self, donor: &DonorObservation) -> bool {
        let is_restored = |report: &NodeReport| {
            report.proof.kind == ProofKind::Restored && report.proof.since > Some(self.until)
        };
        donor.accepted > Some(self.rejoined.since) || donor.reports.iter().any(is_restored)
    }

    fn into_rejoin(mut self, replicas: &[NodeReport]) -> Rejoin {
        // Add the coordinators (nodes that send writes) that the replicas know. The engine has no
        // other way to learn of a coordinator that exited while this node was down.
        extend(&mut self.has, replicas, Source::given);
        Rejoin {
            rejoined: self.rejoined,
            received: self.has,
        }
    }
}

/// The sequence numbers of the writes in a replica's store, or in its files while the replica has
/// no proof.
fn numbers_of(report: &NodeReport) -> Option<&Received> {
    let received = match &report.unproven {
        Some(_) => report.received_in_files(),
        None => report.engine.as_ref()?.received.as_ref(),
    };
    received.filter(|it| it.position.is_none())
}

/// The writes in `own` whose sequence numbers come after the last ones in `earlier`.
fn writes_after(own: &Received, earlier: &Received) -> Received {
    let mut later = own.clone();
    for (name, old) in earlier.sources().iter().filter(|(_, it)| it.last > 0) {
        let source = later.source_mut(name);
        source.given(old.last);
        source.missing.retain_mut(|(first, last)| {
            *first = (*first).max(old.last + 1);
            first <= last
        });
        source.missing.insert(0, (1, old.last));
    }
    later
}

/// Calls `reach` for each coordinator (a node that sends writes) that a replica knows. The
/// arguments are the coordinator's entry in `own`, and the last sequence number that the replica
/// has from it.
fn extend(own: &mut Received, replicas: &[NodeReport], reach: fn(&mut Source, u64)) {
    let all = replicas.iter().filter_map(numbers_of);
    for (name, theirs) in all.flat_map(Received::sources) {
        let source = own.source_mut(name);
        let closed = theirs.closed_seconds.unwrap_or(0);
        source.closed_seconds.get_or_insert(closed);
        reach(source, theirs.last);
    }
}
