//! Tests that the client works with the kinds of buckets and networks that users have. Every
//! address here is a listener that the test starts.

mod network;
mod service;

use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{BackupPlace, Provider, StoreCredentials};
use dynomite_bucket::{Bucket, BucketError, FailureReason, PodIdentity, RetryPolicy};
use dynomite_rig::s3::{self, Act, BUCKET, Fault, S3};
use service::{DENIED, Habit, start};

const QUICK: RetryPolicy = RetryPolicy {
    retries: 2,
    max_backoff: Duration::from_millis(5),
    retry_timeout: Duration::from_mins(1),
    read_timeout: Duration::from_mins(1),
};

#[derive(Clone, Copy, Debug)]
enum Cloud {
    Amazon,
    Google,
    Azure,
}

const CLOUDS: [Cloud; 3] = [Cloud::Amazon, Cloud::Google, Cloud::Azure];

/// A backup store as a user configures it.
struct Store {
    place: BackupPlace,
    secret: StoreCredentials,
    identity: PodIdentity,
}

impl Store {
    fn at(cloud: Cloud, endpoint: &str) -> Self {
        let (bucket, endpoint) = (BUCKET.to_owned(), Some(endpoint.into()));
        let provider = match cloud {
            Cloud::Amazon => Provider::S3 {
                bucket,
                region: None,
                endpoint,
                path_style: true,
                identity: None,
            },
            Cloud::Google => Provider::Google { bucket, endpoint },
            Cloud::Azure => Provider::Azure {
                account: "account".to_owned(),
                container: bucket,
                endpoint,
            },
        };
        let secret = s3::credentials();
        let place = BackupPlace {
            store: "main".to_owned(),
            provider,
            prefix: String::new(),
            credentials: secret.id.clone(),
            proxy: None,
        };
        let identity = PodIdentity::default();
        Self {
            place,
            secret,
            identity,
        }
        .with("AZURE_STORAGE_KEY", "Y2FuYXJ5")
    }

    fn of(cloud: Cloud, server: &S3) -> Self {
        Self::at(cloud, &format!("http://{}", server.address))
    }

    fn with(mut self, entry: &str, value: &str) -> Self {
        self.secret
            .entries
            .insert(entry.to_owned(), value.to_owned());
        self
    }

    fn open(&self) -> Bucket {
        Bucket::open_as(&self.place, Some(&self.secret), QUICK, &self.identity).expect("opens")
    }

    async fn write(&self) -> Result<(), BucketError> {
        self.open().put("ring/x", Bytes::from_static(b"x")).await
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T, BucketError>, reason: FailureReason, words: &str) {
    let error = result.map(drop).expect_err(words);
    let text = error.for_status();
    assert_eq!(error.reason, reason, "{text}");
    assert!(text.contains(words) && !text.contains("canary"), "{text}");
    assert_eq!(
        text.contains("is tried again"),
        reason.is_passing(),
        "{text}"
    );
}

fn lay(server: &S3, keys: &[&str]) -> Vec<String> {
    let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
    let objects = keys
        .iter()
        .map(|key| (key.clone(), Bytes::from_static(b"x")));
    server.inside().objects.extend(objects);
    keys
}

#[tokio::test]
async fn buckets_that_want_checksums_or_equal_parts_take_a_backup() {
    let content = vec![7; 11 << 20];
    for habit in [Habit::WantsChecksums, Habit::EqualParts] {
        let server = start(habit).await;
        let store = Store::of(Cloud::Amazon, &server);
        let mut upload = store.open().upload("large", 0).await.expect("begins");
        upload.push(&content).await.expect("goes up");
        upload.complete().await.expect("is whole");
        assert!(server.inside().objects["large"] == content);
        assert_eq!(store.write().await, Ok(()));
    }
}

#[tokio::test]
async fn locked_objects_are_named_and_do_not_stop_other_deletions() {
    let (locked, unclear) = (FailureReason::ObjectLocked, FailureReason::Forbidden);
    for (cloud, refusal, reason) in [
        (Cloud::Amazon, DENIED, unclear),
        (
            Cloud::Amazon,
            (403, "AccessDenied", "protected by object lock"),
            locked,
        ),
        (
            Cloud::Amazon,
            (400, "InvalidRequest", "WORM protected"),
            locked,
        ),
        (Cloud::Google, (403, "RetentionPolicyNotMet", ""), locked),
        (Cloud::Azure, (409, "", "the blob is immutable"), locked),
        (Cloud::Azure, DENIED, unclear),
    ] {
        let server = start(Habit::Locks(refusal)).await;
        let keys = lay(&server, &["ring/held", "ring/free", "ring/held-too"]);
        let bucket = Store::of(cloud, &server).open();
        let expired = bucket.expire(&keys).await.expect("goes on");
        assert_eq!(
            expired.locked,
            ["ring/held", "ring/held-too"],
            "{refusal:?}"
        );
        assert!(!expired.versions_kept);
        assert_fails(
            bucket.delete("ring/held").await,
            reason,
            "until the lock expires",
        );
    }
    let server = start(Habit::Refuses((403, "InvalidAccessKeyId", ""))).await;
    let bucket = Store::of(Cloud::Amazon, &server).open();
    assert_fails(
        bucket.expire(&["x".to_owned()]).await,
        unclear,
        "credentials are right",
    );
}

#[tokio::test]
async fn a_repeated_write_to_a_write_once_bucket_succeeds_with_the_same_content_only() {
    let server = start(Habit::Locks((403, "RetentionPolicyNotMet", ""))).await;
    lay(&server, &["held"]);
    let bucket = Store::of(Cloud::Google, &server).open();
    assert_eq!(bucket.put("held", "x".into()).await, Ok(()));
    assert_fails(
        bucket.put("held", "y".into()).await,
        FailureReason::ObjectLocked,
        "cannot write",
    );
}

#[tokio::test]
async fn kept_versions_are_noticed_in_every_cloud() {
    for cloud in CLOUDS {
        for (habit, kept) in [(Habit::Versions, true), (Habit::Plain, false)] {
            let server = start(habit).await;
            let keys = lay(&server, &["ring/x"]);
            let expired = Store::of(cloud, &server).open().expire(&keys).await;
            assert_eq!(expired.expect("deletes").versions_kept, kept, "{cloud:?}");
        }
    }
}

#[tokio::test]
async fn a_wrong_region_is_final_and_the_right_one_is_named() {
    for status in [301, 400] {
        let mut store = Store::of(Cloud::Amazon, &start(Habit::InEurope(status)).await);
        let (bucket, words) = (store.open(), "in region eu-central-1, not in us-east-1");
        assert_fails(store.write().await, FailureReason::WrongRegion, words);
        assert_fails(bucket.head("x").await, FailureReason::WrongRegion, words);
        assert_fails(
            bucket.list("", None, 1).await,
            FailureReason::WrongRegion,
            words,
        );
        assert_fails(
            bucket.upload("x", 0).await,
            FailureReason::WrongRegion,
            words,
        );
        store.identity = PodIdentity::from([("AWS_REGION", "eu-central-1".to_owned())]);
        assert_eq!(store.write().await, Ok(()));
    }
    assert!(!FailureReason::WrongRegion.is_passing());
}

#[tokio::test]
async fn a_403_for_a_missing_object_does_not_blame_the_credentials() {
    for cloud in [Cloud::Amazon, Cloud::Google] {
        let bucket = Store::of(cloud, &start(Habit::HidesMissing { lists: false }).await).open();
        let words = "does not exist, or reading it is denied";
        assert_fails(
            bucket.get("ring/none", 9).await,
            FailureReason::Forbidden,
            words,
        );
        assert_fails(
            bucket.head("ring/none").await,
            FailureReason::Forbidden,
            words,
        );
        assert_fails(
            bucket.download("ring/none").await,
            FailureReason::Forbidden,
            words,
        );

        let server = start(Habit::HidesMissing { lists: true }).await;
        let bucket = Store::of(cloud, &server).open();
        lay(&server, &["ring/x"]);
        assert_eq!(bucket.get("ring/none", 9).await, Ok(None));
        assert_eq!(bucket.head("ring/none").await, Ok(None));
        server.fails(Act::Get, Fault::Refused("AccessDenied"), 1);
        assert_fails(
            bucket.get("ring/x", 9).await,
            FailureReason::Forbidden,
            "the object exists",
        );
    }
}

#[tokio::test]
async fn every_refusal_names_its_cause_and_whether_it_is_tried_again() {
    for (refusal, reason, words) in [
        (
            (400, "AuthorizationHeaderMalformed", "region is home"),
            FailureReason::WrongRegion,
            "home",
        ),
        (
            (301, "PermanentRedirect", ""),
            FailureReason::WrongRegion,
            "region",
        ),
        ((503, "SlowDown", ""), FailureReason::Unavailable, "rate"),
        ((503, "ServerBusy", ""), FailureReason::Unavailable, "rate"),
        (
            (429, "TooManyRequests", ""),
            FailureReason::Unavailable,
            "rate",
        ),
        (
            (400, "RequestTimeout", ""),
            FailureReason::Unavailable,
            "Timeout",
        ),
        (
            (403, "RequestTimeTooSkewed", ""),
            FailureReason::Unavailable,
            "clock",
        ),
        (
            (403, "QuotaExceeded", ""),
            FailureReason::Full,
            "free up space",
        ),
        (
            (403, "InvalidObjectState", ""),
            FailureReason::ObjectArchived,
            "tier",
        ),
        (
            (409, "BlobArchived", ""),
            FailureReason::ObjectArchived,
            "tier",
        ),
        (
            (400, "KMS.DisabledException", ""),
            FailureReason::RequestRejected,
            "KMS",
        ),
        (
            (501, "NotImplemented", ""),
            FailureReason::RequestRejected,
            "endpoint",
        ),
    ] {
        let server = start(Habit::Refuses(refusal)).await;
        for cloud in CLOUDS {
            assert_fails(
                Store::of(cloud, &server).open().get("x", 9).await,
                reason,
                words,
            );
        }
    }
}
