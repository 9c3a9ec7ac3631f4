//! Tests that a comparison of replicas covers large keys, TTLs of hash fields, and consumer groups.
//! The tests use stores without engines.

use dynomite_api::contract::Coverage;
use dynomite_protocol::store::Info;
use serde_json::json;

use super::*;

const COLLECTIONS: [(&str, &str); 5] = [
    ("list", "'RPUSH', k, i"),
    ("set", "'SADD', k, i"),
    ("hash", "'HSET', k, i, i"),
    ("zset", "'ZADD', k, (1 - i) / -7, i"),
    ("stream", "'XADD', k, i .. '-1', 'f', i"),
];

fn fill_large(store: &Store, elements: usize, bytes: usize) {
    for (key, words) in COLLECTIONS {
        repeat(store, key, elements, words);
    }
    run(store, "XGROUP CREATE stream group 0");
    run(store, "XREADGROUP GROUP group reader STREAMS stream >");
    run(store, &format!("SETRANGE string {bytes} x"));
}

fn three(server: &Path) -> TestReplicas {
    TestReplicas::new((0..3).map(|_| Store::start(server, &[])).collect())
}

impl TestReplicas {
    fn everywhere(&self, line: &str) {
        self.0.iter().for_each(|it| run(&it.store, line));
    }
}

#[tokio::test]
async fn releases_encodings_and_documented_differences_cause_no_repair() {
    let compact = OTHER_ENCODINGS.map(|it| if it == "1" { "30000" } else { it });
    let Some(first) = stores::first() else { return };
    let mut all = vec![Store::start(&first, &compact)];
    all.extend(stores::releases().iter().map(|it| Store::start(it, &[])));
    for store in &all {
        store.fill();
        fill_large(store, 5000, 2_000_000);
        run(store, "ZADD limits inf a -inf b 1e300 c -0 d");
        run(
            store,
            "XADD last 18446744073709551615-18446744073709551615 f 1",
        );
        run(store, &format!("SET {} 1", "long".repeat(300)));
    }
    run(&all[0], "XREADGROUP GROUP group reader STREAMS stream 0");
    run(&all[0], "XGROUP CREATECONSUMER stream group idle");
    run(&all[0], "XGROUP SETID stream group 5000-1");
    let found = TestReplicas::new(all).compare(1, true).await;
    assert_eq!(
        (found.different, found.skipped, found.unreadable),
        (0, 1, 1)
    );
}

#[tokio::test]
async fn one_element_of_a_large_key_is_found_and_repaired() {
    // Test only two store versions, because the test above shows that all versions read keys in the
    // same way.
    for server in stores::each().into_iter().take(2) {
        let replicas = three(&server);
        replicas
            .0
            .iter()
            .for_each(|it| fill_large(&it.store, 5000, 2_000_000));
        let mut changes = vec![
            "LSET list 4999 other",
            "EVAL redis.call('SREM','set',7)redis.call('SADD','set',0) 0",
            "HSET hash 4999 other",
            "ZINCRBY zset 0.001 5000",
            "XCLAIM stream group other 0 4999-1",
            "SETRANGE string 1999999 y",
        ];
        let wrong = &replicas.0[1].store;
        if knows(wrong, "arset") {
            replicas.everywhere("ARMSET array 1 a 9000 b");
            changes.push("ARSET array 9000 c");
        }
        for line in &changes {
            run(wrong, line);
        }
        let (found, keys) = (replicas.compare(1, true).await, changes.len() as u64);
        assert_eq!(
            (found.different, found.repaired, found.skipped),
            (keys, keys, 0),
            "{server:?}"
        );
        replicas.assert_equal();
        let pending = |it: &Store| it.ask::<redis::Value>(&[b"XPENDING", b"stream", b"group"]);
        assert_eq!(pending(wrong), pending(&replicas.0[0].store));
    }
}

#[tokio::test]
async fn lifetimes_of_fields_are_repaired_unless_only_the_clocks_differ() {
    const AT: i64 = 4_102_444_800_000;
    for server in stores::releases() {
        let replicas = three(&server);
        let wrong = &replicas.0[2].store;
        if !knows(wrong, "hpexpireat") {
            continue;
        }
        let expire =
            |first| format!("'HPEXPIREAT', k, tostring({first} + i * 1000), 'FIELDS', 1, i");
        let keys = ["lost", "moved", "shifted"];
        for replica in &replicas.0 {
            for key in keys {
                repeat(&replica.store, key, 3000, "'HSET', k, i, i");
                repeat(&replica.store, key, 3000, &expire(AT));
            }
        }
        run(wrong, "HPERSIST lost FIELDS 1 7");
        run(
            wrong,
            &format!("HPEXPIREAT moved {} FIELDS 1 7", AT + 60_000),
        );
        repeat(wrong, "shifted", 3000, &expire(AT + 2000));
        let found = replicas.compare(1, true).await;
        assert_eq!((found.different, found.repaired), (2, 2), "{server:?}");
        let time = |key: &str| {
            wrong.ask::<Vec<i64>>(&[b"HPEXPIRETIME", key.as_bytes(), b"FIELDS", b"1", b"7"])[0]
        };
        assert_eq!(keys.map(time), [AT + 7000, AT + 7000, AT + 9000]);
    }
}

#[tokio::test]
async fn a_key_that_changes_between_pieces_gets_no_vote() {
    let Some(server) = stores::first() else {
        return;
    };
    let store = Store::start(&server, &[]);
    repeat(&store, "set", 20_000, "'SADD', k, i");
    let mut own = LocalStore::open(&store.socket(), StoreKind::Redis)
        .await
        .unwrap();
    let keys = [Key(b"set".to_vec())];
    assert_eq!(own.votes_in_pieces(&keys, false).await.unwrap(), []);
    run(&store, "SADD set new");
    assert_eq!(
        own.votes_in_pieces(&keys, true).await.unwrap(),
        [KeyVote::Changing]
    );
}

#[tokio::test]
async fn an_earlier_sidecar_gets_the_digests_that_it_computes_itself() {
    let Some(server) = stores::first() else {
        return;
    };
    let replicas = three(&server);
    replicas.everywhere("SET key abc");
    replicas.at(1, &["SET", "key", "other"]);
    replicas.order(1, true);
    // Let a made-up node lead the comparison, so that none of these sidecars does. The test then
    // plays that node, as a sidecar of an older release.
    replicas.0[0].view.send_modify(|view| {
        let desired = Arc::make_mut(view.desired.as_mut().unwrap());
        desired.compare.as_mut().unwrap().leader = "earlier".to_owned();
    });
    let from = ReplicationAsk {
        node: "earlier".to_owned(),
        cluster_uid: "cluster".to_owned(),
        token: fixture::desired().node.token,
    };
    let [right, wrong] = [
        "a9993e364706816aba3e25717850c26c9cd0d89d",
        "d0941e68da8f38151ff86a61fc59f7c5cf9fcaa2",
    ]
    .map(|sha1| json!({"value": {"digest": format!("string:{sha1}")}}));
    let level = json!({"round": 1, "ask": {"level": {"keys": [["key", [right, wrong, right]]]}}});
    let (asked, view) = (&replicas.0[1].comparer, replicas.0[1].view.subscribe());
    let work = asked.work(&view.borrow()).unwrap();
    assert!(
        round::meet(&mut Replicas::new(asked, &work, false), &work)
            .await
            .unwrap()
    );
    asked
        .answer(&view, &from, serde_json::from_value(level).unwrap())
        .await
        .unwrap();
    assert_eq!(replicas.get(1, "key").as_deref(), Some("abc"));
    let earlier = json!({"cursor": "0", "keys": []});
    let earlier: dynomite_api::contract::CompareKeys = serde_json::from_value(earlier).unwrap();
    assert!(!earlier.reads_pieces && !earlier.knows_databases);
}

/// The CPU time of the store's main thread. Unlike wall-clock time, it does not advance while the
/// store waits for a CPU.
fn processor_time(store: &mut redis::Connection) -> Duration {
    let text: String = redis::cmd("INFO").arg("cpu").query(store).unwrap();
    let seconds = |name| Info::parse(&text).text(name).parse::<f64>().unwrap();
    Duration::from_secs_f64(
        seconds("used_cpu_user_main_thread") + seconds("used_cpu_sys_main_thread"),
    )
}

/// Reads a key in pieces (one script call each), and returns the CPU time of the slowest piece.
async fn longest_piece(store: &Store, key: &str, expected: Coverage) -> Duration {
    let mut own = LocalStore::open(&store.socket(), StoreKind::Redis)
        .await
        .unwrap();
    let (mut meter, mut longest) = (store.try_connect().unwrap(), Duration::ZERO);
    loop {
        let before = processor_time(&mut meter);
        let votes = own.votes_in_pieces(&[Key(key.into())], true).await.unwrap();
        longest = longest.max(processor_time(&mut meter).saturating_sub(before));
        if let [vote] = &votes[..] {
            assert!(vote.detail().weight > 1_000_000, "{key}: {vote:?}");
            assert_eq!(vote.detail().coverage, expected, "{key}");
            return longest;
        }
    }
}

/// Tests that no single read of a large key blocks the store for long. The long test tier uses a
/// million elements, and tests every store.
#[tokio::test]
async fn no_piece_blocks_a_store_for_100_ms() {
    const MAX_PIECE_DURATION: Duration = Duration::from_millis(100);
    let elements = if test_tier::is_long() {
        1_000_000
    } else {
        100_000
    };
    for server in &stores::each() {
        let store = Store::start(server, &[]);
        fill_large(&store, elements, 100_000_000);
        let value = |bytes: usize| format!("redis.call('GETRANGE', 'string', 1, {bytes})");
        repeat(&store, "skewed", 5000, "'RPUSH', k, i");
        repeat(
            &store,
            "skewed",
            50,
            &format!("'RPUSH', k, {}", value(500_000)),
        );
        repeat(
            &store,
            "wide",
            10,
            &format!("'HSET', k, i, {}", value(4_000_000)),
        );
        repeat(
            &store,
            "huge-field",
            1,
            &format!("'HSET', k, 0, 0, i, {}", value(50_000_000)),
        );
        repeat(
            &store,
            "huge-member",
            1,
            &format!("'SADD', k, {}", value(50_000_000)),
        );
        // Discard the Lua garbage of the scripts above, so that collecting it is not charged to the
        // comparison.
        run(&store, "SCRIPT FLUSH");
        let whole = COLLECTIONS
            .map(|(key, _)| key)
            .into_iter()
            .chain(["string", "skewed", "wide"]);
        let huge = [
            ("huge-field", Coverage::Partial),
            ("huge-member", Coverage::Outline),
        ];
        for (key, coverage) in whole.map(|key| (key, Coverage::Whole)).chain(huge) {
            // Retry a slow measurement, because the host of a virtual machine can inflate it. A
            // read that is really slow is slow every time.
            let mut longest = Duration::MAX;
            for _ in 0..5 {
                if longest >= MAX_PIECE_DURATION {
                    longest = longest_piece(&store, key, coverage).await;
                }
            }
            println!("{key}: {longest:?}");
            assert!(
                longest < MAX_PIECE_DURATION,
                "{server:?} {key}: {longest:?}"
            );
        }
    }
}
