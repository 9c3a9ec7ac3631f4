//! Tests how the sidecar checks and copies a real Kvrocks.

use std::fs;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dynomite_api::contract::StoreSettings;
use dynomite_lifecycle::{CommandId, Event, StoreInfo, StoreObservation};
use dynomite_protocol::store::log;
use dynomite_rig::{Store as Process, stores, usage};
use tokio::net::TcpListener;

use super::client::command;
use super::*;
use crate::fixture::site_in;
use crate::store::{StoreCommand, sockets};

const MEMORY_LIMIT: u64 = 128 << 20;

struct Node {
    site: Arc<Site>,
    gate: Arc<Gate>,
    tunnel: Option<TcpListener>,
    process: Process,
    _directory: tempfile::TempDir,
}

impl Node {
    async fn start() -> Option<Self> {
        let mut program = Command::new(stores::kvrocks()?);
        let directory = tempfile::tempdir().unwrap();
        let mut site = site_in(directory.path());
        let tunnel = TcpListener::bind((site.local, 0)).await.unwrap();
        site.ports.replication = tunnel.local_addr().unwrap().port();
        let settings = StoreSettings {
            max_memory_bytes: MEMORY_LIMIT * 65 / 100,
            ..StoreSettings::default()
        };
        fs::write(
            site.store_conf(),
            configuration::text(&settings, &site).unwrap(),
        )
        .unwrap();
        program.arg("-c").arg(site.store_conf());
        let node = Self {
            process: Process::run(
                program,
                site.store_private_socket(),
                &directory.path().join("log"),
            ),
            site: Arc::new(site),
            gate: Arc::default(),
            tunnel: Some(tunnel),
            _directory: directory,
        };
        node.until(|_| true).await;
        Some(node)
    }

    async fn restart(&mut self) -> StoreInfo {
        self.process.restart();
        self.until(|_| true).await
    }

    fn client(&self) -> Box<dyn StoreClient> {
        Kvrocks.client(Arc::clone(&self.site), Arc::clone(&self.gate))
    }

    async fn until(&self, holds: impl Fn(&StoreInfo) -> bool) -> StoreInfo {
        let began = std::time::Instant::now();
        loop {
            match self.client().observe().await {
                StoreObservation::Facts(sight) if holds(&sight) => return *sight,
                seen => assert!(began.elapsed() < Duration::from_mins(2), "{seen:?}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn obey(&self, command: StoreCommand) {
        let id = CommandId(1);
        assert_eq!(self.client().obey(id, command).await, Event::Done(id));
    }

    async fn ask<T: redis::FromRedisValue>(&self, line: &str) -> T {
        let words: Vec<_> = line.split(' ').collect();
        let mut store = resp::connect_own(&self.site).await.unwrap();
        command(words[0], &words[1..])
            .query_async(&mut store)
            .await
            .unwrap()
    }

    /// Sends a write to the store, and returns the store's sequence number afterwards.
    async fn write(&self, line: &str) -> u64 {
        self.ask::<()>(line).await;
        self.until(|_| true).await.facts.replication_offset
    }

    /// Starts to relay this node's replication connections to a donor. Returns the counter of the
    /// bytes received from the donor.
    fn join(&mut self, donor: &Self) -> Arc<AtomicU64> {
        let (tunnel, count) = (self.tunnel.take().unwrap(), Arc::<AtomicU64>::default());
        let shared = (
            self.site.clone(),
            self.gate.clone(),
            donor.site.clone(),
            count.clone(),
        );
        tokio::spawn(async move {
            while let Ok((store, _)) = tunnel.accept().await {
                let (site, gate, donor, count) = shared.clone();
                let (mut near, mut far) = tokio::io::duplex(1 << 16);
                tokio::spawn(
                    async move { Kvrocks.relay(&site, &mut near, store, &gate, &count).await },
                );
                tokio::spawn(async move {
                    let store = UnixStream::connect(sockets::current(&donor)).await?;
                    Kvrocks
                        .donate(store, &mut far, &donor.data_dir, &AtomicU64::default())
                        .await
                });
            }
        });
        count
    }

    async fn reaches(&self, sequence: u64) {
        self.until(|it| {
            it.link
                .is_some_and(|link| link.up && link.offset == sequence)
        })
        .await;
    }

    fn peak_memory(&self) -> u64 {
        (usage::kibibytes(self.process.pid(), "VmHWM") as u64) << 10
    }
}

#[tokio::test]
async fn a_store_with_data_never_passes_as_empty_and_each_run_has_its_own_id() {
    let Some(mut node) = Node::start().await else {
        return;
    };
    let new = node.until(|_| true).await;
    assert!(new.empty && new.facts.keys == 0 && new.facts.version.starts_with("2."));
    assert_eq!(
        node.ask::<Vec<String>>("CONFIG GET bind").await,
        ["bind", ""]
    );
    let metrics = Kvrocks
        .metrics(&sockets::current(&node.site))
        .await
        .unwrap();
    assert!(metrics.contains("\ndynomite_store_compaction_pending_bytes 0\n"));
    // Make `RocksDB` estimate zero keys for a store that has a key. The flush at each start leaves
    // one deletion beside one key, and the estimate subtracts each deletion twice.
    node.write("MSET a 1 b 2").await;
    let sequence = node.write("DEL b").await;
    sockets::expose(&node.site).unwrap();
    assert_eq!(node.until(|_| true).await.facts.run_id, new.facts.run_id);
    let again = node.restart().await;
    assert!(facts::may_be_empty(&Info::parse(
        &node.ask::<String>("INFO").await
    )));
    assert!(!again.empty && again.facts.keys == 1);
    assert_ne!(again.facts.run_id, new.facts.run_id);
    assert_eq!(
        again.facts.replication_offset, sequence,
        "a start writes nothing"
    );
}

#[tokio::test]
async fn a_copy_replaces_other_data_and_stops_exactly_at_the_cut() {
    let (Some(donor), Some(mut node)) = tokio::join!(Node::start(), Node::start()) else {
        return;
    };
    node.join(&donor);
    for round in 1..=2 {
        // Write unrelated data to the node. Its sequence number is then also in the donor's log, so
        // the donor would wrongly accept a partial resync.
        node.write("SET stale 1").await;
        node.write("CONFIG SET rocksdb.disable_auto_compactions no")
            .await;
        let copied = donor.write("SET n 0").await;
        assert_eq!(
            Kvrocks
                .read_donor(&node.site, &|| true)
                .await
                .unwrap()
                .offset,
            copied
        );
        node.obey(StoreCommand::CopyDonor).await;
        node.reaches(copied).await;
        assert_eq!(node.gate.copied().begun, round);
        node.gate.pause().unwrap();
        let cut = donor.write("MSET n 1 m 1").await;
        donor.write("INCR n").await;
        node.gate.let_through(HISTORY, cut).await.unwrap();
        node.reaches(cut).await;
        node.obey(StoreCommand::FollowFeed).await;
        node.gate.open();
        assert_eq!(
            node.until(|it| it.link.is_none())
                .await
                .facts
                .replication_offset,
            cut
        );
        assert_eq!(
            node.ask::<Vec<Option<u8>>>("MGET n stale").await,
            [Some(1), None]
        );
        let setting: Vec<String> = node
            .ask("CONFIG GET rocksdb.disable_auto_compactions")
            .await;
        assert_eq!(setting[1], "yes");
    }
}

/// Tests that a copy continues without fetching the files again after the donor has dropped the
/// connection. Kvrocks 2.15 drops a replica that has not read for 30 s.
#[tokio::test]
async fn a_copy_goes_on_without_new_files_when_the_donor_drops_its_blocked_stream() {
    let (Some(donor), Some(mut node)) = tokio::join!(Node::start(), Node::start()) else {
        return;
    };
    node.join(&donor);
    let mut last = donor.write("SET n x").await;
    node.obey(StoreCommand::CopyDonor).await;
    node.reaches(last).await;
    node.gate.pause().unwrap();
    for _ in 0..4 {
        last = donor
            .write(&format!("APPEND n {}", "x".repeat(1 << 19)))
            .await;
    }
    assert_eq!(donor.ask::<u8>("CLIENT KILL TYPE slave").await, 1);
    node.gate.open();
    node.reaches(last).await;
    assert_eq!(node.ask::<u32>("STRLEN n").await, 1 + (4 << 19));
    assert_eq!(node.gate.copied().begun, 1);
}

#[tokio::test]
async fn two_stores_share_the_checkpoint_of_an_empty_donor() {
    let (Some(donor), Some(first), Some(second)) =
        tokio::join!(Node::start(), Node::start(), Node::start())
    else {
        return;
    };
    let mut nodes = [first, second];
    for node in &mut nodes {
        node.join(&donor);
        node.obey(StoreCommand::CopyDonor).await;
    }
    for node in &nodes {
        node.reaches(0).await;
        assert_eq!(node.gate.copied().begun, 1, "it was refused");
    }
    let last = donor.write("SET n 1").await;
    for node in &nodes {
        node.reaches(last).await;
        assert_eq!(node.ask::<u8>("GET n").await, 1);
    }
}

#[tokio::test]
async fn a_store_keeps_to_its_memory_while_it_compacts_and_is_copied() {
    let (Some(donor), Some(mut node)) = tokio::join!(Node::start(), Node::start()) else {
        return;
    };
    let is_long = test_tier::is_long();
    let mebibytes: u64 = if is_long { 1280 } else { 48 };
    let received = node.join(&donor);
    let mut state = 1_u64;
    let noise = std::iter::repeat_with(|| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state.to_be_bytes()[0]
    });
    let noise: Vec<u8> = noise.take(1 << 19).collect();
    let mut store = resp::connect_own(&donor.site).await.unwrap();
    store.set_response_timeout(Duration::from_mins(1));
    for round in 0..mebibytes {
        if round == mebibytes / 4 {
            donor
                .write("CONFIG SET rocksdb.disable_auto_compactions no")
                .await;
        } else if round == mebibytes * 3 / 4 {
            node.obey(StoreCommand::CopyDonor).await;
        }
        let mut writes = redis::pipe();
        for (index, value) in noise.chunks(4096).enumerate() {
            let key = format!("{}-{index}", round.reverse_bits());
            writes
                .set(&key, value)
                .hset(format!("{key}h"), "field", value);
        }
        writes.exec_async(&mut store).await.unwrap();
    }
    node.reaches(donor.write("SET last 1").await).await;
    assert!(received.load(Ordering::Relaxed) > mebibytes << 20);
    assert!(node.gate.copied().done > mebibytes << 19);
    let peaks = [donor.peak_memory(), node.peak_memory()];
    assert!(
        peaks.iter().all(|peak| *peak < MEMORY_LIMIT * 4 / 5),
        "{peaks:?}"
    );
}

#[tokio::test]
async fn damaged_files_are_recognised_in_the_last_words() {
    let Some(mut node) = Node::start().await else {
        return;
    };
    let last_words = |node: &Node| {
        let mut program = Command::new(stores::kvrocks().unwrap());
        let output = program
            .arg("-c")
            .arg(node.site.store_conf())
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let locked = last_words(&node);
    assert!(!log::cannot_load(&locked), "{locked}");
    node.process.kill();
    for damage in ["x", "MANIFEST-9\n"] {
        fs::write(node.site.store_dir().join("db/CURRENT"), damage).unwrap();
        let said = last_words(&node);
        assert!(said.lines().any(log::cannot_load), "{said}");
    }
}

#[test]
fn a_peer_may_fetch_only_the_files_of_a_checkpoint() {
    for (name, argument, allowed) in [
        ("_fetch_file", "000012.sst,MANIFEST-000005,CURRENT", true),
        ("_fetch_file", "CURRENT,../db/LOG", false),
        ("applybatch", "", false),
        ("replicaof", "no", false),
    ] {
        assert_eq!(
            (PEER_RULES.allows)(name, argument),
            allowed,
            "{name} {argument}"
        );
    }
}
