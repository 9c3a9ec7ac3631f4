//! Tests that the status of a ring with leaders reflects what its engines report.

use dynomite_api::contract::{ConsistencyLevel, Finding, OrderRole, REASON_SLOW_REQUEST};
use dynomite_api::crd::{
    Afterwards, ClusterPhase, ConditionType, DynomiteClusterStatus, condition,
};
use dynomite_protocol::order::OrderFacts;
use jiff::SignedDuration;

use crate::fake_cluster::FakeCluster;
use crate::observed::Seen;
use crate::status::grace::GracePeriods;
use crate::status::{Outcome, status};

const A: &str = "ring-a-0";
const B: &str = "ring-b-0";
const C: &str = "ring-c-0";

/// A simulated ring, together with an operator that has already seen the ring healthy.
struct WatchedRing {
    world: FakeCluster,
    grace_periods: GracePeriods,
}

impl WatchedRing {
    fn new() -> Self {
        let mut watch = Self {
            world: FakeCluster::in_one_order(3, 1),
            grace_periods: GracePeriods::default(),
        };
        watch.after(0);
        watch
    }

    fn after(&mut self, seconds: i64) -> DynomiteClusterStatus {
        let world = &mut self.world;
        let now = world.now + SignedDuration::from_secs(seconds);
        world.tick();
        world.now = now;
        for report in world.observed.reports.values_mut() {
            if let Seen::Known(report) = report {
                report.at = now;
            }
        }
        let plan = world.plan();
        self.grace_periods.note(&world.observed, &plan, now);
        let outcome = Outcome {
            grace_periods: Some(self.grace_periods.clone()),
            ..Outcome::default()
        };
        let (cluster, previous) = (world.cluster(), world.resource.status.as_ref());
        let made = status(&cluster, &world.observed, &plan, previous, &outcome, now);
        world.resource.status = Some(made.clone());
        made
    }

    /// The status after a fault has lasted for two seconds.
    fn lasting(&mut self) -> DynomiteClusterStatus {
        self.after(0);
        self.after(2)
    }

    /// A ring in which rack c's machine is off, and rack b's node has restarted and may not vote
    /// yet.
    fn without_admission(unheard_seconds: Option<u64>) -> Self {
        let mut watch = Self::new();
        watch.world.mute = vec![C.to_owned()];
        for node in [A, B] {
            let facts = watch.world.order_of(node);
            (facts.majority, facts.admitted) = (false, node == A);
            facts.unheard_seconds = unheard_seconds.map(|it| if node == A { it } else { 3 });
        }
        watch
    }
}

fn available(status: &DynomiteClusterStatus) -> (&str, &str) {
    let found = condition(&status.conditions, ConditionType::Available).expect("it is set");
    (&found.status, &found.reason)
}

fn message(status: &DynomiteClusterStatus) -> &str {
    &condition(&status.conditions, ConditionType::Available)
        .expect("it is set")
        .message
}

#[test]
fn a_slow_request_is_an_outage_only_if_writes_wait_for_its_store() {
    for (busy, expected) in [(&[A][..], "False"), (&[B], "True"), (&[B, C], "False")] {
        let mut world = FakeCluster::in_one_order(3, 1);
        for node in busy {
            let Some(Seen::Known(report)) = world.observed.reports.get_mut(*node) else {
                panic!("{node} was heard");
            };
            report.findings.push(Finding {
                reason: REASON_SLOW_REQUEST.to_owned(),
                message: "the store works".to_owned(),
                since: world.now,
                remedies: 0,
            });
        }
        let (cluster, plan, outcome) = (world.cluster(), world.plan(), Outcome::default());
        let made = status(&cluster, &world.observed, &plan, None, &outcome, world.now);
        assert_eq!(available(&made).0, expected, "{busy:?}");
        assert_eq!(message(&made).contains("slow request"), expected == "False");
    }
}

#[test]
fn a_classical_split_is_an_outage_only_if_no_side_has_a_quorum() {
    for (cut_off, expected) in [(&[A][..], "True"), (&[A, B, C], "False")] {
        let mut watch = WatchedRing::new();
        for node in [A, B, C] {
            let facts = watch.world.order_of(node);
            *facts = OrderFacts::default();
            facts.refuses_quorum = cut_off.contains(&node);
        }
        assert_eq!(available(&watch.after(0)).0, "True");
        let made = watch.after(2);
        assert_eq!(available(&made).0, expected, "{cut_off:?}");
        assert_eq!(message(&made).contains("network"), expected == "False");
    }
}

#[test]
fn a_wait_for_admission_is_an_outage_with_its_end_and_offers_no_loss() {
    let mut watch = WatchedRing::without_admission(Some(75));
    let status = watch.lasting();
    assert_eq!(available(&status), ("False", "AwaitingAdmission"));
    assert_eq!(status.phase, Some(ClusterPhase::Unavailable));
    let token = &status.tokens[0];
    assert_eq!((token.headroom, &token.voters), (-1, &vec![A.to_owned()]));
    let end = watch.world.now + SignedDuration::from_secs(225);
    assert_eq!(token.wait_ends_at.as_ref().map(|it| it.0), Some(end));
    for words in [B, C, &end.to_string(), "unavailable.md"] {
        assert!(message(&status).contains(words), "{}", message(&status));
    }
    assert!(!message(&status).contains("kubectl"));
    // The status must not change when the engine's count is slightly off. Reports are up to a
    // second old, and the engine counts whole seconds.
    watch.world.order_of(A).unheard_seconds = Some(78);
    assert_eq!(watch.after(4), status);
    watch.grace_periods = GracePeriods::default();
    assert_eq!(
        available(&watch.after(0)),
        available(&status),
        "after a restart"
    );
}

#[test]
fn an_earlier_engine_gets_the_latest_end_of_its_wait() {
    let mut watch = WatchedRing::without_admission(None);
    let status = watch.lasting();
    assert_eq!(available(&status), ("False", "AwaitingAdmission"));
    let end = watch.world.lives[B].since + SignedDuration::from_mins(5);
    assert_eq!(
        status.tokens[0].wait_ends_at.as_ref().map(|it| it.0),
        Some(end)
    );
}

#[test]
fn a_wait_without_an_end_asks_a_person() {
    let mut watch = WatchedRing::without_admission(Some(75));
    watch
        .world
        .edit(|spec| spec.recovery.afterwards = Some(Afterwards::Ask));
    let status = watch.lasting();
    assert_eq!(status.phase, Some(ClusterPhase::Unavailable));
    assert_eq!(status.tokens[0].wait_ends_at, None);
    assert!(!message(&status).contains("kubectl"), "it may still return");
    watch.world.order_of(A).unheard_seconds = Some(300);
    let status = watch.after(0);
    assert_eq!(status.phase, Some(ClusterPhase::Stalled));
    assert!(message(&status).contains("lose the writes that only it has"));
    assert!(message(&status).contains(r#""afterwards":"Serve""#));
}

#[test]
fn no_timer_ends_the_wait_of_a_durable_ring() {
    let mut watch = WatchedRing::without_admission(Some(75));
    watch.world.ask_for_disk();
    let status = watch.lasting();
    assert_eq!(status.tokens[0].wait_ends_at, None);
    assert!(!message(&status).contains("kubectl"), "it may still return");
    watch.world.order_of(A).unheard_seconds = Some(300);
    let status = watch.after(0);
    assert_eq!(status.phase, Some(ClusterPhase::Stalled));
    assert!(message(&status).contains(r#"{"durability":"Memory"},"recovery""#));
}

#[test]
fn dc_one_needs_no_admission() {
    let mut watch = WatchedRing::without_admission(Some(75));
    watch.world.edit(|spec| {
        spec.consistency.read = Some(ConsistencyLevel::DcOne);
        spec.consistency.write = Some(ConsistencyLevel::DcOne);
    });
    assert_eq!(available(&watch.lasting()).0, "True");
}

#[test]
fn an_election_is_no_outage_unless_it_lasts_or_requests_fail() {
    for (refuses, paused) in [(false, false), (false, true), (true, false)] {
        let mut watch = WatchedRing::new();
        watch.world.edit(|spec| spec.paused = paused);
        for node in [A, B, C] {
            let facts = watch.world.order_of(node);
            (facts.role, facts.majority) = (OrderRole::Waiting, false);
            facts.refuses_quorum = refuses;
            facts.leader.clear();
        }
        assert_eq!(available(&watch.after(0)).0 == "False", refuses);
        let now = watch.world.now;
        assert_eq!(
            watch.grace_periods.next(now),
            Some(now + SignedDuration::from_secs(2))
        );
        let status = watch.after(2);
        assert_eq!(available(&status), ("False", "NoMajority"));
        assert_eq!(
            (status.tokens[0].headroom, &status.tokens[0].leader),
            (-1, &None)
        );
        let ready = condition(&status.conditions, ConditionType::Ready).expect("it is set");
        assert_eq!(ready.status, "False");
    }
}

#[test]
fn the_time_of_a_failover_stays_in_the_status() {
    let mut watch = WatchedRing::new();
    watch.world.order_of(A).role = OrderRole::Follower;
    watch.world.order_of(B).role = OrderRole::Leader;
    for node in [A, B, C] {
        watch.world.order_of(node).leader = "b".to_owned();
    }
    let seen_at = watch.world.now + SignedDuration::from_secs(5);
    for _ in 0..2 {
        let token = watch.after(5).tokens.remove(0);
        assert_eq!(token.leader.as_deref(), Some(B));
        assert_eq!(token.leader_since.map(|it| it.0), Some(seen_at));
    }
}

#[test]
fn ready_pods_that_need_a_copy_give_no_headroom() {
    let mut watch = WatchedRing::new();
    watch.world.order_of(B).needs_copy = true;
    let status = watch.after(0);
    assert_eq!(
        (available(&status).0, status.tokens[0].headroom),
        ("True", 0)
    );
    assert_eq!(status.tokens[0].behind, [B]);
    watch.world.order_of(C).needs_copy = true;
    let status = watch.after(0);
    assert_eq!(available(&status), ("False", "TooFewReplicas"));
    assert!(message(&status).contains("ring-c-0 needs a copy"));
}

#[test]
fn the_leader_knows_whether_silent_nodes_vote() {
    for (racks, expected, headroom) in [
        (Some("abc"), "True", 1),
        (Some("ab"), "True", 0),
        // Availability is unknown here, because the two unreachable nodes may have a majority of
        // their own.
        (Some("a"), "Unknown", -1),
        (None, "True", 0),
    ] {
        let mut watch = WatchedRing::new();
        watch.world.mute = vec![B.to_owned(), C.to_owned()];
        let leader = watch.world.order_of(A);
        leader.voters = racks.map(|racks| racks.chars().map(String::from).collect());
        leader.majority = racks != Some("a");
        let status = watch.lasting();
        assert_eq!(
            (available(&status).0, status.tokens[0].headroom),
            (expected, headroom),
            "{racks:?}"
        );
    }
}

#[test]
fn a_ring_that_nobody_hears_is_not_called_available() {
    let mut watch = WatchedRing::new();
    let calm = watch.after(0);
    watch.world.mute = [A, B, C].map(str::to_owned).into();
    assert_eq!(watch.after(0), calm);
    assert_eq!(available(&watch.after(2)), ("Unknown", "NodeUnknown"));
}

#[test]
fn load_changes_no_status_and_a_lasting_lag_is_named() {
    let mut watch = WatchedRing::new();
    let calm = watch.after(0);
    assert_eq!(calm.tokens[0].leader.as_deref(), Some(A));
    assert_eq!(calm.tokens[0].voters, [A, B, C]);
    for round in 0..20 {
        let position = watch.world.order_of(B).position.get_or_insert_default();
        (position.last.0, position.in_sync) = (round * 1000, round % 2 == 0);
        assert_eq!(watch.after(5), calm);
    }
    assert_eq!(watch.after(10).tokens[0].behind, [B]);
}

#[test]
fn a_follower_is_not_cut_off_in_the_moment_of_a_handover() {
    // In the middle of a leader change, the follower still reports the former leader, or knows no
    // leader yet.
    for (leader, majority) in [("b", true), ("", false)] {
        let mut watch = WatchedRing::new();
        let facts = watch.world.order_of(C);
        (facts.leader, facts.majority) = (leader.to_owned(), majority);
        let mut warns = |seconds| format!("{:?}", watch.after(seconds)).contains("NodeCutOff");
        assert_eq!([warns(0), warns(1), warns(1)], [false, false, true]);
    }
}
