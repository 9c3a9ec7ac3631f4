//! The log lines of a node that waits for the operator. Without the operator, no status shows the wait.

use std::time::Duration;

use jiff::Timestamp;

use crate::lifecycle::Lifecycle;
use crate::state::State;
use crate::time::after;

/// An operator that runs answers sooner.
const FIRST_AFTER: Duration = Duration::from_secs(5);
const REPEAT_AFTER: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WaitLog {
    due: Option<Timestamp>,
}

impl Lifecycle {
    pub(crate) fn log_wait(&mut self, now: Timestamp) {
        let position = matches!(self.state, State::Unproven).then(|| self.unproven_position());
        let Some((_, (reason, message), Some(_))) = position else {
            self.wait_log.due = None;
            return;
        };
        if now >= *self.wait_log.due.get_or_insert(after(now, FIRST_AFTER)) {
            self.wait_log.due = Some(after(now, REPEAT_AFTER));
            let advice = "If this lasts, check that the operator runs and reaches this pod";
            self.note(
                true,
                reason,
                format!("the node does not serve: {message}. {advice}"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Beginning, Event, Record};

    #[test]
    fn a_pod_without_a_configuration_says_each_minute_what_it_waits_for() {
        let mut life = Lifecycle::new(Beginning {
            pod_uid: "uid".to_owned(),
            desired: None,
            record: Record::default(),
            exposed: false,
        });
        let logs = |second: &i64| {
            let effects = life.handle(
                Timestamp::from_second(*second).expect("a time"),
                Event::Tick,
            );
            format!("{effects:?}").contains("waits for its configuration from the operator")
        };
        assert_eq!((0..130).filter(logs).collect::<Vec<_>>(), [5, 65, 125]);
    }
}
