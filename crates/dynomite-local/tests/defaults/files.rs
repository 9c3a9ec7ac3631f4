//! Tests the files that `write`, `renew` and `close` create, and the options that they refuse.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use dynomite_api::contract::NodeDesired;
use dynomite_local::NodeDir;
use dynomite_tls::authority::{certificates, dns_names};
use tempfile::TempDir;

use crate::{PROGRAM, refuse, run};

fn command(home: &TempDir, words: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(words.split(' ')).args(["--dir", "ring"]);
    command.current_dir(home);
    command
}

fn written(words: &str) -> TempDir {
    let home = TempDir::new().unwrap();
    run(&mut command(&home, &format!("write {words}")));
    home
}

fn read(home: &TempDir, file: &str) -> String {
    fs::read_to_string(home.path().join("ring").join(file)).unwrap()
}

/// The safety settings of a node, as words.
fn summary(desired: &NodeDesired) -> String {
    let access = desired.access.as_ref().unwrap();
    let tls = access.clients.as_ref();
    let order = serde_json::json!(desired.order);
    let flags = [
        ("disk", desired.log.is_durable),
        ("syncs", !desired.store.settings.is_empty()),
        ("timer", !order["waitSeconds"].is_null()),
        ("password", !access.users.reveal().is_empty()),
        ("certificate", tls.is_some_and(|it| it.certificate_required)),
        ("tls", tls.is_some_and(|it| it.required)),
        ("tls?", tls.is_some_and(|it| !it.required)),
        ("peers", access.peer_tls_required),
    ];
    let levels = [desired.consistency.read, desired.consistency.write];
    let levels = levels.into_iter().map(|it| &it.name()["DC_".len()..]);
    let flags = flags.into_iter().filter(|it| it.1).map(|it| it.0);
    levels.chain(flags).collect::<Vec<_>>().join(" ")
}

#[test]
fn only_an_explicit_option_gives_up_safety() {
    #[rustfmt::skip]
    let cases = [
        ("a b c", "QUORUM QUORUM disk password tls peers"),
        ("a b c d e f --nodes-per-rack 2", "QUORUM QUORUM disk password tls peers"),
        ("a b c --kind kvrocks", "QUORUM QUORUM disk password tls peers"),
        ("a b c --kind memcached", "QUORUM QUORUM certificate tls peers"),
        ("a b c --read dc_one", "ONE QUORUM disk password tls peers"),
        ("a b c --write DC_ONE", "QUORUM ONE timer password tls peers"),
        ("a b c --durability memory", "QUORUM QUORUM password tls peers"),
        ("a", "QUORUM QUORUM syncs password tls peers"),
        ("a b --nodes-per-rack 2", "QUORUM QUORUM syncs password tls peers"),
        ("a --durability memory", "QUORUM QUORUM password tls peers"),
        ("a --write DC_ONE", "QUORUM ONE timer password tls peers"),
        ("a --kind memcached", "QUORUM QUORUM certificate tls peers"),
        ("a b --read DC_ONE --write DC_ONE", "ONE ONE timer password tls peers"),
        ("a b c --auth certificate", "QUORUM QUORUM disk certificate tls peers"),
        ("a b c --client-tls optional", "QUORUM QUORUM disk password tls? peers"),
        ("a b c --auth none --client-tls disabled", "QUORUM QUORUM disk peers"),
        ("a b c --peer-tls optional", "QUORUM QUORUM disk password tls"),
    ];
    for (words, expected) in cases {
        let nodes = NodeDir::all_in(&written(words).path().join("ring")).unwrap();
        assert!(!nodes.is_empty());
        for node in nodes {
            assert_eq!(summary(node.desired()), expected, "{words}");
        }
    }
}

#[test]
fn contradictions_are_refused_before_anything_is_written() {
    let home = TempDir::new().unwrap();
    for (words, expected) in [
        ("a b", "two racks have no majority"),
        ("a b --write DC_ONE", "--read DC_ONE"),
        ("a b c d --nodes-per-rack 2", "two racks have no majority"),
        ("a --durability disk", "name three racks"),
        ("a b c --durability disk --write DC_ONE", "at DC_QUORUM"),
        ("a b c --durability disk --kind memcached", "keeps no files"),
        ("a b c --kind memcached --auth password", "leave out --auth"),
        (
            "a b c --kind memcached --client-tls disabled",
            "--auth none",
        ),
        (
            "a b c --auth certificate --client-tls optional",
            "needs TLS",
        ),
        ("a b 0.0.0.0", "other machines reach"),
        ("a b [fd77::1]", "brackets"),
        ("a b 10.77.0.300", "not a valid host"),
        ("a fd77::1 fd77:0::1", "twice"),
        ("a b A", "twice"),
        ("a b c --tls-name lb:8102", "without a port"),
    ] {
        refuse(&mut command(&home, &format!("write {words}")), expected);
        assert!(!home.path().join("ring").exists(), "{words}");
    }
}

pub fn check_only_the_owner_reads(path: &Path) {
    // Skip a file that a running node has just removed.
    let Ok(facts) = fs::symlink_metadata(path) else {
        return;
    };
    let mode = facts.permissions().mode();
    assert!(
        facts.is_symlink() || mode.trailing_zeros() >= 6,
        "{} has mode {mode:o}",
        path.display()
    );
    if facts.is_dir() {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.for_each(|it| check_only_the_owner_reads(&it.path()));
    }
}

#[test]
fn each_ring_has_its_own_secrets_and_nodes_get_only_theirs() {
    let [one, other] = [(); 2].map(|()| written("a b c"));
    check_only_the_owner_reads(&one.path().join("ring"));
    let password = read(&one, "client/password");
    assert!(password.len() >= 32 && password != read(&other, "client/password"));
    assert!(!read(&one, "dc1-a-0/desired.yaml").contains(&password));
    assert!(!one.path().join("ring/dc1-a-0/tls/ca.key").exists());
}

#[test]
fn a_renewal_keeps_the_names_the_password_and_the_ca() {
    let home = written("a b 10.77.0.3 --tls-name lb");
    let kept = ["client/password", "client/ca.crt", "dc1-b-0/desired.yaml"];
    let files = || kept.map(|it| read(&home, it));
    let (before, certificate) = (files(), read(&home, "dc1-b-0/tls/tls.crt"));
    run(&mut command(&home, "renew --tls-name lb2"));
    let renewed = read(&home, "dc1-b-0/tls/tls.crt");
    assert!(renewed != certificate && files() == before);
    let names = dns_names(&certificates(renewed.as_bytes())[0]);
    assert_eq!(names, ["10.77.0.3", "a", "b", "lb", "lb2"]);
    run(&mut command(&home, "close"));
    assert_eq!(files(), before);

    fs::remove_dir_all(home.path().join("ring/authority")).unwrap();
    refuse(&mut command(&home, "renew"), "--new-ca");
    let trusts_earlier = || read(&home, "dc1-c-0/tls/ca.crt").contains(&before[1]);
    run(&mut command(&home, "renew --new-ca"));
    assert!(trusts_earlier() && read(&home, "client/ca.crt") != before[1]);
    run(&mut command(&home, "renew"));
    assert!(!trusts_earlier());

    refuse(
        &mut command(&home, "close --auth none"),
        "has users already",
    );
    fs::remove_dir_all(home.path().join("ring/dc1-c-0")).unwrap();
    refuse(&mut command(&home, "renew"), "directories of all nodes");
}
