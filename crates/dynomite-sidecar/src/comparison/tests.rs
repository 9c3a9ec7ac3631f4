//! Tests that sidecars find and repair the keys that differ between replicas. The tests use real
//! stores behind real mutual-TLS ports.

mod databases;
mod kvrocks;
mod leaders;
mod pieces;

use std::path::Path;
use std::time::Instant;

use dynomite_api::contract::{
    CN_NODE, COMPARE_KEYS_MAX, CompareAsk, CompareQuestion, CompareTally, Donor, Merge,
    PORT_SECURE, PORT_STORE_FEED, ProofKind,
};
use dynomite_protocol::token::Token;
use dynomite_rig::{Node, stores};
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};

use super::*;
use crate::certificates::Certificates;
use crate::driver_channels::{ReplicationAsk, SidecarView};
use crate::fixture::real_store::Store;
use crate::fixture::{self, DOMAIN};
use crate::secure_port;
use crate::secure_port::tests::Authority;
use crate::snapshot::SnapshotService;

const TEST_TIMEOUT: Duration = Duration::from_mins(2);
const SETTLE_DELAY: Duration = Duration::from_millis(400);

/// Store settings that force small values into other internal encodings than the default ones.
const OTHER_ENCODINGS: [&str; 8] = [
    "--hash-max-ziplist-entries",
    "1",
    "--zset-max-ziplist-entries",
    "1",
    "--set-max-intset-entries",
    "1",
    "--list-max-ziplist-size",
    "1",
];

/// One replica: a store, and the parts of its sidecar that a comparison needs.
struct Replica<S = Store> {
    store: S,
    comparer: Arc<Comparer>,
    view: watch::Sender<SidecarView>,
    node: Donor,
    _directory: TempDir,
}

/// The replicas of one token. If no value of a key has a majority, an earlier replica's value wins.
struct TestReplicas<S = Store>(Vec<Replica<S>>);

impl TestReplicas {
    fn new(stores: Vec<Store>) -> Self {
        let authority = Authority::new();
        let replica = |(at, store): (usize, Store)| {
            Replica::new(&authority, at, &store.socket(), None, store)
        };
        Self(stores.into_iter().enumerate().map(replica).collect())
    }

    /// Starts replicas that all have the same data. The second replica uses other internal
    /// encodings.
    fn filled(server: &Path, count: usize) -> Self {
        let more = |at: usize| if at == 1 { &OTHER_ENCODINGS[..] } else { &[] };
        let stores: Vec<Store> = (0..count)
            .map(|at| Store::start(server, more(at)))
            .collect();
        stores.iter().for_each(Store::fill);
        Self::new(stores)
    }
}

impl<S> TestReplicas<S> {
    /// Requests a new comparison from all replicas, as the operator does. The first replica leads
    /// it.
    fn order(&self, round: u64, repair: bool) {
        let order = CompareOrder {
            pod_uid: "uid".to_owned(),
            round,
            basis: "basis".to_owned(),
            leader: self.0[0].node.name.clone(),
            replicas: self.0.iter().map(|replica| replica.node.clone()).collect(),
            repair,
            merge: None,
        };
        for replica in &self.0 {
            replica.view.send_modify(|view| {
                let desired = view.desired.as_deref().expect("it has one");
                view.desired = Some(Arc::new(NodeDesired {
                    compare: Some(order.clone()),
                    ..desired.clone()
                }));
            });
        }
    }

    async fn ended(&self, round: u64) -> CompareRound {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let last = self.0[0].comparer.state().last.clone();
            if let Some(last) = last.filter(|last| last.round == round)
                && last.finished_at.is_some()
            {
                return last;
            }
            assert!(Instant::now() < deadline, "round {round} does not end");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn compare(&self, round: u64, repair: bool) -> CompareTally {
        // Request the comparison again if it aborts, as the operator does. On a busy machine, a
        // slow store or replica can abort a comparison.
        let crowded = |broken: &Broken| ["StoreAway", "ReplicaAway"].contains(&&*broken.reason);
        for number in (round..).step_by(1000).take(5) {
            self.order(number, repair);
            let last = self.ended(number).await;
            if !last.broken.as_ref().is_some_and(crowded) {
                assert_eq!(last.broken, None);
                return last.found;
            }
        }
        panic!("the stores cannot be asked");
    }
}

impl TestReplicas {
    /// Writes directly to one store, bypassing the engine.
    fn at(&self, place: usize, words: &[&str]) {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        let _: redis::Value = self.0[place].store.ask(&words);
    }

    fn get(&self, place: usize, key: &str) -> Option<String> {
        self.0[place].store.ask(&[b"GET", key.as_bytes()])
    }

    fn assert_equal(&self) {
        let digest = |replica: &Replica| -> String { replica.store.ask(&[b"DEBUG", b"DIGEST"]) };
        let first = self.0[0].store.contents();
        for other in &self.0[1..] {
            assert!(other.store.contents() == first, "they differ");
            assert_eq!(digest(other), digest(&self.0[0]));
        }
    }
}

impl<S> Replica<S> {
    fn hold_databases(&self) {
        self.view.send_modify(|view| {
            let desired = Arc::make_mut(view.desired.as_mut().expect("a document"));
            desired.log.first_group = Some(Token(desired.node.token.0));
        });
    }

    fn new(
        authority: &Authority,
        at: usize,
        socket: &Path,
        engine: Option<&Node>,
        store: S,
    ) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        authority.files(path, CN_NODE);
        let address = engine.map_or_else(fixture::own_loopback, |it| it.clients.ip());
        let name = format!("ring-dc1-{at}-0");
        let mut site = Site {
            run_dir: path.to_owned(),
            data_dir: path.to_owned(),
            tls_dir: path.to_owned(),
            listen: address,
            node: name.clone(),
            ..fixture::site()
        };
        if let Some(engine) = engine {
            (site.local, site.ports.admin) = (engine.admin.ip(), engine.admin.port());
            site.ports.client = engine.clients.port();
        }
        let site = Arc::new(site);
        std::os::unix::fs::symlink(socket, site.store_socket()).expect("can be linked");
        let mut desired = fixture::desired();
        desired.node.name.clone_from(&name);
        desired.engine.timeout_ms = 1;
        let mut view = fixture::view();
        view.report.node.clone_from(&name);
        view.desired = Some(Arc::new(desired));
        let (view, shown) = watch::channel(view);
        let credentials = Certificates::watch(path.to_owned());
        let client = PeerClient::new(credentials.clone());
        let comparer = Arc::new(Comparer {
            settle: SETTLE_DELAY,
            max_step_delay: round::MIN_STEP_DELAY,
            ..Comparer::new(Arc::clone(&site), client)
        });
        tokio::spawn(Arc::clone(&comparer).attend(shown.clone()));
        let (inputs, _) = mpsc::channel(1);
        let asked = secure_port::Backends {
            snapshots: Arc::new(
                SnapshotService::new(Arc::clone(&site)).expect("a thread can be had"),
            ),
            comparer: Arc::clone(&comparer),
        };
        tokio::spawn(async move {
            secure_port::serve(&site, credentials, shown, inputs, Arc::default(), asked).await
        });
        let node = Donor {
            host: format!("{name}.{DOMAIN}"),
            name,
            address: Some(address.to_string()),
            port: PORT_SECURE,
            remote: None,
        };
        Self {
            store,
            comparer,
            view,
            node,
            _directory: directory,
        }
    }
}

fn knows(store: &Store, command: &str) -> bool {
    store.ask::<Vec<redis::Value>>(&[b"COMMAND", b"INFO", command.as_bytes()])
        != [redis::Value::Nil]
}

fn run(store: &Store, line: &str) {
    let _: redis::Value = store.ask(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
}

/// Runs a command `times` times, with `i` counting from 1. `words` are the arguments in Lua.
fn repeat(store: &Store, key: &str, times: usize, words: &str) {
    let script = format!("local k = KEYS[1] for i = 1, {times} do redis.call({words}) end");
    let _: redis::Value = store.ask(&[b"EVAL", script.as_bytes(), b"1", key.as_bytes()]);
}

/// Changes one replica's data, so that it differs from the others in a value of each type, and in
/// several other ways.
fn differ(replicas: &TestReplicas, at: usize) {
    let key = |name: &str| format!("{name}:{at}");
    replicas.at(at, &["SET", &key("raced"), &format!("by {at}")]);
    replicas.at(at, &["APPEND", "string:150", "x"]);
    for words in [
        ["LPUSH", "list:9", "raced"],
        ["SADD", "set:9", "raced"],
        ["SADD", "integers:9", "123456789"],
        ["PFADD", "hll:9", "raced"],
    ] {
        replicas.at(at, &words);
    }
    replicas.at(at, &["HSET", "hash:9", "f1", "raced"]);
    replicas.at(at, &["ZADD", "zset:9", "0.1", "raced"]);
    replicas.at(at, &["XADD", "stream:9", "99-1", "f", "raced"]);
    replicas.at(at, &["XGROUP", "CREATE", "stream:8", "raced", "0"]);
    replicas.at(at, &["DEL", "string:151"]);
    replicas.at(at, &["PERSIST", "string:152"]);
    replicas.at(at, &["PEXPIREAT", "string:153", "4102455900000"]);
    replicas.at(at, &["RENAME", "string:154", "string:moved"]);
}

/// How many keys [`differ`] leaves different.
const DIFFERENCES: u64 = 15;

#[tokio::test]
async fn a_partial_copy_does_not_outvote_a_key_that_it_lacks() {
    let Some(server) = stores::first() else {
        return;
    };
    for (partial, holder, other) in [(0, 1, 2), (1, 2, 0)] {
        let replicas = TestReplicas::new((0..3).map(|_| Store::start(&server, &[])).collect());
        let view = &replicas.0[partial].view;
        view.send_modify(|it| it.report.proof.is_partial = true);
        replicas.at(holder, &["SET", "once", "acknowledged"]);
        replicas.at(holder, &["SET", "twice", "old"]);
        for at in [partial, other] {
            replicas.at(at, &["SET", "twice", "new"]);
        }
        assert_eq!(replicas.compare(1, true).await.left, 0);
        for at in [holder, other] {
            assert_eq!(replicas.get(at, "once").as_deref(), Some("acknowledged"));
            assert_eq!(replicas.get(at, "twice").as_deref(), Some("new"));
        }
    }
}

#[tokio::test]
async fn a_majority_repairs_the_third_replica_for_all_types_and_encodings() {
    for server in stores::each() {
        let replicas = TestReplicas::filled(&server, 3);
        // Run `PFCOUNT` on one replica, which caches the result inside the value. That must not
        // count as a difference.
        replicas.at(1, &["PFCOUNT", "hll:7"]);
        let found = replicas.compare(20, true).await;
        assert_eq!(found.different, 0, "{server:?}");
        replicas.at(0, &["PFCOUNT", "hll:7"]);
        replicas.at(2, &["PFCOUNT", "hll:7"]);
        let expected = replicas.0[0].store.contents();
        let keys = expected.len() as u64;
        let found = replicas.compare(1, true).await;
        assert_eq!((found.compared, found.skipped), (keys, 0), "{server:?}");
        assert_eq!((found.different, found.left), (0, 0), "{server:?}");
        for at in 0..3 {
            differ(&replicas, at);
            let found = replicas.compare(2 + at as u64, true).await;
            let want = (DIFFERENCES, DIFFERENCES, 0);
            let is = (found.different, found.repaired, found.left);
            assert_eq!(is, want, "{server:?} {at}");
            replicas.assert_equal();
            assert!(
                replicas.0[0].store.contents() == expected,
                "{server:?} {at}"
            );
            assert_eq!(replicas.0[at].comparer.state().repaired_here, DIFFERENCES);
        }
        let found = replicas.compare(9, true).await;
        assert_eq!((found.different, found.more), (0, false), "{server:?}");
    }
}

#[tokio::test]
async fn a_repair_keeps_the_latest_expiry_time() {
    for server in stores::each() {
        let replicas = TestReplicas::new((0..3).map(|_| Store::start(&server, &[])).collect());
        for at in [1, 2] {
            replicas.at(at, &["SET", "key", "1", "PXAT", &i64::MAX.to_string()]);
        }
        assert_eq!(replicas.compare(1, true).await.repaired, 1, "{server:?}");
        let has_ttl: bool = replicas.0[0].store.ask(&[b"PERSIST", b"key"]);
        assert!(has_ttl, "{server:?}");
    }
}

#[tokio::test]
async fn a_modules_value_is_compared_by_its_content() {
    let Some(server) = stores::first() else {
        return;
    };
    let module = dynomite_rig::TestModule::build();
    let server = module.within(&server);
    let replicas = TestReplicas::new((0..3).map(|_| Store::start(&server, &[])).collect());
    for (place, text) in ["1", "2", "1"].into_iter().enumerate() {
        replicas.at(place, &["JSON.MSET", "equal", "$", "0", "other", "$", text]);
    }
    let found = replicas.compare(1, true).await;
    assert_eq!((found.compared, found.different, found.repaired), (2, 1, 1));
    assert_eq!(
        replicas.0[1].store.ask::<String>(&[b"JSON.GET", b"other"]),
        "1"
    );
}

#[tokio::test]
async fn without_a_majority_the_first_value_wins_and_a_missing_key_never_does() {
    for server in stores::each() {
        let stores = || {
            (0..3)
                .map(|_| Store::start(&server, &[]))
                .collect::<Vec<_>>()
        };
        let three = TestReplicas::new(stores());
        let two = TestReplicas::new(stores().into_iter().take(2).collect());
        for replicas in [&three, &two] {
            for at in 0..replicas.0.len() {
                replicas.at(at, &["SET", "all\0\u{e9}", &at.to_string()]);
            }
            replicas.at(1, &["SET", "second", "b"]);
            replicas.at(0, &["SET", "first", "a"]);
        }
        three.at(2, &["SET", "second", "c"]);
        three.at(1, &["SET", "first", "b"]);
        for replicas in [&three, &two] {
            let found = replicas.compare(1, true).await;
            assert_eq!((found.different, found.left), (3, 0), "{server:?}");
            replicas.assert_equal();
            for (key, value) in [("all\0\u{e9}", "0"), ("second", "b"), ("first", "a")] {
                assert_eq!(replicas.get(1, key).as_deref(), Some(value), "{key:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_key_is_repaired_only_after_its_writes_stop() {
    for server in stores::each() {
        let stores = (0..3).map(|_| Store::start(&server, &[]));
        let replicas = TestReplicas::new(stores.collect());
        replicas.at(1, &["SET", "counter", "1000000"]);
        replicas.order(1, true);
        let written = async {
            loop {
                for at in 0..3 {
                    replicas.at(at, &["INCR", "counter"]);
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let last = tokio::select! {
            last = replicas.ended(1) => last,
            _ = written => unreachable!("it is endless"),
        };
        assert_eq!((last.found.different, last.found.repaired), (0, 0));
        let value = |at: usize| -> i64 {
            replicas
                .get(at, "counter")
                .and_then(|text| text.parse().ok())
                .expect("a number")
        };
        assert_eq!(value(1), value(0) + 1_000_000);
        let found = replicas.compare(2, true).await;
        assert_eq!((found.different, found.repaired), (1, 1));
        assert_eq!(value(1), value(0));
    }
}

#[tokio::test]
async fn differences_are_only_reported_when_repair_is_off() {
    for server in stores::each() {
        let replicas = TestReplicas::filled(&server, 2);
        differ(&replicas, 1);
        let before = replicas.0[1].store.contents();
        let found = replicas.compare(1, false).await;
        let is = (found.different, found.repaired, found.left);
        assert_eq!(is, (DIFFERENCES, 0, DIFFERENCES), "{server:?}");
        assert!(replicas.0[1].store.contents() == before, "{server:?}");
    }
}

#[tokio::test]
async fn keys_that_may_have_been_evicted_are_neither_restored_nor_deleted() {
    for server in stores::each() {
        let more = [
            "--maxmemory",
            "100mb",
            "--maxmemory-policy",
            "allkeys-random",
        ];
        let stores = (0..3).map(|_| Store::start(&server, &more));
        let replicas = TestReplicas::new(stores.collect());
        replicas.at(0, &["SET", "alone", "a"]);
        replicas.at(2, &["SET", "raced", "b"]);
        replicas.at(1, &["SET", "raced", "c"]);
        let found = replicas.compare(1, true).await;
        assert_eq!((found.different, found.repaired), (1, 1), "{server:?}");
        let held = |key: &str| [0, 1, 2].map(|at| replicas.get(at, key));
        assert_eq!(held("alone"), [Some("a".to_owned()), None, None]);
        let first = Some("c".to_owned());
        assert_eq!(held("raced"), [None, first.clone(), first]);
    }
}

#[tokio::test]
async fn nobody_is_answered_outside_a_comparison() {
    for server in stores::each() {
        let replicas = TestReplicas::filled(&server, 2);
        replicas.order(7, false);
        replicas.ended(7).await;
        let replica = &replicas.0[1];
        let desired = replica.view.borrow().desired.clone().expect("it has one");
        let from = |cluster: &str| ReplicationAsk {
            node: "ring-dc1-0-0".to_owned(),
            cluster_uid: cluster.to_owned(),
            token: desired.node.token,
        };
        let keys = || CompareAsk::Keys {
            cursor: "0".to_owned(),
        };
        let repair = || CompareAsk::Mend { keys: Vec::new() };
        let many = CompareAsk::Votes {
            keys: vec![Key(b"a".to_vec()); COMPARE_KEYS_MAX + 1],
            resumes: false,
        };
        for (cluster, round, ask, answered) in [
            ("cluster", 7, keys(), true),
            ("other", 7, keys(), false),
            ("cluster", 6, keys(), false),
            ("cluster", 7, many, false),
            // The operator has not allowed repairs in this comparison, so a repair request must be
            // rejected.
            ("cluster", 7, repair(), false),
        ] {
            let view = replica.view.subscribe();
            let question = CompareQuestion {
                round,
                ask,
                in_pieces: true,
                all_databases: false,
            };
            let answer = replica
                .comparer
                .answer(&view, &from(cluster), question)
                .await;
            assert_eq!(answer.is_ok(), answered, "{cluster} {round}");
        }
        let mut view = replica.view.borrow().clone();
        view.donates = false;
        let (_, view) = watch::channel(view);
        let question = CompareQuestion {
            round: 7,
            ask: keys(),
            in_pieces: true,
            all_databases: false,
        };
        let answer = replica
            .comparer
            .answer(&view, &from("cluster"), question)
            .await;
        assert!(answer.is_err(), "its data is not proven any more");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_brings_the_leader_what_it_missed_and_changes_no_other_store() {
    for server in stores::each() {
        let replicas = TestReplicas::new((0..3).map(|_| Store::start(&server, &[])).collect());
        replicas.at(
            0,
            &["MSET", "overwritten", "old", "deleted", "old", "own", "1"],
        );
        replicas.at(
            1,
            &["MSET", "overwritten", "new", "missed", "1", "own", "1"],
        );
        replicas.at(
            2,
            &["MSET", "overwritten", "new", "missed", "1", "stale", "1"],
        );
        for (at, value) in ["x", "y", "z"].into_iter().enumerate() {
            replicas.at(at, &["SET", "undecided", value]);
        }
        for at in [1, 2] {
            databases::ask(&replicas, at, 16, "SET missed 2");
        }
        // Leave the first store a read-only replica, as on a former follower. Its primary is the
        // engine's replication port, which does not respond here.
        let host = fixture::own_loopback();
        let _feed = std::net::TcpListener::bind((host, PORT_STORE_FEED)).expect("a free address");
        replicas.at(
            0,
            &["REPLICAOF", &host.to_string(), &PORT_STORE_FEED.to_string()],
        );
        replicas.0.iter().for_each(Replica::hold_databases);
        let third = replicas.0[2].store.contents();
        for replica in &replicas.0 {
            replica.view.send_modify(|view| {
                (view.ready, view.donates) = (false, false);
                view.report.proof.kind = ProofKind::Unproven;
            });
        }
        replicas.order(1, false);
        for replica in &replicas.0 {
            replica.view.send_modify(|view| {
                let desired = Arc::make_mut(view.desired.as_mut().expect("a document"));
                desired.compare.as_mut().expect("an order").merge = Some(Merge { deciding: 2 });
            });
        }
        let leader = &replicas.0[0];
        let round = || leader.comparer.state().merge.clone();
        leader.store.until("the merge ends", |_| {
            round().is_some_and(|round| round.finished_at.is_some())
        });
        let round = round().expect("it has ended");
        assert_eq!(
            (round.broken, round.found.repaired, round.found.left),
            (None, 4, 1)
        );
        assert_eq!(databases::ask(&replicas, 0, 16, "GET missed"), "2");
        replicas.at(1, &["SET", "undecided", "x"]);
        assert_eq!(leader.store.contents(), replicas.0[1].store.contents());
        assert_eq!(replicas.0[2].store.contents(), third);
    }
}
