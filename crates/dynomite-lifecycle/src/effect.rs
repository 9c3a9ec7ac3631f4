//! Defines what the lifecycle's state machine asks the sidecar to do. An *effect* is carried out at
//! once, and a *command* also gets an answer.

use std::time::Duration;

use dynomite_api::contract::{EngineState, ReadWriteConsistency, Received};
use jiff::Timestamp;

use crate::event::{CommandId, ProcessName, WhichData};
use crate::record::Record;

/// An action that the sidecar carries out at once, in the given order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEffect {
    /// Write the configuration files of the store and the engine from the desired state. Answered
    /// by [`Rendered`](crate::Event::Rendered). The processes read these files only when they
    /// start.
    Render,
    /// Have the process started by its launcher, which is the parent process in its container.
    Start(ProcessName),
    /// Have the launcher stop the process: SIGTERM, and SIGKILL after `grace`.
    Stop {
        process: ProcessName,
        grace: Duration,
    },
    /// Move the store's socket away from the path that the engine connects to.
    Withdraw,
    /// Resume forwarding the donor's replication stream to the store, after a pause.
    OpenStream,
    /// Stop serving a restore's data to the store. The tunnel (the sidecar's replication proxy)
    /// then carries only donors' replication streams.
    EndProviding,
    /// Save the node record (the sidecar's state file) without waiting for the disk. Losing this
    /// write costs a warm-up, but never data.
    Save(Box<Record>),
    /// Carry out a command. The answer has the same id, and is one of [`Done`](crate::Event::Done),
    /// [`Donor`](crate::Event::Donor), [`Cut`](crate::Event::Cut),
    /// [`Introduced`](crate::Event::Introduced) and [`Failed`](crate::Event::Failed).
    Command(CommandId, Command),
    Note(Note),
    /// Everything is stopped, and the sidecar may exit.
    Exit,
}

/// An action that the sidecar carries out, and then answers with an event.
///
/// The sidecar runs the commands to a component (the [`Addressee`]) in sequence with that
/// component's health checks. So a check after the answer shows the result of the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Save the node record (the sidecar's state file), and answer once it is synced to disk.
    Record(Box<Record>),
    /// Move files that the store cannot load out of its directory, and keep them.
    SetAside,
    /// Move the store's files aside and keep them for a while, if the volume has enough free space
    /// for a donor's copy as well.
    KeepFiles,
    /// Rename the store's socket to the path that the engine connects to.
    Expose,
    /// Make the store a replica of the donor. It connects through the tunnel, the sidecar's
    /// replication proxy.
    CopyDonor,
    /// Empty the store, and copy the donor's items key by key while the engine applies new writes.
    /// [`Filling`](crate::Event::Filling) reports the progress.
    Fill {
        /// The start of the warm-up attempt. The command fails when that attempt ends.
        began: Timestamp,
    },
    /// Remove all items from a store that is a cache.
    EmptyStore,
    /// Make the store a primary.
    Detach,
    /// Kill the store's script or function. Fails with the store's error, such as `UNKILLABLE`.
    KillScript,
    /// Have the store begin a snapshot. Fails if a snapshot is running.
    SaveStore,
    /// Have the store begin to rewrite its append-only file.
    RewriteFiles,
    /// Make the store a Redis replica of its own engine, which streams the leader's log entries to
    /// it.
    FollowFeed,
    /// Start saving the store's data to a separate file, so that a restore can be rolled back.
    /// [`Data`](crate::Event::Data) reports the progress.
    SavePrevious {
        /// The UID of the restore before which the data is saved.
        restore: String,
    },
    /// Make the tunnel (the sidecar's replication proxy) serve this data to the store like a Redis
    /// primary, under a new replication id. Answered by [`Provided`](crate::Event::Provided).
    Provide {
        restore: String,
        which: WhichData,
    },
    /// Query the state of the donor's store, through the tunnel.
    ReadDonor,
    /// Ask the other nodes of the datacenter whether their engines know this
    /// node's address; answered by [`Introduced`](crate::Event::Introduced).
    AskPeers,
    /// Pause the donor's replication stream at its current offset, on this connection and on any
    /// later connection.
    PauseStream,
    /// Ask the donor for a *cut point*, at which the warm-up switches from copying to live writes.
    /// It consists of a replication offset, and the writes that the donor's engine had received by
    /// then. Answered by [`Cut`](crate::Event::Cut).
    ReadCut,
    /// Ask the engine whether the writes that it has buffered (its capture) follow the given writes
    /// without a gap.
    CheckCapture(Box<Received>),
    /// Forward the donor's replication stream up to this offset and no further. The command is done
    /// when all of that has been sent to the store.
    LetThrough {
        /// The replication id that the offset belongs to.
        history: String,
        /// The replication offset, in bytes.
        offset: u64,
    },
    /// Tell the engine that the store already has these writes. The engine counts them as received,
    /// drops them from the writes that it has buffered, and sends the rest to the store. Its state
    /// is then RESUMING.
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
    /// The sidecar's replication proxy, which carries the donor's stream to the store.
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
