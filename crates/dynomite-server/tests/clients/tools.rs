//! Tests the modes of `redis-cli`, the commands that inspect other clients, and the advice in the
//! engine's error messages.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use dynomite_rig::{Connection, eventually, stores};

use crate::clients::grid::Grid;

#[test]
fn the_modes_of_redis_cli_see_all_keys_or_name_an_alternative() {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 2));
        for (index, tag) in grid.tags().iter().enumerate() {
            grid.store(index)
                .ask(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lfu"]);
            grid.client(0)
                .expect(&format!("SET {tag}s v; RPUSH {tag}l a b"), "+OK; :2");
        }
        let clients = ["redis-cli", "valkey-cli"].map(|name| program.with_file_name(name));
        let run = |mode: &str| {
            let mut command = Command::new(clients.iter().find(|it| it.exists()).unwrap());
            command.args(["-u", &format!("redis://{}", grid.node(0).clients)]);
            let output = command
                .args(mode.split(' '))
                .stdin(Stdio::null())
                .output()
                .unwrap();
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        };
        let help = run("--help");
        for (mode, expected) in [
            ("--bigkeys", "2 lists with 4 items"),
            ("--memkeys", "Sampled 4 keys"),
            ("--hotkeys", "Sampled 4 keys"),
            ("--keystats", "Keys sampled: 4"),
            ("--ldb --eval /dev/null", "was not executed"),
            ("--pipe", "errors: 0"),
            ("--rdb -", "DynomiteBackup"),
            ("--replica", "DynomiteBackup"),
            ("--functions-rdb -", "FUNCTION DUMP"),
        ] {
            if help.contains(mode.split(' ').next().unwrap()) {
                let output = run(mode);
                assert!(output.contains(expected), "{mode}: {output}");
            }
        }
        assert_eq!(run("--scan").lines().count(), 4);
    }
}

#[test]
fn a_refusal_says_what_to_do_instead() {
    for grid in Grid::each(&[(1, 2)]) {
        let script = format!("EVAL return~1 2 {}", grid.tags().join(" "));
        for (request, advice) in [
            (script.as_str(), "a common hash tag"),
            ("BGSAVE", "DynomiteBackup"),
            ("SENTINEL masters", "settings for Sentinel"),
            ("CLIENT PAUSE 1", "spec.access"),
            ("SCRIPT DEBUG yes", "outside the ring"),
            ("MEMORY STATS", "INFO memory"),
        ] {
            grid.client(0).expect_error(request, advice);
        }
    }
}

/// The `CLIENT LIST` fields of the only client with this name.
fn fields(asker: &mut Connection, name: &str) -> BTreeMap<String, String> {
    let list = String::from_utf8(asker.ask_for_bytes("CLIENT LIST")).unwrap();
    let line = list
        .lines()
        .find(|it| it.contains(&format!(" name={name} ")));
    let pairs = line
        .expect(&list)
        .split(' ')
        .map(|it| it.split_once('=').unwrap());
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[test]
fn every_node_lists_the_clients_of_the_ring_with_true_values() {
    for grid in Grid::each(&[(2, 2)]) {
        let mut clients = [0, 1, 2, 3].map(|index| grid.client(index));
        clients[0].ask_text("CLIENT SETNAME c0");
        clients[1].ask_text("CLIENT SETNAME c1; SUBSCRIBE a; SUBSCRIBE b; PSUBSCRIBE c*");
        clients[2].ask_text("CLIENT SETNAME c2; WATCH {k}1 {k}2; MULTI; GET {k}1");
        clients[3].ask_text(
            "HELLO 3 SETNAME c3; CLIENT SETINFO LIB-NAME lib; CLIENT SETINFO LIB-VER 1.2",
        );
        clients[3].send_text("BLPOP jobs 0");
        let mut asker = grid.client(0);
        eventually("the last client has waited for a second", || {
            fields(&mut asker, "c3")["idle"] != "0"
        });
        let expected = [
            "flags=N multi=-1 cmd=client|setname user=default tot-net-in=37 tot-net-out=5 tot-cmds=1",
            "flags=P sub=2 psub=1 ssub=0 omem=0 qbuf=0",
            "flags=x multi=1 watch=2 cmd=get",
            "flags=b cmd=blpop resp=3 lib-name=lib lib-ver=1.2",
        ];
        for (index, expected) in expected.iter().enumerate() {
            let found = fields(&mut grid.client(index + 1), &format!("c{index}"));
            assert_eq!(found["laddr"], grid.node(index).clients.to_string());
            assert_ne!(found["age"], "0");
            for (name, value) in expected.split(' ').filter_map(|it| it.split_once('=')) {
                assert_eq!(found[name], value, "{name} in {found:?}");
            }
        }
        let subscribers = asker.ask_text("CLIENT LIST TYPE pubsub");
        assert!(subscribers.contains("name=c1") && !subscribers.contains("name=c2"));
        assert!(
            asker
                .ask_text("MULTI; CLIENT LIST; EXEC")
                .contains("outside the transaction")
        );
    }
}

#[test]
fn every_rack_shows_the_same_replication_and_monitors_and_kills_clients_of_other_racks() {
    for grid in Grid::each(&[(3, 1)]) {
        let [mut monitor, mut worker, mut admin] = [0, 1, 2].map(|index| grid.client(index));
        let replication = admin.ask_text("INFO replication");
        assert!(replication.contains("role:master"), "{replication}");
        monitor.expect("INFO replication", &replication);
        worker.expect("INFO replication", &replication);
        eventually("a transaction shows the same", || {
            admin
                .ask_text("MULTI; INFO replication; EXEC")
                .contains(&replication)
        });

        // Use `CLIENT LIST` to wait until all nodes know of the `MONITOR` client. A node answers
        // that command only after it has learned of the monitor, so this works even if a node
        // stalls.
        eventually("the monitor begins", || {
            monitor.ask_text("MONITOR") == "+OK"
        });
        eventually("all nodes know of the monitor", || {
            let list = grid.client(0).ask_text("CLIENT LIST");
            grid.all()
                .all(|it| list.contains(&format!("laddr={} ", grid.node(it).clients)))
        });
        worker.expect("CLIENT SETNAME worker", "+OK");
        worker.send_text("BLPOP jobs 0");
        for command in [
            r#"] "CLIENT" "SETNAME" "worker""#,
            r#"] "BLPOP" "jobs" "0""#,
        ] {
            let line = monitor.line().unwrap();
            assert!(line.trim_end().ends_with(command), "{line}");
        }
        eventually("the worker is killed", || {
            admin.ask_text("CLIENT KILL NAME worker") == ":0"
        });
        assert_eq!(worker.answer(), "closed");
        assert!(!admin.ask_text("CLIENT LIST").contains("name=worker"));
    }
}
