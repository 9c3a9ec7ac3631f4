//! Tests two datacenters without a home, which forward their writes to each other.

use std::path::Path;

use dynomite_rig::{Engine, Reply, Ring, Shape, eventually, stores};
use rustix::process::Signal;

use crate::engine;
use crate::order::restarts::{resume, wait_for_file};
use crate::order::start_ring_with;

/// Starts two datacenters, `near` and `far`, that forward their writes to each other. `far` runs
/// the engine binary in `DYNOMITE_FAR_ENGINE`, if that variable is set.
fn rings(program: &Path, shape: Shape) -> (Ring, Ring) {
    let far_engine = std::env::var_os("DYNOMITE_FAR_ENGINE").map_or_else(engine, Engine::new);
    let mut near = start_ring_with(program, shape);
    let mut far = Ring::start(&far_engine, program, Shape::TWO_AT_ONE.in_datacenter("dc2"));
    near.forward_to(&far);
    far.forward_to(&near);
    (near, far)
}

fn first_rings(shape: Shape) -> Option<(Ring, Ring)> {
    Some(rings(&stores::first()?, shape))
}

fn missed(ring: &Ring, rack: usize) -> u64 {
    let count = ring.node(rack).info()["forwarding"]["missed"]["dc2"].as_u64();
    count.unwrap_or(0)
}

/// Waits until the datacenter `far` has received the earlier writes of this rack of `near`, except
/// those that will never be forwarded.
fn wait_for_copies(near: &Ring, rack: usize, far: &Ring) {
    let count = near.client(rack).ask(&["INCR", "last"]).text();
    eventually("the last write has crossed", || {
        far.ask_stores(&["GET", "last"])
            .iter()
            .all(|it| it.text() == count)
    });
}

#[test]
fn random_commands_and_scripts_cross_as_their_effects_in_order_and_never_return() {
    const SCRIPT: &str = "local now = redis.call('TIME')[2] redis.call('INCR', 'runs') \
        redis.call('RPUSH', KEYS[1], now) redis.call('SET', 'at', now, 'EX', 900) \
        redis.call('XADD', 'events', '*', 'at', now) return {redis.call('SPOP', 'set'), 7}";
    const FAILING: &str = "redis.call('RPUSH', KEYS[1], redis.call('TIME')[2]) error('halfway')";
    for program in stores::each() {
        let (near, far) = rings(&program, Shape::TWO_AT_ONE);
        for rack in near.racks() {
            let (mut client, before) = (near.client(rack), missed(&near, rack));
            for member in 0..100 {
                client.ask(&["SADD", "set", &format!("m{member}")]);
            }
            let round: [&[&str]; 8] = [
                &["SPOP", "set", "3"],
                &["EVAL", SCRIPT, "1", "list"],
                &["EVAL", FAILING, "1", "list"],
                &["RPUSH", "list", "between"],
                &["SPOP", "set"],
                &["SADD", "small", "a", "b"],
                &["SPOP", "small", "5"],
                &["XADD", "capped", "MAXLEN", "~", "2", "*", "a", "b"],
            ];
            let replies = client.pipeline(&round.repeat(5)).unwrap();
            assert_eq!(replies[0].list().len(), 3);
            assert_eq!(replies[1].list()[1], Reply::Number(7));
            assert!(matches!(&replies[2], Reply::Error(text) if text.contains("halfway")));
            wait_for_copies(&near, rack, &far);
            let digest = |ring: &Ring| ring.store(rack).ask(&["DEBUG", "DIGEST"]);
            assert_eq!(digest(&near), digest(&far), "{}", program.display());
            assert_eq!(missed(&near, rack), before);
        }
        for rack in far.racks() {
            wait_for_copies(&far, rack, &near);
        }
        assert_eq!(near.client(0).ask(&["GET", "runs"]).text(), "10");
    }
}

#[test]
fn a_write_that_failed_does_not_cross() {
    let Some((near, far)) = first_rings(Shape::THREE_AT_QUORUM.relayed()) else {
        return;
    };
    let leader = near.leader();
    let rack = near.racks_without(leader)[0];
    let (mut client, before) = (near.client(rack), missed(&near, rack));
    near.store(leader).ask(&["SET", "only here", "text"]);
    assert!(matches!(
        client.ask(&["INCR", "only here"]),
        Reply::Error(_)
    ));
    assert_eq!(client.ask(&["SET", "only here", "1", "NX"]), Reply::Nil);
    near.isolate(rack);
    assert!(matches!(
        client.ask(&["SET", "no quorum", "1"]),
        Reply::Error(_)
    ));
    near.mend();
    near.leader();
    wait_for_copies(&near, rack, &far);
    assert_eq!(
        far.client(0)
            .ask(&["EXISTS", "only here", "no quorum"])
            .text(),
        "0"
    );
    // The write that got no quorum counts as missed by the other datacenter, because it may still
    // have been executed here.
    assert_eq!(missed(&near, rack), before + 1);
}

#[test]
fn a_write_at_dc_one_crosses_when_it_commits_and_is_counted_when_it_is_undone() {
    let Some((near, far)) = first_rings(Shape::TWO_AT_ONE.relayed()) else {
        return;
    };
    let all_missed = || missed(&near, 0) + missed(&near, 1);
    let before = all_missed();
    near.cut(0, 1);
    eventually("both racks are alone", || {
        near.racks().iter().all(|it| near.facts(*it).refuses_quorum)
    });
    for (rack, value) in ["a", "b"].into_iter().enumerate() {
        assert_eq!(
            near.client(rack).ask(&["RPUSH", "list", value]),
            Reply::Number(1)
        );
    }
    assert_eq!(far.client(0).ask(&["LLEN", "list"]), Reply::Number(0));
    near.mend();
    near.leader();
    for rack in near.racks() {
        wait_for_copies(&near, rack, &far);
    }
    assert_eq!(far.client(0).ask(&["LLEN", "list"]), Reply::Number(1));
    near.wait_until_equal_to(&[&far]);
    assert_eq!(all_missed(), before + 1);
}

#[test]
fn writes_that_the_other_side_rejects_or_never_gets_are_counted() {
    let Some((near, far)) = first_rings(Shape::TWO_AT_ONE) else {
        return;
    };
    let (mut client, before) = (near.client(0), missed(&near, 0));
    assert!(near.node(0).info()["forwarding"].is_object());
    far.store(far.leader()).ask(&["SET", "only there", "text"]);
    assert_eq!(client.ask(&["INCR", "only there"]), Reply::Number(1));
    eventually("the rejection is counted", || {
        missed(&near, 0) == before + 1
    });
    for rack in far.racks() {
        far.node(rack).signal(Signal::STOP);
    }
    client.ask(&["INCR", "in flight"]);
    for rack in far.racks() {
        far.kill(rack);
    }
    client.ask(&["INCR", "unsent"]);
    eventually("both writes are counted", || missed(&near, 0) == before + 3);
}

#[test]
fn writes_during_a_roll_of_two_racks_cross_when_the_second_rack_is_back() {
    let Some((mut near, far)) = first_rings(Shape::TWO_AT_ONE.on_volumes()) else {
        return;
    };
    for leader_stops in [true, false] {
        let stays = near.leader() ^ usize::from(leader_stops);
        let (stops, before) = (1 - stays, missed(&near, stays));
        wait_for_copies(&near, stays, &far);
        eventually("the hard state is saved", || {
            leader_stops || near.facts(stops).resumable
        });
        near.end(stops, Signal::TERM);
        let mut client = near.client(stays);
        eventually("the other rack serves alone", || {
            client.ask(&["INCR", "n"]).text();
            near.facts(stays).refuses_quorum && near.node(stops).get("/ping").is_none()
        });
        wait_for_file(&near, stops);
        near.restart(stops, &stores::first().unwrap(), |_| ());
        assert_eq!(resume(&near, stops), Ok(()));
        wait_for_copies(&near, stays, &far);
        assert_eq!(far.client(0).ask(&["GET", "n"]), client.ask(&["GET", "n"]));
        assert_eq!(missed(&near, stays), before);
    }
}

#[test]
fn a_coordinator_learns_of_the_commit_from_a_replica_on_another_node() {
    let Some((near, far)) = first_rings(Shape::TWO_AT_ONE) else {
        return;
    };
    let leader = near.leader();
    let rack = 1 - leader;
    near.node(rack).get("/state/standby").unwrap();
    eventually("the leader is alone", || near.facts(leader).refuses_quorum);
    let mut client = near.client(rack);
    assert_eq!(
        client.ask(&["SADD", "set", "a", "b", "c", "d"]),
        Reply::Number(4)
    );
    assert_eq!(client.ask(&["SPOP", "set", "2"]).list().len(), 2);
    assert_eq!(far.client(0).ask(&["EXISTS", "set"]), Reply::Number(0));
    near.node(rack).get("/state/normal").unwrap();
    near.wait_until_equal_to(&[&far]);
}
