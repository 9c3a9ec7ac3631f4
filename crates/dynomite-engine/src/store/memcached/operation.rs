//! Defines the requests and answers that the engines of a memcached ring exchange.
//!
//! A read is sent as the client's unchanged command line, and its answer is the store's unchanged
//! reply, so neither needs a copy for translation. Every other request is an [`Operation`]. The
//! engine's errors and probes are RESP, as in every ring. Between peers, all other messages are
//! wrapped in a RESP string.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use super::stamps::WriteStamp;
use crate::buffer::Outgoing;

/// The command name of the RESP request that wraps a payload. A new payload format needs a new
/// name.
const ENVELOPE: &str = "mc1";

/// The command name that wraps a meta command for the decider, the replica that executes it first.
/// An engine of an older release refuses this name. That is intended, because it would not
/// translate the command's CAS numbers, and would mistake the reply for a store failure. The other
/// replicas get only an unconditional `ms` or `md`, whose one-line reply every engine accepts.
const META_ENVELOPE: &str = "mc2";

/// Whether a command for a store is a meta command with a key.
pub(super) fn is_meta(command: &[u8]) -> bool {
    matches!(command, [b'm', _, b' ', ..])
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// The decider answers `gets`, or an `mg` that needs more than the value.
    Consult = 1,
    /// The decider executes a write, and assigns it a timestamp.
    Order,
    /// Like `Order`, but the decider also reports the resulting item.
    Decide,
    /// A replica executes a write, unless it has a newer write of the key.
    Apply,
    /// A replica that was the decider deletes a key, because the sender has stopped waiting for its
    /// answer.
    Forget,
}

impl Action {
    const ALL: [Self; 5] = [
        Self::Consult,
        Self::Order,
        Self::Decide,
        Self::Apply,
        Self::Forget,
    ];

    pub(crate) fn is_for_decider(self) -> bool {
        matches!(self, Self::Consult | Self::Order | Self::Decide)
    }
}

/// The header of a request between the engines of a memcached ring. The command for the store
/// follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Operation<'a> {
    pub action: Action,
    /// Set after every replica has declined to execute the request first, as its decider. A replica
    /// must then accept even if it has missed writes.
    pub insists: bool,
    /// The timestamp of a write, or the lowest timestamp that a decider may assign.
    pub stamp: WriteStamp,
    /// The key that the command affects. Empty for a command that affects all keys, such as
    /// `flush_all`.
    pub key: &'a [u8],
}

impl<'a> Operation<'a> {
    pub(crate) fn new(action: Action, key: &'a [u8]) -> Self {
        Self {
            action,
            insists: false,
            stamp: WriteStamp::default(),
            key,
        }
    }

    pub(crate) fn payload(&self, line: &[u8], data: &[u8]) -> Bytes {
        let head = [
            self.action as u8,
            self.insists.into(),
            u8::try_from(self.key.len()).unwrap_or(u8::MAX),
        ];
        [&head[..], &self.stamp.0.to_be_bytes(), self.key, line, data]
            .concat()
            .into()
    }

    /// Splits a payload into its header and its command; `None` for a plain read or a `PING` probe,
    /// which have no header.
    pub(crate) fn read(payload: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&[action, insists, key_length], mut rest) = payload.split_first_chunk()?;
        let action = Action::ALL.into_iter().find(|it| *it as u8 == action)?;
        let stamp = WriteStamp(rest.try_get_u64().ok()?);
        let (key, command) = rest.split_at_checked(key_length.into())?;
        Some((
            Self {
                action,
                insists: insists != 0,
                stamp,
                key,
            },
            command,
        ))
    }
}

/// The answer of the decider, the replica that executes a request first.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Ruling {
    pub stamp: WriteStamp,
    /// The store's reply to the command.
    pub reply: Bytes,
    /// The store's reply to `mg`, after [`Action::Decide`].
    pub item: Bytes,
}

impl Ruling {
    const MARK: u8 = b'@';

    pub(super) fn answer(&self) -> Bytes {
        let length = (self.reply.len() as u64).to_be_bytes();
        [
            &[Self::MARK][..],
            &self.stamp.0.to_be_bytes(),
            &length,
            &self.reply,
            &self.item,
        ]
        .concat()
        .into()
    }

    pub(super) fn read(mut answer: Bytes) -> Option<Self> {
        answer
            .try_get_u8()
            .ok()
            .filter(|mark| *mark == Self::MARK)?;
        let stamp = WriteStamp(answer.try_get_u64().ok()?);
        let length = usize::try_from(answer.try_get_u64().ok()?).ok()?;
        let reply = (length <= answer.len()).then(|| answer.split_to(length))?;
        Some(Self {
            stamp,
            reply,
            item: answer,
        })
    }
}

/// The RESP wrapping of a payload or an answer that is sent to a peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Envelope<'a> {
    prefix: &'static [u8],
    content: &'a Bytes,
}

impl<'a> Envelope<'a> {
    /// The answer to a request whose wrapping is unknown. Engines of older releases send the same
    /// text.
    pub(crate) const UNKNOWN: &'static str =
        "-ERR Dynomite: a peer's store is memcached: give all nodes the same data_store\r\n";

    /// Wraps a request in RESP. Returns `None` for a `PING` probe, which is RESP already.
    pub(crate) fn of_request(content: &'a Bytes) -> Option<Self> {
        let decides_meta = Operation::read(content).is_some_and(|(operation, command)| {
            operation.action.is_for_decider() && is_meta(command)
        });
        (!content.starts_with(b"*")).then_some(Self {
            prefix: if decides_meta {
                b"*2\r\n$3\r\nmc2\r\n"
            } else {
                b"*2\r\n$3\r\nmc1\r\n"
            },
            content,
        })
    }

    /// Wraps an answer. Returns `None` for an error of the engine and for the answer to a probe,
    /// which are RESP already.
    pub(crate) fn of_answer(content: &'a Bytes) -> Option<Self> {
        (!matches!(content.first(), Some(b'-' | b':'))).then_some(Self {
            prefix: b"",
            content,
        })
    }

    /// Unwraps the payload of a peer's request.
    pub(crate) fn open(request: &Request) -> Option<Bytes> {
        (request.len() == 2 && (request.arg_is(0, ENVELOPE) || request.arg_is(0, META_ENVELOPE)))
            .then(|| request.raw().slice_ref(request.arg(1)))
    }

    pub(crate) fn bytes(self) -> usize {
        let digits = self.content.len().checked_ilog10().unwrap_or(0) as usize + 1;
        self.prefix.len() + "$\r\n\r\n".len() + digits + self.content.len()
    }

    pub(crate) fn write(self, out: &mut Outgoing) {
        out.write(|out: &mut BytesMut| {
            out.put_slice(self.prefix);
            write::bulk_head(out, self.content.len());
        });
        out.push(self.content);
        out.write(|out| out.put_slice(b"\r\n"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_meta_command_for_a_decider_has_the_envelope_that_earlier_engines_refuse() {
        for (action, line, name) in [
            (Action::Consult, "mg k c k\r\n", META_ENVELOPE),
            (Action::Order, "md k k\r\n", META_ENVELOPE),
            (Action::Decide, "ma k v k\r\n", META_ENVELOPE),
            (Action::Decide, "mn\r\n", ENVELOPE),
            (Action::Consult, "gets k\r\n", ENVELOPE),
            (Action::Apply, "md k k\r\n", ENVELOPE),
        ] {
            let payload = Operation::new(action, b"k").payload(line.as_bytes(), b"");
            let prefix = Envelope::of_request(&payload).unwrap().prefix;
            assert!(prefix.trim_ascii_end().ends_with(name.as_bytes()), "{line}");
        }
    }

    #[test]
    fn the_format_between_peers_is_the_recorded_format() {
        let operation = Operation {
            stamp: WriteStamp(258),
            ..Operation::new(Action::Apply, b"k")
        };
        let payload = operation.payload(b"delete k\r\n", b"");
        let (envelope, mut out) = (Envelope::of_request(&payload).unwrap(), Outgoing::default());
        envelope.write(&mut out);
        let recorded = "*2\r\n$3\r\nmc1\r\n$22\r\n\x04\0\x01\0\0\0\0\0\0\x01\x02kdelete k\r\n\r\n";
        assert_eq!(
            (out.pop().unwrap(), envelope.bytes()),
            (recorded.into(), recorded.len())
        );
        assert_eq!(
            Operation::read(&payload),
            Some((operation, &b"delete k\r\n"[..]))
        );
        assert!((0..12).all(|end| Operation::read(&payload[..end]).is_none()));

        let recorded = Bytes::from("@\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x04OK\r\nEN\r\n");
        let ruling = Ruling {
            stamp: WriteStamp(258),
            reply: "OK\r\n".into(),
            item: "EN\r\n".into(),
        };
        assert_eq!(ruling.answer(), recorded);
        assert!((0..21).all(|end| Ruling::read(recorded.slice(..end)).is_none()));
        assert_eq!(Ruling::read(recorded), Some(ruling));
    }
}
