//! Decides whether a key migration is completed or abandoned. That depends on which of two writes
//! comes first in the log of the range's new owner (the target).
//!
//! The old owner (the source) puts a key, the *ticket*, into the target's store. To complete the
//! migration, the source renames the ticket. To abandon the migration, any engine deletes it. Both
//! commands work even if the store is out of memory. The outcome is on the target's disks before
//! any write that depends on it.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;
use dynomite_protocol::resp::reply;

use super::Context;
use super::assignment::Assignment;
use super::internal_client::InternalClient;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Completed,
    Abandoned,
}

/// The ticket's key name before and after the migration is completed. The names include the ring
/// map's epoch (its version number), because a store that loads old files may have the tickets of
/// other migrations.
pub(super) fn names(epoch: u64) -> [Vec<u8>; 2] {
    ["ticket", "given"].map(|it| [MOVE_KEY_PREFIX, format!("{it}:{epoch}").as_bytes()].concat())
}

#[derive(Debug)]
enum Asked {
    Deletion,
    Outcome,
}

/// Abandons a key migration by deleting its marker key (the ticket), unless the migration is
/// already completed. Then learns the outcome by checking whether the ticket was renamed.
#[derive(Debug, Default)]
pub(super) struct Inquiry {
    client: InternalClient<Asked>,
    retry_at: Duration,
}

impl Inquiry {
    pub(super) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        self.client.take_answer(number, answer);
    }

    pub(super) fn advance(&mut self, cx: &mut Context<'_>, of: &Assignment) -> Option<Outcome> {
        let ([ticket, given], to) = (names(of.epoch), of.target_in_any_term());
        let answer = self.client.next_answer();
        match answer.and_then(|(asked, answer)| Some((asked, reply::integer(&answer)?))) {
            Some((Asked::Deletion, _)) => {
                self.client
                    .ask(cx, to, &[b"EXISTS", &given], Asked::Outcome);
            }
            Some((Asked::Outcome, 0)) => return Some(Outcome::Abandoned),
            Some((Asked::Outcome, _)) => return Some(Outcome::Completed),
            None if self.client.is_idle() && cx.time() >= self.retry_at => {
                self.retry_at = cx.time() + RETRY_BACKOFF;
                self.client.ask(cx, to, &[b"DEL", &ticket], Asked::Deletion);
            }
            None => {}
        }
        None
    }
}
