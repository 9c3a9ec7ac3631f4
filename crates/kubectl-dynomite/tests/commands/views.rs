//! Tests the plugin's read-only commands, such as `status`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::server::{PROGRAM, RING, Server, metrics_path, nodes, object, recorded};

/// A running process of the plugin. It is killed when this value is dropped.
pub struct Running(Child, BufReader<ChildStdout>);

impl Running {
    fn start(server: &Server, words: &str) -> Self {
        Self::of(&mut server.command(PROGRAM, words))
    }

    pub fn of(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self(child, lines)
    }

    pub fn line_with(&mut self, text: &str) -> String {
        (&mut self.1)
            .lines()
            .map(Result::unwrap)
            .find(|line| line.contains(text))
            .unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

#[test]
fn status_shows_leader_lag_memory_and_disk() {
    let server = Server::healthy();
    for (node, leads, entry) in [("ring-dc1-a-0", 1, 50), ("ring-dc1-b-0", 0, 43)] {
        let page = format!(
            "dynomite_engine_order_leader {leads}\ndynomite_engine_order_last_entry {entry}\n\
             dynomite_store_memory_used_bytes 1\ndynomite_store_memory_limit_bytes 4\n\
             dynomite_volume_used_bytes 3\ndynomite_volume_capacity_bytes 5\n"
        );
        server.put(&metrics_path(node), &json!(page));
    }
    server.expect(
        "status",
        0,
        "★ Leader       0  25%  60%   ● Serving      7  25%  60%",
    );
    server.expect("status ring --context test -o json", 0, "\"lagEntries\": 7");
    server.expect("-n shop status -o yaml", 0, "lagEntries: 7");
    server.put(
        RING,
        &json!({"spec": {"remoteDatacenters": [{"name": "dc2", "seeds": ["h:1:r:dc2:1"]}]}}),
    );
    server.expect("status", 0, "dc2 (1 nodes)");
}

#[test]
fn status_says_where_the_pods_run_who_can_connect_and_what_is_lost() {
    let server = Server::healthy();
    let mut ring = server.get(RING);
    for rack in ring["status"]["racks"].as_array_mut().unwrap() {
        rack["nodes"][0]["kubernetesNode"] = json!("one");
    }
    ring["status"]["access"] = Value::Null;
    ring["status"]["lostWrites"] = json!({"writes": 3, "last": [{
        "id": "1", "at": "2027-01-02T03:04:05Z", "node": "ring-dc1-a-0",
        "reason": "WritesConflicted", "writes": 3, "message": "3 writes are lost",
    }]});
    server.put(RING, &ring);
    for words in [
        "the loss of one pod, but not of Kubernetes node one",
        "anyone who reaches the pods can connect, and no traffic is encrypted",
        "at 2027-01-02T03:04:05Z: 3 writes are lost",
    ] {
        server.expect("status", 0, words);
    }
    let access = json!({"passwordRequired": true, "clientTls": "required", "peerTls": "required"});
    server.put(RING, &json!({"status": {"access": access}}));
    server.expect(
        "status",
        0,
        "must authenticate, and all traffic is encrypted",
    );
}

#[test]
fn status_says_what_acknowledged_writes_survive() {
    let server = Server::healthy();
    server.expect(
        "status",
        0,
        "or rack; a power cut of all racks can lose the last",
    );
    server.put(
        RING,
        &json!({"spec": {"consistency": {"durability": "Disk"}}}),
    );
    for (value, code, words) in [
        ("False", 3, "but not yet a power cut"),
        ("True", 0, "or rack, and a power cut"),
    ] {
        let mut ring = server.get(RING);
        let conditions = ring["status"]["conditions"].as_array_mut().unwrap();
        let last = conditions.last_mut().unwrap();
        (last["type"], last["status"]) = (json!("Durable"), json!(value));
        server.put(RING, &ring);
        server.expect("status", code, words);
    }
    for (spec, words) in [
        (
            json!({"consistency": {"durability": null}, "store": {"persistence": "none"}}),
            "can lose all data",
        ),
        (
            json!({"consistency": {"order": "Classical"}}),
            "without leaders",
        ),
        (
            json!({"consistency": {"write": "DC_ONE"}}),
            "or rack, set spec.consistency.write to DC_QUORUM",
        ),
        (
            json!({"racks": [{"name": "a"}, {"name": "b"}]}),
            "a third rack",
        ),
        (json!({"racks": [{"name": "a"}]}), "have one copy"),
        (json!({"store": {"kind": "memcached"}}), "is a cache"),
    ] {
        server.put(RING, &json!({"spec": spec}));
        server.expect("status", 0, words);
    }
}

#[test]
fn status_names_a_slow_node_and_the_cause() {
    let server = Server::healthy();
    let page = "dynomite_engine_order_slow_handovers_total 1\n\
                dynomite_engine_order_slow{cause=\"engine\"} 0\n\
                dynomite_engine_order_slow{cause=\"store\"} 1\n";
    server.put(&metrics_path("ring-dc1-b-0"), &json!(page));
    server.expect("status", 0, "ring-dc1-b-0: its store was slow lately");
}

#[test]
fn status_of_48_nodes_takes_less_than_a_second() {
    let mut ring = object("ring.json");
    for rack in ring["status"]["racks"].as_array_mut().unwrap() {
        let nodes = (0..16).map(|index| {
            let mut node = rack["nodes"][0].clone();
            node["name"] = json!(format!("ring-{}-{index}", rack["name"].as_str().unwrap()));
            node["token"] = json!(index);
            node
        });
        rack["nodes"] = nodes.collect();
    }
    let server = Server::with(ring);
    let is_quick = |_| {
        let start = Instant::now();
        let screen = server.expect("status", 0, "Healthy");
        assert!(
            screen.matches('★').count() == 16 && !screen.contains('?'),
            "{screen}"
        );
        println!("status took {:?}", start.elapsed());
        start.elapsed() < Duration::from_secs(1)
    };
    // Accept one quick run out of 20, because other tests share the CPUs and may slow down any run.
    assert!((0..20).any(is_quick));
}

#[test]
fn the_first_line_names_the_cause_of_each_recorded_trouble() {
    for (trouble, code, cause) in [
        ("policy-refused", 3, "quota"),
        ("machine-off", 3, "is NotReady"),
        ("second-node-restarted", 4, "may not vote"),
        ("volumes-full", 3, "raise spec.storage.size"),
        ("record-damaged", 4, "last-served.json"),
    ] {
        let mut ring = object("ring.json");
        ring["status"] = object(&format!("{trouble}.json"));
        ring["metadata"]["generation"] = ring["status"]["observedGeneration"].clone();
        let screen = Server::with(ring).expect("status", code, "docs/runbooks/");
        assert!(screen.lines().next().unwrap().contains(cause), "{screen}");
    }
}

#[test]
fn refused_writes_are_told_once_with_their_cause_and_its_runbook() {
    let (cause, copy) = ("writes are refused at 100 %", "copying a: no room");
    for (of, status, reason, finding) in [
        ("Available", "False", "WritesRefused", "StoreCannotSave"),
        ("Stalled", "True", "VolumeFull", "VolumeFull"),
    ] {
        let mut ring = object("ring.json");
        let conditions = ring["status"]["conditions"].as_array_mut().unwrap();
        let condition = conditions.iter_mut().find(|it| it["type"] == of).unwrap();
        for (field, value) in [
            ("status", status),
            ("reason", reason),
            ("message", "see the findings"),
        ] {
            condition[field] = json!(value);
        }
        nodes(&mut ring).next().unwrap()["findings"] = json!([
            {"reason": "NodeFailed", "message": format!("{copy}; it is tried again")},
            {"reason": "VolumeNearlyFull", "message": "it fills"},
            {"reason": "WarmUpFails", "message": format!("{copy} (3 attempts failed)")},
            {"reason": finding, "message": cause},
        ]);
        let screen = Server::with(ring).expect("status", 4, "docs/runbooks/full.md");
        assert!(screen.lines().next().unwrap().contains(cause), "{screen}");
        assert!(
            screen.matches(copy).count() == 1 && !screen.contains("see the findings"),
            "{screen}"
        );
    }
}

#[test]
fn an_outdated_status_is_not_called_healthy() {
    let server = Server::healthy();
    server.put(
        &metrics_path("ring-dc1-b-0"),
        &json!("dynomite_node_ready 0"),
    );
    server.expect("status", 3, "ring-dc1-b-0 is not ready");
    for node in nodes(&mut server.get(RING)) {
        server.put(
            &metrics_path(node["name"].as_str().unwrap()),
            &json!("dynomite_operator_silence_seconds 500"),
        );
    }
    server.expect(
        "status",
        3,
        "the operator has not reached any node for 500 s",
    );
    server.put(
        &metrics_path("ring-dc1-a-0"),
        &json!("dynomite_operator_silence_seconds 50"),
    );
    server.expect("status", 0, "Healthy");
    server.put(&metrics_path("ring-dc1-b-0"), &Value::Null);
    server.expect("status", 3, "this status may be outdated");
    server.put(RING, &json!({"status": null}));
    server.expect("status", 3, "check that the operator runs");
}

#[test]
fn an_earlier_release_and_a_hanging_node_leave_marked_gaps() {
    let server = Server::with(object("../../../dynomite-sim/tests/recorded/cluster.json"));
    server.put(
        &metrics_path("ring-dc1-a-0"),
        &json!(recorded("metrics.txt").replace("dynomite_volume", "other")),
    );
    server.put(&metrics_path("ring-dc1-b-0"), &Value::Null);
    let screen = server.expect("status", 0, "no metrics of ring-dc1-b-0: no answer");
    assert!(
        screen.contains("no disk use of ring-dc1-a-0: the sidecar is of an older release"),
        "{screen}"
    );
}

#[test]
fn a_wrong_name_gets_one_sentence_and_changes_nothing() {
    let server = Server::healthy();
    for (words, sentence) in [
        ("status other", "has no ring named other"),
        ("status -n empty", "namespace empty has no ring"),
        ("status --context other", "check --kubeconfig and --context"),
        ("logs --node other", "has no node other"),
        ("replace other --yes", "has no node other"),
        ("restore other --yes", "there is no backup other"),
        ("backup --store other", "must be one of main"),
        ("switchover --from other", "has no rack other"),
        (
            "switchover --from dc1-a,dc1-b,dc1-c",
            "the leaders need a rack",
        ),
        ("report --file config", "choose another --file"),
    ] {
        assert_eq!(server.expect(words, 1, sentence).lines().count(), 1);
    }
    server.expect("status Ring/1", 2, "lower-case letters");
    server.put("dynomiteclusters/second", &object("ring.json"));
    server.expect("pause", 1, "several rings");
    server.put(RING, &Value::Null);
    server.expect(
        "status ring --request-timeout 1s",
        1,
        "the API server does not answer",
    );
    assert!(server.writes().is_empty());
}

#[test]
fn a_watch_shows_changes_and_messages_cannot_steer_the_terminal() {
    let server = Server::healthy();
    let mut watch = Running::start(&server, "status --watch");
    watch.line_with("Backups");
    let entry = json!({"step": "s", "reason": "Odd", "message": "\u{1b}[2J\u{9b}\n"});
    server.put(RING, &json!({"status": {"plan": [entry]}}));
    assert!(watch.line_with("Odd").ends_with(r"\u{1b}[2J\u{9b}\n"));
    for format in ["json", "yaml"] {
        assert!(
            !server
                .expect(&format!("status -o {format}"), 0, "Odd")
                .contains(['\u{1b}', '\u{9b}'])
        );
    }
}

#[test]
fn logs_are_merged_by_time_and_followed_without_repeats() {
    let server = Server::healthy();
    let line = |second: u32| format!("2026-01-01T00:00:0{second}Z line {second}\n");
    server.put("pods/ring-dc1-a-0/log", &json!(line(1) + &line(3)));
    server.put("pods/ring-dc1-b-0/log", &json!(line(2)));
    server.expect("logs", 0, "a log of ring-dc1-c-0 is missing");
    let mut logs = Running::start(&server, "logs --follow");
    for second in 1..=4 {
        for container in ["sidecar", "dynomite", "store"] {
            assert!(
                logs.line_with("")
                    .ends_with(&format!("{container:<8} line {second}"))
            );
        }
        server.put("pods/ring-dc1-b-0/log", &json!(line(2) + &line(4)));
    }
}

#[test]
fn version_names_each_release_and_what_waits() {
    const OWN: &str = env!("CARGO_PKG_VERSION");
    let server = Server::healthy();
    let earlier = "Operator  0.4 or earlier\nNodes     0.4 or earlier: all";
    assert!(!server.expect("version", 0, earlier).contains("Upgrade"));
    server.put(RING, &json!({"status": {"operatorVersion": "0.100.0"}}));
    server.expect("version", 0, "the plugin is older than the operator");

    let wait =
        json!({"step": "provision", "reason": "UpgradeAwaitsApproval", "message": "approve it"});
    server.put(
        RING,
        &json!({"status": {"operatorVersion": OWN, "plan": [wait]}}),
    );
    assert!(
        !server
            .expect("version", 0, "Upgrade   approve it")
            .contains("older")
    );

    server.put(RING, &json!({"status": {"plan": []}}));
    server.put(
        &metrics_path("ring-dc1-a-0"),
        &json!(recorded("metrics.txt").replace("0.1.0", OWN)),
    );
    let said = server.expect("version", 0, "not all nodes have the operator's version");
    assert!(
        said.contains(&format!("Nodes     {OWN}: ring-dc1-a-0\n")),
        "{said}"
    );
    server.expect("version other", 1, "no ring named other");
}

#[test]
fn the_report_drops_what_other_tools_have_put_into_objects() {
    let server = Server::healthy();
    server.put(
        RING,
        &json!({"spec": {"store": {"settings": {"requirepas": "canary", "masterauth canary": ""}},
                "remoteDatacenters": [{"name": "dc2", "seeds": ["u:canary@h:8101:r:dc2:1"]}],
                "backup": {"stores": [{"name": "s", "s3": {"bucket": "b", "endpoint": "https://h/?sig=canary"}}]}},
            "status": {"plan": [{"step": "roll", "reason": "SettingRefused", "message": "canary"},
                {"step": "rescale", "reason": "MoveFailed", "message": "The engine reports: key user:7"}]}}),
    );
    let container =
        json!({"name": "agent", "args": ["canary"], "env": [{"name": "A", "value": "canary"}]});
    server.put(
        "pods/ring-dc1-a-0",
        &json!({"spec": {"containers": [container]}}),
    );
    server.expect("report --file out.tgz", 0, "gaps.txt");
    let mut content = String::new();
    flate2::read::GzDecoder::new(std::fs::File::open(server.file("out.tgz")).unwrap())
        .read_to_string(&mut content)
        .unwrap();
    assert!(content.contains("agent") && !content.contains("canary"));
    assert!(content.contains("MoveFailed") && !content.contains("user:7"));
}

#[test]
fn the_page_refuses_other_hosts_origins_and_methods() {
    let server = Server::healthy();
    let mut page = Running::start(&server, "ui");
    let url = page.line_with("");
    let address = url.strip_prefix("http://").unwrap().trim_end_matches('/');
    assert!(address.starts_with("127.0.0.1:"));
    for (method, host, header, code) in [
        ("GET", address, "Sec-Fetch-Site: none", 200),
        ("GET", "localhost:9", "Origin: http://localhost:9", 200),
        ("GET", "localhost.example", "Accept: */*", 403),
        ("GET", address, "Origin: http://other.example", 403),
        ("GET", address, "Origin: http://127.0.0.1:9", 403),
        ("GET", address, "Sec-Fetch-Site: cross-site", 403),
        ("POST", address, "Accept: */*", 405),
    ] {
        let mut stream = TcpStream::connect(address).unwrap();
        write!(
            stream,
            "{method} /picture.json HTTP/1.1\r\nHost: {host}\r\n{header}\r\n\r\n"
        )
        .unwrap();
        let status = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(
            status.contains(&code.to_string()),
            "{host}, {header}: {status}"
        );
    }
}

#[test]
fn completion_offers_commands_flags_and_names() {
    let server = Server::healthy();
    let program = server.file("kubectl_complete-dynomite");
    std::fs::hard_link(PROGRAM, &program).unwrap();
    for (words, expected) in [
        ("hib", "hibernate"),
        ("status --wa", "--watch"),
        ("status -o y", "yaml"),
        ("-n shop status ", "ring"),
        ("replace ring-dc1-b", "ring-dc1-b-0\nring-dc1-b-1"),
        ("switchover --from dc1-c", "dc1-c"),
    ] {
        let output = server.command(&program, words).output().unwrap();
        assert_eq!(
            String::from_utf8(output.stdout).unwrap(),
            format!("{expected}\n:4\n"),
            "{words}"
        );
    }
}

#[test]
fn a_ring_that_changes_its_size_is_shown_by_its_ranges() {
    let server = Server::healthy();
    let change = json!({"from": 1, "to": 2, "percent": 40, "movesLeft": 1, "reason": "R", "message": "m",
        "bytesPerSecond": 2 << 20, "secondsLeft": 180});
    for (ordinal, token) in [(0, 1_383_429_731_u32), (1, 3_530_913_378)] {
        server.put(
            RING,
            &json!({"status": {"rescale": change, "ranges": [{"end": 7, "token": token}]}}),
        );
        let screen = server.expect("status", 0, "40% moved, 2.00 MiB/s, about 3 minutes left");
        assert!(
            screen.contains(&format!("N={ordinal} owns 100%")),
            "{screen}"
        );
        assert!(
            screen.contains(&format!("\n{ordinal}  7 ")) && !screen.contains(&token.to_string()),
            "{screen}"
        );
        server.expect("key greeting", 3, "belongs to token 7.");
        server.expect("key greeting", 3, &format!("ring-dc1-a-{ordinal}"));
    }
}

#[test]
fn each_kind_of_store_shows_what_it_has_and_refuses_the_rest() {
    let server = Server::healthy();
    server.put(RING, &json!({"spec": {"store": {"kind": "kvrocks"}}}));
    assert!(
        server
            .expect("status", 0, "store kvrocks")
            .contains("? keys")
    );
    server.put(RING, &json!({"spec": {"store": {"kind": "memcached"}}}));
    server.expect("status", 0, "memcached has none");
    server.expect("top", 0, "no commands and keys: the image of memcached");
    server.expect("cli", 1, "kubectl port-forward");
    server.expect("backup", 1, "lacks the ability \"backups\"");
    server.expect("hibernate --yes", 1, "data on a volume");
    assert!(server.writes().is_empty());
}

#[test]
fn figures_come_through_a_port_forward_where_the_api_server_cannot_reach_a_pod() {
    let server = Server::healthy();
    for (node, failure) in [
        ("ring-dc1-b-0", json!(503)),
        ("ring-dc1-b-1", json!(403)),
        ("ring-dc1-c-0", Value::Null),
    ] {
        server.put(&metrics_path(node), &failure);
        server.put(
            &format!("pods/{node}/portforward"),
            &json!(recorded("metrics.txt")),
        );
    }
    let screen = server.expect("status", 0, "Healthy");
    assert!(!screen.contains('?'), "{screen}");
    assert!(!server.has_seen("ring-dc1-a-0/portforward"));
}

#[test]
fn a_gap_names_the_right_that_would_close_it() {
    let server = Server::healthy();
    server.put("pods/ring-dc1-b-0/portforward", &json!(403));
    for (code, right) in [
        (503, "get and create pods/portforward"),
        (403, "get pods/proxy"),
    ] {
        server.put(&metrics_path("ring-dc1-b-0"), &json!(code));
        server.expect(
            "status",
            0,
            &format!("you do not have permission to {right}"),
        );
    }
}

#[test]
fn each_dead_machine_is_named_once() {
    let mut ring = object("ring.json");
    ring["status"] = object("machine-off.json");
    let dead = nodes(&mut ring).next().unwrap().to_string();
    let pods = [
        ("a-0", "node1"),
        ("a-1", "node1"),
        ("a-2", "node7"),
        ("a-3", "node7"),
    ]
    .map(|(pod, machine)| {
        serde_json::from_str::<Value>(&dead.replace("a-0", pod).replace("node1", machine)).unwrap()
    });
    ring["status"]["racks"][0]["nodes"] = json!(pods);
    let server = Server::with(ring);
    server.put(&metrics_path("ring-a-0"), &json!(503));
    let screen = server.expect("status", 3, "FloatingTag");
    for words in [
        "node1 is NotReady",
        "node7",
        "ring-a-0",
        "ring-a-1",
        "ring-a-2, ring-a-3",
    ] {
        assert_eq!(screen.matches(words).count(), 1, "{words}: {screen}");
    }
}

#[test]
fn status_shows_the_release_and_the_last_failover_and_no_lag_of_a_lost_region() {
    let mut ring = object("ring.json");
    ring["spec"]["remoteDatacenters"] = json!([{"name": "dc2", "linkSecret": "far"}]);
    let status = &mut ring["status"];
    status["storeRelease"] = json!("Valkey 8.1.1");
    status["tokens"][0]["leaderSince"] = json!("2026-01-02T00:00:00Z");
    status["tokens"][1]["leaderSince"] = json!("2026-01-01T00:00:00Z");
    status["home"] = json!({"datacenter": "dc1", "epoch": 1, "role": "Home",
        "remotes": [{"name": "dc2", "reachable": false, "lagSeconds": 0, "lagWrites": 0}]});
    let server = Server::with(ring);
    server.expect("status", 0, "store Valkey 8.1.1");
    server.expect("status", 0, "ring-dc1-a-0 became leader at 2026-01-02T");
    server.expect("status", 0, "dc2: unreachable\n");
}

#[test]
fn the_commands_that_need_pods_name_a_hibernation() {
    let mut ring = object("ring.json");
    ring["spec"]["hibernated"] = json!(true);
    nodes(&mut ring).for_each(|node| node["podUid"] = Value::Null);
    let server = Server::with(ring);
    for words in ["top", "key a", "cli", "obstacles", "logs"] {
        server.expect(words, 1, "is hibernated: run `kubectl dynomite resume`");
    }
}

#[test]
fn cli_explains_where_a_command_goes() {
    let server = Server::healthy();
    for (words, code) in [
        ("cli GET foo", 2),
        ("cli get foo", 2),
        ("-n shop cli ring PING", 2),
        ("cli ping", 1),
    ] {
        server.expect(words, code, "put -- before a Redis command");
    }
}

#[test]
fn other_databases_are_found_on_the_nodes_that_hold_them() {
    let server = Server::healthy();
    for words in ["key a --database 3", "cli --database 3"] {
        server.expect(words, 1, "has only database 0");
    }
    server.expect("key a --database 16", 2, "from 0 to 15");
    for node in nodes(&mut server.get(RING)) {
        let page = "dynomite_node_databases_token 3530913378\ndynomite_store_keys 9\n\
                    dynomite_store_database_keys{database=\"0\"} 5\n\
                    dynomite_store_database_keys{database=\"3\"} 4\n";
        server.put(&metrics_path(node["name"].as_str().unwrap()), &json!(page));
    }
    server.expect("status", 0, "18 keys (4 in database 3)");
    let ranges = json!([{"end": 7, "token": 1_383_429_731}]);
    server.put(RING, &json!({"status": {"ranges": ranges}}));
    server.expect("status", 0, "13 keys (4 in database 3)");
    let text = server.expect("key a --database 3", 3, "belongs to database 3");
    assert!(
        text.contains("dc1-a-1") && !text.contains("dc1-a-0"),
        "{text}"
    );
}
