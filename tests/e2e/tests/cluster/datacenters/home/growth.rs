//! Tests that rings in two linked datacenters can grow, lose their home datacenter and rebuild it,
//! with the commands of the manual.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Regions, WAIT_TIMEOUT, with_regions};
use crate::plugin::programs::Plugin;

#[test]
fn linked_rings_grow_and_rebuild_their_home_in_long_runs() -> Result<()> {
    if test_tier::only_long().is_none() {
        return Ok(());
    }
    with_regions("e2e-growth", 1, |regions| {
        let manifest = regions.near.ring.get()?;
        grow(regions)?;
        let warnings = [regions.near.ring.warnings()?, regions.far.ring.warnings()?].concat();
        rebuild_home(regions, &manifest["spec"])?;
        ensure!(regions.near.cli(&["GET", "before:plain:7"])? == "value-7");
        ensure!(warnings.is_empty(), "planned steps warn: {warnings:#?}");
        Ok(())
    })
}

fn grow(regions: &Regions<'_>) -> Result<()> {
    let (near, far) = (&regions.near, &regions.far);
    let command = format!(
        "scale 2 --with {}/ring --yes --timeout 5m",
        far.namespace.name
    );

    // Send a multi-key command to the follower datacenter only. The command needs both keys on one
    // node, which a rescale could break. So the plugin must refuse the rescale until the user
    // allows it.
    ensure!(far.cli(&["MSETNX", "left", "1", "right", "2"])? == "1");
    let refusal = Plugin(&near.namespace.name).try_run(&command)?;
    let is_told = refusal.stderr.contains("datacenter dc2") && refusal.stderr.contains("allow");
    ensure!(!refusal.success && is_told, "{}", refusal.stderr);
    eprintln!("{}", refusal.stderr);
    ensure!(far.cli(&["SET", "still-linked", "1"])? == "OK");

    let told = Plugin(&near.namespace.name).try_run(&format!("{command} --allow-separate-keys"))?;
    eprintln!("{}{}", told.stderr, told.stdout);
    ensure!(told.success && !told.stderr.contains("is unreachable"));
    ensure!((near.size()?, far.size()?) == (2, 2));
    regions.wait_in_sync()?;
    regions.check()
}

/// Recreates the former home from `spec`, its spec from before the rescale and the failover.
fn rebuild_home(regions: &mut Regions<'_>, spec: &Value) -> Result<()> {
    let (near, far) = (&mut regions.near, &regions.far);
    near.namespace
        .kubectl(&["delete", "dyn", "ring", "--cascade=foreground"])?;
    let own = "--selector=app.kubernetes.io/instance=ring";
    near.namespace
        .kubectl(&["delete", "pvc,configmap,secret", own])?;
    far.ring.wait_status(
        &["HomeUnreachable", "dc1 is unreachable: see"],
        WAIT_TIMEOUT,
    )?;
    let refusal = far.cli(&["SET", "refused", "1"])?;
    ensure!(refusal.ends_with("was not executed"), "{refusal}");
    far.plugin("promote --force --yes --timeout 2m")?;

    near.create_again(spec)?;
    let home = &far.namespace.name;
    let command = format!("join --to ring --to-namespace {home} --yes --timeout 5m");
    let told = Plugin(&near.namespace.name).try_run(&command)?;
    eprintln!("{}{}", told.stderr, told.stdout);
    ensure!(told.success);
    regions.wait_in_sync()?;
    regions.check()
}
