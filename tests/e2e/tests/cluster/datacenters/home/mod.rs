//! Tests two linked regions that are 50 ms apart, one of which is the home. It covers joining,
//! faults, planned switchovers of the home, and a forced promotion.

mod growth;
mod local_writes;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::load::Counters;
use dynomite_e2e::{Load, Namespace, Operator, TestCluster, data, harm, order, wait_for};
use jiff::Timestamp;

use super::region::{Partition, Region, WAIT_TIMEOUT, tokens};

const WRITE_STALL_THRESHOLD: Duration = Duration::from_secs(2);
const LONG_RUN_WRITES: u64 = 1_000_000;
const UNDELIVERED: u64 = 137;

pub(crate) struct Regions<'a> {
    pub(crate) near: Region<'a>,
    pub(crate) far: Region<'a>,
    /// For each key, how many `INCR`s were acknowledged and how many were sent, over the whole test
    /// so far.
    counted: BTreeMap<String, (u64, u64)>,
}

#[test]
fn regions_with_a_home_lose_no_write_and_end_up_equal() -> Result<()> {
    with_regions("e2e", tokens(), |regions| {
        regions.survive_faults()?;
        regions.write_locally().context("local writes")?;
        regions.fail_over()?;
        regions.stage("new-home", |_| Ok(())).map(drop)
    })
}

/// Runs a test on two linked regions.
fn with_regions(prefix: &str, size: usize, test: fn(&mut Regions<'_>) -> Result<()>) -> Result<()> {
    with_regions_of(Operator::ensure, prefix, size, test)
}

/// Like [`with_regions`], but the rings are created by the operator that `install` installs.
pub(crate) fn with_regions_of(
    install: fn(&TestCluster) -> Result<Operator>,
    prefix: &str,
    size: usize,
    test: fn(&mut Regions<'_>) -> Result<()>,
) -> Result<()> {
    let cluster = TestCluster::from_env()?;
    install(&cluster)?;
    let (near, far) = (
        Namespace::create(&cluster, &format!("{prefix}-near"))?,
        Namespace::create(&cluster, &format!("{prefix}-far"))?,
    );
    let mut regions = Regions {
        near: Region::create(&cluster, &near, "dc1", 18441, size)?,
        far: Region::create(&cluster, &far, "dc2", 18442, size)?,
        counted: BTreeMap::new(),
    };
    let outcome = regions.join(&cluster).and_then(|()| test(&mut regions));
    outcome.inspect_err(|_| regions.both().into_iter().for_each(Region::print_state))
}

impl Regions<'_> {
    pub(crate) fn both(&self) -> [&Region<'_>; 2] {
        [&self.near, &self.far]
    }

    fn survive_faults(&mut self) -> Result<()> {
        let copies = [self.near.copies()?, self.far.copies()?];
        self.stage("partition", Self::partition)?;
        for client in self.stage("switchovers", Self::switch_over_and_back)? {
            ensure!(client.failures.is_empty(), "{:?}", client.failures);
            ensure!(
                client.pause < WRITE_STALL_THRESHOLD,
                "a pause of {:?}",
                client.pause
            );
        }
        ensure!(
            copies == [self.near.copies()?, self.far.copies()?],
            "a node has copied"
        );
        self.stage("killed-leaders", Self::kill_leaders)?;
        if test_tier::is_long() {
            self.stage("overflow", Self::overflow)?;
            for client in self.stage("rolls", Self::roll)? {
                ensure!(client.failures.is_empty(), "{:?}", client.failures);
            }
            self.stage("far-deleted", |it| delete_pods(&it.far))?;
            self.stage("home-deleted", |it| delete_pods(&it.near))?;
            while self.acknowledged() < LONG_RUN_WRITES {
                self.stage(&format!("mixed-{}", self.acknowledged()), |it| {
                    it.partition()?;
                    it.kill_leaders()
                })?;
            }
        }
        Ok(())
    }

    /// Injects a fault while a client increments counters in each region, and then checks all data.
    pub(crate) fn stage(
        &mut self,
        name: &str,
        fault: impl Fn(&Self) -> Result<()>,
    ) -> Result<Vec<Counters>> {
        let began = Instant::now();
        let loads = [
            self.near.start_counting(name)?,
            self.far.start_counting(name)?,
        ];
        fault(self)
            .and_then(|()| self.wait_in_sync())
            .context(name.to_owned())?;
        let clients = self.count(loads).context(name.to_owned())?;
        self.check().context(name.to_owned())?;
        let seen: Vec<_> = clients
            .iter()
            .map(|it| (it.pause, it.failures.len()))
            .collect();
        eprintln!(
            "{name} took {:.0?}; {} writes so far; pause and failures of each client: {seen:.2?}",
            began.elapsed(),
            self.acknowledged()
        );
        Ok(clients)
    }

    /// Stops the clients, and adds their `INCR`s to the expected counts.
    fn count(&mut self, loads: impl IntoIterator<Item = Load>) -> Result<Vec<Counters>> {
        let mut clients = Vec::new();
        for load in loads {
            let client: Counters = serde_json::from_slice(&load.end()?)?;
            ensure!(
                client
                    .keys
                    .values()
                    .any(|(acknowledged, _)| *acknowledged > 0),
                "no write succeeded: {:?}",
                client.failures
            );
            for (key, (acknowledged, sent)) in &client.keys {
                let sum = self.counted.entry(key.clone()).or_default();
                *sum = (sum.0 + acknowledged, sum.1 + sent);
            }
            clients.push(client);
        }
        Ok(clients)
    }

    fn acknowledged(&self) -> u64 {
        self.counted
            .values()
            .map(|(acknowledged, _)| acknowledged)
            .sum()
    }

    fn wait_in_sync(&self) -> Result<()> {
        self.both().into_iter().try_for_each(Region::wait_in_sync)
    }

    fn check(&self) -> Result<()> {
        wait_for("equal digests", WAIT_TIMEOUT, || {
            let (near, far) = (
                data::in_sync(&self.near.ring)?,
                data::in_sync(&self.far.ring)?,
            );
            Ok((near == far)
                .then_some(())
                .ok_or(format!("{near:?} and {far:?}")))
        })?;
        let stored = self.far.counters()?;
        for (key, &(acknowledged, sent)) in &self.counted {
            let value = stored.get(key).copied().unwrap_or(0);
            ensure!(
                (acknowledged..=sent).contains(&value),
                "{key} is {value} after {acknowledged} acknowledged of {sent} INCRs"
            );
        }
        Ok(())
    }

    fn join(&self, cluster: &TestCluster) -> Result<()> {
        for region in self.both() {
            region.ring.wait_settled(3 * region.size()?, WAIT_TIMEOUT)?;
        }
        data::fill(cluster, &self.near.ring, "ring-a-0", "before", 200)?;
        let data = data::in_sync(&self.near.ring)?;
        let pods = [self.near.ring.pod_uids()?, self.far.ring.pod_uids()?];
        self.far.plugin(&format!(
            "join --to ring --to-namespace {} --yes --timeout 2m",
            self.near.namespace.name
        ))?;
        self.wait_in_sync()?;
        ensure!(data::in_sync(&self.far.ring)? == data, "the copy differs");
        ensure!(
            pods == [self.near.ring.pod_uids()?, self.far.ring.pod_uids()?],
            "a pod was replaced"
        );
        Ok(())
    }

    pub(crate) fn partition(&self) -> Result<()> {
        let _partition = Partition::begin()?;
        self.far
            .ring
            .wait_status(&["HomeUnreachable", "18441 does not answer"], WAIT_TIMEOUT)?;
        let refusal = self.far.cli(&["SET", "refused", "1"])?;
        ensure!(
            refusal.contains("dc1"),
            "the error does not name the home: {refusal}"
        );
        ensure!(self.far.cli(&["GET", "before:plain:7"])? == "value-7");
        ensure!(self.near.cli(&["SET", "alone", "1"])? == "OK");
        Ok(())
    }

    pub(crate) fn switch_over_and_back(&self) -> Result<()> {
        for (heir, former) in [(&self.far, &self.near), (&self.near, &self.far)] {
            heir.plugin("promote --timeout 1m")?;
            let home = former.wait_home("the former home to follow", |home| {
                home["role"] == "Following"
            })?;
            ensure!(home["undeliveredWrites"] == 0, "{home}");
            self.wait_in_sync()?;
        }
        Ok(())
    }

    /// Kills the engine of each leader, and the engine in the pod of the same name in the other
    /// region.
    fn kill_leaders(&self) -> Result<()> {
        for pod in order::wait_primaries(&self.near.ring, self.near.size()?, WAIT_TIMEOUT)? {
            for region in self.both() {
                harm::kill_and_see_others(
                    &region.ring.pod_uids()?[&pod],
                    harm::ENGINE,
                    WAIT_TIMEOUT,
                )?;
            }
        }
        Ok(())
    }

    fn overflow(&self) -> Result<()> {
        let copies = self.far.copies()?;
        let partition = Partition::begin()?;
        self.near.wait_home("a forecast of the overflow", |home| {
            home["remotes"][0]["overflowSeconds"].is_u64()
        })?;
        let bulk = "return redis.call('SET', KEYS[1], string.rep('x', 500000))";
        self.near.cli(&["-r", "200", "EVAL", bulk, "1", "bulk"])?;
        self.near.wait_home("the overflow", |home| {
            home["remotes"][0]["backlogPercent"].as_u64() > Some(100)
        })?;
        drop(partition);
        self.wait_in_sync()?;
        ensure!(self.far.copies()? != copies, "the backlog has sufficed");
        Ok(())
    }

    /// Runs a rolling restart in both regions at once.
    fn roll(&self) -> Result<()> {
        let pods = [self.near.ring.pod_uids()?, self.far.ring.pod_uids()?];
        for region in self.both() {
            region.plugin("restart --no-wait")?;
        }
        self.both()
            .into_iter()
            .zip(&pods)
            .try_for_each(|(region, pods)| region.ring.wait_replaced(pods, 3 * WAIT_TIMEOUT))
    }

    fn fail_over(&self) -> Result<()> {
        let before = Timestamp::now().as_second();
        ensure!(self.far.cli(&["SET", "delivered", "1"])? == "OK");
        let written = before..=Timestamp::now().as_second();
        self.check()?;
        let partition = Partition::begin()?;
        let home = self.far.wait_home("the time of the last write", |home| {
            home["lastWriteAt"].is_string()
        })?;
        let last: Timestamp = serde_json::from_value(home["lastWriteAt"].clone())?;
        ensure!(
            written.contains(&last.as_second()),
            "{last} is not in {written:?}"
        );
        let count = UNDELIVERED.to_string();
        ensure!(
            self.near
                .cli(&["-r", &count, "INCR", "undelivered"])?
                .ends_with(&count)
        );
        self.far.plugin("promote --force --yes --timeout 1m")?;
        ensure!(self.far.cli(&["INCR", "undelivered"])? == "1");
        drop(partition);
        self.near
            .wait_home("the old home to follow", |home| home["role"] == "Following")?;
        self.wait_in_sync()?;
        self.near.wait_home("the exact count", |home| {
            home["undeliveredWrites"] == UNDELIVERED
        })?;
        ensure!(self.near.cli(&["GET", "undelivered"])? == "1");
        Ok(())
    }
}

fn delete_pods(region: &Region<'_>) -> Result<()> {
    let pods = region.ring.pod_uids()?;
    region
        .namespace
        .kubectl(&["delete", "pod", "--all", "--wait=false"])?;
    region.ring.wait_replaced(&pods, WAIT_TIMEOUT)
}
