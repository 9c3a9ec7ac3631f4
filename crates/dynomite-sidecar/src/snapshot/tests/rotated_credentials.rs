//! Tests that a restore's download copes with bucket credentials that are rotated meanwhile. These
//! tests need no store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::Token;
use dynomite_api::contract::{
    Credentials, RestoreGoal, RestoreOrder, RestorePart, RestoreReport, RestoreState, TokenRange,
};
use dynomite_rig::s3;
use tokio::sync::watch;

use super::TEST_TIMEOUT;
use super::bench;
use crate::driver_channels::SidecarView;
use crate::fixture;
use crate::snapshot::{SnapshotService, attend};

/// The size of a test object, in pieces of 1 MiB. An object of this size is downloaded in sequence
/// over one connection. A larger object would use several connections.
const PIECES: usize = 6;

/// The test setup: a sidecar, and a slow bucket with two RDB files.
struct Downloader {
    server: s3::S3,
    snapshots: Arc<SnapshotService>,
    view: watch::Sender<SidecarView>,
    _directory: tempfile::TempDir,
}

impl Downloader {
    async fn start() -> Self {
        let server = s3::S3::start().await;
        for name in ["a", "b"] {
            let mut inside = server.inside();
            inside.lag = Duration::from_millis(50);
            inside.objects.insert(name.to_owned(), rdb(name));
        }
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        let snapshots = Arc::new(SnapshotService::new(Arc::new(site)).expect("a thread"));
        let view = watch::Sender::new(fixture::view());
        tokio::spawn(attend(Arc::clone(&snapshots), view.subscribe()));
        Self {
            server,
            snapshots,
            view,
            _directory: directory,
        }
    }

    /// Gives the sidecar credentials for the bucket, with this id and access key.
    fn hand_over(&self, id: &str, access_key: &str) {
        let mut all: Credentials = bench::credentials(false);
        let store = all.stores.get_mut("main").expect("it is there");
        id.clone_into(&mut store.id);
        let name = "AWS_ACCESS_KEY_ID".to_owned();
        store.entries.insert(name, access_key.to_owned());
        self.snapshots.take_credentials(all);
    }

    fn order(&self, files: &[&str], credentials: &str) {
        let mut place = self.server.place();
        credentials.clone_into(&mut place.credentials);
        let part = |key: &&str| RestorePart {
            key: (*key).to_owned(),
            entry: None,
            context: String::new(),
            owned: None,
            untagged: false,
        };
        let order = RestoreOrder {
            pod_uid: "uid".to_owned(),
            restore: "r1".to_owned(),
            attempt: 0,
            goal: RestoreGoal::Stage,
            place,
            parts: files.iter().map(part).collect(),
            keep: Some(TokenRange {
                tokens: vec![Token(5)],
                own: Token(5),
            }),
            bytes_per_second: None,
            save_previous: false,
            direct: false,
            remove_expiry: false,
            databases: None,
        };
        self.view.send_modify(|view| {
            let mut desired = fixture::desired();
            desired.restore = Some(order);
            view.desired = Some(Arc::new(desired));
        });
    }

    async fn until(&self, holds: impl Fn(&RestoreReport) -> bool) -> RestoreReport {
        let wait = async {
            loop {
                let mut report = fixture::report();
                self.snapshots.add_to(&mut report);
                if let Some(restore) = report.restore.filter(&holds) {
                    return restore;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let waited = tokio::time::timeout(TEST_TIMEOUT, wait).await;
        waited.expect("it comes so far")
    }

    /// Waits until the first file is partly downloaded.
    async fn comes(&self) {
        self.until(|report| report.state == RestoreState::Downloading && report.bytes > 0)
            .await;
    }

    async fn ended(&self) -> RestoreState {
        let ends = |state: &RestoreState| {
            matches!(
                state,
                RestoreState::Staged { .. } | RestoreState::Failed { .. }
            )
        };
        self.until(|report| ends(&report.state)).await.state
    }

    fn downloads(&self) -> usize {
        let inside = self.server.inside();
        let gets = inside.acts.iter().filter(|act| **act == s3::Act::Get);
        gets.count()
    }
}

/// An RDB file with one key, whose value is a string of a few megabytes.
fn rdb(key: &str) -> Bytes {
    let length = u32::try_from(PIECES << 20).expect("it is short");
    let mut text = b"REDIS0009\xfe\x00".to_vec();
    text.extend([0, u8::try_from(key.len()).expect("it is short")]);
    text.extend(key.as_bytes());
    text.push(0x80);
    text.extend(length.to_be_bytes());
    text.resize(text.len() + (PIECES << 20), b'x');
    // The end-of-file marker, and a zero checksum, which means no checksum.
    text.push(0xff);
    text.extend([0; 8]);
    text.into()
}

#[tokio::test]
async fn an_updated_secret_does_not_restart_a_download() {
    let node = Downloader::start().await;
    node.hand_over("1", s3::ACCESS_KEY);
    node.order(&["a"], "1");
    node.comes().await;
    node.hand_over("2", s3::ACCESS_KEY);
    node.order(&["a"], "2");
    let staged = RestoreState::Staged {
        keys: 1,
        expiring: 0,
        elsewhere: 0,
    };
    assert_eq!(node.ended().await, staged);
    assert_eq!(node.downloads(), 1);
}

/// Tests that each file is requested with the newest credentials. The server rejects the second
/// access key, which shows that the sidecar has used it.
#[tokio::test]
async fn each_file_is_asked_for_with_the_keys_that_were_handed_over_last() {
    let node = Downloader::start().await;
    node.hand_over("1", s3::ACCESS_KEY);
    node.order(&["a", "b"], "1");
    node.comes().await;
    node.hand_over("2", "nobody");
    let state = node.ended().await;
    let refused = matches!(&state, RestoreState::Failed { reason, .. } if reason == "Forbidden");
    assert!(refused, "{state:?}");
}

/// Tests that a download that has not begun waits for the credentials in the operator's newest
/// request, not for older ones.
#[tokio::test]
async fn keys_that_are_replaced_before_anything_came_are_not_waited_for() {
    let node = Downloader::start().await;
    node.order(&["a"], "1");
    node.until(|report| {
        matches!(&report.state, RestoreState::Waiting { reason, .. } if reason == "CredentialsMissing")
    })
    .await;
    node.hand_over("2", s3::ACCESS_KEY);
    node.order(&["a"], "2");
    let state = node.ended().await;
    assert!(
        matches!(state, RestoreState::Staged { keys: 1, .. }),
        "{state:?}"
    );
}
