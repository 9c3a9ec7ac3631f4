//! The machine's output: immediate effects, and commands that get an answer.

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
    /// Let the donor's stream pass again.
    OpenStream,
    /// Stop providing restore data: the tunnel carries only donors' streams again.
    EndProviding,
    /// Save the record. Losing it costs a warm-up, never data.
    Save(Box<Record>),
    /// Do something that is answered by [`Done`](crate::Event::Done),
    /// [`Donor`](crate::Event::Donor), [`Cut`](crate::Event::Cut),
    /// [`Introduced`](crate::Event::Introduced) or [`Failed`](crate::Event::Failed)
    /// with this id.
    Command(CommandId, Command),
    Note(Note),
    /// Everything is stopped: the sidecar may end.
    Exit,
}

/// An action that gets an answer.
///
/// Commands to one addressee and observations of it run in sequence. So an observation after the
/// answer shows the result of the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Save the record and sync it, before the node relies on it.
    Record(Box<Record>),
    /// Move the store's files out of its directory, and keep them.
    SetAside,
    /// Move the store's files away and keep them for a while, if the volume has room for a copy
    /// beside them.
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
    /// Stop passing the donor's stream at its current offset, on this connection and on any later
    /// one.
    PauseStream,
    /// Read a cut of the donor: its offset, and the writes its engine had received by then.
    /// Answered by [`Cut`](crate::Event::Cut).
    ReadCut,
    /// Ask the engine whether its captured writes follow these writes without a gap.
    CheckCapture(Box<Received>),
    /// Pass the stream up to this offset and no further. Done when the store has been sent all of
    /// it.
    LetThrough {
        /// The replication id that the offset belongs to.
        history: String,
        /// Bytes.
        offset: u64,
    },
    /// Have the engine count these writes as received, drop them from its capture, and send the
    /// rest to the store. The engine is then RESUMING.
    CommitCapture(Box<Received>),
    /// Have the engine go on from the position in the store's files.
    Resume,
    EngineState(EngineState),
    Consistency(ReadWriteConsistency),
    /// Set how long a request may take in the engine, milliseconds.
    Timeout(u32),
    /// Set one setting of the store while it runs.
    StoreSetting {
        name: String,
        value: String,
    },
}

/// The part that carries out a command.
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
    /// Whether a person should look.
    pub warning: bool,
    /// The reason, one `CamelCase` word.
    pub reason: &'static str,
    pub message: String,
}

/// A reason of one word, and a message for people.
pub(crate) type Why = (&'static str, String);
