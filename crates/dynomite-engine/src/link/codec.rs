//! Encodes a link's requests and decodes its answers, according to the ring's protocol.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::limits::MAX_REPLY;
use dynomite_protocol::resp::ReplyParser;
use dynomite_protocol::resp::reply::string;

use crate::buffer::Outgoing;
use crate::interface::{LinkId, Settings};
use crate::store::memcached::{Envelope, MemcachedPipe, WriteStamp};
use crate::store::{Fence, StorePipe};

#[derive(Debug, Default)]
pub(super) enum Codec {
    /// Requests and answers are sent unchanged.
    #[default]
    RespPeer,
    RespStore(Box<StorePipe>),
    /// memcached's requests and answers are wrapped in RESP envelopes.
    MemcachedPeer,
    MemcachedStore(Box<MemcachedPipe>),
}

impl Codec {
    pub(super) fn for_store(settings: &Settings) -> Self {
        if settings.speaks_memcached() {
            return Self::MemcachedStore(MemcachedPipe::new(&settings.incarnation).into());
        }
        let fence = Fence::new(&settings.incarnation);
        let pipe = StorePipe::new(settings.store.clone(), LinkId::FIRST_WATCH, fence);
        Self::RespStore(pipe.for_kind(settings.store_kind).into())
    }

    pub(super) fn for_peer(settings: &Settings) -> Self {
        if settings.speaks_memcached() {
            Self::MemcachedPeer
        } else {
            Self::RespPeer
        }
    }

    pub(super) fn resp_pipe(&mut self) -> Option<&mut StorePipe> {
        match self {
            Self::RespStore(pipe) => Some(pipe),
            _ => None,
        }
    }

    fn envelope<'a>(&self, payload: &'a Bytes) -> Option<Envelope<'a>> {
        matches!(self, Self::MemcachedPeer).then(|| Envelope::of_request(payload))?
    }

    /// The size of a payload as it is sent to a peer.
    pub(super) fn bytes_of(&self, payload: &Bytes) -> usize {
        self.envelope(payload)
            .map_or(payload.len(), Envelope::bytes)
    }

    pub(super) fn push(
        &mut self,
        payload: &Bytes,
        is_read: bool,
        takes_resp3: bool,
        out: &mut Outgoing,
    ) {
        match (self.envelope(payload), self) {
            (_, Self::RespStore(pipe)) => pipe.push(payload, is_read, takes_resp3, out),
            (_, Self::MemcachedStore(pipe)) => pipe.push(payload, out),
            (Some(envelope), _) => envelope.write(out),
            (None, _) => out.share(payload),
        }
    }

    /// The next reply. A store's pipe has its own parser, and `peer` parses the replies of a peer.
    #[inline]
    pub(super) fn read(
        &mut self,
        peer: &mut ReplyParser,
        inbox: &mut BytesMut,
    ) -> Result<Option<Bytes>, String> {
        match self {
            Self::RespStore(pipe) => pipe.read(inbox).map_err(|it| it.to_string()),
            Self::MemcachedStore(pipe) => pipe.read(inbox).map_err(|it| it.to_string()),
            Self::RespPeer | Self::MemcachedPeer => {
                peer.parse(inbox, MAX_REPLY).map_err(|it| it.to_string())
            }
        }
    }

    /// How many bytes of a partly received string are still missing.
    pub(super) fn missing(&self, peer: &ReplyParser, inbox: &[u8]) -> usize {
        match self {
            Self::RespStore(pipe) => pipe.missing(),
            Self::MemcachedStore(pipe) => pipe.missing(inbox),
            Self::RespPeer | Self::MemcachedPeer => peer.missing(),
        }
    }

    /// See [`MemcachedPipe::begin_copy`].
    pub(super) fn begin_copy(&mut self, offset: u64) {
        if let Self::MemcachedStore(pipe) = self {
            pipe.begin_copy(WriteStamp(offset));
        }
    }

    /// Takes a reply, and returns the answer that it completes. An answer may consist of several
    /// replies.
    pub(super) fn take(&mut self, reply: Bytes, out: &mut Outgoing) -> Option<Bytes> {
        match self {
            Self::RespStore(pipe) => pipe.take(reply, out),
            Self::MemcachedPeer => string(&reply).or(Some(reply)),
            Self::RespPeer | Self::MemcachedStore(_) => Some(reply),
        }
    }

    /// Ends the current batch, because its requests are about to be sent.
    pub(super) fn end_batch(&mut self, out: &mut Outgoing) {
        if let Self::MemcachedStore(pipe) = self {
            pipe.end_batch(out);
        }
    }

    /// Lets a store's pipe check whether an answer was lost.
    pub(super) fn tick(&mut self, out: &mut Outgoing) {
        match self {
            Self::RespStore(pipe) => pipe.tick(out),
            Self::MemcachedStore(pipe) => pipe.tick(out),
            Self::RespPeer | Self::MemcachedPeer => {}
        }
    }

    /// How many connections to the store were closed because the answers did not match the
    /// requests.
    pub(super) fn faults(&self) -> u64 {
        match self {
            Self::RespStore(pipe) => pipe.faults(),
            Self::MemcachedStore(pipe) => pipe.faults(),
            Self::RespPeer | Self::MemcachedPeer => 0,
        }
    }

    /// Bytes of requests that are not in the link's output yet.
    pub(super) fn waiting_bytes(&self) -> usize {
        match self {
            Self::RespStore(pipe) => pipe.waiting_bytes(),
            _ => 0,
        }
    }

    /// The connection has ended.
    pub(super) fn reset(&mut self) {
        match self {
            Self::RespStore(pipe) => pipe.reset(),
            Self::MemcachedStore(pipe) => pipe.reset(),
            Self::RespPeer | Self::MemcachedPeer => {}
        }
    }
}
