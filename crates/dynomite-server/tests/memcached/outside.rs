//! Tests a ring of three racks with real memcached client libraries, and with their own test
//! suites.

use std::process::Command;

use dynomite_rig::{Ring, eventually, stores};
use test_tier::{only_long, path_in};

use super::client::hit;
use super::{await_peers, await_service, client_of, start, store_of};
use crate::FLUSH;

/// Runs a client program against a node of the second rack, and returns its output. That node
/// forwards every write, because the first rack executes writes first. `host` and `port` are the
/// program's flags for the address.
fn output_of(command: &mut Command, [host, port]: [&str; 2]) -> Option<String> {
    let ring = start(3, 2, FLUSH)?;
    let address = ring.node(3).clients;
    command.args([
        host,
        &address.ip().to_string(),
        port,
        &address.port().to_string(),
    ]);
    let output = command.current_dir(&**ring.dir()).output().unwrap();
    Some(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn memccapable_passes() {
    let Some(program) = path_in("DYNOMITE_MEMCCAPABLE") else {
        return;
    };
    let Some(output) = output_of(
        Command::new(program).args(["-a", "-v", "-t", "60"]),
        ["-h", "-p"],
    ) else {
        return;
    };
    assert_eq!(output.matches("[pass]").count(), 27, "{output}");
}

fn pytest(selection: &str) -> Option<String> {
    let packages = path_in("DYNOMITE_PYMEMCACHE")?;
    let mut pytest = Command::new("python3");
    pytest
        .env("PYTHONPATH", &packages)
        .args("-m pytest -q -p no:cacheprovider --disable-warnings --tb=line -k".split(' '))
        .arg(selection)
        .arg(packages.join("pymemcache/test/test_integration.py"));
    output_of(&mut pytest, ["--server", "--port"])
}

#[test]
fn the_integration_tests_of_pymemcache_pass_in_long_runs() {
    // Skip `test_tls`, which needs a server with pymemcache's own certificate. `test_touch` runs
    // separately below.
    let Some(output) = only_long().and_then(|()| pytest("not test_tls and not test_touch")) else {
        return;
    };
    // Expect `test_misc` to fail, because it changes the store's memory limit, which a ring
    // refuses.
    assert!(output.contains("6 failed, 88 passed"), "{output}");
    let mut failures = output.lines().filter(|line| line.starts_with("FAILED"));
    assert!(
        failures.all(|line| line.contains("::test_misc[")),
        "{output}"
    );
    assert!(output.contains("would reach only one store"), "{output}");

    // Retry `test_touch`, because it can fail by chance. It touches an item with a TTL of one
    // second, and that item expires at the next tick of memcached's clock.
    eventually("test_touch passes between two ticks", || {
        pytest("test_touch").unwrap().contains("6 passed")
    });
}

/// Makes a new node accept writes, as a sidecar does before it copies the items.
fn begin_warm_up(ring: &Ring, newcomer: usize, donor: usize) {
    let node = ring.node(newcomer);
    await_peers(ring, newcomer, 2);
    node.get("/state/writes_only");
    eventually("the new node takes a cut", || {
        let cut = ring.node(donor).get("/cut").unwrap_or_default();
        let cut: serde_json::Value = serde_json::from_str(&cut).unwrap_or_default();
        node.post("/capture/commit", &cut["received"].to_string()).0 == 200
    });
}

/// Waits until these stores have all writes that clients have sent to the node `coordinator` so
/// far.
fn await_writes(ring: &Ring, coordinator: usize, stores: &[usize], mark: &str) {
    eventually("the stores have followed", || {
        client_of(ring, coordinator).set("mark", mark);
        stores
            .iter()
            .all(|it| store_of(ring, *it).ask("get mark") == hit("mark", mark))
    });
}

/// Tests that the items of the client library meta-memcache survive a rolling restart. Each round
/// checks the items of the previous round, and then writes all of them again. So the test needs no
/// sidecar to copy items to a new node.
#[test]
fn meta_memcache_keeps_its_items_through_a_roll_in_long_runs() {
    let Some(packages) = only_long().and_then(|()| path_in("DYNOMITE_PYMEMCACHE")) else {
        return;
    };
    let Some(mut ring) = start(3, 1, "") else {
        return;
    };
    let mut rounds = 0..;
    let mut run_round = |ring: &Ring, node: usize, stores: &[usize]| {
        let (address, round) = (ring.node(node).clients, rounds.next().unwrap().to_string());
        await_writes(ring, node, stores, &format!("before-{round}"));
        let output = Command::new("python3")
            .env("PYTHONPATH", &packages)
            .args([
                "-c",
                include_str!("meta_round.py"),
                &address.to_string(),
                &round,
            ])
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "round {round}: {error}");
        await_writes(ring, node, stores, &round);
    };
    run_round(&ring, 0, &[0, 1, 2]);
    for rack in 0..3 {
        let others = [(rack + 1) % 3, (rack + 2) % 3];
        ring.node(rack).get("/state/standby");
        run_round(&ring, others[0], &others);
        ring.replace(rack, &stores::memcached().unwrap());
        begin_warm_up(&ring, rack, others[0]);
        run_round(&ring, others[1], &[0, 1, 2]);
        ring.node(rack).get("/state/normal");
        await_service(&ring);
        run_round(&ring, rack, &[0, 1, 2]);
    }
}
