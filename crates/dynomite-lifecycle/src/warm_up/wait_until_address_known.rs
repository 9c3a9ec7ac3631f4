//! How long a new pod waits before a plain cut, until the other engines have learnt its address.

use std::time::Duration;

use jiff::Timestamp;

use super::Turn;
use super::attempt_state::WarmUpStep;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::time::{after, elapsed};

/// How long engines without numbered writes get to learn this node's address. Netflix's engines
/// read their seeds every 30 s.
const INTRODUCE_LIMIT: Duration = Duration::from_secs(45);

/// The pause between two checks whether the peers know this node's address.
pub(super) const INTRODUCE_PAUSE: Duration = Duration::from_secs(1);

impl Lifecycle {
    /// Takes in the names of the nodes that do not know this node's address.
    pub(crate) fn introduced(&mut self, now: Timestamp, unaware: Vec<String>) {
        let (mut waited, mut names) = (false, String::new());
        self.turn_copy(now, |copy| {
            let WarmUpStep::Introduce { since, .. } = copy.step else {
                return Turn::Stay;
            };
            waited = !unaware.is_empty() && elapsed(now, since) >= INTRODUCE_LIMIT;
            names = unaware.join(", ");
            copy.introduced = waited || unaware.is_empty();
            copy.unaware = unaware;
            if copy.introduced {
                // The donor has taken more writes meanwhile.
                return Turn::Advance(WarmUpStep::Follow {
                    since: now,
                    read_at: now,
                });
            }
            Turn::Advance(WarmUpStep::Introduce {
                since,
                ask_at: after(now, INTRODUCE_PAUSE),
            })
        });
        if waited {
            let message = format!(
                "{names} did not learn this node's address within {} s; \
                 their writes during that time may be missing here",
                INTRODUCE_LIMIT.as_secs()
            );
            self.note(true, reason::NOT_INTRODUCED, message);
        }
    }
}
