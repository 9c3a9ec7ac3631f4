//! Builds the messages for a memcached request that one replica, the *decider*, executes first.
//! These are the request to the decider, and the write that all replicas then get.

use bytes::Bytes;
use dynomite_protocol::memcached::reply::{first_line, is_error};
use dynomite_protocol::memcached::{
    Change, ChangeKind, MAX_RELATIVE_TTL_SECONDS, TOO_LARGE, number, words,
};

use super::operation::{Action, Envelope, Operation, Ruling, is_meta};
use super::pipe::NO_OP;
use super::stamps::WriteStamp;
use crate::error_text;
use crate::interface::Now;

const EARLIER_DECIDER: &str = "-ERR Dynomite: Not executed: this key's decider runs an older release \
                               without meta commands: finish the upgrade of the ring\r\n";

#[derive(Debug)]
pub(crate) struct Decision {
    action: Action,
    change: Change,
    /// The client's answer, if it does not depend on the decider's reply.
    answer: Option<Bytes>,
}

/// The result of a request that the decider has executed.
#[derive(Debug)]
pub(crate) struct Decided {
    pub answer: Bytes,
    pub stamp: WriteStamp,
    /// The write to send to all replicas; `None` after a read.
    pub write: Option<Bytes>,
}

impl Decision {
    pub(crate) fn of(change: Change) -> Self {
        let action = match change.kind {
            ChangeKind::Overwrite => Action::Order,
            ChangeKind::Touch | ChangeKind::Conditional => Action::Decide,
        };
        Self {
            action,
            change,
            answer: None,
        }
    }

    pub(crate) fn of_read(line: Bytes) -> Self {
        let change = Change {
            kind: ChangeKind::Touch,
            key: Bytes::new(),
            line,
            data: Bytes::new(),
        };
        Self {
            action: Action::Consult,
            change,
            answer: None,
        }
    }

    /// A `set` whose value is too large. It deletes the key, because in memcached a failed `set`
    /// does not leave the old value.
    pub(crate) fn of_oversized_set(key: &[u8]) -> Self {
        Self {
            answer: Some(TOO_LARGE.into()),
            ..Self::of(Change::delete(key))
        }
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.change.key
    }

    pub(crate) fn bytes(&self) -> usize {
        self.change.line.len() + self.change.data.len()
    }

    /// The request to send to the replica that executes it first (the decider).
    pub(crate) fn question(&self, stamp: WriteStamp, insists: bool) -> Bytes {
        let operation = Operation {
            action: self.action,
            insists,
            stamp,
            key: self.key(),
        };
        operation.payload(&self.change.line, &self.change.data)
    }

    /// Records that a replica may have executed the request without answering. If the request is
    /// not safe to repeat, the next replica is only asked for the key's current item.
    pub(crate) fn note_doubt(&mut self) {
        if self.change.kind == ChangeKind::Conditional {
            (self.change.line, self.change.data) = (NO_OP, Bytes::new());
            self.answer = Some(error_text::reply(error_text::UNKNOWN_OUTCOME));
        }
    }

    /// Records that the request may have put a store's connection out of sync, so that no other
    /// store may get it. Returns whether the next replica must still report the key's item, which
    /// is then copied to all replicas.
    pub(crate) fn note_out_of_step(&mut self) -> bool {
        (self.change.line, self.change.data) = (NO_OP, Bytes::new());
        self.action = Action::Decide;
        self.answer = Some(error_text::reply(error_text::OUT_OF_STEP));
        !self.key().is_empty()
    }

    /// The client's error if a replica may have executed the request, and no other replica is left
    /// to ask.
    pub(crate) fn doubt(&self) -> &'static [u8] {
        match self.answer.as_deref() {
            Some(error_text::OUT_OF_STEP) => error_text::OUT_OF_STEP,
            _ => error_text::UNKNOWN_OUTCOME,
        }
    }

    /// The client's error if the replica that was to execute the request first has rejected it with
    /// `error`.
    pub(crate) fn rejection(&self, error: Bytes) -> Bytes {
        if error == Envelope::UNKNOWN && is_meta(&self.change.line) {
            EARLIER_DECIDER.into()
        } else {
            error
        }
    }

    /// The request that deletes the key on a replica that did not answer, to remove whatever this
    /// request may have written there.
    pub(crate) fn undo(&self) -> Option<Bytes> {
        (!self.key().is_empty())
            .then(|| Operation::new(Action::Forget, self.key()).payload(b"", b""))
    }

    /// Parses the answer of the decider, the replica that has executed the request first; `None` if
    /// it is not a valid [`Ruling`].
    ///
    /// The decider's item goes to all replicas even if the command has changed nothing. Otherwise a
    /// client whose rack has evicted a key would see `get` miss and `add` fail for ever.
    pub(crate) fn conclude(&self, now: Now, answer: Bytes) -> Option<Decided> {
        let Ruling { stamp, reply, item } = Ruling::read(answer)?;
        let key = self.key();
        let apply = |change: &Change| {
            Operation {
                stamp,
                ..Operation::new(Action::Apply, key)
            }
            .payload(&change.line, &change.data)
        };
        let write = match self.action {
            Action::Order if !is_error(&reply) => Some(apply(&self.change)),
            _ if key.is_empty() => None,
            _ => Some(apply(
                &set_of(now, key, &item).unwrap_or_else(|| Change::delete(key)),
            )),
        };
        Some(Decided {
            answer: self.answer.clone().unwrap_or(reply),
            stamp,
            write,
        })
    }
}

/// The `set` that recreates the item in a reply to `mg`; `None` if there is no item, or it expires
/// now.
fn set_of(now: Now, key: &[u8], item: &Bytes) -> Option<Change> {
    let line = first_line(item).filter(|line| line.starts_with(b"VA "))?;
    let field = |letter: &[u8]| words(line).find_map(|word| word.strip_prefix(letter));
    let lifetime = match field(b"t")? {
        b"-1" => 0,
        seconds => match u64::try_from(number::<i32>(seconds)?).ok()? {
            0 => return None,
            seconds @ ..=MAX_RELATIVE_TTL_SECONDS => seconds,
            seconds => now.unix_millis / 1000 + seconds,
        },
    };
    let lifetime = lifetime.try_into().unwrap_or(i32::MAX);
    Some(Change::set(
        key,
        number(field(b"f")?)?,
        lifetime,
        item.slice(line.len()..),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_get_the_flags_and_the_remaining_lifetime() {
        let now = Now {
            unix_millis: 1_700_000_000_000,
            ..Now::default()
        };
        for (left, lifetime) in [
            ("-1", Some(0)),
            ("0", None),
            ("4294967295", None),
            ("2592000", Some(2_592_000)),
            ("2592001", Some(1_702_592_001)),
        ] {
            let item = format!("VA 1 f7 t{left}\r\nx\r\n").into();
            let expected = lifetime.map(|it| Change::set(b"k", 7, it, "x\r\n".into()));
            assert_eq!(set_of(now, b"k", &item), expected, "{left}");
        }
    }
}
