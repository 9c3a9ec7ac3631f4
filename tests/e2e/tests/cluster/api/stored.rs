//! Tests that Argo CD would see no difference between a stored object and its manifest.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::server::Server;
use super::{fields, merged, valid};

/// Imitates Argo CD's diff, which applies the manifest to the stored resource as a merge patch, and
/// compares the result with the stored resource. A merge patch replaces a list as a whole. So the
/// API server may add defaults to a map, but must leave each list exactly as it is in the manifest.
#[test]
fn a_stored_ring_with_a_backup_does_not_differ_from_its_manifest() -> Result<()> {
    let server = Server::new("e2e-api-stored")?;
    let sparse = json!({"spec": {
        "store": {"settings": {"hz": 50}},
        "remoteDatacenters": [{"name": "dc2", "acceptMissedWrites": true, "seeds": ["node.example:8101:a:dc2:1"]}],
        "backup": {
            "retention": {"age": "30 days"},
            "schedules": [{"name": "nightly", "cron": "@daily"}],
            "stores": [
                {"name": "s3", "s3": {"bucket": "abc", "identity": {"roleArn": "role"}}},
                {"name": "google", "google": {"bucket": "abc"}, "proxy": {"url": "proxy.example"}},
                {"name": "azure", "azure": {"account": "abc", "container": "abc"}},
                {"name": "local", "local": {"claimName": "abc"}},
            ],
        },
    }});
    let unchanged = |manifest: &Value, stored: &Value| {
        let synced = merged(stored.clone(), manifest);
        ensure!(
            synced == *stored,
            "{manifest} is stored as {}",
            stored["spec"]
        );
        Ok(())
    };
    let sparse = merged(valid(), &sparse);
    unchanged(&sparse, &server.create(&sparse)??)?;
    for full in fields::examples()?.iter().flatten() {
        unchanged(full, &server.try_create(full)??)?;
    }
    Ok(())
}
