//! Tests that the operator repairs or reports everyday user mistakes on a serving ring, without
//! raising a false alarm.

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_e2e::{Load, Namespace, TestCluster, TestRing, data, holds, prepare, wait_for};
use serde_json::json;

const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
const RACKS: [&str; 2] = ["dc1-a", "dc1-b"];
const PODS: [&str; 2] = ["ring-dc1-a-0", "ring-dc1-b-0"];
const KEYS: &str = "200";

/// Runs a test on a small ring that holds keys.
fn with_ring(
    name: &str,
    test: impl Fn(&TestCluster, &Namespace, &TestRing<'_>) -> Result<()>,
) -> Result<()> {
    let (cluster, namespace) = prepare(name)?;
    let ring = TestRing::small(&cluster, &namespace, "ring", &RACKS, "Volume")?;
    ring.wait_settled(PODS.len(), WAIT_TIMEOUT)?;
    Load::run(&["fill", "--target", &ring.rack_targets()?[0], "--keys", KEYS])?;
    test(&cluster, &namespace, &ring).map_err(|error| error.context(ring.describe()))
}

/// Checks that the ring is fully healthy, has all its keys, and has had no Event with one of these
/// reasons.
fn is_whole_without(ring: &TestRing<'_>, alarms: &[&str]) -> Result<()> {
    ring.wait_settled(PODS.len(), WAIT_TIMEOUT)?;
    for pod in PODS {
        ensure!(
            ring.redis_cli(pod, &["DBSIZE"])? == KEYS,
            "{pod} lacks keys"
        );
    }
    for alarm in alarms {
        let told = ring.events(alarm)?;
        ensure!(told.is_empty(), "{alarm}: {told:?}");
    }
    Ok(())
}

#[test]
fn a_ring_that_loses_its_resource_or_certificates_alarms_nobody() -> Result<()> {
    with_ring("e2e-calm-objects", |cluster, namespace, ring| {
        let alarms = ["Stalled", "Unavailable", "NodeLost"];
        let pods = ring.pod_uids()?;
        namespace.kubectl(&[
            "delete",
            "dyn",
            "ring",
            "--cascade=orphan",
            "--timeout=120s",
        ])?;
        TestRing::small(cluster, namespace, "ring", &RACKS, "Volume")?;
        is_whole_without(ring, &alarms)?;
        // Put a field into the status with kubectl. kubectl then owns that field, so the operator's
        // server-side apply cannot remove it.
        let edit = r#"--patch={"status":{"refresh":{"last":"2026-01-01T00:00:00Z"}}}"#;
        namespace.kubectl(&[
            "patch",
            "dyn/ring",
            "--subresource=status",
            "--type=merge",
            edit,
        ])?;
        let secrets = ["ring-ca", "ring-node-tls", "ring-admin-tls"];
        namespace.kubectl(&[&["delete", "secret"], &secrets[..]].concat())?;
        for name in secrets {
            wait_for("the Secrets to be made again", WAIT_TIMEOUT, || {
                ring.secret(name).map(Ok)
            })?;
        }
        wait_for(
            "the foreign field to leave the status",
            WAIT_TIMEOUT,
            || {
                let left = ring.get()?["status"]["refresh"].take();
                Ok(holds(left.is_null(), left))
            },
        )?;
        is_whole_without(ring, &alarms)?;
        ensure!(ring.pod_uids()? == pods, "a pod was replaced");
        Ok(())
    })
}

#[test]
fn a_person_is_asked_only_when_all_volumes_are_empty() -> Result<()> {
    with_ring("e2e-calm-volumes", |cluster, namespace, ring| {
        let pods = ring.pod_uids()?;
        for pod in PODS {
            namespace.kubectl(&["delete", "pod", pod])?;
        }
        ring.wait_replaced(&pods, WAIT_TIMEOUT)?;
        is_whole_without(ring, &["Stalled"])?;

        println!("the claims are pruned");
        let pods = ring.pod_uids()?;
        namespace.kubectl(&["delete", "pvc", "--all", "--wait=false"])?;
        ring.wait_replaced(&pods, WAIT_TIMEOUT)?;
        is_whole_without(ring, &["Stalled"])?;

        println!("only the token record is left, as in a copied namespace");
        namespace.kubectl(&["delete", "dyn", "ring", "--timeout=120s"])?;
        namespace.kubectl(&["delete", "pvc", "--all", "--timeout=120s"])?;
        TestRing::small(cluster, namespace, "ring", &RACKS, "Volume")?;
        ring.wait_status(&["every volume that was found is empty"], WAIT_TIMEOUT)
    })
}

#[test]
fn wrong_seeds_and_schedules_are_named_and_no_write_is_doubled() -> Result<()> {
    with_ring("e2e-calm-slips", |_, namespace, ring| {
        let domain = format!("ring-nodes.{}.svc.cluster.local", namespace.name);
        let remote = |name, pod| json!({"name": name, "acceptMissedWrites": true, "seeds": [format!("{pod}.{domain}:8101:r:{name}:7")]});
        let remotes = [remote("dc2", PODS[1]), remote("dc3", "nobody")];
        ring.patch(&json!({"spec": {"remoteDatacenters": remotes}}))?;
        let words = [
            "RemoteUnreached",
            "a node of datacenter dc1 answers there",
            "nobody.",
        ];
        ring.wait_status(&words, WAIT_TIMEOUT)?;
        let incr = ["redis-cli", "-p", "8102", "-r", "3", "INCR", "n"];
        let drawn =
            namespace.kubectl(&[&["exec", PODS[0], "-c", "store", "--"], &incr[..]].concat())?;
        ensure!(drawn.split_whitespace().eq(["1", "2", "3"]), "{drawn}");
        // Wait until the racks are in sync, because at DC_ONE a write is acknowledged before the
        // other rack has it.
        data::in_sync(ring)?;
        ensure!(ring.redis_cli(PODS[1], &["GET", "n"])? == "3");

        let s3 = json!({"bucket": "backups", "endpoint": "http://127.0.0.1:9"});
        for (cron, zone, named) in [
            ("0 2 31 2 *", "UTC", "never comes"),
            ("61 2 * * *", "UTC", "the minute is"),
            ("0 2 1 1 *", "Atlantis", "time zone"),
        ] {
            ring.patch(&json!({"spec": {"backup": {
                "stores": [{"name": "s3", "s3": s3, "credentialsSecret": "keys"}],
                "schedules": [{"name": "nightly", "cron": cron, "timeZone": zone}],
            }}}))?;
            ring.wait_status(&[named, "Secret keys does not exist"], WAIT_TIMEOUT)?;
        }
        Ok(())
    })
}
