//! What a replica asks of its host.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::order::OrderPosition;

use crate::backlog::{BacklogJob, BacklogPiece, Job};
use crate::interface::{CallerId, CutId, PeerId, Recipient, Reply, Waiter};
use crate::message::{Body, Message};
use crate::store::StoreCut;

/// What the host must do for a replica, in the order in which it polls the outputs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send this to a peer, or drop it if the peer is not connected.
    Send(PeerId, Message),
    /// Like `Send`, but no client waits for the message. The host may delay it briefly, but must
    /// keep the order of messages.
    Defer(PeerId, Message),
    /// Send this over a [channel](crate::Replica::open_channel) to another datacenter, or drop it
    /// if the channel is closed.
    Relay(CallerId, Message),
    /// Close this channel.
    HangUp(CallerId),
    /// Pass this to the coordinator that has submitted operations.
    Reply(Waiter, Reply),
    /// The outcome of [`request_cut`](crate::Replica::request_cut); `None` if it has failed.
    Cut(CutId, Option<StoreCut>),
    /// This replica has left the order, which was switched off.
    Ended(Ending),
    /// Only a replica with a [volume](crate::Replica::open_volume) asks for this.
    Volume(VolumeJob),
}

/// The state of a replica's log when the order was switched off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ending {
    pub position: OrderPosition,
    /// The store has the last entry of an elected leader, and so every committed write.
    pub is_complete: bool,
    /// How many entries with effects the replica has after its commit index.
    pub uncommitted: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox(VecDeque<Output>);

impl Outbox {
    pub(crate) fn push(&mut self, output: Output) {
        self.0.push_back(output);
    }

    pub(crate) fn send(&mut self, to: PeerId, body: Body) {
        self.push(Output::Send(to, Message::new(body)));
    }

    pub(crate) fn send_or_defer(&mut self, to: PeerId, body: Body, may_wait: bool) {
        let output = if may_wait {
            Output::Defer
        } else {
            Output::Send
        };
        self.push(output(to, Message::new(body)));
    }

    pub(crate) fn relay(&mut self, over: CallerId, body: Body) {
        self.push(Output::Relay(over, Message::new(body)));
    }

    /// Sends to a peer or over a channel. A message to this replica itself is dropped.
    pub(crate) fn send_to(&mut self, recipient: Recipient, body: Body) {
        match recipient {
            Recipient::Peer(peer) => self.send(peer, body),
            Recipient::Channel(caller) => self.relay(caller, body),
            Recipient::Own => {}
        }
    }

    pub(crate) fn give(&mut self, job: Job) {
        self.push(Output::Volume(VolumeJob::Backlog(BacklogJob::new(job))));
    }

    pub(crate) fn pop(&mut self) -> Option<Output> {
        self.0.pop_front()
    }
}

/// Work on the volume. A hard state must not wait behind the jobs of the backlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeJob {
    /// Replace the hard state by these bytes, and then report [`VolumeEvent::HardStateSaved`]. They are
    /// shorter than 512 bytes, and any bytes may follow them in the file.
    SaveHardState(Bytes),
    Backlog(BacklogJob),
}

/// The outcome of a [`VolumeJob`], or a change of the volume's condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeEvent {
    /// The hard state is synced: no restart can find an older hard state, even after a power cut. A
    /// restart may still find none at all.
    HardStateSaved,
    Read(BacklogPiece),
    Changed(VolumeCondition),
}

/// What the host observes of the volume. It decides who leads and which writes are refused, never what commits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeCondition {
    /// Less than the [reserve](dynomite_protocol::store::volume::reserve) is free.
    /// Leads to `VolumeFull`, not `VolumeNearlyFull`: see `dynomite-lifecycle/src/health/volume.rs`.
    pub is_nearly_full: bool,
    /// The error of a write that has failed although there was free space. It stays set until the
    /// volume accepts writes again.
    pub failure: Option<String>,
}
