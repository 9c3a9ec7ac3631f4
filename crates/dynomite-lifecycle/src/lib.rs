//! Implements the lifecycle of one Dynomite node, as a state machine without IO.
//!
//! [`Lifecycle::handle`] takes one [`Event`] and returns effects. The sidecar carries them out and
//! reports the results as events. The machine is level-triggered: it compares the last observations
//! with the desired state. So it recovers by itself after a command has timed out, or the sidecar
//! has restarted.
//!
//! The *store* is Redis or a similar server, and the *engine* is the proxy in front of it. A
//! *launcher* is the parent process of either, and starts it when the sidecar says so. A *hold* is
//! a request to stay out of service. A *grant* is the operator's permission to serve without
//! copying a replica. The *node record* is the sidecar's state file. The engine's own states, such
//! as NORMAL, are listed in `proof/opening.rs`.
//!
//! A node serves only with a *proof*, an entry in the node record that says why its data counts as
//! complete. The data was copied, resumed, restored from a backup or accepted by a grant, or the
//! node kept it because no donor has all of its writes. A proof is valid for one pod, and one run
//! (*incarnation*) of the store and of the engine. Anything unknown counts as unsafe, so a process
//! without a recent health check is not healthy.
//!
//! # From start to serving
//!
//! In this example, the pod has an empty volume, and its replicas serve. The trees show which
//! function calls which. Each numbered block takes one or more calls of `Lifecycle::handle`.
//!
//! ```text
//! Lifecycle::supervise                  1. Unproven: the desired document has arrived
//! ├ Settings::render                    has the configuration files written
//! └ Process::keep_up                    starts store and engine; the engine cannot reach the store
//!
//! Lifecycle::step ─ seek_proof          2. the store answers; the first source that applies wins
//! ├ proof::remembered                   a proof on disk, if only the sidecar has restarted: go to 5
//! ├ Restore::begin                      a backup, which ends in Prover::prove
//! ├ Prover::use_grant                   a permission to serve without a copy: go to 4
//! └ WarmUps::begin                      a replica to copy, the donor; or the log after the node's own files
//!
//! Lifecycle::step ─ pass_to_warm_up     3. WarmUp
//! ├ WarmUp::advance
//! │ ├ handle_donor                      Command::ReadDonor, and if the donor will do, Command::CopyDonor
//! │ ├ watch_copy, follow                the store loads the donor's snapshot, and follows its stream
//! │ └ advance_cut                       the engine holds writes, and the store leaves the donor
//! └ WarmUps::handle_outcome
//!   └ Prover::prove                     Command::Record with the proof
//!
//! Lifecycle::dispatch ─ handle_done     4. Recording
//! └ Opening::recorded                   the proof is on disk
//!
//! Lifecycle::step ─ Opening::advance    5. Opening: the engine applies the writes that it has held
//! └ bring_to_normal                     RESUMING, NORMAL, the consistency, and a PING
//!
//! Lifecycle::step ─ stay_open           6. Open: every event checks the proof again
//! View::check_ready                     the processes are healthy, and the operator says `serve`
//! Readiness::update                     Lifecycle::is_ready is true
//! ```
//!
//! In block 2, a store that reports an error can only use a proof that is already on disk. If the
//! ring has a home datacenter, grants and warm-ups also wait until the engine has reported which
//! datacenter that is.
//!
//! Only an `Open` node can be ready. `health/readiness.rs` lists all conditions.
//!
//! # States
//!
//! ```text
//!       +---------- a grant ----------+
//!       |                             v       on disk           NORMAL
//!   Unproven -----> WarmUp -----> Recording ---------> Opening --------> Open
//!       |                             ^                  ^ |              |
//!       +---------> Loading ----------+        released, | | a hold       | a hold
//!                      ^                         in sync | v              |
//!                      +----------- a backup ----------- Held <-----------+
//!
//!   a failed attempt, or a lost proof --> Unproven            SIGTERM --> Draining
//!   Unproven, with a remembered proof --> Opening or Held
//! ```
//!
//! # Layers
//!
//! A module uses only the modules below it in this table, and `cargo xtask tidy` checks that.
//!
//! | module | part | contents |
//! |---|---|---|
//! | `lifecycle` | [`Lifecycle`] | owns the parts, passes events to them, and changes the state |
//! | `health` | `Readiness`, `Findings`, `SlowRequest`, `BusyEngine`, `Shortages` | checks the node's health, restarts hung processes, and reports |
//! | `state` | `State` | which part is active |
//! | `hold` | `Hold` | staying out of service |
//! | `restore` | `Restore`, `Load` | loading a backup, and rolling back |
//! | `warm_up` | `WarmUps`, `WarmUp`, `Renewal` | copying a donor, or resuming from the node's files |
//! | `drain` | `Drain` | the clean shutdown |
//! | `store_files` | `StoreFiles` | when the store's files are moved aside, or rewritten |
//! | `donor_search` | `DonorSearch` | whether a replica could replace the data |
//! | `proof` | `Prover`, `Opening` | when data counts as complete, and when it stops counting |
//! | `rescale` | `Rescale` | saving the ring map, and moved keys |
//! | `settings` | `Settings` | configuration files, and changes at run time |
//! | `store_defaults` | | the values that undo removed settings |
//! | `durability` | | the rules of a ring with `durability: Disk` |
//! | `context` | | the five layers below, as one argument |
//! | `recorder` | `Recorder` | every change of the node record |
//! | `volume` | `DataVolume` | free space on the data volume, and flaws of the store's files |
//! | `process` | `Process`, `Observed` | restarts, and the last observations |
//! | `desired` | `Desired` | the desired state, and which documents the node accepts |
//! | `outbox` | `Outbox` | effects, and the command in flight |
//! | `comparison` | [`Comparison`] | which value wins when replicas differ; the sidecar drives it |
//! | `archive` | [`ArchiveDuty`] | which replica uploads the log, and when; the sidecar drives it |
//! | `copy_refusal` | [`CopyRefusal`] | why a donor refuses a copy |
//! | `access`, `copy_memory` | | rules without state |
//! | `effect`, `event`, `record`, [`reason`], `time` | | plain values |
//!
//! A *part* is one component in the table above. Its fields are private to its folder. A higher
//! part gets the `Context`, and any other lower part that it needs, as arguments. A lower part
//! never calls upwards: it returns a `Next`, and `Lifecycle` changes the state. Only plain values
//! have public fields, as do `Context` and `View`, which bundle whole parts.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod access;
mod archive;
mod comparison;
mod context;
mod copy_memory;
mod copy_refusal;
mod desired;
mod donor_search;
mod drain;
mod durability;
mod effect;
mod event;
mod health;
mod hold;
mod lifecycle;
mod outbox;
mod process;
mod proof;
pub mod reason;
mod record;
mod recorder;
mod rescale;
mod restore;
mod settings;
mod state;
mod store_defaults;
mod store_files;
mod time;
mod volume;
mod warm_up;

pub use access::{gets_peer_certificate, keep_access};
pub use archive::{ArchiveDuty, ArchiveOutcome, ArchiveRole, ArchiveStep};
pub use comparison::{
    Comparison, Difference, SETTLE_DELAY, Verdict, has_majority, leader_has_written, merge_source,
    repairable, same, settle_time, unchanged, verdict, verdict_with_leader, vote_without_key,
};
pub use copy_memory::{NoRoomForCopy, buffer_limit, room_for_copy};
pub use copy_refusal::CopyRefusal;
pub use desired::{DesiredRefusal, accept};
pub use effect::{Addressee, Command, NodeEffect, Note};
pub use event::{
    AppendFile, CommandId, Container, CutObservation, DataObservation, DonorObservation,
    EngineInfo, EngineObservation, Event, FileFlaw, FillProgress, KILLED_BY, MEMORY_EXHAUSTED,
    MEMORY_SUSPECTED, NotRendered, PingAnswer, ProcessCall, ProcessEvent, ProcessName, Provided,
    ReplicaLink, SettingFault, Shortage, StoreInfo, StoreObservation, Unmended, VolumeUse,
    WhichData,
};
pub use health::Outline;
pub use lifecycle::{Beginning, Lifecycle};
pub use record::{
    HaltedProcesses, HeldRecord, LoadRecord, LoadStage, PreviousRecord, ProofRecord, Record,
    Rejoined, Started, Stopped,
};
pub use store_defaults::STORE_DEFAULTS;
