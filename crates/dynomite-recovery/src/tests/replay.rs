//! Tests point-in-time recovery, by replaying hand-made archives into real stores. All timestamps
//! in these archives are in the past.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use dynomite_api::contract::{BucketAction, BucketAnswer, ReplayOrder};
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::order::LEDGER_KEY;
use dynomite_protocol::resp::write;
use dynomite_protocol::store::{Info, Release, Vendor};
use dynomite_rig::{Dir, Store, stores};
use dynomite_sidecar::fixture::{self, real_store};
use dynomite_snapshot::envelope::{EncryptionKey, SALT};
use dynomite_snapshot::layout::Place;
use dynomite_snapshot::log::{Chain, ChainName, Head, SegmentEncoder, sample};
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::Verifier;
use futures::FutureExt as _;
use jiff::Timestamp;

use super::bench::{self, BACKUP, Bench};
use super::scratch_load::{ScratchPod, refusal};
use super::{TEST_TIMEOUT, entry};
use crate::chain_reader::{ChainReader, Start};

/// The start time of the test archives, in Unix milliseconds. Log entry `n` has the timestamp
/// `PAST + n`, and the base snapshot includes entry 1.
const PAST: u64 = 1_700_000_000_000;
const FUTURE: u64 = 4_102_444_800_000;

fn time_of(number: u64) -> Timestamp {
    Timestamp::from_millisecond((PAST + number).cast_signed()).expect("is a time")
}

fn stamp_of(number: u64) -> Stamp {
    Stamp {
        unix_millis: PAST + number,
        layout: 0,
    }
}

/// Encodes `text` as the commands of one log entry. Commands are separated by `; `, and `~` is a
/// space within an argument.
fn effects(text: &str) -> Bytes {
    let commands = text.split_terminator("; ");
    let commands =
        commands.map(|it| write::strings_reply(it.split(' ').map(|word| word.replace('~', " "))));
    commands.collect::<Vec<_>>().concat().into()
}

struct Archive {
    server: PathBuf,
    bench: Bench,
    pod: ScratchPod,
    base: Snapshot,
    chain: Chain,
    head: Head,
    release: Release,
    /// Whether the token is the ring's first token, which holds databases 1 to 15. In these tests,
    /// the flag also turns on compression and encryption.
    is_first_group: bool,
    attempt: u32,
}

impl Archive {
    async fn start(server: &Path, is_first_group: bool) -> Self {
        let bench = Bench::with_store(server, false).await;
        let release = Info::parse(&bench.ask("INFO server"))
            .release()
            .expect("it has one");
        bench.ask("FLUSHALL\r\nSET base 1");
        bench.order_with_databases(0, is_first_group);
        let mut base = entry(bench.ended().await);
        let position = sample::position(base.token, 1, time_of(1));
        base.log = Some(position);
        let place = Place::new("team", "default", "ring", "cluster").expect("is a place");
        Self {
            server: server.to_owned(),
            bench,
            pod: ScratchPod::with_store(server.to_owned(), |_| true).await,
            chain: Chain {
                place,
                group: base.token,
                name: ChainName::after(None, 7),
            },
            base,
            head: Head::begin(position.cursor, stamp_of(1)),
            release,
            is_first_group,
            attempt: 0,
        }
    }

    /// Replaces or deletes an object, and returns its earlier content.
    fn put(&self, key: &str, content: Option<Bytes>) -> Option<Bytes> {
        let objects = &mut self.bench.server.inside().objects;
        match content {
            Some(content) => objects.insert(key.to_owned(), content),
            None => objects.remove(key),
        }
    }

    /// Uploads the log entries as one archive object, and returns the object's key. An entry
    /// `2|...` is a repair entry, which rewrites the keys of the two entries before it.
    fn append(&mut self, texts: &[&str]) -> String {
        let mut entries = Vec::new();
        for text in texts {
            let (repairs, text) = text.split_once('|').unwrap_or(("", text));
            let mut id = self.head.last.entry;
            id.number.0 += 1;
            let entry = ArchivedEntry {
                id,
                stamp: Some(stamp_of(id.number.0)),
                repairs: repairs.parse().ok(),
                effects: effects(text),
            };
            self.head.extend(&entry).expect("it continues the chain");
            entries.push(entry);
        }
        let name = self.head.seal(7, self.is_first_group, self.is_first_group);
        let key = EncryptionKey::new(*b"canary-canary-canary-canary-0000");
        let key = self.is_first_group.then_some(("2026", &key, [7; SALT]));
        let mut encoder = SegmentEncoder::new(&self.chain, &name, &self.release.to_string(), key)
            .expect("begins");
        let mut object = Vec::new();
        for entry in &entries {
            encoder.push(entry, false, &mut object).expect("is written");
        }
        encoder.finish(&mut object).expect("ends");
        self.put(
            &self.chain.head_key(),
            Some(self.head.write(&self.chain).into()),
        );
        let key = self.chain.segment_key(&name);
        self.put(&key, Some(object.into()));
        key
    }

    fn order(&mut self, number: u64) -> ReplayOrder {
        self.attempt += 1;
        ReplayOrder {
            pod_uid: "uid".to_owned(),
            base: bench::part(&self.base),
            head: self.chain.head_key(),
            time: time_of(number),
            cluster: fixture::desired().cluster,
            backup: BACKUP.to_owned(),
            attempt: self.attempt,
            compress: self.is_first_group,
            encryption_key: self.is_first_group.then(|| "2026".to_owned()),
            bytes_per_second: None,
        }
    }

    async fn ask(&self, order: &ReplayOrder) -> BucketAnswer {
        let order = Box::new(order.clone());
        self.pod
            .ask(&self.bench, BucketAction::Replay { order })
            .await
    }

    /// Replays the log entries up to `number`, and returns the resulting snapshot.
    async fn replay(&mut self, number: u64) -> Snapshot {
        let order = self.order(number);
        let answer = self.ask(&order).await;
        assert_eq!(self.ask(&order).await, answer, "the answer is cached");
        match answer {
            BucketAnswer::Replayed { entry } => serde_json::from_value(entry).expect("is an entry"),
            other => panic!("{}: {other:?}", self.release),
        }
    }

    async fn refuses(&mut self, number: u64, reason: &str) {
        let objects = self.bench.server.inside().objects.len();
        let order = self.order(number);
        let answer = self.ask(&order).await;
        assert_eq!(
            refusal(&answer),
            (reason, false),
            "{}: {answer:?}",
            self.release
        );
        assert!(!format!("{answer:?}").contains("private"));
        assert_eq!(self.bench.server.inside().objects.len(), objects);
    }

    /// Loads the snapshot into a store, and runs the checks against it. Each check is `COMMAND =
    /// REPLY`.
    fn holds(&self, snapshot: &Snapshot, checks: &str) {
        let object = self.bench.server.inside().objects[&bench::key_of(&snapshot.object)].clone();
        let rdb = bench::unpack(snapshot, &object).expect("is whole");
        let mut verifier = Verifier::new(Timestamp::now());
        verifier.update(&rdb).expect("is an RDB");
        let fields = verifier.finish().expect("is whole").aux;
        assert_eq!(
            fields.contains_key("dynomite-first-group"),
            self.is_first_group
        );
        let directory = Dir::fresh();
        std::fs::write(directory.join("dump.rdb"), rdb).expect("is written");
        let store = Store::start_with(
            &self.server,
            &directory,
            "store",
            0,
            "dbfilename dump.rdb\n",
        );
        let mut store = real_store::connect(&store.socket).expect("it answers");
        for check in checks.split("; ") {
            let (command, expected) = check.split_once(" = ").expect("is a check");
            let words: Vec<&str> = command.split(' ').collect();
            let reply: Option<String> = redis::Cmd::new()
                .arg(words)
                .query(&mut store)
                .expect(command);
            assert_eq!(
                reply.as_deref().unwrap_or("nil"),
                expected,
                "{}: {command}",
                self.release
            );
        }
    }
}

#[tokio::test]
async fn every_store_gives_the_data_of_the_chosen_time() {
    for server in stores::each() {
        let mut archive = Archive::start(&server, true).await;
        let release = archive.release;
        let mut early = format!(
            "INCR base; HSET renewed f 1; PEXPIREAT renewed {PAST}; SET counter 1 PXAT {PAST}; SADD set a; \
             PEXPIREAT set {PAST}; XADD stream 1-1 f v; XGROUP CREATE stream group 0; SELECT 16; SET one 1; \
             SELECT 17; SET two 2; SELECT 5; SET five 5; SELECT 1; SET {LEDGER_KEY} x; SELECT 0"
        );
        let mut late = format!(
            "MULTI; HINCRBY renewed f 1; PEXPIREAT renewed {FUTURE}; EXEC; INCR counter; COPY set copy; \
             RENAME copy renamed; SUNIONSTORE union renamed; \
             XCLAIM stream group reader 0 1-1 FORCE JUSTID; SELECT 16; INCR one; SELECT 5; FLUSHDB; SELECT 0"
        );
        let mut checks = "SELECT 1 = OK; GET one = 2; DBSIZE = 1; SELECT 2 = OK; GET two = 2; SELECT 5 = OK; \
                          DBSIZE = 0; SELECT 0 = OK; GET base = 4; HGET renewed f = 2; GET counter = nil; \
                          SCARD union = 1; XACK stream group 1-1 = 1".to_owned();
        if stores::is_redis_6(&server) {
            late += "; SET a 1 PX 900000; MSET b 1 c 1; EXPIRE b 900; EXPIRE c 3000000000";
            checks += "; EXISTS a b = 0; EXISTS c = 1";
        } else {
            early += "; FUNCTION LOAD #!lua~name=l\nredis.register_function('f',function()~return~7~end)";
            checks += "; FCALL f 0 = 7";
        }
        if release.is_at_least(Vendor::Redis, (7, 4)) || release.is_at_least(Vendor::Valkey, (9, 0))
        {
            early = format!("{early}; HSET h f 1 g 1; HPEXPIREAT h {PAST} FIELDS 2 f g");
            late = format!("{late}; HINCRBY h f 1; HPEXPIREAT h {FUTURE} FIELDS 1 f");
            checks += "; HGET h f = 2; HGET h g = nil";
        }
        let stale = archive.head;
        archive.append(&[&early, "INCR base"]);
        // Simulate a second uploader that has read an outdated end of the archive, and so uploads
        // the same entries again.
        archive.head = stale;
        archive.append(&[&early, "INCR base", "INCR base", &late]);
        archive.append(&["FLUSHALL ASYNC", "SET private x", "LPUSH private x", ""]);

        // Use the result of a first replay as the base snapshot of the next replay, so that the
        // base contains expired keys, expired hash fields, and several databases.
        archive.base = archive.replay(2).await;
        assert_eq!(archive.base.counts().expiring, 3, "{release}");
        assert!(archive.base.log.is_none() && archive.base.memory_bytes > Some(0));
        archive.base.log = Some(sample::position(archive.base.token, 2, time_of(2)));
        let snapshot = archive.replay(5).await;
        archive.holds(&snapshot, &checks);
        archive.refuses(8, "WriteRejected").await;
    }
}

#[tokio::test]
async fn a_rejected_write_passes_only_if_a_repair_covers_it() {
    let Some(server) = stores::first() else {
        return;
    };
    let mut archive = Archive::start(&server, false).await;
    // Make one entry so large that it is sent to the store in several parts, and that its archive
    // object is not prefetched.
    let large = format!("FLUSHALL; SET large {}", "x".repeat(3 << 20));
    archive.append(&[&large, "SET private x", "INCR private", "INCR n"]);
    archive.append(&[
        "2|SET private 8; SET n 1",
        "INCR n",
        "LPUSH private x",
        "INCR n",
        "1|SET n 3",
        "",
    ]);
    let snapshot = archive.replay(7).await;
    archive.holds(
        &snapshot,
        "GET private = 8; GET n = 2; STRLEN large = 3145728; GET base = nil",
    );
    archive.refuses(10, "WriteRejected").await;
}

#[tokio::test]
async fn a_faulty_archive_gives_no_snapshot() {
    let Some(server) = stores::first() else {
        return;
    };
    let mut archive = Archive::start(&server, false).await;
    let [first, second, last] = [(); 3].map(|()| archive.append(&["INCR private", ""]));
    let other = archive.bench.server.inside().objects[&first].clone();
    let good = archive.put(&second, None).expect("it was there");
    archive.refuses(6, "NoSuchObject").await;
    let mut flipped = good.to_vec();
    flipped[good.len() / 2] ^= 1;
    for bad in [other, good.slice(..good.len() - 1), flipped.into()] {
        archive.put(&second, Some(bad));
        archive.refuses(6, "Damaged").await;
    }
    archive.put(&second, Some(good));
    let good = archive.put(&last, None);
    archive.refuses(6, "NoSuchObject").await;
    archive.put(&last, good);

    archive.release = Release::new(Some(Vendor::Valkey), "99.0.0");
    archive.append(&["INCR private", ""]);
    archive.refuses(8, "DoesNotFit").await;
    let snapshot = archive.replay(6).await;
    archive.holds(&snapshot, "GET private = 3");

    let bucket = archive
        .bench
        .snapshots
        .open(&archive.bench.server.place())
        .expect("opens");
    let (head, keys) = (
        archive.chain.head_key(),
        Box::new(|_: &str| panic!("nothing is encrypted")),
    );
    let mut reader = ChainReader::open(bucket, &head, Start::At(time_of(6)), None, keys, None)
        .await
        .expect("opens");
    let mut numbers = Vec::new();
    while let Some(piece) = reader.next_piece().await.expect("is whole") {
        numbers.extend((!piece.effects.is_empty()).then_some(piece.id.number.0));
    }
    assert_eq!((numbers, reader.lacks_start), (vec![6, 8], false));
}

#[tokio::test]
async fn a_dropped_link_fails_the_replay_and_a_dropped_request_does_not_end_it() {
    let Some(server) = stores::first() else {
        return;
    };
    let mut archive = Archive::start(&server, false).await;
    // Make the replay hang with an unfinished `MULTI`, because a store never acknowledges an open
    // transaction.
    archive.append(&["INCR n", "MULTI", ""]);
    let order = archive.order(3);
    let snapshots = &archive.pod.snapshots;
    let has_progress = || {
        snapshots
            .results()
            .snapshot
            .as_ref()
            .is_some_and(|it| it.bytes > 0)
    };
    let cut_link = || {
        let mut store = real_store::connect(&snapshots.site().store_private_socket())?;
        redis::cmd("CLIENT")
            .arg(&["KILL", "TYPE", "master"])
            .query::<u64>(&mut store)
            .ok()
    };
    let (answer, ()) = tokio::join!(
        archive.ask(&order),
        until(|| has_progress() && cut_link() == Some(1))
    );
    assert_eq!(refusal(&answer), ("StreamBroke", true));

    let objects = archive.bench.server.inside().objects.len();
    let order = archive.order(2);
    assert_eq!(archive.ask(&order).now_or_never(), None);
    until(|| archive.bench.server.inside().objects.len() > objects).await;
}

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, wait)
        .await
        .expect("it happens");
}
