//! Frames the messages on *channels*: the replication connections between this replica and replicas
//! in other datacenters.
//!
//! The sidecar opens these connections, and encrypts and compresses them. The sidecar then connects
//! to the engine, at the address from which the store also reads its replication stream. A
//! channel's first line is [`CHANNEL_MARK`] and the other datacenter's name. After that, each
//! message is prefixed with its length.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use dynomite_order::Message;
use dynomite_order::wire::{Field as _, Sink as _};
use dynomite_protocol::home::CHANNEL_MARK;

use super::Replica;
use crate::buffer::{Outgoing, inbox};
use crate::interface::{Conn, Output, SessionId};
use crate::link::Notice;

/// The maximum length of the first line: the mark, the longest datacenter name, and a line feed.
const LINE_BYTES: usize = 65;

/// The type letter of a [`Notice`] message. Older releases skip messages of this type.
const NOTICE: u8 = b'n';

const CUT_SHORT: &str = "a message is truncated";

#[derive(Debug, Default)]
struct Channel {
    is_named: bool,
    inbox: BytesMut,
    out: Outgoing,
}

#[derive(Debug, Default)]
pub(super) struct Channels {
    by_session: BTreeMap<SessionId, Channel>,
    /// The store's replication connections. They arrive at the same address as those of other
    /// datacenters, but do not begin with [`CHANNEL_MARK`].
    of_store: BTreeSet<SessionId>,
}

impl Channels {
    pub(super) fn contains(&self, id: SessionId) -> bool {
        self.by_session.contains_key(&id)
    }

    pub(super) fn ids(&self) -> Vec<SessionId> {
        self.by_session.keys().copied().collect()
    }

    /// Whether these bytes arrived on a replication connection from another datacenter, rather than
    /// from the store.
    pub(super) fn recognises(&mut self, id: SessionId, bytes: &[u8]) -> bool {
        let is_channel = self.contains(id)
            || !self.of_store.contains(&id) && bytes.first() == Some(&CHANNEL_MARK);
        if !is_channel && !bytes.is_empty() {
            self.of_store.insert(id);
        }
        is_channel
    }

    /// Reads bytes from another datacenter. Passes each complete consensus message to the replica,
    /// and returns the messages of type [`Notice`]. After an error, the caller must close the
    /// connection.
    pub(super) fn read(
        &mut self,
        id: SessionId,
        bytes: &[u8],
        replica: &mut Replica,
    ) -> Result<Vec<Notice>, &'static str> {
        let Channel {
            is_named, inbox, ..
        } = self.by_session.entry(id).or_default();
        inbox.extend_from_slice(bytes);
        if !*is_named {
            let Some(end) = inbox.iter().take(LINE_BYTES).position(|it| *it == b'\n') else {
                return (inbox.len() < LINE_BYTES)
                    .then(Vec::new)
                    .ok_or("no datacenter name was sent");
            };
            replica.open_channel(id.into(), &String::from_utf8_lossy(&inbox[1..end]));
            inbox.advance(end + 1);
            *is_named = true;
        }
        replica.note_bytes(id.into());
        let mut notices = Vec::new();
        while let Some((head, rest)) = inbox.split_first_chunk()
            && let Ok(length) = usize::try_from(u64::from_le_bytes(*head))
            && length <= rest.len()
        {
            inbox.advance(size_of::<u64>());
            let mut body = inbox.split_to(length).freeze();
            let letter = body.try_get_u8().map_err(|_| "a message is empty")?;
            if letter == NOTICE {
                let (number, strings) = <(u64, Vec<Bytes>)>::take(&mut body).ok_or(CUT_SHORT)?;
                notices.extend(Notice::read(number, &strings));
            } else if let Some(message) =
                dynomite_order::read_message(letter, &mut body).map_err(|_| CUT_SHORT)?
            {
                replica.receive(id.into(), message);
            }
        }
        // Free the empty buffer, because the connection would otherwise keep the memory of a large
        // message forever.
        inbox::release_if_empty(inbox);
        Ok(notices)
    }

    pub(super) fn send(&mut self, id: SessionId, message: &Message) {
        self.send_body(id, message.write(&mut Outgoing::default()));
    }

    pub(super) fn notify(&mut self, id: SessionId, notice: Notice) {
        let fields = notice.into_fields();
        self.send_body(id, Outgoing::default().letter(NOTICE).field(&fields));
    }

    fn send_body(&mut self, id: SessionId, body: &mut Outgoing) {
        let Some(Channel { out, .. }) = self.by_session.get_mut(&id) else {
            return;
        };
        out.write(|out| out.put_u64_le(body.unsent() as u64));
        while let Some(piece) = body.pop() {
            out.push(&piece);
        }
    }

    pub(super) fn flush(&mut self, outputs: &mut VecDeque<Output>) {
        for (id, Channel { out, .. }) in &mut self.by_session {
            while let Some(bytes) = out.pop() {
                out.sent(bytes.len());
                outputs.push_back(Output::Send {
                    to: Conn::Session(*id),
                    bytes,
                });
            }
        }
    }

    pub(super) fn close(&mut self, id: SessionId, replica: &mut Replica) {
        self.of_store.remove(&id);
        if self.by_session.remove(&id).is_some() {
            replica.close_channel(id.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::config::Endpoint;
    use dynomite_protocol::store::StoreKind;
    use std::time::Duration;

    use super::*;
    use crate::store::{Fence, OwnStore};

    /// Feeds `bytes` into a new connection one at a time. Returns how many bytes of an incomplete
    /// message remain buffered.
    fn read(bytes: &[u8]) -> Result<usize, &'static str> {
        let (mut channels, id) = (Channels::default(), SessionId::default());
        let store = OwnStore::new(StoreKind::Redis, Endpoint::default(), 1, Fence::default());
        let mut replica = Replica::new(1, store, Duration::ZERO);
        for byte in bytes.chunks(1) {
            assert!(channels.recognises(id, byte));
            channels.read(id, byte, &mut replica)?;
        }
        Ok(channels.by_session[&id].inbox.len())
    }

    #[test]
    fn a_later_message_is_skipped_and_a_damaged_one_ends_the_channel() {
        assert_eq!(read(b"@dc2\n\x02\0\0\0\0\0\0\0?x"), Ok(0));
        assert_eq!(read(b"@dc2\n\xff\xff\xff\xff\xff\xff\xff\xffP"), Ok(9));
        assert_eq!(
            read(b"@dc2\n\x02\0\0\0\0\0\0\0Px"),
            Err("a message is truncated")
        );
        assert_eq!(read(b"@dc2\n\x02\0\0\0\0\0\0\0nx"), Err(CUT_SHORT));
        assert_eq!(read(b"@dc2\n\0\0\0\0\0\0\0\0"), Err("a message is empty"));
        assert_eq!(
            read(&[CHANNEL_MARK; LINE_BYTES]),
            Err("no datacenter name was sent")
        );
    }

    #[test]
    fn only_the_first_byte_of_a_session_opens_a_channel() {
        let mut channels = Channels::default();
        assert!(!channels.recognises(SessionId::default(), b"*2\r\n$4\r\nAUTH\r\n$2\r\n"));
        assert!(!channels.recognises(SessionId::default(), b"@a\r\n"));
    }
}
