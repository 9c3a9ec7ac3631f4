//! Defines the actions that a replica asks for, because it does no IO itself. The replica's *host*,
//! normally the engine, carries them out.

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
    /// Send this over a [connection](crate::Replica::open_channel) to another datacenter, or drop
    /// it if that connection is closed.
    Relay(CallerId, Message),
    /// Close this connection to another datacenter.
    HangUp(CallerId),
    /// Pass this reply to the engine that has submitted the operations.
    Reply(Waiter, Reply),
    /// The result of [`request_cut`](crate::Replica::request_cut): the log position at which the
    /// store can be copied. `None` if the request has failed.
    Cut(CutId, Option<StoreCut>),
    /// Leader-based replication was switched off, and this replica has stopped taking part in it.
    Ended(Ending),
    /// Do this work on the volume. Only a replica with a [volume](crate::Replica::open_volume) asks
    /// for it.
    Volume(VolumeJob),
}

/// The state of a replica's log when leader-based replication was switched off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ending {
    pub position: OrderPosition,
    /// Whether the store has the last entry of an elected leader, and so every committed write.
    pub is_complete: bool,
    /// How many entries that change data the replica has after its commit index.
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

    /// Sends a message to a peer or to another datacenter. A message to this replica itself is
    /// dropped.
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

/// Work that the engine does on the volume for a replica. Saving the hard state (the persistent
/// Raft state) must not wait behind the jobs for the log files (the backlog).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeJob {
    /// Replace the hard state file's content with these bytes, and then report
    /// [`VolumeEvent::HardStateSaved`]. They are shorter than 512 bytes, and any bytes may follow
    /// them in the file.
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

/// The volume's health, as the engine observes it. It decides which replica leads and which writes
/// are refused, but never what commits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeCondition {
    /// Whether less than the [reserve](dynomite_protocol::store::volume::reserve) is free. Despite
    /// its name, this flag leads to the status reason `VolumeFull`, not `VolumeNearlyFull`. See
    /// `dynomite-lifecycle/src/health/volume.rs`.
    pub is_nearly_full: bool,
    /// The error of a write that has failed although there was free space. It stays set until the
    /// volume accepts writes again.
    pub failure: Option<String>,
}
