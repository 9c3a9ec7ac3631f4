//! Simulates nodes that still run, but twenty times slower.

use std::time::Duration;

use dynomite_engine::CpuUsage;
use serde::{Deserialize, Serialize};

use super::network::Part;
use super::{Freeze, Ring};

const FACTOR: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Slowdown {
    /// The engine runs for 10 ms of every 200 ms, as under a tight CPU limit.
    Engine,
    /// The store runs for 10 ms of every 200 ms.
    Store,
    /// The store is starved of CPU for so long that it looks as if it were executing a slow
    /// request.
    StarvedStore,
    /// The store has a slow disk: it runs for 2 ms, and then blocks in a sync for 38 ms.
    Disk,
    /// All messages to and from other nodes take longer.
    Network,
    /// The store answers as late as with `Store`, but because it is busy with expensive requests.
    HeavyRequests,
}

impl Ring {
    /// Slows down a node's machine, which also affects its later pods. `None` restores the normal
    /// speed.
    pub fn slow_down(&mut self, node: usize, slowdown: Option<Slowdown>) {
        self.say(format!(
            "{} is slowed by: {slowdown:?}",
            self.nodes[node].name
        ));
        self.nodes[node].slowdown = slowdown;
    }

    /// The time until a slowed process runs again; `None` if it runs now.
    pub(super) fn stall(&self, node: usize, part: Part) -> Option<Duration> {
        let period = Duration::from_millis(match (self.nodes[node].slowdown?, part) {
            (Slowdown::Engine, Part::Engine)
            | (Slowdown::Store | Slowdown::HeavyRequests, Part::Store) => 200,
            (Slowdown::StarvedStore, Part::Store) => 2500,
            (Slowdown::Disk, Part::Store) => 40,
            _ => return None,
        });
        let phase =
            Duration::from_nanos((self.now.as_nanos() % period.as_nanos()).try_into().ok()?);
        (phase >= period / FACTOR).then(|| period.saturating_sub(phase))
    }

    /// How many times longer than usual a message between two nodes takes.
    pub(super) fn network_factor(&self, (from, to): (usize, usize)) -> u32 {
        let is_slow = |node: usize| self.nodes[node].slowdown == Some(Slowdown::Network);
        if is_slow(from) || is_slow(to) {
            FACTOR
        } else {
            1
        }
    }

    /// Whether an unresponsive store is runnable: it either uses the CPU or waits for a CPU.
    pub(super) fn is_store_runnable(&self, node: usize) -> bool {
        let pod = &self.nodes[node];
        pod.freeze == Freeze::BusyStore || pod.slowdown == Some(Slowdown::StarvedStore)
    }

    pub(super) fn processor_use(&self, node: usize) -> CpuUsage {
        let pod = &self.nodes[node];
        let computes =
            pod.freeze == Freeze::BusyStore || pod.slowdown == Some(Slowdown::HeavyRequests);
        CpuUsage {
            engine: 100 / FACTOR,
            store: Some(if computes { 100 } else { 100 / FACTOR }),
        }
    }
}
