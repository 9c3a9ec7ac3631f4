//! Opens outgoing connections (*links*) to the store and to peers. Before a link is used, a store
//! is asked which features it supports, and a peer is asked whether it speaks TLS.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_engine::{Attempt, Greeting, LinkId};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::{ReplyParser, Request};
use tokio::time::timeout;

use super::store_limits::{self, RejectedLifts};
use crate::access_file::PeerKeys;
use crate::driver_event::{ClearLinkTo, DriverEvent, LinkFailure};
use crate::limits::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, READ_BYTES};
use crate::socket::{AsyncSocket, Socket};
use crate::tls_handshake::{self, HandshakeError, PeerOffers, Secured};

/// The size limit for a store's reply to the queries about its features, in bytes. A store
/// describes its commands in about 200 KiB.
const ANSWER_MAX: usize = 4 << 20;

/// Connects to the store. The host name is resolved at every attempt, so that a changed address is
/// found, and a name that does not exist yet does not block the engine's start.
pub(super) async fn store(
    link: LinkId,
    attempt: Attempt,
    endpoint: Endpoint,
    lifts_limits: bool,
) -> DriverEvent {
    let dialled = in_time(HANDSHAKE_TIMEOUT, async {
        let socket = Socket::connect(&endpoint).await?;
        if link != LinkId::STORE {
            let to = ClearLinkTo::Store;
            return Ok(DriverEvent::ClearLinkUp(link, attempt, socket, to));
        }
        let greeted = greet(attempt, AsyncSocket::new(socket)?, lifts_limits).await;
        if greeted.is_err() && is_fatal(&endpoint, Greeting::UNKNOWN).await? {
            return try_commands(attempt, &endpoint).await;
        }
        greeted
    });
    dialled.await.unwrap_or_else(|error| {
        DriverEvent::LinkFailed(link, attempt, unreachable(&endpoint, &error))
    })
}

async fn greet(
    attempt: Attempt,
    socket: AsyncSocket,
    lifts_limits: bool,
) -> io::Result<DriverEvent> {
    let mut limits = None;
    if lifts_limits {
        // Exempt this connection from client eviction, because all clients share it. Otherwise, if
        // somebody sets `maxmemory-clients`, the store could close it before the engine has removed
        // that limit.
        ask(
            &socket,
            Request::from_args(&["CLIENT", "NO-EVICT", "on"]).raw(),
        )
        .await?;
        limits = store_limits::take_over(&socket, &mut RejectedLifts::new()).await?;
    }
    let mut answers = Vec::new();
    for words in Greeting::QUESTIONS {
        answers.push(ask(&socket, Request::from_args(words).raw()).await?);
    }
    let greeting = Greeting::new(answers).into();
    Ok(DriverEvent::StoreUp(
        attempt,
        socket.into_socket()?,
        greeting,
        limits,
    ))
}

/// Finds out which commands a store has, if that store closes the connection on an unknown command.
/// The only way is to try each command.
async fn try_commands(attempt: Attempt, endpoint: &Endpoint) -> io::Result<DriverEvent> {
    let mut fatal = Vec::new();
    for name in Greeting::trials() {
        if is_fatal(endpoint, name).await? {
            fatal.push(name);
        }
    }
    // Check again that an unknown command closes the connection. The first time, it may have closed
    // only because an earlier store process was exiting.
    if !is_fatal(endpoint, Greeting::UNKNOWN).await? {
        return Err(io::ErrorKind::ConnectionReset.into());
    }
    let greeting = Greeting {
        fatal_commands: Some(fatal),
        ..Greeting::default()
    };
    let socket = Socket::connect(endpoint).await?;
    Ok(DriverEvent::StoreUp(attempt, socket, greeting.into(), None))
}

/// Whether a healthy store closes its connection after this command.
async fn is_fatal(endpoint: &Endpoint, name: &str) -> io::Result<bool> {
    let socket = AsyncSocket::new(Socket::connect(endpoint).await?)?;
    let ping = Request::from_args(&["PING"]);
    if ask(&socket, ping.raw()).await? != "+PONG\r\n" {
        return Err(io::Error::other(
            "the store has closed its connection, and refuses PING",
        ));
    }
    let answered = ask(&socket, Request::from_args(&[name]).raw()).await;
    Ok(answered.is_err() || ask(&socket, ping.raw()).await.is_err())
}

/// Connects to a memcached store. The engine needs memcached's meta commands, so this checks that
/// the store answers the simplest of them, `mn`.
pub(super) async fn memcached(attempt: Attempt, endpoint: Endpoint) -> DriverEvent {
    let dialled = in_time(HANDSHAKE_TIMEOUT, async {
        let socket = AsyncSocket::new(Socket::connect(&endpoint).await?)?;
        socket.write_all(b"mn\r\n").await?;
        let (mut answer, mut count) = ([0; 4], 0);
        while count < answer.len() {
            count += socket.read(&mut answer[count..]).await?;
        }
        if answer != *b"MN\r\n" {
            let why =
                format!("the store at {endpoint} is not memcached 1.6 or later: check data_store");
            return Ok(DriverEvent::StoreUnfit(attempt, why));
        }
        Ok(DriverEvent::ClearLinkUp(
            LinkId::STORE,
            attempt,
            socket.into_socket()?,
            ClearLinkTo::Store,
        ))
    });
    dialled.await.unwrap_or_else(|error| {
        DriverEvent::LinkFailed(LinkId::STORE, attempt, unreachable(&endpoint, &error))
    })
}

/// Connects to a peer, with TLS if there are `keys` and the peer supports TLS. It falls back to
/// plaintext only after an answer from the peer, never after a timeout.
pub(super) async fn peer(
    link: LinkId,
    attempt: Attempt,
    endpoint: Endpoint,
    keys: Option<PeerKeys>,
) -> DriverEvent {
    let failed = |failure| DriverEvent::LinkFailed(link, attempt, failure);
    let mut why = None;
    if let Some(keys) = keys {
        match secure(&endpoint, &keys).await {
            Ok(secured) => return DriverEvent::SecuredLinkUp(link, attempt, secured),
            Err((HandshakeError::Broken(error), _)) => {
                return failed(unreachable(&endpoint, &error));
            }
            Err((error, offers)) if keys.required || offers == PeerOffers::Tls => {
                let why = format!("TLS with the peer at {endpoint} is required, but {error}");
                return failed(LinkFailure::NoTls(why));
            }
            Err((error, _)) => why = Some(error),
        }
    }
    match in_time(CONNECT_TIMEOUT, Socket::connect(&endpoint)).await {
        Ok(socket) => {
            let to = ClearLinkTo::Peer { endpoint, why };
            DriverEvent::ClearLinkUp(link, attempt, socket, to)
        }
        Err(error) => failed(unreachable(&endpoint, &error)),
    }
}

/// Opens a TLS connection to a peer. The error says why that failed, and whether the peer offers
/// TLS.
pub(super) async fn secure(
    endpoint: &Endpoint,
    keys: &PeerKeys,
) -> Result<Secured, (HandshakeError, PeerOffers)> {
    let asked = in_time(CONNECT_TIMEOUT, async {
        let socket = AsyncSocket::new(Socket::connect(endpoint).await?)?;
        io::Result::Ok((tls_handshake::ask(&socket).await?, socket))
    });
    let (offers, socket) = match asked.await {
        Ok((PeerOffers::Clear, _)) => return Err((HandshakeError::NotOffered, PeerOffers::Clear)),
        Ok(offered) => offered,
        Err(error) => return Err((error.into(), PeerOffers::Clear)),
    };
    let secured = in_time(HANDSHAKE_TIMEOUT, tls_handshake::connect(socket, keys)).await;
    secured.map_err(|error| (error, offers))
}

async fn in_time<T, E: From<io::Error>>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    timeout(limit, step).await.unwrap_or_else(|_| {
        let why = format!("no answer within {} s", limit.as_secs());
        Err(io::Error::new(io::ErrorKind::TimedOut, why).into())
    })
}

fn unreachable(endpoint: &Endpoint, error: &io::Error) -> LinkFailure {
    tracing::debug!(%endpoint, %error, "cannot connect");
    LinkFailure::Unreachable(error.to_string())
}

pub(super) async fn ask(store: &AsyncSocket, request: &[u8]) -> io::Result<Bytes> {
    store.write_all(request).await?;
    let (mut parser, mut inbox) = (ReplyParser::default(), BytesMut::new());
    let mut chunk = vec![0; READ_BYTES];
    loop {
        let count = store.read(&mut chunk).await?;
        inbox.extend_from_slice(&chunk[..count]);
        if let Some(answer) = parser
            .parse(&mut inbox, ANSWER_MAX)
            .map_err(io::Error::other)?
        {
            return Ok(answer);
        }
    }
}
