//! Tests that a Redis module can be added to a serving ring, and removed again. Only the Valkey 9
//! image contains the test module.

use std::time::Duration;

use anyhow::Result;
use dynomite_e2e::{TestRing, prepare};
use serde_json::{Value, json};

use crate::order::{manifest, under_load, wait_whole};

const WAIT_TIMEOUT: Duration = Duration::from_mins(3);

#[test]
fn a_module_comes_with_a_roll_and_stays_while_a_key_needs_it() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-modules")?;
    let mut manifest = manifest(&["a", "b", "c"], "DC_QUORUM", "One");
    manifest["spec"]["store"]["image"] = json!("localhost/valkey:dev");
    let ring = TestRing::manifest(&cluster, &namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    wait_whole(&cluster, &ring, 3)?;
    let name = |modules: Value| ring.patch(&json!({"spec": {"store": {"modules": modules}}}));
    let ask = |words: &[&str]| {
        let client = [
            "exec",
            "ring-b-0",
            "-c",
            "store",
            "--",
            "redis-cli",
            "-p",
            "8102",
        ];
        namespace
            .kubectl(&[&client, words].concat())
            .map(|it| it.trim().to_owned())
    };

    let plain = ring.pod_uids()?;
    name(json!([{"name": "JSON"}]))?;
    ring.wait_status(&["ModuleRefused", "loads no module JSON"], WAIT_TIMEOUT)?;
    let mut nodes = ring.pod_uids()?;
    nodes.retain(|name, _| !name.contains("image-check"));
    assert_eq!(nodes, plain);
    under_load(&ring, "add", || {
        name(json!([{"name": "JSON", "path": "/opt/test-module.so"}]))?;
        ring.wait_replaced(&plain, WAIT_TIMEOUT)?;
        wait_whole(&cluster, &ring, 3)
    })?;
    assert_eq!(ask(&["JSON.SET", "document", "$", "kept"])?, "OK");

    let with_module = ring.pod_uids()?;
    name(json!([]))?;
    ring.wait_status(&["ModuleKept", "keys need it"], WAIT_TIMEOUT)?;
    assert_eq!(ring.pod_uids()?, with_module);
    assert_eq!(ask(&["JSON.GET", "document"])?, "kept");
    under_load(&ring, "remove", || {
        assert_eq!(ask(&["DEL", "document"])?, "1");
        ring.wait_replaced(&with_module, WAIT_TIMEOUT)?;
        wait_whole(&cluster, &ring, 3)
    })?;
    assert!(ask(&["JSON.GET", "document"])?.contains("unknown command"));
    assert!(ring.restarts()?.values().all(|it| *it == 0));
    Ok(())
}
