//! Tests the kubectl plugin's requests at the sidecar's socket. A real store acts as the engine.

use std::path::Path;
use std::sync::Arc;

use dynomite_api::contract::{
    ArchiveOrder, KeyAnswer, KeyRequest, RecoveryTally, SnapshotState, WriteList,
};
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::resp::write::strings_reply;
use dynomite_protocol::token::Token;
use dynomite_rig::s3::Act;
use dynomite_rig::stores;
use dynomite_sidecar::fixture::{self, real_store, real_store::Store};
use dynomite_snapshot::layout::Place;
use dynomite_snapshot::log::{Chain, ChainName, Head, sample};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::watch;

use super::bench::{BACKUP, Bench, key_of};

const GROUPS: [Token; 2] = [Token(1_383_429_731), Token(3_530_913_378)];

/// A placeholder for a time in the future.
const END: u32 = u32::MAX;

fn at(millis: u32) -> Timestamp {
    Timestamp::from_millisecond(millis.into()).expect("a time")
}

async fn serving(server: &Path) -> Bench {
    serving_requests_of(server, 1_000_000).await
}

async fn serving_requests_of(server: &Path, bytes: u64) -> Bench {
    let bench = Bench::with_store(server, false).await;
    let (mut view, mut desired) = (fixture::view(), fixture::desired());
    desired.archive = Some(ArchiveOrder {
        place: bench.server.place(),
        interval_seconds: 1,
        compress: false,
        encryption_key: None,
        may_idle: false,
    });
    desired
        .engine
        .settings
        .insert("max_request_bytes".into(), bytes.to_string());
    view.desired = Some(Arc::new(desired));
    crate::key_tools::serve(&bench.snapshots, watch::channel(view).1);
    bench
}

async fn put(bench: &Bench, key: &str, content: impl Into<bytes::Bytes>) {
    let bucket = bench.snapshots.open(&bench.server.place()).expect("opens");
    bucket.put(key, content.into()).await.expect("is stored");
}

/// Uploads an archive of one token's writes, with a separate object (a segment) for each of the
/// `entries`. Returns the object keys.
async fn archive(bench: &Bench, group: Token, from: u32, entries: &[(u32, &str)]) -> Vec<String> {
    let place = Place::new("team", "default", "ring", "cluster").expect("a place");
    let chain = Chain {
        place,
        group,
        name: ChainName::after(None, from.into()),
    };
    let stamp = |millis: u32| Stamp {
        unix_millis: if millis == END {
            1 << 44
        } else {
            millis.into()
        },
        layout: 0,
    };
    let cursor = |number| sample::position(group, number, at(from)).cursor;
    let (mut head, mut keys) = (Head::begin(cursor(1), stamp(from)), Vec::new());
    for (number, (millis, commands)) in (2..).zip(entries) {
        let effects: Vec<_> = commands
            .split_terminator(';')
            .map(|it| strings_reply(it.split(' ')))
            .collect();
        let entry = ArchivedEntry {
            id: cursor(number).entry,
            stamp: Some(stamp(*millis)),
            repairs: None,
            effects: effects.concat().into(),
        };
        let (key, bytes) =
            sample::segment(&chain, &mut head, &[entry], "Redis 8.8.0").expect("continues");
        bench
            .server
            .inside()
            .objects
            .insert(key.clone(), bytes.into());
        keys.push(key);
    }
    put(bench, &chain.head_key(), head.write(&chain)).await;
    keys
}

struct Session(BufReader<UnixStream>);

impl Session {
    async fn open(bench: &Bench, request: &Value) -> (Self, KeyAnswer) {
        let stream = UnixStream::connect(bench.site().keys_socket()).await;
        let mut session = Self(BufReader::new(stream.expect("listens")));
        let answer = session.ask(&format!("{request}\n")).await;
        (session, answer)
    }

    async fn ask(&mut self, line: &str) -> KeyAnswer {
        self.0.write_all(line.as_bytes()).await.expect("is taken");
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).await.expect("answers");
            match serde_json::from_str(&line).expect("an answer") {
                KeyAnswer::Progress(_) => {}
                answer => return answer,
            }
        }
    }
}

async fn search(bench: &Bench, commands: &[&str], limit: u16) -> WriteList {
    let task =
        json!({"writes": {"since": at(15), "until": at(90), "commands": commands, "limit": limit}});
    match Session::open(bench, &json!({"pattern": "u*", "task": task}))
        .await
        .1
    {
        KeyAnswer::Writes(list) => list,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn writes_of_all_chains_are_listed_in_time_order_with_the_gaps() {
    let Some(server) = stores::first() else {
        return;
    };
    let bench = serving(&server).await;
    let large = format!("SET other {};SET u\n secret", "x".repeat(1 << 20));
    let first = [
        (14, "DEL u0"),
        (15, &large),
        (40, "DEL u1 other u2 u3 u4"),
        (91, "DEL u5"),
    ];
    let segments = archive(&bench, GROUPS[0], 10, &first).await;
    assert!(
        search(&bench, &[], 9).await.gaps[0]
            .why
            .contains("has no archive")
    );
    archive(
        &bench,
        GROUPS[1],
        10,
        &[(30, "SELECT 16;DEL u6;SELECT 0"), (50, "")],
    )
    .await;
    archive(&bench, GROUPS[1], 60, &[(90, "FLUSHALL"), (99, "")]).await;

    let list = search(&bench, &[], 9).await;
    let rows = list.writes.iter().map(|it| {
        format!(
            "{} {:?} {} {} {}",
            it.time.as_millisecond(),
            it.database,
            it.command,
            it.keys.join(","),
            it.key_count
        )
    });
    let expected = [
        r#"15 Some(0) SET "u\n" 1"#,
        "30 Some(1) DEL u6 1",
        "40 Some(0) DEL u1,u2,u3 4",
        "90 None FLUSHALL  0",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    let gaps = |list: &WriteList| {
        list.gaps
            .iter()
            .map(|it| (it.from, it.until))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (gaps(&list), list.archived_until),
        (vec![(at(50), at(59))], Some(at(90)))
    );

    let few = search(&bench, &["del"], 1).await;
    assert_eq!(
        (&few.writes[..], few.total, few.last),
        (&list.writes[1..2], 3, Some(at(90)))
    );

    put(&bench, &segments[2], "damaged").await;
    let damaged = search(&bench, &[], 9).await;
    assert_eq!((damaged.total, gaps(&damaged)[0]), (3, (at(15), at(90))));
}

/// Uploads the test store's data as a point-in-time backup, and returns the object key of the
/// snapshot.
async fn back_up(bench: &mut Bench) -> String {
    bench.order(|it| (it.compress, it.encryption_key) = (true, Some("2026".into())));
    let SnapshotState::Done { entry } = bench.ended().await else {
        panic!("no snapshot")
    };
    let manifest = json!({
        "formatVersion": 3,
        "backup": {"id": BACKUP, "time": at(20), "startedAt": "2026-11-20T00:00:00Z", "finishedAt": entry["finishedAt"], "operatorVersion": "0.1.0"},
        "ring": {
            "cluster": "ring", "namespace": "default", "uid": "cluster", "datacenter": "dc1",
            "racks": ["dc1-a"], "nodesPerRack": 1, "tokens": [GROUPS[0]], "hash": "murmur",
        },
        "snapshots": [entry],
    });
    put(bench, &key_of("manifest.json"), manifest.to_string()).await;
    key_of(entry["object"].as_str().expect("a name"))
}

fn engine(bench: &Bench, server: &Path) -> Store {
    // Imitate the engine's command `dyno_config:conn_consistency` with a renamed `WATCH`, which
    // also takes one argument and replies OK.
    let store = Store::start(
        server,
        &["--rename-command", "WATCH", "dyno_config:conn_consistency"],
    );
    std::os::unix::fs::symlink(store.socket(), bench.site().engine_socket()).expect("a link");
    store
}

fn recovery(pattern: &str, replace: bool, damaged_until: Option<u32>) -> Value {
    json!({"pattern": pattern, "task": {"recover": {"backup": BACKUP, "replace": replace, "damagedUntil": damaged_until.map(at)}}})
}

async fn recover(bench: &Bench, request: &Value) -> RecoveryTally {
    let (mut session, forecast) = Session::open(bench, request).await;
    let KeyAnswer::Recovery(tally) = forecast.clone() else {
        panic!("{forecast:?}")
    };
    assert_eq!(session.ask(KeyRequest::CONSENT).await, forecast);
    tally
}

async fn assert_refused(bench: &Bench, request: &Value, part: &str) {
    let (_, answer) = Session::open(bench, request).await;
    assert!(
        matches!(&answer, KeyAnswer::Failed(why) if why.contains(part)),
        "{answer:?}"
    );
}

#[tokio::test]
async fn keys_of_every_type_come_back_with_their_expiry() {
    if let Some(server) = stores::first() {
        let mut bench = serving(&server).await;
        let ring = engine(&bench, &server);
        bench.ask("FLUSHALL");
        let mut origin =
            real_store::connect(&bench.site().store_private_socket()).expect("listens");
        real_store::fill(&mut origin);
        back_up(&mut bench).await;
        let first = recover(&bench, &recovery("*", false, None)).await;
        assert!(
            ring.contents() == real_store::contents(&mut origin),
            "{server:?}: {first:?}"
        );
        let second = recover(&bench, &recovery("*", false, None)).await;
        assert_eq!((second.restored, second.existing), (0, first.restored));
    }
}

#[tokio::test]
async fn a_recovery_changes_only_the_keys_that_were_asked_for() {
    let Some(server) = stores::first() else {
        return;
    };
    let mut bench = serving(&server).await;
    let ring = engine(&bench, &server);
    bench.fill(1);
    bench.ask("MSET ua old ub old uc old ud old\r\nSELECT 3\r\nSET ua three");
    let object = back_up(&mut bench).await;
    archive(
        &bench,
        GROUPS[0],
        10,
        &[
            (20, "SET uc old"),
            (21, "SET ua bad;SET uz born;DEL ua uz"),
            (31, "DEL uc"),
            (99, ""),
        ],
    )
    .await;
    archive(
        &bench,
        GROUPS[1],
        10,
        &[(30, "SET ub bad"), (40, "SET ud new"), (50, "")],
    )
    .await;
    archive(&bench, GROUPS[1], 60, &[(99, "")]).await;
    ring.ask::<()>(&[b"MSET", b"ub", b"bad", b"ud", b"new"]);
    let values = || {
        ring.ask::<Vec<Option<String>>>(&[b"MGET", b"ua", b"ub", b"uc", b"ud"])
            .into_iter()
            .map(Option::unwrap_or_default)
            .collect::<Vec<_>>()
    };

    // This caller disconnects without confirming the restore, so no key may change.
    drop(Session::open(&bench, &recovery("u*", true, None)).await);
    assert_refused(&bench, &recovery("u*", true, Some(70)), "are unknown").await;
    assert_eq!(values(), ["", "bad", "", "new"]);

    let tally = recover(&bench, &recovery("u*", true, Some(30))).await;
    assert_eq!(
        (
            tally.restored,
            tally.replaced,
            tally.rewritten,
            tally.existing,
            tally.undamaged
        ),
        (2, 1, 1, 0, 3)
    );
    assert_eq!(values(), ["old", "old", "", "new"]);
    let mut tally = recover(&bench, &recovery("u*", false, Some(30))).await;
    assert_eq!(tally.younger, 1);
    tally.still_damaged.sort();
    assert_eq!(tally.still_damaged, ["ua", "ub"]);

    let (mut session, _) = Session::open(&bench, &recovery("u*", false, None)).await;
    ring.ask::<()>(&[b"SET", b"uc", b"meanwhile"]);
    session.ask(KeyRequest::CONSENT).await;
    assert_eq!(values(), ["old", "old", "meanwhile", "new"]);
    assert!(ring.info("db3").starts_with("keys=1,"));

    let tally = recover(&bench, &recovery("[1-9l]*", false, None)).await;
    assert_eq!((tally.restored, tally.failed), (1000, 1));
    assert!(tally.failures[0].starts_with("Key large:1 of database 0: it is too large"));

    let mut foreign = recovery("*", false, None);
    foreign["task"]["recover"]["backup"] = json!(format!("../other/{BACKUP}"));
    assert_refused(&bench, &foreign, "not the name of a backup").await;
    put(&bench, &object, "damaged").await;
    assert_refused(&bench, &recovery("*", true, None), "object").await;
}

/// The value of a key in the store that acts as the ring.
fn value(ring: &Store, name: &str) -> String {
    let value: Option<String> = ring.ask(&[b"GET", name.as_bytes()]);
    value.unwrap_or_default()
}

#[tokio::test]
async fn an_undo_takes_back_its_writes_and_no_others() {
    let Some(server) = stores::first() else {
        return;
    };
    let mut bench = serving(&server).await;
    let ring = engine(&bench, &server);
    bench.ask("FLUSHALL\r\nMSET ua old ub old uc old ud old ue old uf old source old");
    back_up(&mut bench).await;
    let log = [
        (21, "DEL ua;SET ub bad;SET unew bad;RENAME uc target"),
        (22, "MULTI;SET ud bad;DEL ue;EXEC;RENAME source umoved"),
        (23, "APPEND uf good"),
        (40, "SET ud good"),
        (END, ""),
    ];
    archive(&bench, GROUPS[0], 10, &log).await;
    archive(&bench, GROUPS[1], 10, &[(END, "")]).await;
    let now = "MSET ub bad unew bad target old ud good uf oldgood umoved old";
    ring.ask::<()>(&now.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let values = || {
        let names = "ua ub uc ud ue uf unew target source umoved".split(' ');
        names
            .map(|it| value(&ring, it))
            .collect::<Vec<_>>()
            .join(",")
    };
    let undo = |commands: &[&str]| {
        let mut request = recovery("u*", false, Some(30));
        request["task"]["recover"]["undo"] = json!(commands);
        request
    };

    recover(&bench, &undo(&["DEL"])).await;
    assert_eq!(values(), "old,bad,,good,old,oldgood,bad,old,,old");
    let tally = recover(&bench, &undo(&["SET", "RENAME"])).await;
    assert_eq!(values(), "old,old,old,good,old,oldgood,,,old,");
    assert_eq!((tally.restored, tally.removed), (3, 3));
    assert_eq!(
        (tally.overtaken, tally.still_damaged),
        (1, vec!["ud".to_owned()])
    );

    let show = json!({"pattern": "u[ab]", "task": {"show": BACKUP}});
    let KeyAnswer::Values(shown) = Session::open(&bench, &show).await.1 else {
        panic!("no values")
    };
    assert_eq!(
        shown.lines,
        ["database 0: SET ua old", "database 0: SET ub old"]
    );
}

#[tokio::test]
async fn each_key_goes_back_to_just_before_its_own_mistake() {
    let Some(server) = stores::first() else {
        return;
    };
    let flush = "SELECT 16;FLUSHDB;SELECT 0";
    for (log, times, inseparable) in [
        (
            &[(20, "DEL u1"), (30, "SET u3 a"), (40, "DEL u2")][..],
            &[19][..],
            0,
        ),
        (
            &[(20, flush), (30, "MSET u1 new u2 young"), (40, "DEL u1 u2")],
            &[19, 39],
            0,
        ),
        (
            &[(20, "DEL u1"), (30, "SET u1 a"), (40, "DEL u1")],
            &[39],
            0,
        ),
        (
            &[(20, "DEL u1"), (30, "SET u2 a"), (40, "FLUSHALL")],
            &[19, 39],
            0,
        ),
        (&[(20, "DEL u1"), (30, "SET u2 a;DEL u2")], &[19], 1),
    ] {
        let bench = serving(&server).await;
        archive(&bench, GROUPS[0], 10, &[log, &[(99, "")]].concat()).await;
        archive(&bench, GROUPS[1], 10, &[(99, "")]).await;
        let list = search(&bench, &["DEL"], 1).await;
        let expected = times.iter().map(|it| at(*it)).collect();
        assert_eq!(
            (list.undo_times, list.inseparable),
            (Some(expected), inseparable),
            "{log:?}"
        );
    }
}

#[tokio::test]
async fn a_search_lists_few_pages_of_a_long_chain() {
    let Some(server) = stores::first() else {
        return;
    };
    let bench = serving(&server).await;
    let entries: Vec<_> = (11..20_000).map(|it| (it, "DEL u")).collect();
    archive(&bench, GROUPS[0], 10, &entries).await;
    archive(&bench, GROUPS[1], 10, &[(20_000, "")]).await;
    for since in [11, 1008, 1009, 1010, 9000, 19_900] {
        bench.server.inside().acts.clear();
        let task = json!({"writes": {"since": at(since), "until": at(since + 9), "commands": [], "limit": 1}});
        let (_, answer) = Session::open(&bench, &json!({"pattern": "u", "task": task})).await;
        assert!(
            matches!(&answer, KeyAnswer::Writes(it) if it.total == 10 && it.gaps.is_empty()),
            "{since}: {answer:?}"
        );
        let acts = bench.server.inside().acts.clone();
        let listings = acts.iter().filter(|it| **it == Act::List).count();
        assert!(listings <= 12, "{since}: {listings}");
    }
}

#[tokio::test]
async fn keys_that_are_too_large_to_hold_come_back_too() {
    let Some(server) = stores::first() else {
        return;
    };
    let mut bench = serving_requests_of(&server, 64 << 20).await;
    let ring = engine(&bench, &server);
    bench.ask("FLUSHALL\r\nCONFIG SET rdbcompression no\r\nSETRANGE ua 50000000 end\r\nSETRANGE ub 9000000 end\r\nSET uc old");
    back_up(&mut bench).await;
    let tally = recover(&bench, &recovery("u*", false, None)).await;
    let ends =
        [&b"ua"[..], b"ub", b"uc"].map(|it| ring.ask::<String>(&[b"GETRANGE", it, b"-3", b"-1"]));
    assert_eq!(
        (tally.restored, ends),
        (3, ["end", "end", "old"].map(String::from))
    );
    assert_eq!(ring.ask::<u64>(&[b"STRLEN", b"ua"]), 50_000_003);
}
