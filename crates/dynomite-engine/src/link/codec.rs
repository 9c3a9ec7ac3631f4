//! Encodes the requests and decodes the answers of an outgoing connection, according to the ring's
//! protocol (RESP or memcached).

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
    /// A connection to a peer of a Redis ring. Requests and answers are sent unchanged.
    #[default]
    RespPeer,
    RespStore(Box<StorePipe>),
    /// A connection to a peer of a memcached ring. Requests and answers are wrapped in RESP.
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

    /// Parses the next reply from `inbox`. A connection to the store has its own parser. For a
    /// connection to a peer, the parser `peer` is used.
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

    /// Processes one reply, and returns the request's answer if it is now complete. An answer may
    /// consist of several replies.
    pub(super) fn take(&mut self, reply: Bytes, out: &mut Outgoing) -> Option<Bytes> {
        match self {
            Self::RespStore(pipe) => pipe.take(reply, out),
            Self::MemcachedPeer => string(&reply).or(Some(reply)),
            Self::RespPeer | Self::MemcachedStore(_) => Some(reply),
        }
    }

    /// Ends the current batch of memcached requests, because they are about to be sent.
    pub(super) fn end_batch(&mut self, out: &mut Outgoing) {
        if let Self::MemcachedStore(pipe) = self {
            pipe.end_batch(out);
        }
    }

    /// On a connection to the store, checks whether an answer was lost. Call this at each timer
    /// tick.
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

    /// The bytes of requests that are still waiting to enter the connection's send buffer.
    pub(super) fn waiting_bytes(&self) -> usize {
        match self {
            Self::RespStore(pipe) => pipe.waiting_bytes(),
            _ => 0,
        }
    }

    /// Discards the per-connection state, because the connection has ended.
    pub(super) fn reset(&mut self) {
        match self {
            Self::RespStore(pipe) => pipe.reset(),
            Self::MemcachedStore(pipe) => pipe.reset(),
            Self::RespPeer | Self::MemcachedPeer => {}
        }
    }
}
