//! The life of one Dynomite node, as a state machine without IO.
//!
//! The files, in reading order:
//!
//! - `event`, `effect`: the machine's input and output
//! - `state`, `lifecycle`: the states, and the loop that handles one event
//! - `orders_in_flight`: effects that get an answer
//! - `accept_desired`: whether the node accepts a desired document
//! - `keep_ring_closed`: how a ring with passwords or TLS stays closed
//! - `node_record`: the node record on disk
//! - `proof/`: when the data counts as complete, and when it stops counting
//! - `warm_up/`: the choice of a donor, the copy, and the cut; acting as a donor
//! - `restore/`: loading a backup, and reverting
//! - `store_files/`: when the store's files are moved aside
//! - `held_node`, `drain_on_shutdown`: staying out of service, and shutting down
//! - `restart_after_exit`, `apply_settings`: restarting the processes, and changing their settings
//! - `health/`: readiness, findings and their remedies, the report
//! - `comparison/`: which value wins when replicas differ
//! - `reason`, `time`: reason words, and time arithmetic
//!
//! [`Lifecycle::handle`] takes one [`Event`] and returns effects. The sidecar carries them out and
//! reports the results as events. The machine is level-triggered: it compares the last observations
//! with the desired state. So a lost answer or a sidecar restart needs no special rule.
//!
//! ```text
//!                 grant for this pod          +-----------+
//!        +----------------------------------> | Recording | <--------+
//!        |                                    +-----+-----+          |
//!        |                              on disk     |                | cut done
//!   +----+-----+  donor                       +-----v-----+     +----+---+
//!   | Unproven +----------------------------> |  Opening  |     | WarmUp |
//!   +--^---^---+  (to WarmUp)                 +-----+-----+     +--^--+--+
//!      |   |                        engine NORMAL,  |              |  |
//!      |   |  the proof broke       both doors open |   donor      |  | failed:
//!      |   |  (store or engine      +---------------v+  chosen     |  | next donor,
//!      |   +------------------------+      Open      |  (from      |  | with a pause
//!      |      ended, was changed)   +----------------+  Unproven)--+  |
//!      +--------------------------------------------------------------+
//!
//!   Open --told to stay out--> Held --let go--> Opening, or Unproven where writes were missed
//!   Held, or Unproven where nobody serves --told to load a backup--> Loading --> Recording
//!   any --told to leave--> Draining --both processes ended--> Stopped
//!
//!   WarmUp: Connect -> Attach -> Copy <-> Follow -> Hold -> ... -> Detach
//!                                           ^      `- the cut, bounded -'
//!                                           +---- it did not work -----'
//! ```
//!
//! Only `Recording`, `Opening`, `Open` and `Held` carry a proof, and only `Open` can be ready.
//! Unknown counts as unsafe: a process without a recent observation is not healthy. A store is
//! unproven unless it is the incarnation that the proof names.

mod accept_desired;
mod apply_settings;
mod comparison;
mod drain_on_shutdown;
mod effect;
mod event;
mod health;
mod held_node;
mod keep_ring_closed;
mod lifecycle;
mod node_record;
mod orders_in_flight;
mod proof;
pub mod reason;
mod restart_after_exit;
mod restore;
mod state;
mod store_files;
mod time;
mod warm_up;

pub use accept_desired::{DesiredRefusal, accept};
pub use comparison::{
    Comparison, Difference, SETTLE, Verdict, merge_source, repairable, settle_time, verdict,
    vote_without_key,
};
pub use effect::{Addressee, NodeEffect, Note, Order};
pub use event::{
    CutSight, DataSight, DonorSight, EngineObservation, EngineSight, Event, KILLED_BY, NotRendered,
    OrderId, PingAnswer, ProcessEvent, ProcessName, Provided, ReplicaLink, SettingFault,
    StoreObservation, StoreSight, WhichData,
};
pub use health::phase_and_reason::Outline;
pub use held_node::{HaltedProcesses, HeldRecord, ProcessCall, Stopped};
pub use keep_ring_closed::{gets_peer_certificate, keep_access};
pub use lifecycle::{Beginning, Lifecycle};
pub use node_record::{LoadRecord, LoadStage, PreviousRecord, ProofRecord, Record, Started};
pub use warm_up::donor_memory::{NoRoomForCopy, buffer_limit, room_for_copy};
pub use warm_up::may_donate::CopyRefusal;
