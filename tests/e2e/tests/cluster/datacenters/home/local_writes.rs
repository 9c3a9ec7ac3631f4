//! Tests local writes, in which the follower region acknowledges writes without waiting for the
//! home. Both regions write the same keys.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::{Load, power, wait_for};
use serde_json::json;

use super::{
    Partition, Region, Regions, WAIT_TIMEOUT, WRITE_STALL_THRESHOLD, tokens, with_regions,
};

#[test]
fn local_writes_outlast_disasters() -> Result<()> {
    with_regions("e2e-local", tokens(), |regions| {
        regions.switch_local_writes(true)?;
        regions.overflow_while_writing().context("overflow")?;
        regions
            .cut_power_in_partition()
            .context("power cut in a partition")?;
        regions
            .cut_power_while_delivering()
            .context("power cut with a link")?;
        regions.promote_with_pending_writes().context("promotion")
    })
}

fn expect(region: &Region<'_>, request: &str, wanted: &str) -> Result<()> {
    let answer = region.cli(&request.split(' ').collect::<Vec<_>>())?;
    ensure!(
        answer == wanted,
        "{request} answered {answer:?}, and not {wanted:?}"
    );
    Ok(())
}

impl Regions<'_> {
    /// Switches local writes on and off under load, with a partition and killed leaders in between.
    pub(crate) fn write_locally(&mut self) -> Result<()> {
        let (began, pods) = (Instant::now(), self.far.ring.pod_uids()?);
        let loads = self.share("local-partition")?;
        self.switch_local_writes(true)?;
        let partition = Partition::begin()?;
        self.write_conflicts()?;
        self.wait_overdue()?;
        let refusal = self.far.cli(&["SET", "lock", "1", "NX"])?;
        ensure!(
            refusal.contains("dc1"),
            "the error does not name the home: {refusal}"
        );
        for client in self.count(loads)? {
            let is_whole = client
                .keys
                .values()
                .all(|(acknowledged, sent)| acknowledged == sent);
            ensure!(
                is_whole && client.pause < WRITE_STALL_THRESHOLD,
                "{client:?}"
            );
        }

        let loads = self.share("local-killed")?;
        drop(partition);
        self.kill_leaders()?;
        self.wait_in_sync()?;
        self.switch_local_writes(false)?;
        self.count(loads)?;
        self.check_delivery()?;
        expect(&self.near, "MGET near-wins deleted far-wins", "near\n\nfar")?;
        expect(&self.near, "HMGET fields near far", "1\n2")?;
        ensure!(pods == self.far.ring.pod_uids()?, "a pod was replaced");
        eprintln!("local writes took {:.0?}", began.elapsed());
        Ok(())
    }

    fn write_conflicts(&self) -> Result<()> {
        expect(&self.far, "MSET near-wins far deleted far", "OK")?;
        expect(
            &self.near,
            "MSET near-wins near far-wins near deleted near",
            "OK",
        )?;
        expect(&self.near, "DEL deleted", "1")?;
        expect(&self.far, "SET far-wins far", "OK")?;
        expect(&self.near, "HSET fields near 1", "1")?;
        expect(&self.far, "HSET fields far 2", "1")?;
        expect(&self.far, "GET near-wins", "far")
    }

    fn overflow_while_writing(&mut self) -> Result<()> {
        let loads = self.share("overflow")?;
        self.overflow()?;
        self.count(loads)?;
        self.check_delivery()
    }

    /// Simulates a power cut during a network partition. The clients are stopped first, because a
    /// power cut may lose the writes that the home accepted in the last second.
    fn cut_power_in_partition(&mut self) -> Result<()> {
        let partition = Partition::begin()?;
        let loads = self.share("power-apart")?;
        self.wait_overdue()?;
        self.count(loads)?;
        self.cut_power()?;
        self.far.wait_journals("the journals to load", |it| {
            it["pending"].as_u64() > Some(0)
        })?;
        drop(partition);
        self.check_delivery()
    }

    /// Simulates a power cut while the follower region delivers its locally acknowledged writes to
    /// the home. The home's stores lose the last of those writes, but the follower still has them
    /// in its on-disk journals.
    fn cut_power_while_delivering(&mut self) -> Result<()> {
        let load = self.far.start_sharing("power-linked")?;
        self.cut_power()?;
        self.count([load])?;
        self.check_delivery()
    }

    fn promote_with_pending_writes(&mut self) -> Result<()> {
        let partition = Partition::begin()?;
        let [given_up, kept] = self.share("promotion")?;
        self.wait_overdue()?;
        self.far.plugin("promote --force --yes --timeout 1m")?;
        given_up.end()?;
        drop(partition);
        self.near
            .wait_home("the old home to follow", |home| home["role"] == "Following")?;
        self.count([kept])?;
        self.check_delivery()?;
        self.near
            .wait_journals("the old home to write locally", |it| it["isOn"] == true)
    }

    fn switch_local_writes(&self, is_on: bool) -> Result<()> {
        for region in self.both() {
            region
                .ring
                .patch(&json!({"spec": {"home": {"localWrites": is_on}}}))?;
        }
        self.far
            .wait_journals("the engines to switch", |it| it["isOn"] == is_on)
    }

    fn share(&self, stage: &str) -> Result<[Load; 2]> {
        Ok([
            self.near.start_sharing(stage)?,
            self.far.start_sharing(stage)?,
        ])
    }

    fn wait_overdue(&self) -> Result<()> {
        self.far.ring.wait_status(
            &[
                "LocalWritesPending",
                "local writes still work",
                "EveryTokenServed",
            ],
            WAIT_TIMEOUT,
        )
    }

    fn cut_power(&self) -> Result<()> {
        let mut pods = BTreeMap::new();
        for region in self.both() {
            for (pod, uid) in region.ring.pod_uids()? {
                pods.insert(format!("{}/{pod}", region.namespace.name), uid);
            }
        }
        power::cut(&pods).map(drop)
    }

    /// Waits until the home has all writes that the follower region acknowledged locally. The check
    /// is retried, because delivered writes can become pending again. That happens when a follower
    /// node copies its data from a home that has lost those writes.
    fn check_delivery(&self) -> Result<()> {
        self.far
            .wait_journals("the delivery", |it| it["pending"] == 0)?;
        wait_for("equal regions with every INCR", WAIT_TIMEOUT, || {
            self.check().map(Ok)
        })?;
        self.wait_in_sync()
    }
}
