//! Implements the engine's part in a warm-up, both on the donor and on the node that warms up.
//! Under leader-based replication, a log position identifies which writes a copy contains. Without
//! leaders, each node numbers the writes that it sends, and those numbers identify them.

use dynomite_protocol::received::Received;

use super::Replication;
use super::classical::Capture;
use super::context::{Context, View};
use crate::interface::{Committed, CutId, CutRefused, NotCaptured, NotCounted, Now, RunState};
use crate::link::Link;

impl Replication {
    /// Changes the run state. Writes that were held back are sent as soon as the new state and the
    /// store allow it. In `STANDBY` they are refused.
    pub(crate) fn set_state(&mut self, cx: &mut Context<'_>, state: RunState) {
        self.classical.set_state(cx, self.ordered.replica(), state);
        self.review_order(cx);
    }

    /// Starts the cut (cutover) of another node's warm-up, by asking the store for its replication
    /// offset at a point between two writes.
    pub(crate) fn cut(&mut self, cx: &mut Context<'_>) -> Result<CutId, CutRefused> {
        // `STANDBY` is allowed too: no write reaches the store in that state, so the cut stays
        // valid. Only the sidecar asks for cuts, and it is responsible for knowing whether the data
        // is complete.
        if !matches!(self.state(), RunState::Normal | RunState::Standby) {
            return Err(CutRefused::State(self.state()));
        }
        check_counted(cx.view()).map_err(CutRefused::NotCounted)?;
        let id = self.classical.next_cut();
        if self.ordered.replica().holds_store() {
            self.ordered.cut(cx.now, id)?;
        } else {
            self.classical.cut(cx, id)?;
            self.ordered.note_classical_cut(cx.now);
        }
        Ok(id)
    }

    pub(crate) fn received(&self, now: Now, view: View<'_>) -> Result<Received, NotCounted> {
        check_counted(view)?;
        let mut received = self.classical.received(now);
        received.position = self.ordered.replica().received();
        // Skip this under leader-based replication. No numbered write is in flight then, and an
        // idle peer sends nothing, so it would look unresponsive.
        if received.position.is_none() {
            self.classical
                .mark_silent_sources(now, view.sessions, &mut received);
        }
        Ok(received)
    }

    /// Checks that the writes held back during a warm-up continue the donor's copy without a gap.
    /// `donor` lists exactly the writes that the copy has.
    pub(crate) fn check_capture(
        &self,
        now: Now,
        view: View<'_>,
        donor: &Received,
    ) -> Result<(), NotCaptured> {
        match self.classical.capture() {
            Capture::Off => Err(NotCaptured::State(self.state())),
            // If the copy has a log position, ignore the held-back writes, because the writes after
            // the copy come from the leader's log.
            _ if donor.position.is_some() => self
                .order()
                .store()
                .can_follow()
                .then_some(())
                .ok_or(NotCaptured::NoFeed),
            Capture::Void => Err(NotCaptured::Void),
            Capture::On => {
                check_counted(view).map_err(NotCaptured::NotCounted)?;
                if self.classical.covers(now.since_start, donor) {
                    return Ok(());
                }
                let absent = self.order().absent_peer(view.links);
                Err(NotCaptured::NotCovered(
                    absent.unwrap_or_else(|| "another node".to_owned()),
                ))
            }
        }
    }

    /// Completes a warm-up's copy: the store now has exactly the writes that `donor` lists. On an
    /// error, nothing changes.
    pub(crate) fn commit(
        &mut self,
        cx: &mut Context<'_>,
        donor: &Received,
    ) -> Result<Committed, NotCaptured> {
        self.check_capture(cx.now, cx.view(), donor)?;
        let committed = self.classical.adopt(cx, self.ordered.replica(), donor);
        self.ordered.adopt(cx.now, donor.position.as_ref());
        tracing::info!(?committed, "warm-up copy committed");
        self.set_state(cx, RunState::Resuming);
        Ok(committed)
    }
}

/// Checks that every engine of the datacenter numbers its writes.
fn check_counted(view: View<'_>) -> Result<(), NotCounted> {
    if let Some(peer) = view
        .links
        .local_peers()
        .filter(|link| link.is_plain())
        .find_map(Link::peer)
    {
        let name = format!("{}:{} of rack {}", peer.host, peer.port, peer.rack);
        return Err(NotCounted(name));
    }
    if view.sessions.has_plain_peer() {
        let name = "an engine that is connected to this one".to_owned();
        return Err(NotCounted(name));
    }
    Ok(())
}
