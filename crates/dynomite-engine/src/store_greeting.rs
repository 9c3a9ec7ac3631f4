//! Learns what the local store can do, before it gets a request.

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use crate::command::name_of;
use crate::engine::Engine;

/// The first request over a new connection to the store. A store answers it even while it loads.
pub const STORE_GREETING: &[u8] = b"*1\r\n$7\r\nCOMMAND\r\n";

/// The release of the local store, as far as the engine tells releases apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StoreRelease {
    /// Has neither `GETEX` nor `SET ... PXAT`.
    Before6_2,
    /// Has no `LMPOP`.
    Redis6_2,
    Since7,
}

impl Engine {
    pub fn handle_store_greeting(&mut self, answer: &[u8]) {
        let Some(commands) = reply::elements(&Bytes::copy_from_slice(answer)) else {
            self.store_release = StoreRelease::Since7;
            return;
        };
        self.learned.learn(&commands);
        let lacks = |name| !commands.iter().filter_map(name_of).any(|it| it == name);
        self.used_keys.note_store(!lacks("touch"));
        self.store_release = if lacks("getex") {
            tracing::warn!("the store is older than Redis 6.2: it gets relative expiry times");
            StoreRelease::Before6_2
        } else if lacks("lmpop") {
            StoreRelease::Redis6_2
        } else {
            StoreRelease::Since7
        };
    }
}
