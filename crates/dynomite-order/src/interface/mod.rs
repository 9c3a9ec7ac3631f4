//! Defines the plain value types that all layers of this crate share.

mod config;
mod delays;
mod id;
mod now;
mod opaque;
mod operation;
mod protection;

pub use self::config::{Beginning, Config, Member, Membership};
pub(crate) use self::delays::Delays;
pub use self::delays::{Bottleneck, CpuUsage};
pub(crate) use self::id::{Attempt, Incarnation, NodeId, Recipient};
pub use self::id::{CallerId, CutId, PeerId, identify, identify_bytes};
pub use self::now::Now;
pub(crate) use self::now::{Uptime, WallTime, millis, streak};
pub(crate) use self::opaque::{AnyValue, Opaque};
pub use self::operation::{Operation, Reply, Waiter, in_messages};
pub use self::protection::Protection;
pub(crate) use self::protection::Protections;
