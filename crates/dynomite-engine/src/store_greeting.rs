//! Learns what the local store can do, before it gets a request.

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use crate::command::name_of;
use crate::engine::Engine;

/// The first request over a new connection to the store. A store answers it even while it loads.
pub const STORE_GREETING: &[u8] = b"*1\r\n$7\r\nCOMMAND\r\n";

impl Engine {
    /// Takes the store's answer to [`STORE_GREETING`].
    pub fn handle_store_greeting(&mut self, answer: &[u8]) {
        let Some(commands) = reply::elements(&Bytes::copy_from_slice(answer)) else {
            (self.store_lacks_pxat, self.store_lacks_lmpop) = (false, false);
            return;
        };
        self.learned.learn(&commands);
        let lacks = |name| !commands.iter().filter_map(name_of).any(|it| it == name);
        // `GETEX` came with `PXAT`.
        (self.store_lacks_pxat, self.store_lacks_lmpop) = (lacks("getex"), lacks("lmpop"));
        if self.store_lacks_pxat {
            tracing::warn!("the store is older than Redis 6.2: it gets relative expiry times");
        }
    }

    /// The version in the answer to `HELLO`. Clients choose their commands by it, so it is never
    /// above the store's.
    pub(crate) fn redis_version(&self) -> &'static str {
        match (self.store_lacks_pxat, self.store_lacks_lmpop) {
            (true, _) => "6.0.0",
            (false, true) => "6.2.0",
            (false, false) => "7.0.0",
        }
    }
}
