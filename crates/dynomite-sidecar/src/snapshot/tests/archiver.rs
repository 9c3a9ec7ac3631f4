//! Tests the upload of the log of writes. The tests use synthetic replication backlogs, and an S3
//! server with injected faults.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    ArchiveOrder, ArchiveReport, ChainEnd, EngineState, NodePhase, SnapshotSource,
};
use dynomite_order::sample_file;
use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::order::{
    LogIndex, OrderFacts, OrderPosition, OrderRole, POSITION_KEY, Term,
};
use dynomite_rig::s3::{Act, Fault, S3};
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::log::{Chain, Head, SegmentDecoder, SegmentName};
use tokio::sync::watch;

use super::bench::{self, Bench};
use super::{TEST_TIMEOUT, entry, failure};
use crate::driver_channels::SidecarView;
use crate::fixture;
use crate::site::Site;
use crate::snapshot::{SnapshotService, archive};

fn at(number: u64) -> OrderPosition {
    OrderPosition {
        history: 7,
        // Use a repetitive number, so that the store compresses its log position when it saves a
        // snapshot.
        base: 1_111_111_111_111_111_111,
        term: Term {
            counter: 1,
            leader: 1,
        },
        last: LogIndex(number),
        ..OrderPosition::default()
    }
}

/// Adds a file to the replication backlog, with one log entry for each of `numbers`. Each entry has
/// `bytes` bytes of writes, and its timestamp in seconds equals its number.
fn commit(site: &Site, numbers: RangeInclusive<u64>, bytes: usize, layout: u64) {
    commit_effects(site, numbers, &vec![b'x'; bytes].into(), layout);
}

fn commit_effects(site: &Site, numbers: RangeInclusive<u64>, effects: &Bytes, layout: u64) {
    let first = *numbers.start();
    let entries = numbers.map(|number| ArchivedEntry {
        id: at(number).entry(),
        stamp: Some(Stamp {
            unix_millis: 1000 * number,
            layout,
        }),
        repairs: None,
        effects: effects.clone(),
    });
    let (name, content) = sample_file(first, at(first - 1).into(), &entries.collect::<Vec<_>>());
    let folder = site.data_dir.join("log/backlog");
    std::fs::create_dir_all(&folder).expect("a folder");
    std::fs::write(folder.join(name), content).expect("a file");
}

fn assign(view: &mut SidecarView, server: &S3, role: OrderRole, interval_seconds: u32) {
    let desired = Arc::make_mut(view.desired.as_mut().expect("a document"));
    desired.log.backlog_bytes = Some(4000);
    desired.archive = Some(ArchiveOrder {
        place: server.place(),
        interval_seconds,
        compress: true,
        encryption_key: Some("2026".to_owned()),
        may_idle: true,
    });
    view.report.engine.as_mut().expect("an engine").order = Some(OrderFacts {
        role,
        majority: true,
        knows_archive: true,
        position: Some(at(99)),
        data_id: Some(5),
        ..OrderFacts::default()
    });
}

struct Replica {
    snapshots: Arc<SnapshotService>,
    view: watch::Sender<SidecarView>,
    _directory: tempfile::TempDir,
}

impl Replica {
    /// Starts a replica whose replication backlog contains log entry 1.
    fn start(server: &S3, role: OrderRole, interval: u32) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        commit(&site, 1..=1, 0, 0);
        let snapshots = Arc::new(SnapshotService::new(Arc::new(site)).expect("a thread"));
        snapshots.take_credentials(bench::credentials(true));
        let view = watch::Sender::new(fixture::view());
        view.send_modify(|it| assign(it, server, role, interval));
        drop(archive(&snapshots, view.subscribe()));
        Self {
            snapshots,
            view,
            _directory: directory,
        }
    }

    fn commit(&self, numbers: RangeInclusive<u64>, bytes: usize) {
        commit(&self.snapshots.site, numbers, bytes, 0);
    }

    fn hold(&self) {
        self.view.send_modify(|view| {
            view.report.phase = NodePhase::Held;
            view.report.engine.as_mut().expect("an engine").state = EngineState::Standby;
        });
    }

    async fn until(&self, holds: impl Fn(&ArchiveReport) -> bool) -> ArchiveReport {
        let began = tokio::time::Instant::now();
        loop {
            let report = self.snapshots.results().archive.clone().unwrap_or_default();
            if holds(&report) {
                return report;
            }
            assert!(began.elapsed() < TEST_TIMEOUT, "{report:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until the archive reaches log entry `number`. Returns the name of the chain (gap-free
    /// run of entries) that has it.
    async fn reaches(&self, number: u64) -> String {
        let report = self.until(|it| {
            it.chain
                .as_ref()
                .is_some_and(|it| it.last == at(number).into())
        });
        report.await.chain.expect("a chain").name
    }

    async fn fails(&self, reason: &str) -> ArchiveReport {
        self.until(|it| it.failure.as_ref().is_some_and(|it| it.reason == reason))
            .await
    }
}

/// Reads the oldest chain (gap-free run of log entries) from the bucket. Returns the chain, the
/// number of its last entry, and the total bytes of its writes.
fn stored(server: &S3) -> (Chain, u64, usize) {
    let objects = server.inside().objects.clone();
    let chain = objects
        .keys()
        .find_map(|it| Chain::of_head(&server.place().prefix, it))
        .expect("a head");
    let head = Head::read(&chain, &objects[&chain.head_key()]).expect("a whole head");
    let keys = |_: &str| Some(EncryptionKey::new(*b"canary-canary-canary-canary-0000"));
    let mut bytes = 0;
    for (key, content) in objects
        .iter()
        .filter(|it| it.0.starts_with(&chain.segments()))
    {
        let name = key
            .rsplit('/')
            .next()
            .and_then(SegmentName::parse)
            .expect("a segment");
        let (mut decoder, mut input) = (SegmentDecoder::new(&chain, &name), &content[..]);
        while let Some(piece) = decoder.next(&mut input, &keys).expect("whole") {
            bytes += piece.effects.len();
        }
        while let Some(piece) = decoder.finish().expect("whole") {
            bytes += piece.effects.len();
        }
    }
    (chain, head.last.entry.number.0, bytes)
}

#[tokio::test]
async fn a_leader_uploads_early_mends_its_head_and_begins_a_chain_only_at_a_break() {
    let server = S3::start().await;
    let leader = Replica::start(&server, OrderRole::Leader, 300);
    let name = leader.reaches(1).await;
    let key = stored(&server).0.head_key();
    let stale = server.inside().objects[&key].clone();
    for (head, number) in [Bytes::from("damaged"), stale].into_iter().zip(2..) {
        server.inside().objects.insert(key.clone(), head);
        leader.commit(number..=number, 2000);
        assert_eq!(leader.reaches(number).await, name);
    }
    assert!(!server.inside().acts.contains(&Act::Create));
    leader.commit(4..=4, 13 << 20);
    commit(&leader.snapshots.site, 5..=5, 2000, 1);
    let second = leader.reaches(5).await;
    let (_, last, bytes) = stored(&server);
    assert_eq!((last, bytes), (4, 4000 + (13 << 20)));
    server.inside().objects.clear();
    commit(&leader.snapshots.site, 6..=6, 2000, 1);
    let third = leader.until(|it| it.chain.as_ref().is_some_and(|it| it.name > second));
    third.await;
    assert!(name < second);
}

#[tokio::test]
async fn an_idle_leader_makes_no_request_until_the_next_write() {
    let server = S3::start().await;
    let leader = Replica::start(&server, OrderRole::Leader, 1);
    leader.view.send_modify(|view| {
        Arc::make_mut(view.desired.as_mut().expect("a document"))
            .peers
            .clear();
    });
    leader.until(|it| it.idle_since.is_some()).await;
    let requests = server.inside().acts.len();
    for number in 2..8 {
        leader.commit(number..=number, 0);
        let has_passed = |it: &ChainEnd| it.reach().as_second().unsigned_abs() + 1 == number;
        leader
            .until(|it| it.chain.as_ref().is_some_and(has_passed))
            .await;
    }
    assert_eq!(server.inside().acts.len(), requests);
    leader.commit(8..=8, 10);
    leader.reaches(8).await;
    assert_eq!(stored(&server).2, 10);
}

#[tokio::test]
async fn a_leader_with_other_data_ends_the_chain() {
    let server = S3::start().await;
    let leader = Replica::start(&server, OrderRole::Leader, 1);
    let first = leader.reaches(1).await;
    leader.view.send_modify(|view| {
        let facts = view.report.engine.as_mut().and_then(|it| it.order.as_mut());
        facts.expect("facts").position = Some(OrderPosition { base: 77, ..at(99) });
    });
    leader.commit(2..=2, 10);
    assert!(leader.reaches(2).await > first);
    assert_eq!((stored(&server).1, stored(&server).2), (1, 0));
}

#[tokio::test]
async fn large_segments_that_hardly_shrink_are_compressed_lightly_and_stay_whole() {
    const BYTES: usize = 2 << 20;
    let server = S3::start().await;
    let leader = Replica::start(&server, OrderRole::Leader, 300);
    leader.reaches(1).await;
    let noise = std::iter::successors(Some(1_u64), |it| {
        Some(it.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1))
    });
    let letters: Bytes = noise
        .map(|it| it.to_be_bytes()[0] >> 2)
        .take(BYTES)
        .collect();
    for number in [2, 3] {
        commit_effects(&leader.snapshots.site, number..=number, &letters, 0);
        leader.reaches(number).await;
    }
    let (chain, _, bytes) = stored(&server);
    let objects = server.inside().objects.clone();
    let segments = objects
        .iter()
        .filter(|it| it.0.starts_with(&chain.segments()));
    let quarters: Vec<_> = segments.map(|it| it.1.len() * 4 / BYTES).collect();
    assert_eq!((bytes, quarters), (2 * BYTES, vec![3, 4]));
}

#[tokio::test]
async fn a_follower_bridges_the_gap_of_its_leader() {
    let server = S3::start().await;
    let leader = Replica::start(&server, OrderRole::Leader, 1);
    let name = leader.reaches(1).await;
    let follower = Replica::start(&server, OrderRole::Follower, 1);
    leader.commit(4..=6, 10);
    leader.fails("BacklogGap").await;
    follower.commit(2..=4, 10);
    assert_eq!(leader.reaches(6).await, name);
    assert!(matches!(stored(&server), (_, 6, 50)));
}

#[tokio::test]
async fn a_held_node_is_drained_only_when_the_bucket_has_all_its_entries() {
    let server = S3::start().await;
    let leader = Replica::start(&server, OrderRole::Leader, 300);
    leader.reaches(1).await;
    server.fails(Act::Put, Fault::Refused("AccessDenied"), usize::MAX);
    leader.commit(2..=3, 10);
    leader.hold();
    assert!(!leader.fails("Forbidden").await.is_drained);
    server.inside().faults.clear();
    leader.until(|it| it.is_drained).await;
    assert!(matches!(stored(&server), (_, 3, 20)));

    let follower = Replica::start(&server, OrderRole::Follower, 300);
    follower.commit(8..=9, 10);
    follower.hold();
    assert!(!follower.fails("BacklogGap").await.is_drained);

    leader.commit(4..=4, 10);
    server.fails(Act::Put, Fault::Refused("AccessDenied"), 2);
    leader
        .view
        .send_modify(|it| it.desired = Some(Arc::new(fixture::desired())));
    leader.until(|it| it.chain.is_none()).await;
    assert!(matches!(stored(&server), (_, 4, 30)));
}

#[tokio::test]
async fn a_snapshot_records_its_own_position_and_at_last_succeeds_without() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    let leader = Replica::start(&bench.server, OrderRole::Leader, 300);
    leader.reaches(1).await;
    commit(bench.site(), 1..=9, 10, 0);
    for (attempt, source, data_id) in [
        (0, SnapshotSource::Replication, 5),
        (1, SnapshotSource::Replication, 6),
        (2, SnapshotSource::Replication, 6),
        (3, SnapshotSource::File, 5),
    ] {
        let position = at(3);
        let text = AppliedPosition {
            data_id,
            position,
            claim: None,
        }
        .text();
        bench.ask(&format!(
            "SELECT 1\r\nSET {POSITION_KEY} '{}'",
            text.escape_ascii()
        ));
        bench.order(|it| (it.attempt, it.source) = (attempt, source));
        bench
            .view
            .send_modify(|it| assign(it, &bench.server, OrderRole::Follower, 300));
        let state = bench.ended().await;
        if attempt == 1 {
            assert_eq!(failure(&state), ("NoLogPosition", true));
        } else {
            let found = entry(state).log.map(|it| (it.cursor, it.time.as_second()));
            assert_eq!(found, (data_id == 5).then(|| (at(3).into(), 4)));
        }
    }
}
