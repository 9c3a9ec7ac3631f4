//! Measures the CPU time that a program or the whole machine has used, as Linux counts it.

use std::fs;
use std::process::Child;
use std::time::Duration;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

/// The unit of all times in `/proc`, regardless of the kernel's timer frequency.
const TICK_MILLIS: u64 = 10;

fn sum<'a>(ticks: impl IntoIterator<Item = &'a str>) -> Duration {
    let ticks = ticks.into_iter().filter_map(|it| it.parse::<u64>().ok());
    Duration::from_millis(ticks.sum::<u64>() * TICK_MILLIS)
}

/// Waits for a child to exit, and returns its CPU time, including that of all children that it has
/// waited for. The child is not reaped, so the caller must still collect the exit status.
pub(crate) fn until_exit(child: &Child) -> Option<Duration> {
    let keep_entry = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_child(child)), keep_entry).ok()?;
    let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
    // Parse from the closing parenthesis on, because the program's name before it may contain
    // spaces. The four CPU times are fields 14 to 17 of the line.
    let (_, fields) = stat.rsplit_once(')')?;
    Some(sum(fields.split_whitespace().skip(11).take(4)))
}

/// The busy and idle time of all CPUs together since boot.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineTime {
    pub busy: Duration,
    pub idle: Duration,
}

impl MachineTime {
    /// Reads `/proc/stat`. Both times are zero if that is not available.
    pub fn now() -> Self {
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        let fields: Vec<_> = stat.split_whitespace().skip(1).take(8).collect();
        let [user, nice, system, idle, disk, irq, soft_irq, stolen] = fields[..] else {
            return Self::default();
        };
        Self {
            busy: sum([user, nice, system, irq, soft_irq, stolen]),
            idle: sum([idle, disk]),
        }
    }

    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            busy: self.busy.saturating_sub(earlier.busy),
            idle: self.idle.saturating_sub(earlier.idle),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_grandchilds_work_counts_for_the_child_and_for_the_machine() {
        let before = MachineTime::now();
        // The inner shell spins until the kernel kills it for having used one second of CPU time.
        let script = "sh -c 'ulimit -t 1; while :; do :; done' 2>/dev/null; exit 7";
        let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
        let used = until_exit(&child).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(7));
        assert!((500..2000).contains(&used.as_millis()), "{used:?}");
        let machine = MachineTime::now().since(before);
        assert!(machine.busy > used / 2, "{machine:?}");
    }
}
