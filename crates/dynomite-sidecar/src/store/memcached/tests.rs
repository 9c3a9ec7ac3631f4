//! Tests health checks and copies with the real memcached at the path in `DYNOMITE_MEMCACHED`.

use std::io::{BufRead, BufReader, Write};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dynomite_api::contract::{StoreKind, StoreSettings};
use dynomite_lifecycle::{CommandId, Event, FillProgress, StoreInfo, StoreObservation};
use dynomite_rig::{Store as Process, stores};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;

use super::key_list::{BATCH_KEYS, KeyList};
use super::*;
use crate::fixture::site_in;
use crate::store::{StoreCommand, sockets};

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

struct Server {
    site: Arc<Site>,
    process: Mutex<Process>,
    _directory: TempDir,
}

fn settings(list: &[(&str, &str)]) -> StoreSettings {
    StoreSettings {
        kind: StoreKind::Memcached,
        max_memory_bytes: 200 << 20,
        settings: list
            .iter()
            .map(|&(name, value)| (name.into(), value.into()))
            .collect(),
        ..StoreSettings::default()
    }
}

impl Server {
    fn start(list: &[(&str, &str)]) -> Option<Self> {
        let mut command = Command::new(stores::memcached()?);
        let directory = tempfile::tempdir().unwrap();
        let site = Arc::new(site_in(directory.path()));
        command.args(options::text(&settings(list), &site).unwrap().lines());
        let process = Process::run(
            command,
            site.store_private_socket(),
            &directory.path().join("log"),
        );
        Some(Self {
            site,
            process: Mutex::new(process.ready().unwrap()),
            _directory: directory,
        })
    }

    fn pair() -> Option<(Self, Self)> {
        Self::start(&[("max-item-size", "2m")]).zip(Self::start(&[]))
    }

    fn kill(&self) {
        self.process.lock().unwrap().kill();
    }

    /// Sends requests as the engine would, and returns the replies with `|` for each line end.
    fn ask(&self, requests: impl AsRef<[u8]>) -> String {
        let mut stream =
            std::os::unix::net::UnixStream::connect(sockets::current(&self.site)).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TEST_TIMEOUT)).unwrap();
        stream
            .write_all(&[requests.as_ref(), b"mn\r\n"].concat())
            .unwrap();
        let lines = BufReader::new(stream).lines().map(Result::unwrap);
        lines
            .take_while(|line| line != "MN")
            .collect::<Vec<_>>()
            .join("|")
    }

    fn store_many(&self, count: usize) {
        let requests: Vec<_> = (0..count)
            .map(|it| format!("ms key{it} 1 q\r\nx\r\n"))
            .collect();
        assert_eq!(self.ask(requests.concat()), "");
    }

    fn lifetime(&self, key: &str) -> u64 {
        self.ask(format!("mg {key} t\r\n"))
            .trim_start_matches("HD t")
            .parse()
            .unwrap()
    }

    fn client(&self) -> Box<dyn StoreClient> {
        Memcached.client(Arc::clone(&self.site), Arc::default())
    }

    async fn donate(&self, mut peer: UnixStream) -> io::Result<()> {
        let store = UnixStream::connect(sockets::current(&self.site)).await?;
        Memcached
            .donate(store, &mut peer, &self.site.data_dir, &AtomicU64::new(0))
            .await
    }
}

async fn sight(client: &mut dyn StoreClient) -> StoreInfo {
    match client.observe().await {
        StoreObservation::Facts(sight) => *sight,
        other => panic!("{other:?}"),
    }
}

/// A test hook that calls `act` whenever the key-by-key copy waits for its donor. `act` gets the
/// number of the call: 0 before the keys are listed, and 1 after the first batch.
struct Script<F> {
    act: F,
    waits: AtomicU64,
    progress: Mutex<Vec<FillProgress>>,
}

impl<F: Fn(u64)> Script<F> {
    fn new(act: F) -> Self {
        Self {
            act,
            waits: AtomicU64::new(0),
            progress: Mutex::default(),
        }
    }
}

#[async_trait]
impl<F: Fn(u64) + Sync> FillWatch for Script<F> {
    async fn await_donor(&self) -> io::Result<()> {
        (self.act)(self.waits.fetch_add(1, Ordering::Relaxed));
        Ok(())
    }

    async fn report(&self, progress: FillProgress) {
        self.progress.lock().unwrap().push(progress);
    }
}

async fn copy(
    donor: &Server,
    own: &Server,
    act: impl Fn(u64) + Sync,
) -> io::Result<Vec<FillProgress>> {
    let (near, far) = UnixStream::pair()?;
    let script = Script::new(act);
    let fill = fill::run(
        Connection::new(near),
        Connection::to_own(&own.site).await?,
        &script,
    );
    tokio::join!(fill, donor.donate(far)).0?;
    Ok(script.progress.into_inner().unwrap())
}

#[test]
fn no_setting_adds_an_argument_of_its_own() {
    for setting in [("port", "11211"), ("threads", "2\n--port=1"), ("hz", "10")] {
        let error = options::text(&settings(&[setting]), &crate::fixture::site()).unwrap_err();
        assert!(error.to_string().contains(setting.0), "{error}");
    }
}

#[tokio::test]
async fn a_store_takes_its_settings_and_is_told_from_its_successor() {
    let list = [
        ("max-item-size", "2m"),
        ("max-reqs-per-event", "50"),
        ("slab-growth-factor", "1.5"),
        ("slab-min-size", "64"),
        ("threads", "3"),
    ];
    let Some(mut server) = Server::start(&list) else {
        return;
    };
    let taken = server.ask("stats settings\r\n");
    for line in [
        "item_size_max 2097152|",
        "reqs_per_event 50|",
        "factor 1.50|",
        "chunk_size 64|",
        "num_threads 3|",
    ] {
        assert!(taken.contains(line), "{line}: {taken}");
    }
    let mut client = server.client();
    let first = sight(&mut *client).await;
    assert_eq!(
        (first.empty, first.facts.max_memory_bytes),
        (true, 200 << 20)
    );
    sockets::expose(&server.site).unwrap();
    server.store_many(3);
    let later = sight(&mut *server.client()).await.facts;
    assert_eq!((later.keys, &later.run_id), (3, &first.facts.run_id));
    let id = CommandId(1);
    assert_eq!(client.obey(id, StoreCommand::Empty).await, Event::Done(id));
    assert_eq!(server.ask("get key1\r\n"), "END");
    let page = Memcached
        .metrics(&server.site.store_socket())
        .await
        .unwrap();
    assert!(
        page.contains("dynomite_store_lookups_total{found=\"false\"} 1\n"),
        "{page}"
    );

    server.kill();
    assert!(matches!(
        server.client().observe().await,
        StoreObservation::Unreachable { .. }
    ));
    server.process.get_mut().unwrap().restart();
    assert_ne!(sight(&mut *client).await.facts.run_id, later.run_id);
}

#[tokio::test]
async fn a_copy_has_the_values_flags_and_lifetimes_of_its_donor_and_nothing_else() {
    let Some((donor, own)) = Server::pair() else {
        return;
    };
    own.ask("ms stale 1\r\nx\r\nms flags 3\r\nold\r\n");
    let in_a_year = jiff::Timestamp::now().as_second() + 31_536_000;
    let large = "x".repeat(900_000);
    let items: [(&[u8], &str, &str); 6] = [
        (b"flags", "F4294967295", "a\r\nEN\r\n"),
        (b"hour", "T3600", ""),
        (b"year", &format!("T{in_a_year}"), "y"),
        (b"%41+\t\xff", "F1", "odd"),
        (&[0xfe; 250], "F2", "long"),
        (b"large", "F3", &large),
    ];
    for (key, flags, value) in items {
        let rest = format!("{} {flags}\r\n{value}", value.len());
        assert_eq!(donor.ask(connection::meta("ms", key, &rest)), "HD");
    }
    // The copy must skip both items. The first is too large for the local store. The second has a
    // key with newlines, "a\nflush_all\n" in base64.
    let skipped = format!("ms huge 1800000\r\n{large}{large}\r\nms YQpmbHVzaF9hbGwK 1 b\r\nx\r\n");
    assert_eq!(donor.ask(skipped), "HD|HD");
    copy(&donor, &own, |_| {}).await.unwrap();
    for (key, ..) in items {
        let read = connection::meta("mg", key, "f v");
        let copied = own.ask(&read);
        assert!(
            copied.starts_with("VA") && copied == donor.ask(&read),
            "{key:?}"
        );
    }
    for key in ["hour", "year"] {
        assert!(
            own.lifetime(key).abs_diff(donor.lifetime(key)) < 10,
            "{key}"
        );
    }
    assert_eq!(own.ask("mg flags t\r\nget stale huge\r\n"), "HD t-1|END");
}

#[tokio::test]
async fn a_write_wins_whether_it_arrives_before_or_after_the_copy() {
    let Some((donor, own)) = Server::pair() else {
        return;
    };
    // Each case has a write and two expected replies to a later read. The first reply applies if
    // the write reaches the local store before the copied item, and the second if it arrives
    // afterwards.
    for (write, outcomes) in [
        ("delete k\r\n", ["EN", "EN"]),
        ("flush_all\r\n", ["EN", "EN"]),
        ("ms k 3\r\nnew\r\n", ["VA 3 t-1|new", "VA 3 t-1|new"]),
        ("ms k 3 T-1\r\nnew\r\n", ["EN", "EN"]),
        ("touch k 0\r\n", ["EN", "VA 3 t-1|old"]),
    ] {
        for (arrival, outcome) in (0..).zip(outcomes) {
            donor.ask("ms k 3 T900\r\nold\r\n");
            let act = |wait| {
                if wait == arrival {
                    own.ask(write);
                }
                if wait == 1 {
                    donor.ask(write);
                }
            };
            copy(&donor, &own, act).await.unwrap();
            assert_eq!(own.ask("mg k t v\r\n"), outcome, "{write:?} at {arrival}");
        }
    }
}

#[tokio::test]
async fn a_copy_does_not_replace_a_newer_value_that_was_evicted_here() {
    let Some((donor, own)) = Server::pair() else {
        return;
    };
    donor.ask("ms k 3\r\nold\r\n");
    let act = |wait| {
        if wait == 1 {
            donor.ask("ms k 3\r\nnew\r\n");
        }
    };
    copy(&donor, &own, act).await.unwrap();
    assert_eq!(own.ask("mg k v\r\n"), "EN");
}

#[tokio::test]
async fn a_large_copy_shows_progress_and_blocks_no_client_of_its_donor() {
    let Some((donor, own)) = Server::pair() else {
        return;
    };
    let batches = if test_tier::is_long() { 120 } else { 3 };
    donor.store_many(batches * BATCH_KEYS);
    // Reading these keys needs every lock of the hash table, so it shows that the paused copy holds
    // no lock.
    let reads: Vec<_> = (0..40_000)
        .map(|it| format!("mg other{it} q v\r\n"))
        .collect();
    let act = |wait| {
        if wait == 1 {
            assert_eq!(donor.ask(reads.concat()), "");
        }
    };
    let mut progress = copy(&donor, &own, act).await.unwrap();
    assert_eq!(progress.pop().unwrap().lost_percent, Some(0));
    progress.dedup_by_key(|it| it.bytes_done);
    assert_eq!(progress.len(), batches);
    assert_eq!(
        sight(&mut *own.client()).await.facts.keys,
        (batches * BATCH_KEYS) as u64
    );
}

#[tokio::test]
async fn a_copy_reports_the_share_that_found_no_room() {
    let Some((donor, own)) = Server::pair() else {
        return;
    };
    assert_eq!(own.ask("cache_memlimit 8\r\n"), "OK");
    let value = "x".repeat(100_000);
    for key in 0..320 {
        assert_eq!(
            donor.ask(format!("ms key{key} 100000\r\n{value}\r\n")),
            "HD"
        );
    }
    let last = copy(&donor, &own, |_| ()).await.unwrap().pop().unwrap();
    assert!(matches!(last.lost_percent, Some(70..90)), "{last:?}");
}

#[tokio::test]
async fn a_copy_fails_when_either_store_dies_half_way() {
    for victim in 0..2 {
        let Some((donor, own)) = Server::pair() else {
            return;
        };
        donor.store_many(10);
        let act = |wait| {
            if wait == 1 {
                [&donor, &own][victim].kill();
            }
        };
        assert!(copy(&donor, &own, act).await.is_err());
    }
}

/// Copies items into the store `own` from a fake donor, which sends the given `replies`.
async fn replay(own: &Server, replies: &str) -> io::Result<()> {
    let donor = Connection::new(tokio::io::join(replies.as_bytes(), tokio::io::sink()));
    fill::run(
        donor,
        Connection::to_own(&own.site).await?,
        &Script::new(|_| {}),
    )
    .await
}

#[tokio::test]
async fn a_damaged_stream_completes_no_copy() {
    const WHOLE: &str =
        "WAIT\r\nLISTED 2 130\r\nEN\r\nVA 2 ka c7 t-1 f5\r\nhi\r\nMN\r\nEN\r\nHD c7 t-1\r\nMN\r\n";
    let Some(own) = Server::start(&[]) else {
        return;
    };
    replay(&own, WHOLE).await.unwrap();
    assert_eq!(own.ask("mg a f v\r\n"), "VA 2 f5|hi");
    let damaged = [
        WHOLE.replace("HD c7 t-1\r\n", ""),
        WHOLE.replace("c7", "cx"),
        WHOLE.replace("VA 2", "VA 1"),
        WHOLE.replace("EN\r\n", &"EN\r\n".repeat(BATCH_KEYS)),
        WHOLE.replace("ka", &"k".repeat(3000)),
        "LISTED 1 1\r\nMN\r\nMN\r\n".to_owned(),
    ];
    let cut_off = (0..WHOLE.len()).map(|end| WHOLE[..end].to_owned());
    for replies in cut_off.chain(damaged) {
        assert!(replay(&own, &replies).await.is_err(), "{replies:?}");
    }
}

#[tokio::test]
async fn a_donor_without_a_disk_tells_its_peer() {
    let Some((donor, own)) = Server::pair() else {
        return;
    };
    std::fs::remove_dir_all(&donor.site.data_dir).unwrap();
    let error = copy(&donor, &own, |_| {}).await.unwrap_err();
    assert!(
        error.to_string().contains("check its machine's disk"),
        "{error}"
    );
}

#[tokio::test]
async fn a_peer_cannot_command_the_donors_store() {
    let Some(donor) = Server::start(&[]) else {
        return;
    };
    donor.store_many(1);
    for requests in [
        "flush_all\r\n",
        "stats\r\nflush_all\r\n",
        "list\r\ndelete key0\r\n",
        "next\r\n",
    ] {
        let (mut near, far) = UnixStream::pair().unwrap();
        near.write_all(requests.as_bytes()).await.unwrap();
        assert_eq!(
            donor.donate(far).await.unwrap_err().kind(),
            io::ErrorKind::PermissionDenied
        );
    }
    assert_eq!(donor.ask("mg key0 v\r\n"), "VA 1|x");
}

#[tokio::test(start_paused = true)]
async fn a_busy_crawler_is_awaited_for_a_limited_time() {
    let directory = tempfile::tempdir().unwrap();
    let busy =
        "BUSY currently processing crawler request\r\nOK\r\nERROR locked try again later\r\n";
    for (times, keys) in [
        (3, Ok(1)),
        (1000, Err("its crawler was busy for 300 s".to_owned())),
    ] {
        let replies = busy.repeat(times) + "OK\r\nkey=a exp=-1 size=60 flags=0 \nEND\r\n";
        let mut store = Connection::new(tokio::io::join(replies.as_bytes(), tokio::io::sink()));
        let list = KeyList::of(&mut store, directory.path()).await;
        assert_eq!(
            list.map(|it| it.keys_left()).map_err(|it| it.to_string()),
            keys
        );
    }
}
