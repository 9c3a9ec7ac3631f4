//! Raises the store's `client-output-buffer-limit` for a large request, and puts it back.

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::OwnStore;
use super::refused_or_large_replies::Expected;
use crate::order::limits::STORE_BYTES;

const BUFFER_LIMIT: &str = "client-output-buffer-limit";

/// The hard limit for replicas in a value of [`BUFFER_LIMIT`]; 0 for none.
fn replica_limit(setting: &[u8]) -> u64 {
    let text = String::from_utf8_lossy(setting);
    let mut words = text
        .split(' ')
        .skip_while(|word| !matches!(*word, "slave" | "replica"));
    words
        .nth(1)
        .and_then(|limit| limit.parse().ok())
        .unwrap_or(0)
}

impl OwnStore {
    /// The store would close the effects' connection rather than buffer a value above its limit.
    pub(super) fn raise_limit_for(&mut self, payload: &Bytes) {
        let needed = 2 * (payload.len() + STORE_BYTES) as u64;
        if self.buffer_limit > 0 && needed > self.buffer_limit {
            self.limit_is_raised = true;
            self.buffer_limit = needed;
            let limit = format!("replica {needed} 0 0");
            self.ask(&["CONFIG", "SET", BUFFER_LIMIT, &limit], Expected::Anything);
        }
    }

    pub(super) fn ask_for_limit(&mut self) {
        self.ask(&["CONFIG", "GET", BUFFER_LIMIT], Expected::Limit);
    }

    pub(super) fn put_limit_back(&mut self) {
        if std::mem::take(&mut self.limit_is_raised)
            && let Some(usual) = self.usual_limit.clone()
        {
            let words = [&b"CONFIG"[..], b"SET", BUFFER_LIMIT.as_bytes(), &usual];
            self.ask(&words, Expected::Anything);
            self.buffer_limit = replica_limit(&usual);
        }
    }

    pub(super) fn note_limit(&mut self, answer: &Bytes) {
        let pair = reply::elements(answer).unwrap_or_default();
        self.usual_limit = pair
            .get(1)
            .and_then(reply::string)
            .map(|it| it.to_vec().into());
        self.buffer_limit = self.usual_limit.as_deref().map_or(0, replica_limit);
    }
}
