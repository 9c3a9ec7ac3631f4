//! Tests the backup options of the spec: encryption, backups from a file that the store has saved,
//! and deletion.

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_e2e::{Load, holds, wait_for};
use serde_json::{Value, json};

use super::{Fixture, NAMESPACE, stores, text, whole};

/// The time limit for all files of a deleted backup to disappear from the bucket.
const DELETION_TIMEOUT: Duration = Duration::from_mins(1);

fn wait_gone(fixture: &Fixture, backup: &Value) -> Result<()> {
    let directory = text(backup, "/status/directory");
    ensure!(!directory.is_empty(), "{backup}");
    wait_for("nothing to be left of it", DELETION_TIMEOUT, || {
        let left = fixture.storage().keys(directory)?;
        Ok(holds(left.is_empty(), format!("{left:?}")))
    })
}

#[test]
fn backups_are_sealed_and_go_when_the_spec_says_so() -> Result<()> {
    let fixture = Fixture::get()?;
    let keys = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "backup-keys"},
        "stringData": {"2026": "32 bytes that nobody else knows."},
    });
    fixture.cluster.apply(NAMESPACE, &keys.to_string())?;
    let login = [
        "--from-literal=username=ann",
        "--from-literal=password=p@ss",
    ];
    fixture.kubectl(&[&["create", "secret", "generic", "proxy-login"], &login[..]].concat())?;
    // Use the S3 server as the HTTP proxy too, which works because it answers requests for any
    // host. Nothing listens at the configured endpoint, so the backup can succeed only through the
    // proxy.
    let mut stores = stores();
    stores[0]["s3"]["endpoint"] = "http://127.0.0.1:8333".into();
    stores[0]["proxy"] = json!({"url": super::ENDPOINT, "credentialsSecret": "proxy-login"});
    let mut backup = json!({
        "stores": stores,
        "source": "File",
        "encryption": {"keySecret": "backup-keys", "keyId": "2026"},
        "retention": {"count": 1},
    });
    let ring = fixture.ring("ring", &json!({"backup": &backup}))?;
    fixture.fill(&ring, "sealed")?;
    let before = whole(&ring)?;
    let first = fixture.backup("sealed")?;
    let manifest = format!("{}manifest.json", text(&first, "/status/directory"));
    let manifest = fixture.storage().read(&manifest)?;
    let manifest: Value = serde_json::from_str(&manifest)?;
    let key = manifest.pointer("/snapshots/0/encryption/keyId");
    ensure!(key == Some(&json!("2026")), "{manifest}");

    fixture.fill(&ring, "later")?;
    ensure!(whole(&ring)? != before, "the ring has changed");
    fixture.restore("unsealed", &json!({"backup": "sealed"}))?;
    ring.wait_ready()?;
    ensure!(whole(&ring)? == before, "the ring has what was sealed");

    // The retention keeps only one backup, so the next backup replaces the first.
    let object = json!({
        "apiVersion": "dynomite.io/v1alpha1",
        "kind": "DynomiteBackup",
        "metadata": {"name": "sealed-next"},
        "spec": {"cluster": "ring", "deletionPolicy": "Delete"},
    });
    fixture.cluster.apply(NAMESPACE, &object.to_string())?;
    let next = fixture.completed("dynb", "sealed-next")?;
    wait_gone(fixture, &first)?;

    // Check that a backup leaves no files in the bucket when it is cancelled, or when its resource
    // is deleted.
    let target = &ring.rack_targets()?[0];
    // Add data, because otherwise even a bandwidth-limited backup could finish between two polls.
    Load::start_program("dynomite-history", &["bulk", target, "4"])?.output()?;
    backup["bandwidthLimit"] = "64Ki".into();
    fixture.ring("ring", &json!({"backup": backup}))?;
    let mut object = object;
    object["metadata"]["name"] = "cancelled".into();
    fixture.cluster.apply(NAMESPACE, &object.to_string())?;
    let cancelled = wait_for("the backup to be taken", DELETION_TIMEOUT, || {
        let args = ["-n", NAMESPACE, "get", "dynb", "cancelled"];
        let backup = fixture.cluster.json(&args)?;
        Ok(if text(&backup, "/status/phase") == "Running" {
            Ok(backup)
        } else {
            Err(backup["status"].to_string())
        })
    })?;
    let limit = format!("--timeout={}s", DELETION_TIMEOUT.as_secs());
    fixture.kubectl(&["delete", "dynb", "cancelled", "sealed-next", &limit])?;
    wait_gone(fixture, &cancelled)?;
    wait_gone(fixture, &next)
}
