//! Opens a link. A store is asked what it supports before it gets a request.

use std::io::{self, IoSlice};
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use dynomite_engine::{Attempt, LinkId, STORE_GREETING};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::ReplyParser;

use crate::event::DriverEvent;
use crate::socket::{Socket, would_block};

/// The longest answer to the greeting that is kept, bytes. A store describes its commands in about 200 KiB.
const ANSWER_MAX: usize = 4 << 20;

pub(super) async fn dial(
    link: LinkId,
    attempt: Attempt,
    endpoint: &Endpoint,
) -> io::Result<DriverEvent> {
    let socket = Rc::new(Socket::connect(endpoint).await?);
    if link != LinkId::STORE {
        return Ok(DriverEvent::LinkUp(link, attempt, socket));
    }
    let answer = greet(&socket).await?;
    Ok(DriverEvent::StoreUp(attempt, socket, answer))
}

async fn greet(store: &Socket) -> io::Result<Bytes> {
    let mut unsent = STORE_GREETING;
    while !unsent.is_empty() {
        store.writable().await?;
        match store.try_write(&[IoSlice::new(unsent)]) {
            Ok(count) => unsent = &unsent[count..],
            Err(error) if would_block(&error) => {}
            Err(error) => return Err(error),
        }
    }
    let (mut parser, mut inbox) = (ReplyParser::default(), BytesMut::new());
    loop {
        let bytes = store.read().await?;
        if bytes.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        inbox.extend_from_slice(&bytes);
        if let Some(answer) = parser
            .parse(&mut inbox, ANSWER_MAX)
            .map_err(io::Error::other)?
        {
            return Ok(answer);
        }
    }
}
