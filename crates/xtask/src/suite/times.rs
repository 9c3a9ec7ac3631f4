//! Reports how long a test run took, by phase, and lists its slowest tests.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use workshop::processor_time::MachineTime;

use crate::stage::seconds;

/// How many of the slowest tests the report lists.
const SLOWEST: usize = 15;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Times {
    phases: Vec<Phase>,
    tests: Vec<(Duration, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Phase {
    name: &'static str,
    begun: Instant,
    took: Duration,
    processor: Duration,
}

impl Times {
    /// Records a phase that ends now.
    pub(super) fn add_phase(&mut self, name: &'static str, begun: Instant, processor: Duration) {
        self.phases.push(Phase {
            name,
            begun,
            took: begun.elapsed(),
            processor,
        });
    }

    pub(super) fn add_test(&mut self, name: String, took: Duration) {
        self.tests.push((took, name));
    }

    pub(super) fn absorb(&mut self, other: Self) {
        self.phases.extend(other.phases);
        self.tests.extend(other.tests);
    }

    /// Formats the tables of the slowest tests and of the phases, for a run that began at `begun`.
    /// `machine` is the CPU time that the whole machine has used since then.
    pub(super) fn report(mut self, begun: Instant, machine: MachineTime) -> String {
        let mut text = String::from("The slowest tests:\n");
        self.tests.sort_by(|a, b| b.cmp(a));
        // Ignore the results of the writes, because writing to a string cannot fail.
        for (took, name) in self.tests.iter().take(SLOWEST) {
            let _ = writeln!(text, "  {:>12}  {name}", seconds(*took));
        }
        let mut row = |name: &str, [start, wall, processor]: [String; 3]| {
            let _ = write!(text, "\n  {name:<34}{start:>13}{wall:>13}{processor:>13}");
        };
        row("phase", ["start", "wall", "processor"].map(str::to_owned));
        self.phases.sort_by_key(|phase| phase.begun);
        for phase in &self.phases {
            let times = [phase.begun - begun, phase.took, phase.processor];
            row(phase.name, times.map(seconds));
        }
        // Report the rest of the machine's CPU time in a row of its own. The processes of a
        // Kubernetes cluster are not our children, so no phase includes their time.
        let used = machine.busy;
        let rest = used.saturating_sub(self.phases.iter().map(|it| it.processor).sum());
        let none = String::new;
        row(
            "clusters, and all other programs",
            [none(), none(), seconds(rest)],
        );
        row("total", [none(), seconds(begun.elapsed()), seconds(used)]);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_the_slowest_tests_first_and_accounts_for_all_processor_time() {
        let (begun, mut times) = (Instant::now(), Times::default());
        times.add_phase("build", begun, Duration::from_secs(30));
        for number in 1..=40 {
            times.add_test(format!("test_{number}"), Duration::from_secs(number));
        }
        let machine = MachineTime {
            busy: Duration::from_secs(42),
            idle: Duration::from_secs(99),
        };
        let report = times.report(begun, machine);
        let line = |word| report.lines().find(|line| line.contains(word)).unwrap();
        assert_eq!(line("test_").trim(), "40.0 s  test_40");
        assert_eq!(report.matches("test_").count(), SLOWEST);
        for (row, processor) in [
            ("build", "30.0 s"),
            ("other", "12.0 s"),
            ("total", "42.0 s"),
        ] {
            assert!(line(row).ends_with(processor), "{report}");
        }
    }
}
