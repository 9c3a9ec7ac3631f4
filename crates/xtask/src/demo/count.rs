//! Counts the writes that the demo's ring loses. It writes keys before and during the faults, and
//! reads every key back afterwards.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

use super::client::Client;
use super::load::{Load, Writes};
use super::sample_data::SampleData;
use crate::stage::{Stages, say};

/// The running ring that the demo tests, on a cluster or on this machine.
pub(super) trait Subject {
    fn racks(&self) -> Vec<String>;

    fn connect(&self, rack: &str) -> Result<Client>;

    /// Injects faults into one of `racks`, and returns when the ring has healed.
    fn harm(&mut self, racks: &[String], load: &Load, stages: &mut Stages) -> Result<()>;

    /// The ring's state, as text for the user.
    fn view(&self) -> Result<String>;
}

/// The demo's result: the final state of the ring, and the counts of the writes.
pub(super) struct Count {
    /// The status of the healed ring, as text for the user.
    view: String,
    loaded: u32,
    writes: Writes,
    /// The number of acknowledged writes that are missing in at least one rack.
    lost: usize,
}

impl Count {
    pub(super) fn take(ring: &mut impl Subject, keys: u32, stages: &mut Stages) -> Result<Self> {
        let racks = ring.racks();
        // The client connects to the first rack, so the faults are injected into the other racks.
        let (home, others) = racks.split_first().context("the ring has no rack")?;
        let data = SampleData::new();
        let mut client = ring.connect(home)?;
        let mut written: Vec<u32> = (0..keys).collect();
        stages.run(&format!("load {keys} keys"), |_| {
            data.fill(&mut client, &written)
        })?;

        let load = Load::start(client, data, keys);
        let healed = ring.harm(others, &load, stages);
        let writes = load.stop()?;
        healed?;

        written.extend(&writes.acknowledged);
        let mut lost = BTreeSet::new();
        for rack in &racks {
            lost.extend(stages.run(&format!("read every key in {rack}"), |_| {
                data.missing(&mut ring.connect(rack)?, &written)
            })?);
        }
        Ok(Self {
            view: ring.view()?,
            loaded: keys,
            writes,
            lost: lost.len(),
        })
    }

    /// Prints the ring's status and the counts of the writes. Fails if a write was lost.
    pub(super) fn conclude(&self) -> Result<()> {
        say(&format!("\n{}\n", self.view));
        let under_faults = self.writes.acknowledged.len();
        say(&format!(
            "During the faults, {under_faults} writes were acknowledged and {} got an error. The longest gap between two acknowledged writes was {:.1} s.",
            self.writes.failed,
            self.writes.longest_gap.as_secs_f64()
        ));
        say(&format!(
            "{} writes acknowledged, {} lost",
            self.loaded as usize + under_faults,
            self.lost
        ));
        ensure!(
            self.lost == 0,
            "the ring lost acknowledged writes: please report this as a bug"
        );
        Ok(())
    }
}
