//! Runs the benchmarks that need a Kubernetes cluster. `cargo xtask bench` starts the cluster, and
//! loads the images.

pub mod idle;
pub mod rings;
mod roll;
pub mod warm_up;

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_e2e::Load;
use serde_json::{Value, json};

/// The timeout for filling a ring with data, or for copying that data.
const COPY_TIMEOUT: Duration = Duration::from_mins(5);
const VALUE_BYTES: u64 = 10 * 1024;

/// A ring at `DC_QUORUM`, with a rack in each of three zones.
fn three_zones(nodes_per_rack: u32, store: &Value) -> Value {
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "nodesPerRack": nodes_per_rack,
            "racks": (["a", "b", "c"].map(|zone| json!({"name": zone, "zone": format!("zone-{zone}")}))),
            "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"},
            "store": store,
        },
    })
}

/// Writes `mebibytes` of data to `target`, and returns the number of keys.
fn fill(target: &str, mebibytes: u64) -> Result<String> {
    let [keys, bytes] = [(mebibytes << 20) / VALUE_BYTES, VALUE_BYTES].map(|it| it.to_string());
    let tally = Load::run(&[
        "fill", "--target", target, "--keys", &keys, "--bytes", &bytes,
    ])?;
    ensure!(
        tally.acknowledged.to_string() == keys,
        "{target}: {tally:?}"
    );
    Ok(keys)
}
