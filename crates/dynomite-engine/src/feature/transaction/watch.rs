//! Implements `WATCH`. The keys' leader, or their only replica, keeps each watch at its store,
//! under a name that is never reused.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use super::{places_of, segment_of_all};
use crate::answer::Merge;
use crate::command;
use crate::command::Keys;
use crate::feature::context::Context;
use crate::interface::{Range, SessionId};
use crate::job::JobOrAnswer;
use crate::ring::Place;
use crate::session::{Mode, Parked};
use crate::store::{Block, MAY_WAIT, READS, Verb};

/// The state of a client's `WATCH` commands since its last `EXEC`, `DISCARD` or `UNWATCH`.
#[derive(Debug, Clone, Copy)]
enum Watch {
    /// A `WATCH` was refused. It protects nothing, so the client's next transaction must not run.
    Refused {
        /// Whether a new `WATCH` may clear the refusal. Clients with a connection pool need this,
        /// because they send no `UNWATCH` after a refusal. It is false if the client may still rely
        /// on an earlier watch, or has pipelined more requests without waiting for the refusal.
        is_replaceable: bool,
    },
    Sent(SentWatch),
}

impl SentWatch {
    fn may_touch(self, range: &Range) -> bool {
        self.has_others || matches!(self.place, Place::Token(token) if range.contains_token(token))
    }
}

impl Watch {
    fn is_replaceable(self) -> bool {
        matches!(self, Self::Refused { is_replaceable } if is_replaceable)
    }
}

#[derive(Debug, Clone, Copy)]
struct SentWatch {
    number: u64,
    /// How many `WATCH` commands were sent. `EXEC` fails unless the store has executed the same
    /// number.
    count: u64,
    place: Place,
    /// Whether some watched keys have a location in the ring other than `place`, so that a rescale
    /// could separate them.
    has_others: bool,
}

#[derive(Debug, Default)]
pub(super) struct Watches {
    by_client: BTreeMap<SessionId, Watch>,
    last_number: u64,
    /// Whether a client waits to send its `WATCH` again.
    has_deferred: bool,
}

impl Watches {
    pub(super) fn place_of(&self, id: SessionId) -> Option<Place> {
        match self.by_client.get(&id)? {
            Watch::Sent(it) => Some(it.place),
            Watch::Refused { .. } => None,
        }
    }

    pub(super) fn has_several_places(&self, id: SessionId) -> bool {
        matches!(self.by_client.get(&id), Some(Watch::Sent(it)) if it.has_others)
    }

    /// Makes the next `EXEC` fail for each client that watches a key in `range`, as if that key had
    /// changed. For that it counts one `WATCH` that no store has seen. Without a range, this
    /// affects all watches.
    pub(super) fn lose(&mut self, range: Option<&Range>) {
        for watch in self.by_client.values_mut() {
            if let Watch::Sent(it) = watch
                && range.is_none_or(|range| it.may_touch(range))
            {
                it.count += 1;
            }
        }
    }

    /// Queues the client's `WATCH` to be sent again at the next timer tick, because the leader has
    /// postponed it.
    pub(super) fn defer(&mut self, cx: &mut Context<'_>, id: SessionId, request: &Request) {
        self.take(cx, id);
        cx.sessions.hold(id, request);
        self.has_deferred = true;
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        if std::mem::take(&mut self.has_deferred) {
            cx.sessions.release_held();
        }
    }

    pub(super) fn is_refused(&self, id: SessionId) -> bool {
        matches!(self.by_client.get(&id), Some(Watch::Refused { .. }))
    }

    fn set(&mut self, cx: &mut Context<'_>, id: SessionId, watch: Watch) {
        cx.sessions.set_mode(id, Mode::Watch, true);
        self.by_client.insert(id, watch);
    }

    fn take(&mut self, cx: &mut Context<'_>, id: SessionId) -> Option<Watch> {
        cx.sessions.set_mode(id, Mode::Watch, false);
        self.by_client.remove(&id)
    }

    pub(super) fn add(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> JobOrAnswer {
        let keys = command::keys_of(Keys::All, request).unwrap_or_default();
        let places = places_of(cx, request, &keys)?;
        let is_answered = cx.sessions.in_flight(id) == 1;
        let (number, count, place) = match self.by_client.get(&id).copied() {
            Some(Watch::Sent(it)) => (it.number, it.count + 1, it.place),
            Some(refused) if !(refused.is_replaceable() && is_answered) => {
                return Err(write::error_reply(
                    "ERR Dynomite: the WATCH before this one was refused: send UNWATCH first",
                ));
            }
            _ => {
                self.last_number += 1;
                (self.last_number, 1, places[0])
            }
        };
        let has_others = self.has_several_places(id) || places.iter().any(|it| *it != place);
        let segment = segment_of_all(cx, places.into_iter().chain([place]))?;
        cx.router().check_decider("watch", segment)?;
        let sent = SentWatch {
            number,
            count,
            place,
            has_others,
        };
        self.set(cx, id, Watch::Sent(sent));
        let block = Block {
            verb: Verb::Watch,
            watch: watch_name(cx, number),
            count,
            requests: request.raw().clone(),
        };
        // Make the client's next request wait until its first `WATCH` is answered. The leader may
        // postpone that `WATCH`, and a read that ran in the meantime would not be protected.
        let merge = if count == 1 {
            cx.sessions.park(id, Parked::Answers);
            Merge::Watch(Box::new(request.clone()))
        } else {
            Merge::Only
        };
        Ok(cx
            .router()
            .plan_decided(id, &READS, block.write(), segment, merge))
    }

    /// Ends a client's watch, and tells the store that keeps it. The client does not have to wait
    /// for that, because the watch's name is never reused.
    pub(super) fn end(&mut self, cx: &mut Context<'_>, id: SessionId) {
        let watch = self.take(cx, id);
        let Some(Watch::Sent(SentWatch { number, place, .. })) = watch else {
            return;
        };
        let block = Block {
            verb: Verb::Unwatch,
            watch: watch_name(cx, number),
            count: 0,
            requests: Bytes::new(),
        };
        let Ok(segment) = cx.ring.segment_at(place) else {
            return;
        };
        let plan = cx
            .router()
            .plan_decided(id, &READS, block.write(), segment, Merge::Only);
        // Send the `UNWATCH` as a request of this client, so that it cannot overtake the `WATCH`.
        // Use a sequence number that no request has, so that its answer is dropped.
        cx.start(id, u64::MAX, plan.in_database(cx.database));
    }

    pub(super) fn refuse(&mut self, cx: &mut Context<'_>, id: SessionId) {
        let waits = cx.sessions.get(id).is_some_and(|it| !it.has_input());
        let earlier = self.by_client.get(&id).copied();
        let is_replaceable = waits && earlier.is_none_or(Watch::is_replaceable);
        self.end(cx, id);
        self.set(cx, id, Watch::Refused { is_replaceable });
    }

    /// Removes a client's watch because its `EXEC` is about to run. Returns the watch's name and
    /// its number of `WATCH` commands, or an empty name if there is no watch.
    pub(super) fn use_up(&mut self, cx: &mut Context<'_>, id: SessionId) -> (Bytes, u64) {
        match self.take(cx, id) {
            Some(Watch::Sent(it)) => (watch_name(cx, it.number), it.count),
            _ => (Bytes::new(), 0),
        }
    }
}

fn watch_name(cx: &Context<'_>, number: u64) -> Bytes {
    format!("{}:{number}{MAY_WAIT}", cx.settings.incarnation).into()
}
