//! Tests copying data between every pair of store releases. Either the data must arrive intact, or
//! the pair of releases must be rejected.

mod indexes;

use std::path::Path;
use std::sync::atomic::AtomicU64;

use dynomite_api::contract::{BucketAnswer, RestoreState, TokenRange};
use dynomite_protocol::store::{Info, Release};
use dynomite_rig::stores;
use dynomite_sidecar::fixture;
use dynomite_sidecar::fixture::real_store::{Store, connect};
use dynomite_snapshot::manifest::Snapshot;
use redis::{Connection, Value};
use tokio::net::{TcpListener, UnixStream};

use super::bench::{self, Bench};
use super::entry;
use super::scratch_load::ScratchPod;
use dynomite_sidecar::copy_stream::{FileSource, Gate};
use dynomite_sidecar::store::redis::relay;

/// The test data: each pair is a write, and the read that shows the written value. Not every
/// release supports every write. `|` separates arguments.
const FEATURES: &[(&str, &str)] = &[
    ("SET|text|value|PXAT|4102444800000", "GET|text"),
    ("RPUSH|list|a|1", "LRANGE|list|0|-1"),
    ("SADD|set|a|b", "SMISMEMBER|set|a|b|c"),
    ("ZADD|sorted|1.5|a", "ZSCORE|sorted|a"),
    ("HSET|hash|a|1|b|2", "HMGET|hash|a|b"),
    (
        "HPEXPIREAT|hash|4102444800123|FIELDS|1|a",
        "HPEXPIRETIME|hash|FIELDS|2|a|b",
    ),
    ("XADD|stream|1-1|field|value", "XRANGE|stream|-|+"),
    ("XGROUP|CREATE|stream|group|0", "XLEN|stream"),
    (
        "XREADGROUP|GROUP|group|reader|STREAMS|stream|>",
        "XPENDING|stream|group",
    ),
    ("XADD|once|IDMP|producer|1|*|field|value", "XRANGE|once|-|+"),
    ("VADD|vectors|VALUES|2|1|2|one", "VEMB|vectors|one"),
    ("ARSET|array|5000000000|far", "ARGET|array|5000000000"),
    (
        "FUNCTION|LOAD|#!lua name=library\nredis.register_function('one', function() return 1 end)",
        "FCALL|one|0",
    ),
];

/// Settings that make a replica request a second connection for its full sync.
const SECOND_CHANNEL: [&str; 2] = [
    "CONFIG|SET|dual-channel-replication-enabled|yes",
    "CONFIG|SET|repl-rdb-channel|yes",
];

/// Returns the reply, or `None` if the store rejects the command.
fn ask(store: &mut Connection, command: &str) -> Option<Value> {
    let words: Vec<&str> = command.split('|').collect();
    redis::Cmd::new().arg(words).query(store).ok()
}

fn release(store: &Store) -> Release {
    Info::parse(&store.ask::<String>(&[b"INFO"]))
        .release()
        .expect("it names its release")
}

/// The store from which a test copies data, and a backup of that store.
struct Origin {
    bench: Bench,
    backup: Snapshot,
    /// Read commands, each with the reply that every copy of the data must give.
    answers: Vec<(&'static str, Value)>,
}

impl Origin {
    async fn new(server: &Path, features: &[(&str, &'static str)]) -> Self {
        let mut bench = Bench::with_store(server, false).await;
        let mut store = connect(&bench.site().store_private_socket()).expect("it answers");
        for setting in SECOND_CHANNEL {
            ask(&mut store, setting);
        }
        let mut answers = Vec::new();
        for (write, read) in features.iter().chain(&[("PING", "DBSIZE")]) {
            if ask(&mut store, write).is_some() {
                answers.push((*read, ask(&mut store, read).expect(read)));
            }
        }
        bench.order(|order| order.compress = true);
        let backup = entry(bench.ended().await);
        Self {
            bench,
            backup,
            answers,
        }
    }

    fn has(&self, command: &str) -> bool {
        self.answers
            .iter()
            .any(|(read, _)| read.starts_with(command))
    }

    /// Makes an empty store replicate from `port`, and checks that it then gives the same replies
    /// as the original store.
    fn assert_arrives(&self, server: &Path, port: u16, way: &str) {
        let target = Store::start(server, &[]);
        let mut store = target.try_connect().expect("it answers");
        for setting in SECOND_CHANNEL {
            ask(&mut store, setting);
        }
        target.copy(port);
        ask(&mut store, "REPLICAOF|NO|ONE");
        for (read, answer) in &self.answers {
            assert_eq!(
                ask(&mut store, read).as_ref(),
                Some(answer),
                "{way}: {read}"
            );
        }
    }

    async fn assert_copy(&self, server: &Path) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let port = listener.local_addr().expect("it is bound").port();
        let socket = self.bench.site().store_private_socket();
        tokio::spawn(async move {
            let (store, _) = listener.accept().await?;
            let donor = UnixStream::connect(socket).await?;
            relay(donor, store, &Gate::default(), &AtomicU64::default()).await
        });
        self.assert_arrives(server, port, "copy");
    }

    /// Checks a restore, and also a refresh. A refresh is a restore into another ring, which
    /// filters the keys by token.
    async fn assert_restore_and_refresh(&self, server: &Path) {
        let own = fixture::desired().node.token;
        let all = TokenRange {
            tokens: vec![own],
            own,
        };
        for (way, keep) in [("restore", None), ("refresh", Some(all))] {
            let mut order = bench::staging(way, self.bench.server.place(), &self.backup);
            order.keep = keep;
            self.bench.order_restore(order);
            let state = self.bench.staged().await;
            assert!(
                matches!(state, RestoreState::Staged { .. }),
                "{way}: {state:?}"
            );
            let (port, _) = bench::plays(FileSource(self.bench.site().staged(way))).await;
            self.assert_arrives(server, port, way);
        }
    }

    async fn verify(&self, server: &Path) -> BucketAnswer {
        let pod = ScratchPod::with_store(server.to_owned(), |_| true).await;
        pod.load(&self.bench, "uid", &bench::part(&self.backup))
            .await
    }

    async fn assert_all_ways(&self, server: &Path) {
        let keys = self.backup.counts().total();
        assert_eq!(self.verify(server).await, BucketAnswer::Loaded { keys });
        self.assert_copy(server).await;
        self.assert_restore_and_refresh(server).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_pair_of_stores_carries_the_data_or_is_refused() {
    let servers = stores::releases();
    let stores: Vec<_> = servers
        .iter()
        .map(|server| (server, release(&Store::start(server, &[]))))
        .collect();
    for (source, writer) in &stores {
        let origin = Origin::new(source, FEATURES).await;
        assert_eq!(origin.backup.rdb, Some(writer.format()), "{writer}");
        for (command, read) in [
            ("XADD", "XPENDING"),
            ("FUNCTION", "FCALL"),
            ("HPEXPIREAT", "HPEXPIRETIME"),
        ] {
            let is_known = origin
                .bench
                .ask(&format!("COMMAND INFO {command}"))
                .contains(&command.to_lowercase());
            assert_eq!(origin.has(read), is_known, "{writer}: {command}");
        }
        for (target, reader) in &stores {
            println!(
                "{writer} to {reader}: carries {}",
                reader.reads(*writer).is_ok()
            );
            if reader.reads(*writer).is_ok() {
                origin.assert_all_ways(target).await;
                continue;
            }
            let refusal = format!("{:?}", origin.verify(target).await);
            assert!(
                refusal.contains("DoesNotFit") && refusal.contains(&reader.to_string()),
                "{refusal}"
            );
        }
    }
}

/// Tests that a value over 512 MB is refused with the store's default limit, and kept if that limit
/// is raised. The second case takes a minute for each store, so it runs only in the long test tier.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_over_512_megabytes_is_refused_or_kept_as_the_store_does() {
    let huge = ("SETRANGE|huge|540000000|end", "GETRANGE|huge|540000000|-1");
    let raise = ("CONFIG|SET|proto-max-bulk-len|1gb", "PING");
    for server in stores::each() {
        assert!(!Origin::new(&server, &[huge]).await.has("GETRANGE"));
        if test_tier::is_long() {
            let origin = Origin::new(&server, &[raise, huge]).await;
            assert!(origin.has("GETRANGE"));
            origin.assert_all_ways(&server).await;
        }
    }
}
