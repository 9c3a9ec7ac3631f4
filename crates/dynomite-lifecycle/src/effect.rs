//! The state machine's output: immediate effects, and commands that get an answer.

use std::time::Duration;

use dynomite_api::contract::{EngineState, ReadWriteConsistency, Received};
use jiff::Timestamp;

use crate::event::{CommandId, ProcessName, WhichData};
use crate::record::Record;

/// An action that the sidecar carries out at once, in the given order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEffect {
    /// Write the configurations of both processes from the desired document;
    /// answered by [`Rendered`](crate::Event::Rendered). The processes read them
    /// only when they start.
    Render,
    /// Have the launcher start the process.
    Start(ProcessName),
    /// Have the launcher stop the process: SIGTERM, and SIGKILL after `grace`.
    Stop {
        process: ProcessName,
        grace: Duration,
    },
    /// Move the store's socket away from the path that the engine connects to.
    Withdraw,
    /// Resume forwarding the donor's replication stream to the store.
    OpenStream,
    /// Stop serving restore data to the store. The tunnel then carries only donors' replication
    /// streams.
    EndProviding,
    /// Save the record. Losing it costs a warm-up, never data.
    Save(Box<Record>),
    /// Do something that is answered by [`Done`](crate::Event::Done),
    /// [`Donor`](crate::Event::Donor), [`Cut`](crate::Event::Cut),
    /// [`Introduced`](crate::Event::Introduced) or [`Failed`](crate::Event::Failed)
    /// with this id.
    Command(CommandId, Command),
    Note(Note),
    /// Everything is stopped, and the sidecar may exit.
    Exit,
}

/// An action that gets an answer.
///
/// The commands to a component (the [`Addressee`]) and its health checks run in sequence. So an
/// observation after the answer shows the result of the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Save the record and sync it, before the node relies on it.
    Record(Box<Record>),
    /// Move the store's files out of its directory, and keep them.
    SetAside,
    /// Move the store's files aside and keep them for a while, if the volume has enough free space
    /// for a donor's copy as well.
    KeepFiles,
    /// Rename the store's socket to the path that the engine connects to.
    Expose,
    /// Make the store a replica of the donor, through the tunnel.
    CopyDonor,
    /// Empty the store, and copy the donor's items while the engine applies writes.
    /// [`Filling`](crate::Event::Filling) reports the progress.
    Fill {
        /// The start of the warm-up attempt. The command fails when that attempt ends.
        began: Timestamp,
    },
    /// Remove all items of a cache.
    EmptyStore,
    /// Make the store a primary.
    Detach,
    /// Kill the store's script or function. Fails with the store's error, such as `UNKILLABLE`.
    KillScript,
    /// Have the store begin a snapshot. Fails if a snapshot is running.
    SaveStore,
    /// Have the store begin to rewrite its append-only file.
    RewriteFiles,
    /// Make the store a replica of its own engine, which feeds it the entries of the token's leader.
    FollowFeed,
    /// Start saving the store's data to a separate file. [`Data`](crate::Event::Data) reports the
    /// progress.
    SavePrevious {
        /// UID of the restore it is saved for.
        restore: String,
    },
    /// From now on, serve this data to the store through the tunnel, under a new replication id.
    /// Answered by [`Provided`](crate::Event::Provided).
    Provide {
        restore: String,
        which: WhichData,
    },
    /// Read the donor's facts through the tunnel.
    ReadDonor,
    /// Ask the other nodes of the datacenter whether their engines know this
    /// node's address; answered by [`Introduced`](crate::Event::Introduced).
    AskPeers,
    /// Pause the donor's replication stream at its current offset, on this connection and on any
    /// later connection.
    PauseStream,
    /// Read a cut point from the donor: its replication offset, and the writes that its engine had
    /// received by then. Answered by [`Cut`](crate::Event::Cut).
    ReadCut,
    /// Ask the engine whether the writes that it has buffered (its capture) follow the given writes
    /// without a gap.
    CheckCapture(Box<Received>),
    /// Forward the donor's stream up to this offset and no further. The command is done when the
    /// store has been sent all of it.
    LetThrough {
        /// The replication id that the offset belongs to.
        history: String,
        /// The replication offset, in bytes.
        offset: u64,
    },
    /// Have the engine count these writes as received, drop them from its buffer of captured
    /// writes, and send the rest of that buffer to the store. The engine is then RESUMING.
    CommitCapture(Box<Received>),
    /// Have the engine resume from the log position in the store's files.
    Resume,
    EngineState(EngineState),
    Consistency(ReadWriteConsistency),
    /// Set the engine's request timeout, in milliseconds.
    Timeout(u32),
    /// Set one setting of the store while it runs.
    StoreSetting {
        name: String,
        value: String,
    },
}

/// The component that carries out a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addressee {
    Files,
    Store,
    Engine,
    /// The donor, or other nodes.
    Donor,
    /// The tunnel that carries the donor's stream.
    Tunnel,
}

impl Command {
    pub fn addressee(&self) -> Addressee {
        match self {
            Self::Record(_)
            | Self::SetAside
            | Self::KeepFiles
            | Self::Expose
            | Self::SavePrevious { .. } => Addressee::Files,
            Self::CopyDonor
            | Self::EmptyStore
            | Self::Detach
            | Self::KillScript
            | Self::SaveStore
            | Self::RewriteFiles
            | Self::FollowFeed
            | Self::StoreSetting { .. } => Addressee::Store,
            Self::EngineState(_)
            | Self::Consistency(_)
            | Self::Timeout(_)
            | Self::Resume
            | Self::CheckCapture(_)
            | Self::CommitCapture(_) => Addressee::Engine,
            Self::ReadDonor | Self::ReadCut | Self::AskPeers | Self::Fill { .. } => {
                Addressee::Donor
            }
            Self::PauseStream | Self::LetThrough { .. } | Self::Provide { .. } => Addressee::Tunnel,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// Whether the note is a warning for administrators.
    pub warning: bool,
    /// The reason, one `CamelCase` word.
    pub reason: &'static str,
    pub message: String,
}

/// A `CamelCase` reason, and a human-readable message.
pub(crate) type Why = (&'static str, String);
