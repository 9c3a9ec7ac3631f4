//! Searches for a working donor, round-robin, before the node discards data that only a copy can
//! bring back.
//!
//! The operator lists every possible donor, including unreachable and unproven ones. A node must
//! work without the operator, so it checks the donors itself. Otherwise a fault of all replicas at
//! once, such as stalled storage or full volumes, would destroy the last copy.
//!
//! The node discards data only once a donor has agreed to a copy, responds and accepts writes. A
//! node that is itself searching for a donor does not qualify.

use std::time::Duration;

use dynomite_api::contract::Donor;
use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use crate::context::Context;
use crate::effect::Command;
use crate::event::{CommandId, DonorObservation};
use crate::outbox::COMMAND_TIMEOUT;
use crate::time::{after, elapsed};

/// The backoff after all donors have failed once. It doubles with each round.
const ROUND_BACKOFF: Duration = Duration::from_secs(1);
const MAX_ROUND_BACKOFF: Duration = Duration::from_secs(10);

/// The state of the search for a donor that agrees to be copied.
#[derive(Clone, Debug, Default)]
pub(crate) struct DonorSearch {
    /// The unanswered request to a donor, and when it was sent.
    asked: Option<(CommandId, Timestamp)>,
    /// When the next donor is asked; `None` while no search runs.
    at: Option<Timestamp>,
    refusals: u32,
    refusal: String,
    /// How many donors have agreed to a copy since the last refusal.
    grants: u32,
    /// Whether a donor has agreed to a copy during the event that is being handled.
    granted: bool,
    /// Whether any component has called `poll` during the event that is being handled. If not, the
    /// search ends.
    awaited: bool,
}

impl DonorSearch {
    /// Continues the search for a donor. Call this on every event, or the search ends. Returns
    /// `Some` only during the event in which a donor has agreed, with the number of earlier
    /// refusals.
    pub(crate) fn poll(&mut self, cx: &mut Context) -> Option<u32> {
        let at = *self.at.get_or_insert(cx.now);
        self.awaited = true;
        if self.granted {
            return Some(self.refusals);
        }
        match self.asked {
            Some((_, since)) if elapsed(cx.now, since) < COMMAND_TIMEOUT => {}
            Some(_) => self.skip_donor(cx, "it gave no answer in time"),
            None if at > cx.now => {}
            None if self.donor(cx).is_none() => {
                self.skip_donor(cx, "no other node has the same token");
            }
            None => self.asked = Some((cx.outbox.issue(Command::ReadDonor), cx.now)),
        }
        None
    }

    /// The donor that is asked now, or next.
    pub(crate) fn donor<'a>(&self, cx: &'a Context) -> Option<&'a Donor> {
        let tried = self.refusals.saturating_add(self.grants);
        self.at.and(cx.desired.donor_in_turn(tried))
    }

    /// The reason for the latest refusal, or `None` if no donor has refused yet.
    pub(crate) fn refusal(&self) -> Option<&str> {
        (self.refusals > 0).then_some(self.refusal.as_str())
    }

    /// Whether every donor has refused since the search began.
    pub(crate) fn all_refused(&self, cx: &Context) -> bool {
        self.refusals as usize >= cx.desired.donors().len()
    }

    /// Whether all donors have agreed to a copy, with no refusal in between.
    pub(crate) fn all_agreed(&self, cx: &Context) -> bool {
        self.grants as usize >= cx.desired.donors().len()
    }

    /// Whether `id` identifies the unanswered request to a donor. If so, marks that request as
    /// answered.
    pub(crate) fn finish_request(&mut self, id: CommandId) -> bool {
        self.asked.take_if(|(asked, _)| *asked == id).is_some()
    }

    /// Handles the answer of a donor's store. The donor counts as having agreed only if its store
    /// is a primary that accepts writes.
    pub(crate) fn handle_donor(&mut self, cx: &Context, donor: &DonorObservation) {
        let own = cx.store.last().map(|info| &info.facts.run_id);
        if !donor.primary || own == Some(&donor.run_id) {
            return self.skip_donor(cx, "its store is a replica itself");
        }
        if let Some(why) = &donor.refuses {
            return self.skip_donor(cx, &format!("its store refuses writes: {why}"));
        }
        self.granted = true;
        self.grants = self.grants.saturating_add(1);
        // Ask the next donor at once, and back off only after all donors have agreed.
        if self.all_agreed(cx) {
            self.at = Some(after(cx.now, round_backoff(1)));
        }
    }

    /// Handles a donor whose sidecar refused the copy or was unreachable. The request to that donor
    /// fails afterwards too, but this event has the more helpful error message.
    pub(crate) fn handle_refusal(&mut self, cx: &Context, donor: &str, why: &str) {
        if self.asked.is_some() && self.donor(cx).is_some_and(|it| it.name == donor) {
            self.skip_donor(cx, why);
        }
    }

    /// Moves on to the next donor. After all donors have been tried, the search backs off.
    pub(crate) fn skip_donor(&mut self, cx: &Context, why: &str) {
        let name = self.donor(cx).map(|donor| donor.name.clone());
        let donors = cx.desired.donors_in_round();
        self.asked = None;
        self.refusals = self.refusals.saturating_add(1);
        self.grants = 0;
        self.refusal = name.map_or_else(|| why.to_owned(), |name| format!("{name}: {why}"));
        if self.refusals.is_multiple_of(donors) {
            self.at = Some(after(cx.now, round_backoff(self.refusals / donors)));
        }
    }

    /// Called at the end of each event. Ends the search if no component has polled it during the
    /// event.
    pub(crate) fn end_event(&mut self) {
        self.granted = false;
        if !std::mem::take(&mut self.awaited) {
            *self = Self::default();
        }
    }
}

/// The backoff after every donor has failed `rounds` times.
pub(crate) fn round_backoff(rounds: u32) -> Duration {
    doubled(ROUND_BACKOFF, rounds.saturating_sub(1), MAX_ROUND_BACKOFF)
}
