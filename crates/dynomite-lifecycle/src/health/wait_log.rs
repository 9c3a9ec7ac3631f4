//! Logs that a node is waiting for the operator. While the operator is down, nothing updates the
//! status, so only the log shows why the node does not serve.

use std::time::Duration;

use jiff::Timestamp;

use super::View;
use crate::context::Context;
use crate::effect::Why;
use crate::state::State;
use crate::time::after;

/// How long the node waits for the operator before it first logs that. A running operator responds
/// sooner than this.
const FIRST_LOG_DELAY: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WaitLog {
    due: Option<Timestamp>,
}

impl View<'_> {
    /// Why an unproven node waits for the operator, if it does.
    pub(crate) fn wait_why(&self) -> Option<Why> {
        let phase = matches!(self.state, State::Unproven).then(|| self.unproven_phase());
        phase.and_then(|(_, why, awaiting)| awaiting.and(Some(why)))
    }
}

impl WaitLog {
    pub(crate) fn update(&mut self, cx: &mut Context, wait: Option<Why>) {
        let Some((reason, message)) = wait else {
            self.due = None;
            return;
        };
        if cx.now >= *self.due.get_or_insert(after(cx.now, FIRST_LOG_DELAY)) {
            self.due = Some(after(cx.now, LOG_INTERVAL));
            let advice = "If this lasts, check that the operator runs and reaches this pod";
            let message = format!("the node does not serve: {message}. {advice}");
            cx.warn(reason, message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Beginning, Event, Lifecycle, Record};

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
