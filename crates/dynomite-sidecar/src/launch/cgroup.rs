//! Reads the memory and CPU counters of this process's container, from cgroup v2 or cgroup v1.

use std::fs;
use std::path::Path;

/// The cgroup's counters of memory and CPU pressure. A counter that cannot be read stays at zero,
/// so it never shows a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CgroupCounters {
    /// The number of processes that were OOM-killed.
    pub(super) memory_kills: u64,
    /// How many times `memory.high` has throttled a process.
    pub(super) memory_throttles: u64,
    /// The total time, in microseconds, for which at least one process was stalled waiting for
    /// memory.
    pub(super) memory_stall: u64,
    /// The number of CPU quota periods in which the container was runnable.
    pub(super) periods: u64,
    /// The number of periods in which the container used up its CPU quota, and was throttled.
    pub(super) throttled_periods: u64,
}

impl CgroupCounters {
    pub(super) fn read() -> Self {
        Self::read_at(Path::new("/sys/fs/cgroup"))
    }

    fn read_at(root: &Path) -> Self {
        let read = |v2: &str, v1: &str| {
            fs::read_to_string(root.join(v2))
                .or_else(|_| fs::read_to_string(root.join(v1)))
                .unwrap_or_default()
        };
        let memory = read("memory.events", "memory/memory.oom_control");
        let cpu = read("cpu.stat", "cpu/cpu.stat");
        Self {
            memory_kills: counter(&memory, "oom_kill"),
            memory_throttles: counter(&memory, "high"),
            memory_stall: stall(&read("memory.pressure", "memory/memory.pressure"))
                .unwrap_or_default(),
            periods: counter(&cpu, "nr_periods"),
            throttled_periods: counter(&cpu, "nr_throttled"),
        }
    }
}

fn counter(text: &str, name: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
        .unwrap_or_default()
}

fn stall(pressure: &str) -> Option<u64> {
    let (_, total) = pressure.lines().next()?.split_once("total=")?;
    total.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_cgroups_give_the_same_counters() {
        let v1 = [
            (
                "memory/memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n",
            ),
            (
                "cpu/cpu.stat",
                "nr_periods 9\nnr_throttled 7\nthrottled_time 5\n",
            ),
        ];
        let v2 = [
            (
                "memory.events",
                "max 40\noom 3\noom_kill 2\noom_group_kill 0\n",
            ),
            ("cpu.stat", "usage_usec 1\nnr_periods 9\nnr_throttled 7\n"),
        ];
        assert_eq!(stall("some avg10=0.00 total=41\nfull total=7\n"), Some(41));
        for files in [v1, v2] {
            let root = tempfile::tempdir().unwrap();
            for (name, text) in files {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let read = CgroupCounters::read_at(root.path());
            assert_eq!(
                (read.memory_kills, read.periods, read.throttled_periods),
                (2, 9, 7)
            );
        }
    }
}
