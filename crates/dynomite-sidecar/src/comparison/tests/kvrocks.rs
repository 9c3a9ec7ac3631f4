//! Tests that the comparison of Kvrocks replicas finds their differences, and writes nothing.

use dynomite_rig::stores;

use super::*;

const EVERY_TYPE: &str = include_str!("../../../../dynomite-snapshot/fixtures/every-type.kvrocks");

/// One command for each test key, to make that key differ. Most commands keep the key's internal
/// version and its number of elements.
const CHANGES: [&str; 21] = [
    "SET string other",
    "PERSIST expiring",
    "HSET hash b 3",
    "LSET list 2 d",
    "SADD set c",
    "ZADD zset 2.6 b",
    "SETBIT bitmap 5 1",
    "XGROUP SETID stream group 1-1",
    "PFADD hll d",
    "JSON.SET json $ [1,3]",
    "BF.ADD bloom b",
    "SIADD integers 3",
    "TDIGEST.ADD digest 3",
    "LSET long 49000 other",
    "HSET fields 9999 other",
    "ZADD scores 0.5 9999",
    "EVAL redis.call('SREM',KEYS[1],9999)redis.call('SADD',KEYS[1],'z') 1 members",
    "BITFIELD bits SET u2 20000000 1",
    "SETRANGE text 2999999 y",
    "XCLAIM pending group other 0 2999-1",
    "SET only here",
];

fn is_outvoted(replica: &Replica) -> bool {
    let view = replica.view.borrow();
    let mut report = view.report.clone();
    replica
        .comparer
        .add_to(&mut report, view.desired.as_deref());
    let said = report.compare.unwrap();
    assert!(!said.can_merge);
    said.outvoted
}

#[tokio::test]
async fn a_replica_that_differs_in_any_type_is_outvoted_until_its_next_proof() {
    let Some(server) = stores::kvrocks() else {
        return;
    };
    let first = Store::kvrocks(&server, None);
    EVERY_TYPE.lines().for_each(|line| run(&first, line));
    run(&first, &format!("RPUSH long{}", " x".repeat(50_000)));
    repeat(&first, "fields", 10_000, "'HSET', k, i, i");
    repeat(&first, "scores", 10_000, "'ZADD', k, -i, i");
    repeat(&first, "members", 10_000, "'SADD', k, i");
    repeat(&first, "integers", 100, "'SIADD', k, 10 * i");
    repeat(&first, "pending", 3000, "'XADD', k, i .. '-1', 'f', i");
    for line in [
        "SETBIT bits 20000000 1",
        "SETRANGE text 3000000 x",
        "XGROUP CREATE pending group 0",
        "XREADGROUP GROUP group reader COUNT 3000 STREAMS pending >",
    ] {
        run(&first, line);
    }
    let [second, third] = [(); 2].map(|()| Store::kvrocks(&server, Some(&first)));
    let replicas = TestReplicas::new(vec![first, second, third]);
    let prove = |view: &mut SidecarView| {
        Arc::make_mut(view.desired.as_mut().unwrap()).store.kind = StoreKind::Kvrocks;
        view.report.proof.since = Some(Timestamp::now());
    };
    replicas.0.iter().for_each(|it| it.view.send_modify(prove));
    let outvoted = || [0, 1, 2].map(|at| is_outvoted(&replicas.0[at]));
    let found = replicas.compare(1, true).await;
    // Expect three skipped keys, because values of the three probabilistic types can be read only
    // in part.
    assert_eq!((found.compared, found.skipped, found.different), (20, 3, 0));

    // Make all three replicas differ on this key, so that no value has a majority.
    replicas.at(0, &["SET", "disputed", "a"]);
    replicas.at(1, &["SET", "disputed", "b"]);
    for line in CHANGES {
        run(&replicas.0[2].store, line);
    }
    let sequences = || [0, 1, 2].map(|at| replicas.0[at].store.info("sequence"));
    let before = sequences();
    for (round, repair) in [(2, false), (3, true)] {
        let found = replicas.compare(round, repair).await;
        assert_eq!(
            (found.different, found.repaired),
            (CHANGES.len() as u64 + 1, 0)
        );
        assert_eq!(outvoted(), [false, false, repair]);
    }
    assert_eq!(sequences(), before);
    replicas.0[2].view.send_modify(prove);
    assert_eq!(outvoted(), [false; 3]);
}
