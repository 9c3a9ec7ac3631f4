//! The search for a donor: which donor is next, the pause after a failure, and the check before the
//! node gives up data that only a copy can bring back.
//!
//! The desired document lists every possible donor, including unreachable and unproven ones. A node
//! must work without the operator, so it checks the donors itself. Otherwise a fault of all
//! replicas at once, such as stalled storage or full volumes, would destroy the last copy.
//!
//! The node gives up data only once a donor has agreed, answers and accepts writes. A node that is
//! itself searching for a donor does not qualify.

use std::time::Duration;

use dynomite_api::contract::{Donor, NodeDesired};
use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use crate::commands::COMMAND_LIMIT;
use crate::effect::Command;
use crate::event::{CommandId, DonorSight};
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{CopyProgress, State};
use crate::time::{after, elapsed};
use crate::warm_up::attempt::{WarmUp, WarmUpStep};
use crate::warm_up::copy::STALL_LIMIT;

/// The pause after all donors failed once; it doubles with each round.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
const ROUND_PAUSE_LIMIT: Duration = Duration::from_secs(10);
/// The pause after an attempt with too many restarts, which cost the donor several forks. It
/// doubles.
const NOT_TAKEN_PAUSE: Duration = Duration::from_secs(10);
/// The longest such pause, and so the longest needless wait once there is room.
const NOT_TAKEN_PAUSE_LIMIT: Duration = Duration::from_mins(2);

/// The state of the search, while the node waits for a donor.
#[derive(Clone, Debug)]
pub(crate) struct DonorSearch {
    /// The request in flight, and its start.
    asked: Option<(CommandId, Timestamp)>,
    /// When the next donor is asked.
    at: Timestamp,
    refusals: u32,
    refusal: String,
    /// How many donors have agreed since the last refusal.
    grants: u32,
    /// Whether a donor agreed in the current event.
    granted: bool,
    /// Whether the current event still needs the search.
    awaited: bool,
}

impl Lifecycle {
    /// Continues the search; call it with every event, or the search ends. When a donor has just
    /// agreed, returns the number of earlier refusals. That result is valid only for this event.
    pub(crate) fn find_donor(&mut self, now: Timestamp) -> Option<u32> {
        let search = self.warm_ups.search.get_or_insert_with(|| DonorSearch {
            asked: None,
            at: now,
            refusals: 0,
            refusal: String::new(),
            grants: 0,
            granted: false,
            awaited: true,
        });
        search.awaited = true;
        if search.granted {
            return Some(search.refusals);
        }
        let (asked, at) = (search.asked, search.at);
        match asked {
            Some((_, since)) if elapsed(now, since) < COMMAND_LIMIT => {}
            Some(_) => self.donor_declined(now, "it gave no answer in time"),
            None if at > now => {}
            None if self.sought_donor().is_none() => {
                self.donor_declined(now, "there is none of the same token");
            }
            None => {
                let id = self.issue(Command::ReadDonor);
                if let Some(search) = &mut self.warm_ups.search {
                    search.asked = Some((id, now));
                }
            }
        }
        None
    }

    /// The donor that is asked now, or next.
    pub(crate) fn sought_donor(&self) -> Option<&Donor> {
        let search = self.warm_ups.search.as_ref()?;
        self.donor_in_turn(search.refusals.saturating_add(search.grants))
    }

    /// Why there is no donor yet, once one has refused.
    pub(crate) fn search_refusal(&self) -> Option<&str> {
        let search = self.warm_ups.search.as_ref()?;
        (search.refusals > 0).then_some(search.refusal.as_str())
    }

    /// Whether every donor has refused since the search began.
    pub(crate) fn all_donors_refused(&self) -> bool {
        let search = self.warm_ups.search.as_ref();
        search.map_or(0, |search| search.refusals) as usize >= self.donors().len()
    }

    /// Whether all donors have agreed in a row.
    pub(crate) fn all_donors_grant(&self) -> bool {
        let search = self.warm_ups.search.as_ref();
        search.map_or(0, |search| search.grants) as usize >= self.donors().len()
    }

    /// Ends the request in flight if `id` names it, and returns whether it does.
    pub(crate) fn answers_search(&mut self, id: CommandId) -> bool {
        let search = self.warm_ups.search.as_mut();
        search.is_some_and(|search| search.asked.take_if(|(asked, _)| *asked == id).is_some())
    }

    /// A donor has agreed, and its store has answered.
    pub(crate) fn sought_donor_read(&mut self, now: Timestamp, donor: &DonorSight) {
        let own = self.store.last().map(|sight| &sight.facts.run_id);
        if !donor.primary || own == Some(&donor.run_id) {
            return self.donor_declined(now, "its store is a replica itself");
        }
        if let Some(why) = &donor.refuses {
            return self.donor_declined(now, &format!("its store refuses writes: {why}"));
        }
        let donors = self.donors().len();
        if let Some(search) = &mut self.warm_ups.search {
            search.granted = true;
            search.grants = search.grants.saturating_add(1);
            // Until all donors have agreed, the next donor is asked at once.
            if search.grants as usize >= donors {
                search.at = after(now, round_pause(1));
            }
        }
    }

    /// A donor's sidecar refused or was unreachable. That is a better reason than the closed
    /// connection that follows.
    pub(crate) fn sought_donor_refused(&mut self, now: Timestamp, donor: &str, why: &str) {
        let search = self.warm_ups.search.as_ref();
        let asked = search.is_some_and(|search| search.asked.is_some());
        if asked && self.sought_donor().is_some_and(|it| it.name == donor) {
            self.donor_declined(now, why);
        }
    }

    /// Moves on to the next donor. After a whole round, the search pauses.
    pub(crate) fn donor_declined(&mut self, now: Timestamp, why: &str) {
        let name = self.sought_donor().map(|donor| donor.name.clone());
        let donors = self.donors_in_round();
        let Some(search) = &mut self.warm_ups.search else {
            return;
        };
        search.asked = None;
        search.refusals = search.refusals.saturating_add(1);
        search.grants = 0;
        search.refusal = name.map_or_else(|| why.to_owned(), |name| format!("{name}: {why}"));
        if search.refusals.is_multiple_of(donors) {
            search.at = after(now, round_pause(search.refusals / donors));
        }
    }

    /// Ends the search if the current event did not need it.
    pub(crate) fn end_search(&mut self) {
        if let Some(search) = &mut self.warm_ups.search {
            search.granted = false;
            if !std::mem::take(&mut search.awaited) {
                self.warm_ups.search = None;
            }
        }
    }

    /// Whether another node has the same token, in this datacenter or in the home that it follows.
    pub(crate) fn has_replicas(&self) -> bool {
        self.has_remote_donors()
            || self.desired.as_ref().is_none_or(|desired| {
                let own = &desired.node;
                desired
                    .peers
                    .iter()
                    .any(|peer| peer.token == own.token && peer.datacenter == own.datacenter)
            })
    }

    /// Starts a warm-up from the best donor that has not failed in this round, once no pause
    /// applies.
    pub(crate) fn choose_donor(&mut self, now: Timestamp) -> Option<State> {
        // A node that resumes costs its donor nothing, so it need not queue.
        let copies = self.why_copy().is_some();
        let not_before = self.desired()?.copy_not_before.filter(|_| copies);
        if self.pauses(now) || not_before.is_some_and(|turn| now < turn) {
            return None;
        }
        let (donor, step) = match self.source_of_resumption() {
            Some(home) => (home, WarmUpStep::Resume { is_asked: false }),
            None => (
                self.donor_in_turn(self.warm_ups.failed)?.clone(),
                WarmUpStep::Connect,
            ),
        };
        let (reason, message) = if copies {
            (reason::COPYING, format!("copying {}", donor.name))
        } else {
            self.resuming_why()
        };
        self.note(false, reason, message);
        Some(State::WarmUp(Box::new(WarmUp {
            donor,
            attempt: self.warm_ups.failed.saturating_add(1),
            began: now,
            donor_run: String::new(),
            donor_history: String::new(),
            donor_keys: 0,
            progress: CopyProgress::new(now),
            lag: None,
            least_lag: None,
            donor_bytes: 0,
            copies_since: None,
            copies_before: None,
            patience: STALL_LIMIT,
            donor_seen: now,
            followed: false,
            exposed_at: None,
            cuts: 0,
            trouble: None,
            unaware: Vec::new(),
            introduced: false,
            plain: false,
            step,
        })))
    }

    /// The donor that follows `tried` earlier donors. After the last donor, a new round begins.
    fn donor_in_turn(&self, tried: u32) -> Option<&Donor> {
        self.donors().get((tried % self.donors_in_round()) as usize)
    }

    /// The number of donors, but at least 1.
    fn donors_in_round(&self) -> u32 {
        u32::try_from(self.donors().len()).map_or(u32::MAX, |count| count.max(1))
    }

    /// Gives up this donor. The next donor is tried, after a pause if all have failed.
    pub(crate) fn give_up_donor(&mut self, now: Timestamp, reason: &'static str, why: &str) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let message = format!("copying {}: {why}", copy.donor.name);
        self.warm_ups.failed = self.warm_ups.failed.saturating_add(1);
        let donors = self.donors_in_round();
        let pause = if reason == reason::COPY_NOT_TAKEN {
            // Another donor would fail in the same way.
            self.warm_ups.not_taken = self.warm_ups.not_taken.saturating_add(1);
            doubled(
                NOT_TAKEN_PAUSE,
                self.warm_ups.not_taken.saturating_sub(1),
                NOT_TAKEN_PAUSE_LIMIT,
            )
        } else if self.warm_ups.failed.is_multiple_of(donors) {
            let rounds = (self.warm_ups.failed / donors).min(10);
            round_pause(rounds)
        } else {
            Duration::ZERO
        };
        self.unprove_for(now, pause, reason, message);
    }

    /// New donors or a new grant may end the failure, so the pause ends at once.
    pub(crate) fn retry_with_new_donors(&mut self, now: Timestamp, before: &NodeDesired) {
        let differs =
            |after: &NodeDesired| before.donors != after.donors || before.grant != after.grant;
        if self.desired().is_some_and(differs) {
            if let Some(failure) = &mut self.failure {
                failure.retry_at = now;
            }
            self.forget_used_grant();
        }
    }
}

/// The pause after every donor has failed `rounds` times.
fn round_pause(rounds: u32) -> Duration {
    doubled(ROUND_PAUSE, rounds.saturating_sub(1), ROUND_PAUSE_LIMIT)
}
