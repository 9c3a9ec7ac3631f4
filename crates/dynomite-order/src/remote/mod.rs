//! Tracks the token's replicas in other datacenters. All datacenters have the same log. The
//! replicas of the *home* elect its leader, and every other replica is a *reader* of its committed
//! entries.
//!
//! ```text
//!   a reader                                    a replica of the home
//!   subscribe ───────────── Subscribe ────────▶ a stream begins at the reader's last entry
//!   forward_pending ─────── Forward ──────────▶ submit, as for a coordinator
//!   its store ◀──────────── Piece ───────────── committed entries, from the log or the backlog
//!       └─▶ answer_pending
//! ```
//!
//! | files | contents |
//! |---|---|
//! | `reader`, `stream` | the two ends of the path above |
//! | `channel` | a connection to one remote replica, and its heartbeats |
//!
//! [`epoch`](crate::rules::epoch) decides which datacenter may elect a leader, and
//! `docs/internals/datacenters.md` explains why that is safe.

mod channel;
mod reader;
mod stream;

use std::slice;

use dynomite_protocol::home::DatacenterId;

pub(crate) use self::channel::Channel;
pub(crate) use self::reader::Reader;
use crate::interface::CallerId;
use crate::message::PeerState;
use crate::output::{Outbox, Output};

#[derive(Debug, Clone, Default)]
pub(crate) struct Remotes {
    own: DatacenterId,
    channels: Vec<Channel>,
}

impl Remotes {
    /// The datacenter of this replica.
    pub(crate) fn own(&self) -> DatacenterId {
        self.own
    }

    pub(crate) fn set_own(&mut self, own: DatacenterId) {
        self.own = own;
    }

    pub(crate) fn open(&mut self, caller: CallerId, datacenter: &str) {
        self.channels.push(Channel::new(caller, datacenter));
    }

    pub(crate) fn close(&mut self, caller: CallerId) {
        self.channels.retain(|it| it.caller() != caller);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.channels.is_empty()
    }

    pub(crate) fn channels(&self) -> slice::Iter<'_, Channel> {
        self.channels.iter()
    }

    pub(crate) fn channels_mut(&mut self) -> slice::IterMut<'_, Channel> {
        self.channels.iter_mut()
    }

    /// The state of each reachable remote replica.
    pub(crate) fn states(&self) -> impl Iterator<Item = &PeerState> {
        self.channels()
            .filter_map(|it| it.peer().heard())
            .map(|it| &it.state)
    }

    /// Returns the reachable datacenters and this replica's own datacenter as a bit set, for
    /// [`Beacon::hears`](crate::message::Beacon::hears).
    pub(crate) fn heard(&self) -> u64 {
        let heard = self.channels().filter(|it| it.peer().heard().is_some());
        heard.fold(self.own.bit(), |set, it| set | it.datacenter().bit())
    }

    pub(crate) fn get(&self, caller: CallerId) -> Option<&Channel> {
        self.channels().find(|it| it.caller() == caller)
    }

    pub(crate) fn get_mut(&mut self, caller: CallerId) -> Option<&mut Channel> {
        self.channels_mut().find(|it| it.caller() == caller)
    }

    /// Sends new entries without delay to all replicas in the datacenter of the connection
    /// `caller`. A client there waits for an entry, and its next read may go to any rack.
    pub(crate) fn hurry(&mut self, caller: CallerId) {
        let datacenter = self.get(caller).map(Channel::datacenter);
        self.channels_mut()
            .filter(|it| Some(it.datacenter()) == datacenter)
            .for_each(Channel::hurry);
    }

    /// Closes the connections to other datacenters that have timed out, or all of them if no home
    /// is configured.
    pub(crate) fn prune(&mut self, has_home: bool, out: &mut Outbox) {
        for channel in self.channels.extract_if(.., |it| !has_home || it.is_dead()) {
            out.push(Output::HangUp(channel.caller()));
        }
    }
}
