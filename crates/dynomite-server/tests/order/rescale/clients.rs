//! Tests what clients notice while a rescale migrates keys between tokens. The tests run alone,
//! because load from other tests could cause an election, which aborts a migration.

use dynomite_rig::{Connection, Groups, NEW, OLD, Reply, alone, eventually, stores, tag_of};

use super::content::keys;
use super::{ask, ask_all, repeat, start_groups};

fn start() -> Option<Groups> {
    Some(start_groups(&stores::first()?, 3))
}

#[track_caller]
fn assert_error(client: &mut Connection, request: &str, text: &str) {
    let reply = ask_all(client, request).pop().unwrap();
    assert!(
        matches!(&reply, Reply::Error(it) if it.contains(text)),
        "{request}: {reply:?}"
    );
}

fn scan(client: &mut Connection) -> Vec<String> {
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    loop {
        let page = client.ask(&["SCAN", &cursor, "COUNT", "100"]);
        found.extend(page.list()[1].texts());
        cursor = page.list()[0].text();
        if cursor == "0" {
            found.sort();
            return found;
        }
    }
}

#[test]
fn each_key_is_listed_once_and_old_cursors_end() {
    let _alone = alone();
    let Some(mut groups) = start() else { return };
    let (mut client, set) = (groups.client(OLD), tag_of(NEW));
    repeat(&mut client, 300, &format!("SET key# #; SADD {set} member#"));
    let all = keys(&mut client);
    let assert_listed = |groups: &Groups| {
        for mut client in [OLD, NEW].map(|it| groups.client(it)) {
            assert_eq!(keys(&mut client), all);
            assert_eq!(scan(&mut client), all);
        }
    };
    for after in [&[OLD, NEW][..], &[OLD]] {
        groups.begin(after);
        groups.wait_until_copied();
        assert_listed(&groups);
        let scans = ["SCAN".to_owned(), format!("SSCAN {set}")].map(|scan| {
            let page = ask(&mut client, &format!("{scan} 0"));
            format!("{scan} {}", page.list()[0].text())
        });
        groups.hand_over();
        assert_listed(&groups);
        for scan in scans {
            assert_error(&mut client, &scan, "begin again with cursor 0");
        }
        for _ in 0..50 {
            let key = ask(&mut client, "RANDOMKEY");
            assert!(key == Reply::Nil || all.contains(&key.text()), "{key:?}");
        }
        groups.sweep();
        eventually("each key counts once", || {
            ask(&mut client, "DBSIZE") == Reply::Number(301)
        });
    }
}

#[test]
fn transactions_scripts_and_blocked_clients_follow_their_keys() {
    let _alone = alone();
    let Some(mut groups) = start() else { return };
    let [stays, moves] = [OLD, NEW].map(tag_of);
    let [mut client, mut watcher, mut queued, mut blocked] = [OLD; 4].map(|it| groups.client(it));
    let both = format!("SUNION {stays}set {moves}set");
    ask(&mut client, &both);
    let digest = ask(
        &mut client,
        "SCRIPT LOAD return\tredis.call('INCR',KEYS[1])",
    )
    .text();
    ask(&mut watcher, &format!("WATCH {moves}count"));
    ask(&mut queued, &format!("MULTI; INCR {moves}count"));
    let jobs = format!("{moves}jobs");
    blocked.send(&[&["BLPOP", &jobs, "0"]]).unwrap();

    groups.begin(&[OLD, NEW]);
    groups.hand_over();
    assert_eq!(ask(&mut queued, "EXEC").texts(), ["1"]);
    let outcome = ask(&mut watcher, &format!("MULTI; INCR {moves}count; EXEC"));
    assert_eq!(outcome, Reply::Nil);
    let count = ask(&mut client, &format!("EVALSHA {digest} 1 {moves}count"));
    assert_eq!(count, Reply::Number(2));
    ask(&mut client, &format!("RPUSH {jobs} first"));
    assert_eq!(blocked.reply().unwrap().texts(), [&jobs, "first"]);
    assert_error(&mut client, &both, "CROSSSLOT");
}

#[test]
fn a_move_causes_no_keyspace_events_and_empties_caches() {
    let _alone = alone();
    let Some(mut groups) = start() else { return };
    let [stays, moves] = [OLD, NEW].map(tag_of);
    let [mut client, mut events, mut cache, mut reports] = [OLD; 4].map(|it| groups.client(it));
    ask(&mut client, &format!("SET {moves} 1"));
    for member in groups.of(OLD) {
        eventually("the replica has the key", || {
            member.store.client().ask(&["GET", &moves]) == Reply::of("1")
        });
    }
    for member in groups.members() {
        ask(
            &mut member.store.client(),
            "CONFIG SET notify-keyspace-events EA",
        );
    }
    ask(&mut events, "PSUBSCRIBE __keyevent*");
    let id = ask(&mut reports, "CLIENT ID").text();
    ask(&mut reports, "SUBSCRIBE __redis__:invalidate");
    ask(
        &mut cache,
        &format!("CLIENT TRACKING ON REDIRECT {id}; GET {moves}"),
    );

    groups.begin(&[OLD, NEW]);
    groups.hand_over();
    while reports.reply().unwrap().list()[2] != Reply::Nil {}
    groups.sweep();
    for key in [stays, moves] {
        ask(&mut client, &format!("APPEND {key} x"));
        let event = events.reply().unwrap().texts();
        assert_eq!(event[2..], ["__keyevent@0__:append", &key]);
    }
}
