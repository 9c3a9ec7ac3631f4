//! Parses the bytes that arrive on a connection from a client or a peer.

use dynomite_protocol::dnode::{Header, Kind, Tag};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::ProtocolError;

use super::connection::{Role, Session};
use super::protocol::AnyRequest;
use crate::limits::MAX_ORDER_MESSAGE;
use crate::link::OrderMessage;

pub(super) enum Next {
    Nothing,
    Request(AnyRequest, Option<Header>),
    Control(Tag),
    /// A message of leader-based replication; `None` for an unknown message of a newer release.
    Order(Option<OrderMessage>),
    /// Invalid bytes from a client, which gets the error.
    Malformed(ProtocolError),
    /// A message from a peer that cannot be parsed.
    Unusable(String),
}

pub(super) fn next_request(session: &mut Session, limits: &Limits) -> Next {
    let Role::Peer(peer) = &mut session.role else {
        let lacks_login = session.lacks_login();
        let (resp, inbox) = (&mut session.parser, &mut session.inbox);
        return match session.protocol.parse(resp, inbox, limits, lacks_login) {
            Ok(Some(request)) => Next::Request(request, None),
            Ok(None) => Next::Nothing,
            Err(error) => Next::Malformed(error),
        };
    };
    while peer.header.is_none() {
        match peer.headers.parse(&mut session.inbox) {
            Ok(None) => return Next::Nothing,
            Ok(Some(header)) if header.encrypted => {
                return Next::Unusable(
                    "the peer encrypts: give this node the peer's secure_server_option and pem_key_file"
                        .to_owned(),
                );
            }
            Ok(Some(header)) if header.kind == Kind::Numbers => return Next::Control(header.tag),
            Ok(Some(header)) => {
                // Skip gossip and unsolicited answers, with their payload.
                peer.header = matches!(header.kind, Kind::Request | Kind::Forward | Kind::Order)
                    .then_some(header);
            }
            Err(error) => return Next::Unusable(error.to_string()),
        }
    }
    if peer
        .header
        .as_ref()
        .is_some_and(|header| header.kind == Kind::Order)
    {
        return match peer.strings.parse(&mut session.inbox, MAX_ORDER_MESSAGE) {
            Ok(Some(string)) => {
                peer.header = None;
                OrderMessage::read(&string)
                    .map_or_else(|why| Next::Unusable(why.to_owned()), Next::Order)
            }
            Ok(None) => Next::Nothing,
            Err(error) => Next::Unusable(error.to_string()),
        };
    }
    match session.parser.parse(&mut session.inbox, limits) {
        Ok(Some(request)) => Next::Request(AnyRequest::Resp(request), peer.header.take()),
        Ok(None) => Next::Nothing,
        Err(error) => Next::Unusable(error.to_string()),
    }
}
