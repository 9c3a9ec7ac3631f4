//! The search for a donor, before the node gives up data that only a copy can bring back.
//!
//! The desired document lists every possible donor, including unreachable and unproven ones. A node
//! must work without the operator, so it checks the donors itself. Otherwise a fault of all
//! replicas at once, such as stalled storage or full volumes, would destroy the last copy.
//!
//! The node gives up data only once a donor has agreed, answers and accepts writes. A node that is
//! itself searching for a donor does not qualify.

use dynomite_api::contract::Donor;
use jiff::Timestamp;

use crate::effect::Order;
use crate::event::{DonorSight, OrderId};
use crate::lifecycle::Lifecycle;
use crate::orders_in_flight::ORDER_LIMIT;
use crate::time::{after, elapsed};
use crate::warm_up::choose_donor_and_retry::round_pause;

/// The state of the search, while the node waits for a donor.
#[derive(Clone, Debug)]
pub(crate) struct DonorSearch {
    /// The request in flight, and its start.
    asked: Option<(OrderId, Timestamp)>,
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
            Some((_, since)) if elapsed(now, since) < ORDER_LIMIT => {}
            Some(_) => self.donor_declined(now, "it gave no answer in time"),
            None if at > now => {}
            None if self.sought_donor().is_none() => {
                self.donor_declined(now, "there is none of the same token");
            }
            None => {
                let id = self.issue(Order::ReadDonor);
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
    pub(crate) fn answers_search(&mut self, id: OrderId) -> bool {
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

    /// Whether another node of this datacenter has the same token.
    pub(crate) fn has_replicas(&self) -> bool {
        self.desired.as_ref().is_none_or(|desired| {
            let own = &desired.node;
            desired
                .peers
                .iter()
                .any(|peer| peer.token == own.token && peer.datacenter == own.datacenter)
        })
    }
}
