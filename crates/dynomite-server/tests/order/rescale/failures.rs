//! Tests that a key migration that cannot succeed reports why, and leaves the keys where they were.

use dynomite_protocol::rescale::FailureCause;
use dynomite_rig::{Groups, NEW, OLD, Reply, eventually, stores};

use super::content::{assert_same, keys};
use super::values::LIBRARY;
use super::{ask, repeat, start_groups};

#[track_caller]
pub fn assert_fails(groups: &mut Groups, cause: FailureCause, text: &str) {
    let failure = groups.abandon();
    assert!(
        failure.cause == cause && failure.message.contains(text),
        "{failure:?}"
    );
    assert_eq!(keys(&mut groups.store(NEW)), [""; 0]);
    assert_eq!(keys(&mut groups.store(OLD)), keys(&mut groups.client(NEW)));
}

#[track_caller]
pub fn assert_only_the_command_names(groups: &Groups, key: &str) {
    let report = groups.leader(OLD).node.info().to_string();
    assert!(!report.contains(key), "{report}");
    let named = format!(
        "{:?}",
        ask(&mut groups.client(OLD), "DYNO_RESCALE:OBSTACLES")
    );
    assert!(named.contains(key), "{named}");
}

/// Repeats the requests until the leader of the token that is giving up keys reports that the
/// current migration has failed.
fn provoke(groups: &Groups, requests: &str) {
    let (mut client, source) = (groups.client(OLD), groups.leader(OLD));
    eventually("the requests stop the move", || {
        ask(&mut client, requests);
        let facts = source.rescale();
        facts.failure.map(|it| it.epoch) == facts.map.map(|it| it.epoch)
    });
}

#[test]
fn a_full_target_fails_the_move_until_it_has_room() {
    for program in stores::each() {
        let mut groups = start_groups(&program, 1);
        let mut target = groups.store(NEW);
        repeat(&mut groups.client(OLD), 100, "SETRANGE key# 100000 x");
        let limit = target.info("used_memory").parse::<usize>().unwrap() + (2 << 20);
        ask(&mut target, &format!("CONFIG SET maxmemory {limit}"));
        groups.begin(&[NEW]);
        assert_fails(&mut groups, FailureCause::TargetFull, "more memory");
        ask(&mut target, "CONFIG SET maxmemory 0");
        let mut client = groups.client(NEW);
        ask(
            &mut client,
            "SELECT 1; MSET stays 1 leaves 2; SELECT 2; SET flushed 3",
        );
        groups.begin(&[NEW]);
        groups.wait_until_copied();
        ask(&mut client, "FLUSHDB; SELECT 1; INCR stays");
        ask(
            &mut groups.store(OLD),
            "MOVE key1 3; SELECT 16; MOVE leaves 0",
        );
        groups.hand_over();
        assert_same(&mut groups.store(OLD), &mut target);

        // Databases 1 to 15 must stay with the first token, although that token owns no keys of
        // database 0 any more.
        groups.sweep();
        client.expect(
            "INCR stays; DBSIZE; SELECT 0; MGET leaves key1",
            r#":3; :1; +OK; *["2" $-1]"#,
        );
        assert_eq!(target.info("db16"), "");
        ask(&mut client, &format!("{LIBRARY}; SELECT 1; FCALL f 1 key"));
        groups.begin(&[OLD, NEW]);
        groups.hand_over();
        client.expect("INCR stays", ":4");
    }
}

#[test]
fn clients_can_stop_a_move_and_the_report_says_how() {
    let Some(program) = stores::first() else {
        return;
    };
    let mut groups = start_groups(&program, 1);
    let mut client = groups.client(OLD);
    groups.set_rate(Some(1 << 20));

    ask(&mut client, "SETRANGE canary 9000000 x");
    groups.begin(&[NEW]);
    provoke(&groups, "BITOP NOT canary canary");
    assert_fails(&mut groups, FailureCause::UnmovableKey, "a key of ");
    assert_only_the_command_names(&groups, "canary");

    groups.set_rate(Some(100_000));
    groups.begin(&[NEW]);
    provoke(
        &groups,
        &format!("SETRANGE canary 0 {}", "x".repeat(2 << 20)),
    );
    assert_fails(&mut groups, FailureCause::Outrun, "a large key");
    assert_only_the_command_names(&groups, "canary");
    assert_eq!(ask(&mut client, "STRLEN canary"), Reply::Number(9_000_001));

    groups.begin(&[NEW]);
    provoke(&groups, "FLUSHALL");
    assert_fails(&mut groups, FailureCause::Interrupted, "flushed");
}
