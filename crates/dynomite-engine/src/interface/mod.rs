//! Defines the plain values that pass between the engine and the IO loop that runs it.

mod counters;
mod cut;
mod now;
mod output;
mod protection;
mod range;
mod run_state;
mod settings;

pub use self::counters::{CommandKind, Counters, Exchanges, Histogram, StoreTraffic};
pub use self::cut::{Committed, Cut, CutRefused, NotCaptured, NotCounted};
pub(crate) use self::now::millis;
pub use self::output::{Attempt, Conn, LinkId, Output, SessionId};
pub use self::protection::Protection;
pub(crate) use self::protection::Protections;
pub use self::run_state::RunState;
pub use self::settings::Settings;

pub(crate) use self::range::Range;
pub use dynomite_order::{CutId, Now};
