//! Tests a follower datacenter that has newer stores than the home, as during an upgrade.

use std::time::Duration;

use dynomite_rig::{Datacenters, Reply, Shape, eventually, stores};

use super::{JOURNAL_BYTES, assert_everywhere, clients, wait_for_all};
use crate::engine;
use crate::order::rescale::ask;
use crate::order::two_releases::{assert_alike, fill_all, view};

fn start(series: [&str; 2]) -> Option<Datacenters> {
    let [home, following] = stores::pair(series)?;
    let shape = Shape::THREE_AT_QUORUM.writing_locally(Some(JOURNAL_BYTES));
    let both = Datacenters::start_mixed(&engine(), [&home, &following], shape, Duration::ZERO);
    wait_for_all(&both.following, "local writes are on", |it| it.is_on);
    Some(both)
}

/// Partitions the two datacenters, and extends the keys' TTLs in the follower datacenter while the
/// keys expire at the home.
fn outlive_the_home(both: &Datacenters, keys: &[String], change: &str) {
    let [mut following, mut home] = clients(both);
    let expire = |seconds: u32| {
        let requests: Vec<_> = keys
            .iter()
            .map(|it| format!("EXPIRE {it} {seconds}"))
            .collect();
        requests.join("; ")
    };
    ask(&mut home, &format!("{}; SET ready 1", expire(8)));
    eventually("the lifetimes have arrived", || {
        !both
            .following
            .ask_stores(&["GET", "ready"])
            .contains(&Reply::Nil)
    });
    both.cut();
    ask(&mut following, &format!("{}; {change}", expire(3600)));
    for key in keys {
        eventually("the key expires at the home", || {
            home.ask(&["EXISTS", key]) == Reply::Number(0)
        });
    }
}

#[test]
fn extended_keys_of_all_types_return_to_an_older_home() {
    for both in [["8.1", "9.1"], ["7.2", "8.8"]]
        .into_iter()
        .filter_map(start)
    {
        let [_, mut home] = clients(&both);
        ask(&mut home, "HSET h u 1");
        let keys = fill_all(&mut home, &[20]);
        let before: Vec<_> = keys
            .iter()
            .map(|it| view(&mut both.home.store(0), it))
            .collect();
        outlive_the_home(&both, &keys, "HSET h cart 2");
        both.mend();
        wait_for_all(&both.following, "no write is pending or lost", |it| {
            it.pending + it.overwritten == 0
        });
        assert_everywhere(&both, "HLEN h", "2");
        for (key, before) in keys.into_iter().zip(before).filter(|it| it.0 != "h") {
            assert_eq!(view(&mut both.home.store(0), &key), before, "{key}");
        }
        assert_alike(&mut both.home.store(0), &mut both.following.store(0));
    }
}

#[test]
fn a_value_that_the_homes_store_rejects_is_counted_and_logged() {
    let Some(both) = start(["8.1", "9.1"]) else {
        return;
    };
    let [mut following, mut home] = clients(&both);
    ask(&mut home, "HSET canary u 1");
    // Write directly to the stores of the follower datacenter, because no client request could give
    // them a value that the home's older stores cannot hold.
    let lifetime = ["HEXPIRE", "canary", "900", "FIELDS", "1", "u"];
    both.following.configure_stores("replica-read-only", "no");
    eventually("the field has a lifetime", || {
        both.following
            .ask_stores(&lifetime)
            .iter()
            .all(|it| it.list() == [Reply::Number(1)])
    });
    outlive_the_home(&both, &["canary".to_owned()], "SET other 1");
    ask(&mut following, "HSET canary later 1");
    both.mend();
    wait_for_all(&both.following, "no write is pending", |it| it.pending == 0);
    wait_for_all(&both.following, "the loss is counted", |it| {
        it.overwritten > 0
    });
    assert_everywhere(&both, "GET other", "1");
    assert_ne!(ask(&mut home, "TTL canary"), Reply::Number(-1));
    let log: String = both.home.members().iter().map(|it| it.node.log()).collect();
    let names_cause = |line: &str| {
        line.contains("rejected delivered writes") && line.contains("TTLs of hash fields")
    };
    assert!(
        log.lines().any(names_cause) && !log.contains("canary"),
        "{log}"
    );
}
