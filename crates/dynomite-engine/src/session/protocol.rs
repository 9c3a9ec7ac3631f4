//! Parses requests and writes answers in the protocol that the clients use, RESP or memcached.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::{Kind, Tag};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::memcached;
use dynomite_protocol::resp::{ProtocolError, Request, RequestParser};

use super::memcached::{MemcachedSession, for_client};
use crate::buffer::Outgoing;
use crate::interface::Settings;
use crate::limits::BEFORE_LOGIN;
use crate::store::memcached::Envelope;

/// A client's request in either protocol. Most of the engine only passes it on, and the code of the
/// individual commands looks inside.
#[derive(Debug)]
pub(crate) enum AnyRequest {
    Resp(Request),
    Memcached(memcached::Request),
}

impl AnyRequest {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Resp(request) => request.raw().len(),
            Self::Memcached(request) => request.command.bytes(),
        }
    }
}

#[derive(Debug)]
pub(super) enum Protocol {
    Resp,
    Memcached(Box<MemcachedSession>),
}

impl Protocol {
    pub(super) fn of(settings: &Settings) -> Self {
        if settings.speaks_memcached() {
            Self::Memcached(Box::default())
        } else {
            Self::Resp
        }
    }

    /// Whether an idle client may be disconnected, so that it reconnects to another node. This is
    /// never done to memcached clients. They do not check a connection before they use it, so a
    /// `noreply` write would be lost unnoticed.
    pub(super) fn may_move_clients(settings: &Settings) -> bool {
        settings.share_clients && !settings.speaks_memcached()
    }

    /// Parses a client's next request. Every session has the RESP parser `resp`, because peers
    /// always speak RESP.
    #[inline]
    pub(super) fn parse(
        &mut self,
        resp: &mut RequestParser,
        inbox: &mut BytesMut,
        limits: &Limits,
        lacks_login: bool,
    ) -> Result<Option<AnyRequest>, ProtocolError> {
        let limits = if lacks_login { &BEFORE_LOGIN } else { limits };
        let parsed = match self {
            Self::Resp if lacks_login => {
                within_login_limits(resp.parse(inbox, limits), inbox.len())
            }
            Self::Resp => resp.parse(inbox, limits),
            Self::Memcached(session) => {
                let parsed = session.parser.parse(inbox, limits.max_bytes);
                return Ok(parsed.map(AnyRequest::Memcached));
            }
        };
        Ok(parsed?.map(AnyRequest::Resp))
    }

    pub(super) fn answer_for_client(&self, answer: Bytes) -> Bytes {
        match self {
            Self::Resp => answer,
            Self::Memcached(_) => for_client(answer),
        }
    }

    /// Writes the answer to a peer's message. A memcached answer is wrapped in a RESP string,
    /// because peers always speak RESP.
    pub(super) fn push_for_peer(&self, out: &mut Outgoing, id: u64, same_dc: bool, answer: &Bytes) {
        let envelope = match self {
            Self::Resp => None,
            Self::Memcached(_) => Envelope::of_answer(answer),
        };
        let bytes = envelope.map_or(answer.len(), Envelope::bytes);
        out.header(id, Kind::Response, same_dc, Tag::None, bytes);
        match envelope {
            Some(envelope) => envelope.write(out),
            None => out.push(answer),
        }
    }
}

/// Checks a parse result against [`BEFORE_LOGIN`], and returns errors that blame the missing login.
/// `unparsed` is the length of the remaining input. The check is needed because the parser applies
/// other limits to inline commands.
fn within_login_limits(
    parsed: Result<Option<Request>, ProtocolError>,
    unparsed: usize,
) -> Result<Option<Request>, ProtocolError> {
    let (arguments, bytes) = match &parsed {
        Ok(Some(request)) => (request.len(), request.raw().len()),
        Ok(None) => (0, unparsed),
        Err(ProtocolError::ArrayLength) => (usize::MAX, 0),
        Err(ProtocolError::TooLarge(_)) => (0, usize::MAX),
        Err(_) => (0, 0),
    };
    if arguments > BEFORE_LOGIN.max_args {
        Err(ProtocolError::ArrayLengthBeforeLogin)
    } else if bytes > BEFORE_LOGIN.max_bytes {
        Err(ProtocolError::BulkLengthBeforeLogin)
    } else {
        parsed
    }
}
