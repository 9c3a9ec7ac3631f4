//! Lists all keys of the leader's store once, with `SCAN`.

use bytes::Bytes;
use dynomite_protocol::rescale::Progress;
use dynomite_protocol::resp::write;

use super::replies;
use crate::rescale::work::Failure;

const KEYS_PER_PAGE: &[u8] = b"256";

#[derive(Debug, Default)]
enum Step {
    #[default]
    Count,
    Page(Bytes),
    Done,
}

#[derive(Debug, Default)]
pub(in crate::rescale) struct KeyScan {
    step: Step,
    awaits_reply: bool,
    total_keys: u64,
    scanned_keys: u64,
}

impl KeyScan {
    pub(in crate::rescale) fn next_command(&mut self) -> Option<Bytes> {
        if std::mem::replace(&mut self.awaits_reply, true) {
            return None;
        }
        let words: &[&[u8]] = match &self.step {
            Step::Count => &[b"DBSIZE"],
            Step::Page(cursor) => &[b"SCAN", cursor, b"COUNT", KEYS_PER_PAGE],
            Step::Done => return None,
        };
        Some(write::strings_reply(words))
    }

    /// Returns the keys in the reply. `SCAN` may return a key more than once.
    pub(in crate::rescale) fn take_reply(&mut self, reply: &Bytes) -> Result<Vec<Bytes>, Failure> {
        self.awaits_reply = false;
        if matches!(self.step, Step::Count) {
            self.total_keys = replies::integer(reply)?.unsigned_abs();
            self.step = Step::Page(Bytes::from_static(b"0"));
            return Ok(Vec::new());
        }
        let (cursor, keys) = replies::page(reply)?;
        self.step = cursor.map_or(Step::Done, Step::Page);
        self.scanned_keys += keys.len() as u64;
        Ok(keys)
    }

    pub(in crate::rescale) fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    pub(in crate::rescale) fn progress(&self) -> Progress {
        Progress {
            total_keys: self.total_keys,
            scanned_keys: self.scanned_keys,
            ..Progress::default()
        }
    }
}
