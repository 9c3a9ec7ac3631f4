//! Tests the engine's binary over real sockets, with fake stores that support a handful of
//! commands.

use std::mem::MaybeUninit;
use std::process::Command;

use dynomite_rig::{Dir, Node, NodeConfig, THREADS, TOKEN, eventually, http};
use rustix::process::Signal;

use crate::fake_store::{FakeStore, REPLICATION_ID};
use crate::{PROGRAM, engine, run_engine, start_node};

fn with_provider(dir: &Dir, name: &str, rack: &str, command: Command) -> Node {
    let config = NodeConfig::new(dir, name, rack, "").with_provider();
    config.start(command)
}

fn wait_until_it_serves(node: &Node) {
    eventually("the node serves", || {
        node.client().ask_text("PING") == "+PONG"
    });
}

/// Starts a ring of one node, and waits until the node serves.
fn one_node() -> (Dir, FakeStore, Node) {
    let dir = Dir::fresh();
    let store = FakeStore::start(&dir.join("a.sock"));
    let node = start_node(&dir, "a", "r1", "");
    wait_until_it_serves(&node);
    (dir, store, node)
}

#[test]
fn a_store_that_closes_at_unknown_commands_gets_none() {
    let dir = Dir::fresh();
    let _store = FakeStore::start(&dir.join("a.sock")).closing_at_unknown_commands();
    let node = start_node(&dir, "a", "r1", "");
    wait_until_it_serves(&node);
    let mut client = node.client();
    client.expect("SET k v; GET k", "+OK; \"v\"");
    for request in [
        "GETDEL k",
        "EVAL return~1 1 k",
        "SCRIPT LOAD x",
        "BLPOP k 1",
        "TIME",
    ] {
        client.expect_error(request, "would close its connection");
    }
    client.ask_text("HELLO 3; CONFIG GET save; COMMAND COUNT; INFO");
    assert!(
        client
            .ask_text("MULTI; GETDEL k; EXEC")
            .contains("-EXECABORT")
    );
    client.expect("GET k", "\"v\"");
    let log = node.log();
    assert_eq!(
        log.matches("closes its connection at an unknown").count(),
        1,
        "{log}"
    );
    assert!(!log.contains("link disconnected"), "{log}");
}

#[test]
fn two_racks_replicate_over_sockets_and_follow_their_seeds() {
    let dir = Dir::fresh();
    let stores = [
        FakeStore::start(&dir.join("a.sock")),
        FakeStore::start(&dir.join("b.sock")),
    ];
    let a = with_provider(&dir, "a", "r1", engine().command());
    let b = start_node(&dir, "b", "r2", "");
    wait_until_it_serves(&b);
    a.wait_for_log("seeds provider: ");

    let mut client = a.client();
    let refused = client.ask_text("SET k v");
    assert!(
        refused.starts_with("-ERR Dynomite: Dynomite's current state"),
        "{refused}"
    );

    a.provider().set(&b.seed());
    eventually("the peer is connected", || {
        a.info()["peers"][0]["connected"] == true
    });
    client.expect("SET k v", "+OK");
    eventually("both stores have it", || {
        stores
            .iter()
            .all(|store| store.get("k") == Some("v".into()))
    });
    b.client().expect("GET k", "\"v\"");

    let count = |name: &str| a.info()["dyn_o_mite"][name].as_u64().unwrap();
    assert_eq!((count("peer_err"), count("peer_ejects")), (0, 0));
    assert!(a.info()["99_cross_zone_latency"].as_u64() > Some(0));
    drop(b);
    eventually("the lost peer is counted", || count("peer_err") > 0);
    a.provider().set("");
    eventually("the peer is forgotten", || {
        a.info()["peers"].as_array().is_some_and(Vec::is_empty)
    });
    client.expect("SET k w", "+OK");
    assert_eq!(count("peer_ejects"), 1);
    for name in ["peer_err", "peer_eof", "peer_ejected_at", "peer_requests"] {
        assert!(count(name) > 0, "{name} outlasts the peer");
    }
}

#[test]
fn the_first_client_waits_until_a_new_node_has_met_its_peers() {
    let dir = Dir::fresh();
    let _store = FakeStore::start(&dir.join("b.sock"));
    let b = start_node(&dir, "b", "r2", "");
    wait_until_it_serves(&b);
    b.client().expect("SET k v", "+OK");
    let seeds = format!("  dyn_seeds:\n  - {}\n", b.seed());
    // Suspend the peer, so that the client connects before the new node has reached that peer. The
    // new node has no store.
    b.signal(Signal::STOP);
    let a = start_node(&dir, "a", "r1", &seeds);
    let mut client = a.client();
    client.send_text("GET k");
    client.send_text("QUIT");
    eventually("the new node runs", || a.get("/ping").is_some());
    b.signal(Signal::CONT);
    assert_eq!(client.read_to_end(), "$1\r\nv\r\n+OK\r\n");
}

#[test]
fn a_node_of_another_ring_takes_no_connection() {
    let dir = Dir::fresh();
    let in_ring = |name| {
        let mut command = engine().command();
        command.env("DYNOMITE_RING", name);
        command
    };
    let a = with_provider(&dir, "a", "r1", in_ring("ns/a"));
    let b = NodeConfig::new(&dir, "b", "r2", "").start(in_ring("ns/b"));
    a.provider().set(&b.seed());
    eventually("it is refused", || {
        let info = b.info();
        let refused = info["dyn_o_mite"]["dnode_client_err"].as_u64();
        refused.is_some_and(|count| count > 0)
    });
}

#[test]
fn a_store_that_is_replaced_behind_its_path_is_found_at_once() {
    let dir = Dir::fresh();
    let path = dir.join("a.sock");
    let first = FakeStore::start(&path);
    let node = start_node(&dir, "a", "r1", "");
    wait_until_it_serves(&node);
    let mut client = node.client();
    client.expect("SET k old", "+OK");

    drop(first);
    eventually("the loss is seen", || {
        client.ask_text("GET k") == "-ERR Storage: Datastore refused connection"
    });
    eventually("a failed connection is counted", || {
        node.info()["dyn_o_mite"][path.to_str().unwrap()]["server_err"].as_u64() > Some(0)
    });
    let hidden = dir.join("hidden.sock");
    let second = FakeStore::start(&hidden);
    client.expect("GET k", "-ERR Storage: Datastore refused connection");
    std::fs::rename(&hidden, &path).unwrap();
    eventually("the new store answers", || {
        client.ask_text("GET k") == "$-1"
    });
    client.expect("SET k new", "+OK");
    assert_eq!(second.get("k"), Some("new".into()));

    let pool = &node.info()["dyn_o_mite"];
    let store = &pool[path.to_str().unwrap()];
    assert_eq!(pool["server_ejects"], 1);
    assert!(store["server_ejected_at"].as_u64() > Some(0), "{store}");
    assert_eq!(store["write_responses"], 2);
    assert_eq!(store["write_response_bytes"], 2 * "+OK\r\n".len());
    assert!(store["read_request_bytes"].as_u64() > Some(0), "{store}");
}

#[test]
fn the_admin_port_speaks_as_the_original_does() {
    let dir = Dir::fresh();
    let _store = FakeStore::start(&dir.join("a.sock"));
    let node = start_node(&dir, "a", "r1", "  start_state: standby\n");
    eventually("the port answers", || {
        node.get("/state/get_state").is_some()
    });
    let get = |path: &str| node.get(path).unwrap_or_default();
    assert_eq!(get("/state/get_state"), "State: STANDBY\n");
    assert_eq!(get("/state/joining"), "OK\r\n");
    assert_eq!(get("/state/normal"), "OK\r\n");
    assert_eq!(get("/state/get_state"), "State: NORMAL\n");
    assert_eq!(get("/set_consistency/write/dc_quorum"), "OK\r\n");
    assert_eq!(get("/set_consistency/write/dc_each_safe_quorum"), "OK\r\n");
    assert_eq!(
        get("/get_consistency"),
        "Read Consistency: DC_ONE\r\nWrite Consistency: DC_QUORUM\r\n"
    );
    assert_eq!(get("/set_timeout/1500"), "OK\r\n");
    assert_eq!(get("/set_timeout/0"), "OK\r\n");
    assert_eq!(get("/get_timeout"), "Timeout: 1500 ms\n");
    assert_eq!(get("/set_timeout_factor/99"), "OK\r\n");
    assert_eq!(get("/get_timeout_factor"), "Timeout factor: 10\n");
    for path in [
        "/ping",
        "/nosuch",
        "/",
        "/peer/reset/nobody",
        "/state/",
        "//x//",
    ] {
        assert_eq!(get(path), "OK\r\n", "{path}");
    }
    assert!(get("/help").contains("/cluster_describe"));
    let metrics = get("/metrics");
    assert!(metrics.contains("dynomite_engine_state{state=\"Normal\"} 1"));
    let page = include_str!("../../../docs/reference/metrics.md");
    let described = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE "));
    for name in described.filter_map(|rest| rest.split(' ').next()) {
        assert!(page.contains(&format!("`{name}")), "{name} is not in docs");
    }
    let ring: serde_json::Value = serde_json::from_str(&get("/cluster_describe")).unwrap();
    assert_eq!(ring["dcs"][0]["racks"][0]["servers"][0]["token"], TOKEN);
    // Send two health checks, and then two normal requests. A health check gets no statistics and
    // keeps the connection open. The first normal request closes the connection.
    let check = "GET /info HTTP/1.1\r\nPrefer: return=minimal\r\n\r\n";
    let requests = check.repeat(2) + &"GET /info HTTP/1.1\r\n\r\n".repeat(2);
    let answers = http(node.admin, &requests).unwrap();
    let counts = [
        "\"store_connected\"",
        "\"client_read_requests\"",
        "\"latency_max\"",
    ];
    assert_eq!(counts.map(|it| answers.matches(it).count()), [3, 3, 1]);
    let posted = http(node.admin, "POST /state/standby HTTP/1.0\r\n\r\n").unwrap();
    assert!(posted.ends_with("OK\r\n"));
    assert_eq!(get("/state/get_state"), "State: NORMAL\n");
}

#[test]
fn a_newcomer_takes_over_at_the_cut_of_its_donor() {
    let dir = Dir::fresh();
    let stores = ["a", "b"].map(|name| FakeStore::start(&dir.join(format!("{name}.sock"))));
    let [newcomer, donor] = [("a", "r1"), ("b", "r2")]
        .map(|(name, rack)| with_provider(&dir, name, rack, engine().command()));
    for node in [&newcomer, &donor] {
        node.provider()
            .set(&format!("{}|{}", newcomer.seed(), donor.seed()));
    }
    for node in [&newcomer, &donor] {
        eventually("the peer is connected", || {
            node.info()["peers"][0]["connected"] == true
        });
    }
    let (status, words) = newcomer.post("/capture/check", "{}");
    assert_eq!(status, 409, "{words}");
    assert!(words.contains("only in WRITES_ONLY"), "{words}");
    for state in ["standby", "writes_only"] {
        newcomer.get(&format!("/state/{state}"));
    }
    let (status, words) = newcomer.try_get("/cut");
    assert_eq!(status, 409);
    assert!(words.contains("WRITES_ONLY, not NORMAL"), "{words}");

    let mut client = donor.client();
    client.expect("SET k v", "+OK");
    let (status, body) = donor.try_get("/cut");
    assert_eq!(status, 200, "{body}");
    let cut: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(cut["replicationId"], REPLICATION_ID);
    assert_eq!((&cut["offset"], &cut["keys"]), (&1234.into(), &1.into()));
    let coordinator = donor.info()["incarnation"].as_str().unwrap().to_owned();
    assert_eq!(cut["received"][&coordinator]["last"], 1);
    client.expect("SET l v", "+OK");
    eventually("both are held", || newcomer.info()["held_writes"] == 2);

    let received = cut["received"].to_string();
    let check = newcomer.post("/capture/check", &received);
    assert_eq!(check, (200, "{\n  \"covered\": true\n}\n".to_owned()));
    let unknown = r#"{"nobody": {"last": 3}}"#;
    let (status, words) = newcomer.post("/capture/commit", unknown);
    assert!(
        status == 409 && words.contains("still on their way"),
        "{words}"
    );
    assert_eq!(newcomer.post("/capture/commit", "x").0, 400);
    assert_eq!(newcomer.try_get("/capture/commit").0, 405);

    let (status, done) = newcomer.post("/capture/commit", &received);
    let done: serde_json::Value = serde_json::from_str(&done).unwrap();
    assert_eq!(
        (status, &done["applied"], &done["dropped"]),
        (200, &1.into(), &1.into())
    );
    eventually("the later write is executed", || {
        stores[0].get("l").is_some()
    });
    assert_eq!(stores[0].get("k"), None, "the copy would have brought it");
    assert_eq!(
        newcomer.get("/state/get_state").unwrap(),
        "State: RESUMING\n"
    );
    assert_eq!(newcomer.info()["received"], donor.info()["received"]);
    let metrics = newcomer.get("/metrics").unwrap();
    assert!(
        metrics.contains("\ndynomite_engine_missing_writes 0\n"),
        "{metrics}"
    );
}

#[test]
fn info_has_every_name_the_original_has() {
    let (dir, _store, node) = one_node();
    node.client().ask_text("SET k v");
    let info = node.info();
    for name in [
        "service",
        "source",
        "version",
        "uptime",
        "timestamp",
        "rack",
        "dc",
        "latency_max",
        "latency_999th",
        "payload_size_99th",
        "99_cross_region_rtt",
        "average_server_latency",
        "client_out_queue_99",
        "alloc_msgs",
        "free_mbufs",
        "dyn_memory",
        "incarnation",
        "state",
        "client_in_flight",
    ] {
        assert!(!info[name].is_null(), "{name}");
    }
    let pool = &info["dyn_o_mite"];
    for name in [
        "client_eof",
        "client_connections",
        "client_write_requests",
        "server_ejects",
        "dnode_client_connections",
        "peer_requests",
        "remote_peer_failover_requests",
        "peer_in_queue_bytes",
        "forward_error",
        "fragments",
        "stats_count",
    ] {
        assert!(pool[name].is_u64(), "{name}");
    }
    assert_eq!(pool["client_write_requests"], 1);
    assert!(pool[dir.join("a.sock").to_str().unwrap()]["write_requests"].is_u64());
}

#[test]
fn a_client_that_breaks_its_connection_counts_as_an_error() {
    let (_dir, _store, node) = one_node();
    let count = |name: &str| node.info()["dyn_o_mite"][name].as_u64().unwrap();
    node.client().expect("PING", "+PONG");
    eventually("all have left", || count("client_connections") == 0);
    assert_eq!(count("client_err"), 0);
    let mut client = node.client();
    client.send_text("PING");
    // Wait for the reply but leave it unread, because closing a socket with unread bytes resets the
    // connection.
    client.socket().peek(&mut [MaybeUninit::uninit()]).unwrap();
    drop(client);
    eventually("the reset is counted", || count("client_err") == 1);
}

#[test]
fn the_admin_port_changes_the_level_of_the_log() {
    let (_dir, _store, node) = one_node();
    let warnings_after = |path: &str| {
        node.get(path).unwrap();
        node.get("/peer/reset/nobody").unwrap();
        let log = node.log();
        log.matches("/peer/reset failed").count()
    };
    assert_eq!(warnings_after("/setloglevel/3"), 0);
    assert_eq!(warnings_after("/loglevelup"), 1);
    assert_eq!(warnings_after("/logleveldown"), 1);
}

#[test]
fn bytes_that_are_no_resp_get_an_error_and_others_do_not_notice() {
    let (_dir, _store, node) = one_node();
    let mut good = node.client();
    for bytes in [
        &b"*1\r\n+x\r\n"[..],
        b"*x\r\n",
        b"*1\r\n$-5\r\n",
        b"*2000000\r\n",
    ] {
        let mut bad = node.client();
        bad.write(bytes).unwrap();
        let said = bad.read_to_end();
        assert!(said.starts_with("-ERR Protocol error: "), "{said}");
        good.expect("PING", "+PONG");
    }
    for _ in 0..50 {
        let mut leaver = node.client();
        leaver.write(b"*2\r\n$3\r\nGET\r\n$100000\r\nxxx").unwrap();
    }
    eventually("they are gone", || {
        node.info()["dyn_o_mite"]["client_connections"] == 1
    });
    good.expect("PING", "+PONG");
}

#[test]
fn clients_leave_files_for_the_store_and_the_admin_port() {
    let dir = Dir::fresh();
    let _store = FakeStore::start(&dir.join("a.sock"));
    // Try both kinds of limit on open files. The engine raises a soft limit. Under a hard limit,
    // the engine reserves some file descriptors and gives the rest to clients.
    for (files, served) in [("-Sn 256", 300), ("-n 256", 128)] {
        let mut shell = Command::new("sh");
        let script = format!("ulimit {files} && exec \"$0\" \"$@\"");
        shell.args(["-c", &script, PROGRAM]).env(THREADS, "3");
        let node = NodeConfig::new(&dir, "a", "r1", "").start(shell);
        wait_until_it_serves(&node);
        eventually("the first client's place is free again", || {
            node.info()["dyn_o_mite"]["client_connections"] == 0
        });
        let mut clients: Vec<_> = (1..=served).map(|_| node.client()).collect();
        clients[served - 1].expect("PING", "+PONG");
        assert_eq!(node.info()["dyn_o_mite"]["client_connections"], served);
        if served < 300 {
            let refused = node.client().read_to_end();
            assert_eq!(refused, "-ERR max number of clients reached\r\n");
        }
    }
}

#[test]
fn sigterm_finishes_open_requests_and_ends_well() {
    let (_dir, store, mut node) = one_node();
    let mut client = node.client();
    let mut idle = node.client();
    idle.expect("PING", "+PONG");
    store.stall_during(|| {
        client.send_text("SET k v");
        eventually("the request is open", || {
            node.info()["client_in_flight"] == 1
        });
        node.signal(Signal::TERM);
        node.wait_for_log("stopping: ");
    });
    assert_eq!(client.read_to_end(), "+OK\r\n");
    assert_eq!(idle.read_to_end(), "");
    assert!(node.wait().success());
    assert_eq!(store.get("k"), Some("v".into()));
}

#[test]
fn a_configuration_is_checked_before_anything_is_opened() {
    let dir = Dir::fresh();
    let path = dir.join("dynomite.yml");
    std::fs::write(&path, "dyn_o_mite:\n  listen: 127.0.0.1:1\n  nonsense: 1\n").unwrap();
    let (code, said) = run_engine(&path, &["-t"]);
    assert_eq!(code, Some(1));
    assert!(said.contains("directive \"nonsense\" is unknown"), "{said}");
    assert!(said.contains("syntax is invalid"), "{said}");
    let path = NodeConfig::new(&dir, "a", "r1", "").write();
    let (code, said) = run_engine(&path, &["-t"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("syntax is valid"), "{said}");
}

#[test]
fn the_check_of_a_configuration_names_keys_without_effect() {
    let dir = Dir::fresh();
    let path = NodeConfig::new(&dir, "a", "r1", "  preconnect: true\n").write();
    let (code, said) = run_engine(&path, &["-t"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("\"preconnect\" has no effect"), "{said}");
}

#[test]
fn a_wrong_number_of_threads_is_refused_at_the_start() {
    let dir = Dir::fresh();
    let path = NodeConfig::new(&dir, "a", "r1", "").write();
    for wrong in ["0", "5", "two"] {
        let mut engine = Command::new(PROGRAM);
        let output = engine.arg("-c").arg(&path).env(THREADS, wrong).output();
        let said = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(
            said.contains(&format!("from 1 to 4, not `{wrong}`")),
            "{said}"
        );
    }
}

#[test]
fn a_store_without_pxat_takes_writes_that_expire() {
    let (_dir, store, node) = one_node();
    node.client().expect("SETEX b 60 1", "+OK");
    assert_eq!(store.get("b"), Some("1".into()));
}
