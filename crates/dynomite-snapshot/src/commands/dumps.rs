//! Takes chosen keys out of a snapshot, each as the payload of one `RESTORE`.

use super::seal;
use crate::rdb::{RdbError, RdbEvent, RdbKey, Reader};

pub struct DumpedKey {
    pub key: RdbKey,
    /// `None` if the value or the name is too large to hold.
    pub payload: Option<Vec<u8>>,
}

pub struct KeyDumps {
    reader: Reader,
    limit: usize,
    current: Option<DumpedKey>,
}

impl KeyDumps {
    /// Holds keys of up to `limit` bytes as stored in the file, and nothing of the keys that are not chosen.
    pub fn new(limit: usize) -> Self {
        Self {
            reader: Reader::new(),
            limit,
            current: None,
        }
    }

    /// Consumes `bytes` up to the end of the next chosen key. `None` asks for further bytes.
    pub fn read(
        &mut self,
        bytes: &mut &[u8],
        is_chosen: impl Fn(&RdbKey) -> bool,
    ) -> Result<Option<DumpedKey>, RdbError> {
        loop {
            let version = self.reader.version();
            let (taken, event) = self.reader.read(bytes)?;
            let (piece, rest) = bytes.split_at(taken);
            *bytes = rest;
            if let Some(DumpedKey { key, payload }) = &mut self.current {
                match payload {
                    Some(held) if key.name.len() + held.len() + taken <= self.limit => {
                        held.extend_from_slice(piece);
                    }
                    _ => *payload = None,
                }
            }
            match event {
                None => return Ok(None),
                Some(RdbEvent::Key(key)) if is_chosen(key) => {
                    let payload = key.whole.then(|| vec![key.encoding]);
                    self.current = Some(DumpedKey {
                        key: key.clone(),
                        payload,
                    });
                }
                Some(RdbEvent::KeyEnded(_)) => {
                    if let Some(mut dumped) = self.current.take() {
                        if let Some(payload) = &mut dumped.payload {
                            seal(version, dumped.key.encoding, payload);
                        }
                        return Ok(Some(dumped));
                    }
                }
                Some(_) => {}
            }
        }
    }
}
