//! Tests a ring of memcached while a key's *decider* fails, freezes, restarts or warms up. The
//! decider is the replica that executes the key's writes first.

use dynomite_rig::{Node, Ring, eventually};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use super::client::{MISS, STORED, hit};
use super::{QUORUM, await_peers, await_service, await_stores, client_of, start, store_of};

const EXISTS: &str = "EXISTS\r\n";

#[test]
fn each_next_replica_decides_and_refuses_earlier_cas_numbers() {
    let Some(mut ring) = start(3, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 2);
    client.set("k", "1");
    await_stores(&ring, "get k", &hit("k", "1"));
    let (_, first) = client.gets("k");

    ring.kill(0);
    ring.wait_for_exit(0);
    let (_, second) = client.gets("k");
    await_peers(&ring, 2, 1);
    assert_eq!(client.cas("k", "2", &first), EXISTS);
    assert_eq!(client.cas("k", "2", &second), STORED);

    ring.store_mut(1).kill();
    client.set("other", "1");
    assert_eq!(client.ask("incr k 1"), "3\r\n");
    ring.store_mut(2).kill();
    eventually("the error says why", || {
        client
            .ask("incr k 1")
            .starts_with("SERVER_ERROR Dynomite: Not executed: no replica")
    });
}

#[test]
fn a_cas_number_ends_with_the_run_of_its_store() {
    let Some(mut ring) = start(1, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 0);
    client.set("k", "old");
    let (_, cas) = client.gets("k");
    ring.store_mut(0).restart();
    await_service(&ring);
    client.set("k", "new");
    assert_eq!(client.cas("k", "lost", &cas), EXISTS);
}

fn freeze(pid: Pid) {
    kill_process(pid, Signal::STOP).unwrap();
    waitpid(Some(pid), WaitOptions::UNTRACED).unwrap();
}

fn await_first_write(node: &Node) {
    eventually("the node has taken the write", || {
        node.info()["dyn_o_mite"]["client_write_requests"].as_u64() > Some(0)
    });
}

#[test]
fn a_decider_that_stands_by_before_it_ends_fails_no_request() {
    let Some(ring) = start(2, 1, "") else {
        return;
    };
    client_of(&ring, 0).set("n", "1");
    await_stores(&ring, "get n", &hit("n", "1"));
    ring.node(0).get("/state/standby");
    let mut client = client_of(&ring, 1);
    client.gets("n");
    freeze(ring.node(0).pid());
    client.send("incr n 1");
    await_first_write(ring.node(1));
    ring.kill(0);
    assert_eq!(client.answer(), "2\r\n");
}

fn freeze_decider(pid_in: impl Fn(&Ring) -> Pid) {
    let Some(ring) = start(3, 1, "") else {
        return;
    };
    let (mut early, mut late) = (client_of(&ring, 1), client_of(&ring, 2));
    early.set("n", "5");
    await_stores(&ring, "get n", &hit("n", "5"));

    let pid = pid_in(&ring);
    freeze(pid);
    // Let the client `late` send first, so that its later `delete` overtakes the `set` of the
    // client `early`. When the frozen engine resumes, it reads first from the peer that sent first.
    late.send("delete first");
    await_first_write(ring.node(2));
    let error = early.ask("incr n 1\r\nset k 0 0 3\r\nold");
    assert_eq!(early.answer(), STORED);
    assert!(
        error.contains("may or may not have been executed"),
        "{error}"
    );
    assert_eq!(late.answer(), "NOT_FOUND\r\n");
    assert_eq!(late.ask("delete k"), "DELETED\r\n");
    kill_process(pid, Signal::CONT).unwrap();

    for (client, key) in [(&mut early, "early"), (&mut late, "late")] {
        client.set(key, "end");
        await_stores(&ring, &format!("get {key}"), &hit(key, "end"));
    }
    await_stores(&ring, "get k", MISS);
    let counter = hit("n", "5");
    assert_eq!(late.ask("get n"), counter);
    assert!([MISS, &counter].contains(&store_of(&ring, 0).ask("get n").as_str()));
}

#[test]
fn a_frozen_engine_is_passed_over_and_keeps_no_late_decision() {
    freeze_decider(|ring| ring.node(0).pid());
}

#[test]
fn a_frozen_store_is_passed_over_and_keeps_no_late_decision() {
    freeze_decider(|ring| ring.store_pid(0));
}

#[test]
fn a_replica_that_has_missed_a_delete_does_not_spread_the_value() {
    let Some(ring) = start(3, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 1);
    client.set("k", "old");
    await_stores(&ring, "get k", &hit("k", "old"));
    ring.node(0).get("/state/standby");
    assert_eq!(client.ask("delete k"), "DELETED\r\n");
    assert_eq!(client.ask("gets k"), MISS);
    ring.node(0).get("/state/normal");
    assert_eq!(store_of(&ring, 0).ask("get k"), hit("k", "old"));
    assert_eq!(client.ask("touch k 0"), "NOT_FOUND\r\n");
    await_stores(&ring, "get k", MISS);
}

#[test]
fn a_minority_changes_nothing_at_a_quorum() {
    let Some(ring) = start(3, 1, QUORUM) else {
        return;
    };
    let mut client = client_of(&ring, 0);
    client.set("n", "1");
    await_stores(&ring, "get n", &hit("n", "1"));
    ring.kill(1);
    ring.kill(2);
    await_peers(&ring, 0, 0);
    assert_eq!(
        client.ask("incr n 1"),
        "SERVER_ERROR Dynomite: Failed to achieve Quorum\r\n"
    );
    assert!(client.ask("get n").starts_with("SERVER_ERROR"));
    assert_eq!(store_of(&ring, 0).ask("get n"), hit("n", "1"));
}

#[test]
fn a_warming_replica_takes_results_and_decides_as_soon_as_it_serves() {
    let Some(ring) = start(2, 1, "") else {
        return;
    };
    let (newcomer, mut client) = (ring.node(0), client_of(&ring, 0));
    newcomer.get("/state/standby");
    client.set("n", "1");
    newcomer.get("/state/writes_only");
    let cut: serde_json::Value = serde_json::from_str(&ring.node(1).get("/cut").unwrap()).unwrap();
    assert!(cut["offset"].as_u64() > Some(0), "{cut}");
    assert_eq!(
        newcomer
            .post("/capture/commit", &cut["received"].to_string())
            .0,
        200
    );
    assert_eq!(
        newcomer
            .try_get(&format!("/capture/floor/{}", cut["offset"]))
            .0,
        200
    );
    assert_eq!(newcomer.try_get("/capture/floor/x").0, 400);

    assert_eq!(client.ask("get n"), hit("n", "1"));
    assert!(client.ask("version").starts_with("VERSION"));
    assert!(client.ask("stats").starts_with("SERVER_ERROR"));
    assert_eq!(client.ask("incr n 1"), "2\r\n");
    await_stores(&ring, "get n", &hit("n", "2"));

    let of_donor = client.gets("n");
    newcomer.get("/state/normal");
    eventually("the newcomer decides", || client.gets("n") != of_donor);
    assert_eq!(client_of(&ring, 1).gets("n"), client.gets("n"));
}
