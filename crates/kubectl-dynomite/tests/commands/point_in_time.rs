//! Tests `writes`, `restore --time` and `restore --keys`, with a shell script in place of `kubectl
//! exec`.

use serde_json::{Value, json};

use crate::server::{RING, Server};

const TIME: &str = "2020-11-20T17:03:12.999Z";

/// A shell script that stands in for a sidecar behind `kubectl exec`. It records each line of
/// input, and answers it with the next prepared line.
const EXEC: &str = r#"echo "$@" > asked
while read -r line; do
  printf '%s\n' "$line" >> asked
  read -r answer <&3 || { echo 'error: the pod is gone' >&2; exit 1; }
  printf '{"progress":50}\n%s\n' "$answer"
done 3< answers
"#;

fn archiving() -> Server {
    let server = Server::healthy();
    server.expect("restore --time latest", 1, "set spec.backup.log");
    let window =
        json!({"from": "2020-11-20T00:00:00Z", "until": "2020-11-21T00:00:00Z", "open": true});
    server.put(
        RING,
        &json!({"spec": {"backup": {"log": {}}}, "status": {"backup": {"windows": [window]}}}),
    );
    // Let a shell write the script. If this process wrote it, another test's fork could inherit the
    // open file, and running the script would fail with "text file busy".
    let script = format!("#!/bin/sh\n[ \"$3\" = exec ] || exit 1\n{EXEC}");
    let written = std::process::Command::new("/bin/sh")
        .args(["-c", r#"printf %s "$0" > "$1" && chmod +x "$1""#, &script])
        .arg(server.file("kubectl"))
        .status();
    assert!(written.unwrap().success());
    server
}

fn answer(server: &Server, lines: &[Value]) {
    let text: String = lines.iter().map(|it| it.to_string() + "\n").collect();
    std::fs::write(server.file("answers"), text).unwrap();
}

fn asked(server: &Server) -> String {
    std::fs::read_to_string(server.file("asked")).unwrap()
}

#[test]
fn a_restore_takes_only_a_time_that_can_be_restored() {
    let server = archiving();
    server.expect(
        "restore --time 2019-01-01T00:00:00Z --yes",
        1,
        "nearest possible time is 2020-11-20T00:00:00Z",
    );
    server.expect("restore first ring --time latest", 2, "not both");
    server.expect("restore first --replace --yes", 2, "--keys");
    server.expect(
        "restore --time latest --database 1 --yes --no-wait",
        2,
        "--keys",
    );
    server.expect("restore --time latest", 1, "reach 2020-11-21T00:00:00Z");
    server.expect("restore --time 10m", 1, "(10 min ago)");
    assert!(server.writes().is_empty());
    server.expect(
        "restore ring --time 2020-11-20T18:03:12.999+01:00 --yes --no-wait",
        0,
        TIME,
    );
    assert_eq!(server.writes()[0]["spec"]["from"], json!({"time": TIME}));
}

#[test]
fn a_time_that_a_stale_list_lacks_is_left_to_the_operator_on_request() {
    let server = archiving();
    let time = "2019-01-01T00:00:00.000Z";
    let restore = format!("restore --time {time} --yes --no-wait");
    server.expect(&restore, 1, "add --unlisted");
    server.expect(&format!("{restore} --unlisted"), 0, time);
    assert_eq!(server.writes()[0]["spec"]["from"], json!({"time": time}));
}

#[test]
fn a_restore_warns_and_advises_while_the_archive_lacks_the_present() {
    let said = archiving().expect("restore --time 10m", 1, "To keep a way back");
    assert!(said.contains("not known to reach that time"), "{said}");
}

#[test]
fn the_command_that_writes_suggests_brings_the_keys_back() {
    let server = archiving();
    let at = "2020-11-20T17:03:13Z";
    let write = json!({"time": at, "database": 1, "command": "DEL", "keys": ["user:\u{1b}"], "keyCount": 1000});
    let gap = json!({"from": TIME, "until": TIME, "why": "no log"});
    answer(
        &server,
        &[
            json!({"writes": {"writes": [write], "total": 1, "keys": 1000, "last": at, "gaps": [gap], "undoTimes": [TIME]}}),
        ],
    );
    server.expect(
        "writes user:* -o json",
        0,
        &format!(r#""restoreTime": "{TIME}""#),
    );
    let said = server.expect(
        "writes user:* --command del --database 1",
        0,
        r"13.000Z   1          DEL       user:\u{1b} and 999 more",
    );
    assert!(said.contains("may be missing: no log") && asked(&server).contains("UNLINK"));
    let suggested = said
        .lines()
        .find_map(|it| it.strip_prefix("  kubectl dynomite "));
    let restore = suggested.unwrap().replace('\'', "");

    server.after_write(|objects| {
        let uid = objects[RING]["metadata"]["uid"].as_str().unwrap().to_owned();
        for backup in objects.values_mut().filter(|it| it["kind"] == "DynomiteBackup") {
            backup["status"] = json!({"phase": "Completed", "store": "main", "directory": format!("shop/ring/{uid}/id/")});
        }
    });
    let tally = json!({"recovery": {"restored": 998, "expired": 2}});
    answer(&server, &[tally.clone(), tally.clone()]);
    server.expect(
        &restore,
        1,
        "brings back 998 keys into ring shop/ring. Keys left as they are: 2 expired.",
    );
    let request: Value = asked(&server).lines().last().unwrap().parse().unwrap();
    let task = json!({"recover": {"backup": "id", "replace": false, "damagedUntil": at, "undo": ["DEL", "DEL", "UNLINK"]}});
    assert_eq!(
        request,
        json!({"pattern": "user:*", "database": 1, "task": task})
    );
    let restore = restore + " --yes";
    server.expect(&restore, 0, "Brought back 998 keys.");

    answer(
        &server,
        &[json!({"recovery": {"overtaken": 1, "stillDamaged": ["user:7"]}})],
    );
    let said = server.expect(&restore, 1, "would change no key");
    assert!(
        said.contains("1 with other writes") && said.contains("user:7"),
        "{said}"
    );
    answer(
        &server,
        &[json!({"values": {"lines": ["database 1: SET user:7 old"], "total": 1}})],
    );
    server.expect(
        &format!("restore --time {TIME} --keys user:7 --show"),
        0,
        "SET user:7 old",
    );

    answer(&server, &[tally]);
    assert!(
        server
            .expect(&restore, 1, "only some keys may have been restored")
            .contains("the pod is gone")
    );
    answer(
        &server,
        &[json!({"recovery": {"failed": 1, "failures": ["Key huge"]}})],
    );
    assert!(server.expect(&restore, 1, "Key huge").contains("--match"));
    let [backup] = &server.writes()[..] else {
        panic!("the derived backup is reused")
    };
    assert_eq!(backup["spec"]["time"], TIME);

    let status = json!({"phase": "Completed", "store": "main", "directory": "shop/other/uid/id/"});
    server.put(
        "dynomitebackups/other",
        &json!({"metadata": {}, "spec": {"cluster": "other"}, "status": status}),
    );
    server.expect("restore other --keys * --yes", 1, "only this ring's own");
}

#[test]
fn writes_prints_several_commands_or_none_where_one_would_be_wrong() {
    let (server, at) = (archiving(), "2020-11-20T17:03:14Z");
    let write = json!({"time": at, "database": 0, "command": "DEL", "keys": ["a"], "keyCount": 1});
    for (times, commands, words) in [
        (json!([TIME, at]), 2, "in this order"),
        (json!([]), 0, "other writes to their keys"),
        (json!(null), 0, "older release"),
    ] {
        let found = json!({"writes": [write], "total": 1, "last": at, "undoTimes": times});
        answer(&server, &[json!({"writes": found})]);
        let said = server.expect("writes a --command del", 0, words);
        assert_eq!(said.matches("\n  kubectl").count(), commands, "{said}");
    }
    server.expect(
        "writes a --command ft.dropindex",
        1,
        "create the index again",
    );
}
