//! Decides when the node reports a shortage of CPU or memory as a problem (a finding).
//!
//! Every process on a busy machine waits for CPU now and then. So a ready node reports only a
//! severe and lasting shortage. The messages contain no measurements, because each changed number
//! would cause a status update.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::View;
use super::findings::Symptom;
use crate::context::Context;
use crate::event::{Container, MEMORY_EXHAUSTED, Shortage};
use crate::process::with_memory_advice;
use crate::reason;
use crate::time::elapsed;

/// How long a shortage must last before a node that is not ready reports it.
const UNREADY_SHORTAGE_THRESHOLD: Duration = Duration::from_secs(10);
/// How long a shortage must last before a ready node reports it.
const READY_SHORTAGE_THRESHOLD: Duration = Duration::from_secs(30);
/// A shortage counts as over when it has not been measured for this long. This allows for the gaps
/// between the measurements of a CPU-starved pod.
const SHORTAGE_TTL: Duration = Duration::from_secs(15);

/// When a shortage was first and last measured.
#[derive(Clone, Copy, Debug)]
struct Period {
    first: Timestamp,
    last: Timestamp,
}

impl Period {
    fn is_over(self, now: Timestamp) -> bool {
        elapsed(now, self.last) >= SHORTAGE_TTL
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Shortages {
    periods: BTreeMap<(Shortage, Container), Period>,
}

impl Shortages {
    pub(crate) fn observe(&mut self, now: Timestamp, container: Container, shortage: Shortage) {
        if shortage == Shortage::Starved {
            self.observe(now, container, Shortage::Contended);
        }
        let key = (shortage, container);
        let open = self.periods.get(&key).filter(|it| !it.is_over(now));
        let first = open.map_or(now, |it| it.first);
        self.periods.insert(key, Period { first, last: now });
    }
}

impl View<'_> {
    /// The shortages to report as problems, at most one for CPU and one for memory.
    pub(super) fn shortage_symptoms(&self) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        for (&(shortage, container), period) in &self.shortages.periods {
            let lasted = elapsed(period.last, period.first);
            let counts = if self.readiness.is_ready() {
                lasted >= READY_SHORTAGE_THRESHOLD && shortage != Shortage::Contended
            } else {
                lasted >= UNREADY_SHORTAGE_THRESHOLD
            };
            if counts && !period.is_over(self.cx.now) {
                symptoms.push(symptom(container, shortage));
            }
        }
        symptoms.dedup_by_key(|it| it.reason);
        symptoms
    }
}

fn symptom(container: Container, shortage: Shortage) -> Symptom {
    let (name, resources) = (container.name(), container.resources());
    let (reason, message) = match shortage {
        Shortage::Throttled => (
            reason::SHORT_OF_PROCESSOR,
            format!(
                "container {name} is short of CPU, because its CPU limit throttles it: raise or remove {resources}.limits.cpu"
            ),
        ),
        Shortage::Contended | Shortage::Starved => (
            reason::SHORT_OF_PROCESSOR,
            format!(
                "container {name} is short of CPU, because its machine is busy: raise {resources}.requests.cpu, or take other work off the machine"
            ),
        ),
        Shortage::Memory => (
            reason::SHORT_OF_MEMORY,
            format!(
                "container {name} is short of memory, so the kernel throttles it, evicts its pages or kills its child processes: raise the memory in {resources}"
            ),
        ),
    };
    Symptom::new(reason, message)
}

pub(crate) fn report_killed_sidecar(cx: &mut Context) {
    let how = format!("sidecar was killed; {MEMORY_EXHAUSTED}");
    let message = with_memory_advice(Container::Sidecar, &how);
    cx.outbox.remedied(cx.now, reason::OUT_OF_MEMORY, message);
}
