//! Tests that an accidental `DEL` can be found and undone. Like the kubectl plugin, the test uses
//! `dynomite-sidecar keys` and real engines.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use dynomite_api::contract::RestorePart;
use dynomite_rig::{Archive, Base};
use dynomite_snapshot::layout::BackupId;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{COORDINATOR, MILLISECOND, Scene, entry};

pub(super) fn undo(scene: &mut Scene, bases: &[Base]) {
    let (mut client, mut other) = (
        scene.ring.client(COORDINATOR),
        scene.ring.client(COORDINATOR),
    );
    let names: Vec<_> = (0..1000).map(|it| format!("lost:{it}")).collect();
    let keys = names.join(" ");
    client.expect(&format!("MSET {} old", names.join(" old ")), "+OK");
    other.expect("SELECT 1", "+OK");
    other.expect("SET lost:0 old EX 3600", "+OK");
    let since = Timestamp::now();
    scene.ring.wait_until("the clock moves", |_| {
        Timestamp::now() > since + MILLISECOND
    });
    client.expect(&format!("DEL {keys}"), ":1000");
    other.expect("DEL lost:0", ":1");
    client.expect("SET lost:7 newer", "+OK");
    let until = Timestamp::now();
    Archive::wait_for(&mut scene.ring, until);

    let search =
        json!({"writes": {"since": since, "until": until, "commands": ["DEL"], "limit": 1}});
    let found = &ask(scene, &search, None)["writes"];
    assert!(
        found["keys"] == 1001 && found["gaps"] == json!([]),
        "{found}"
    );
    let time: Timestamp = found["undoTimes"][0].as_str().unwrap().parse().unwrap();
    for base in bases {
        let backup = complete(
            scene,
            &scene
                .archive
                .derive(&scene.ring, &scene.scratch, base, time),
            time,
        );
        let recovery = json!({"recover": {"backup": backup, "replace": false, "damagedUntil": found["last"], "undo": ["DEL"]}});
        let result = ask(scene, &recovery, Some(json!(true)));
        assert_eq!(result["recovery"]["failed"], 0, "{result}");
    }
    assert_eq!(client.ask(&["GET", "lost:7"]).text(), "newer");
    assert_eq!(client.ask(&["GET", "lost:8"]).text(), "old");
    client.expect(&format!("DEL {keys}"), ":1000");
    other.expect("PERSIST lost:0", ":1");
    other.expect("DEL lost:0", ":1");
}

/// Turns one token's snapshot into a complete backup by writing a backup manifest. Returns the name
/// of the backup's directory.
fn complete(scene: &Scene, part: &RestorePart, time: Timestamp) -> String {
    let (uid, id) = part.context.split_once('/').unwrap();
    let started = BackupId::parse(id).unwrap().started();
    let manifest = json!({
        "formatVersion": 3,
        "backup": {"id": id, "time": time, "startedAt": started, "finishedAt": started, "operatorVersion": "0.1.0"},
        "ring": {
            "cluster": "ring", "namespace": "rig", "uid": uid, "datacenter": "dc1",
            "racks": ["dc1-a"], "nodesPerRack": 1, "tokens": [entry(part).token], "hash": "murmur",
        },
        "snapshots": [part.entry],
    });
    let file = scene
        .archive
        .file(&part.key)
        .with_file_name("manifest.json");
    fs::write(file, manifest.to_string()).unwrap();
    id.to_owned()
}

/// Sends a request through `dynomite-sidecar keys`, and returns the final reply.
fn ask(scene: &Scene, task: &Value, consent: Option<Value>) -> Value {
    let mut relay = Command::new(&scene.programs.sidecar)
        .args(["keys", "--run-dir"])
        .arg(scene.ring.node(COORDINATOR).path().join("run"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(relay.stdout.take().unwrap()).lines();
    let mut answers = lines.map(|it| it.unwrap().parse::<Value>().unwrap());
    let mut answer = Value::Null;
    for line in std::iter::once(json!({"pattern": "lost:*", "task": task})).chain(consent) {
        writeln!(relay.stdin.as_ref().unwrap(), "{line}").unwrap();
        answer = answers.find(|it| it["progress"].is_null()).unwrap();
        assert!(answer["failed"].is_null(), "{answer}");
    }
    assert!(relay.wait().unwrap().success());
    answer
}
