//! The driver tells a silent store that works from a silent store that does nothing.

use rustix::process::{Signal, kill_process};

use crate::connection::Reply;
use crate::rig::eventually;
use crate::ring::{Ring, Shape};

/// Computes for 2.5 s, which is too short for the answer `BUSY`, and then writes.
const SLOW: &str = "local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end \
                    local last = now() + 2.5 while now() < last do end \
                    return redis.call('INCR', KEYS[1])";

#[test]
fn a_store_keeps_its_lead_while_it_computes_and_loses_it_when_it_is_stopped() {
    let Some(ring) = Ring::start(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let mut client = ring.client(ring.leader());
    assert_eq!(client.ask(&["EVAL", SLOW, "1", "n"]), Reply::Number(1));
    let has_run = |rack: &usize| {
        let calls = ring.store(*rack).ask(&["INFO", "commandstats"]).text();
        let count = calls.split("cmdstat_time:calls=").nth(1);
        count.is_some_and(|it| it.split(',').next().unwrap().parse::<u64>().unwrap() > 1000)
    };
    assert_eq!(ring.racks().into_iter().filter(has_run).count(), 1);

    let leader = ring.leader();
    let others = ring.racks_without(leader);
    let name = ring.facts(leader).leader;
    kill_process(ring.store_pid(leader), Signal::STOP).unwrap();
    assert_eq!(ring.client(others[0]).ask(&["INCR", "n"]), Reply::Number(2));
    eventually("another rack leads", || {
        ring.facts(others[0]).leader != name
    });
}
