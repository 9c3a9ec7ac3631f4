//! Performs the TLS handshakes with clients and peers, on the background thread.
//!
//! An engine without TLS skips a `ClientHello` as garbage and sends no reply. Only a timeout could
//! then distinguish it from a slow engine. So an engine first asks its peer whether it speaks TLS:
//!
//! ```text
//!   dials                                       accepts
//!     │ TLS?, then a PING of the peer protocol ──▶│  an engine without TLS skips "TLS?"
//!     │◀──────── Y (yes), R (required) or N (no) ─│  and answers the PING
//!     │◀──────────── TLS 1.3, mutual ────────────▶│
//!     │◀────────────────────── a blank, over TLS ─│  "your certificate is accepted"
//! ```
//!
//! The blank (a space character) tells the dialling side that its certificate was accepted. That is
//! needed because in TLS 1.3 the dialling side finishes its handshake before its certificate is
//! checked.

use std::io::{self, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::sync::Arc;

use dynomite_protocol::certificate::common_name;
use rustls::pki_types::ServerName;
use rustls::{
    AlertDescription, CertificateError, ClientConnection, ServerConfig, ServerConnection,
};
use tokio::time::timeout;

use crate::access_file::{PeerKeys, check_name};
use crate::driver_event::HandshakeEnd;
use crate::limits::{HANDSHAKE_TIMEOUT, LINGER_TIMEOUT};
use crate::socket::{AsyncSocket, Socket, would_block};

/// The first byte of every TLS connection. Neither RESP nor the peer protocol begins with it.
pub(crate) const TLS_BEGINS: u8 = 0x16;

/// The TLS alert `handshake_failure`. It is sent to a client that starts TLS although the engine
/// has no certificate.
pub(crate) const NO_TLS_ALERT: &[u8] = &[0x15, 3, 3, 0, 2, 2, 40];

/// The message that asks a peer whether it speaks TLS. It ends with a `PING`, which a peer without
/// TLS answers. That `PING` claims to come from another datacenter. Otherwise the peer would take
/// the sender for a local node that sends its writes without sequence numbers.
pub(crate) const QUESTION: &[u8] = b"TLS?   $2014$ 1 3 0 1 0 *1 h *14\r\n*1\r\n$4\r\nPING\r\n";
const YES: u8 = b'Y';
const REQUIRED: u8 = b'R';
const NO: u8 = b'N';
const ACCEPTED: u8 = b' ';
const WRONG_NAME: u8 = b'!';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    Clients,
    Peers,
}

pub(crate) struct Secured {
    pub(crate) socket: Socket,
    pub(crate) tls: Box<rustls::Connection>,
}

impl Secured {
    fn new(socket: AsyncSocket, tls: rustls::Connection) -> io::Result<Self> {
        Ok(Self {
            socket: socket.into_socket()?,
            tls: Box::new(tls),
        })
    }
}

pub(crate) fn name_of(tls: &rustls::Connection) -> Option<String> {
    common_name(tls.peer_certificates()?.first()?)
}

pub(crate) enum HandshakeError {
    /// The connection broke, so it is unknown whether the other side supports TLS.
    Broken(io::Error),
    NotOffered,
    Refused(String),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

/// Advice that is appended to every message about an unsupported certificate.
pub(crate) const USABLE_CERTIFICATES: &str = "a certificate must be X.509 version 3 and no CA, \
    signed with SHA-256 or SHA-384; its key and its CA's key must be P-256, P-384, Ed25519, or RSA \
    of 2048 to 4096 bits; make the key with `openssl req -newkey rsa:2048`, and sign with \
    `openssl x509 -req -extfile <(echo extendedKeyUsage=clientAuth,serverAuth)`";

/// Describes what is wrong with the other side's certificate, if another kind of certificate may
/// fix the problem.
fn certificate_fault(error: &rustls::Error) -> Option<String> {
    use CertificateError as Fault;
    let fault = match error {
        rustls::Error::InvalidCertificate(fault) => fault,
        // Name the key as a possible cause, because a client sends no certificate if this engine
        // does not support its kind of key.
        rustls::Error::NoCertificatesPresented => {
            return Some("it has no certificate, or an unsupported key such as P-521".to_owned());
        }
        _ => return None,
    };
    // rustls has no public variant for some errors, so match on their text.
    let name = fault.to_string();
    let what = match fault {
        Fault::BadSignature => "is not from a CA that this engine trusts, or a key is too short",
        Fault::InvalidPurpose | Fault::InvalidPurposeContext { .. } => {
            "lacks the extendedKeyUsage for this side of a connection"
        }
        Fault::UnsupportedSignatureAlgorithmContext { .. }
        | Fault::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported key or signature, such as P-521 or SHA-1"
        }
        _ if name.contains("UnsupportedCertVersion") => "is X.509 version 1 or 2",
        _ if name.contains("CaUsedAsEndEntity") => "is the certificate of a CA",
        _ => &format!("is not accepted ({name})"),
    };
    Some(format!("its certificate {what}"))
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> Self {
        use CertificateError::{Expired, ExpiredContext, NotValidYetContext, UnknownIssuer};
        use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
        let why = match &error {
            InvalidCertificate(UnknownIssuer) => {
                "its certificate is not from a CA that this engine trusts: use a trusted CA, and \
                 send intermediate certificates too"
            }
            InvalidCertificate(Expired | ExpiredContext { .. }) => {
                "its certificate has expired: renew it"
            }
            InvalidCertificate(NotValidYetContext { .. }) => {
                "its certificate is not valid yet: check the clocks of this node and of the CA"
            }
            AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
                "it does not trust the CA of this engine's certificate"
            }
            AlertReceived(AlertDescription::CertificateExpired) => {
                "it says that this engine's certificate has expired"
            }
            PeerIncompatible(what) => &format!(
                "it shares no version or cipher with this engine ({what:?}): use TLS 1.3, or as a \
                 client TLS 1.2 with ECDHE and AES-GCM"
            ),
            _ => &match certificate_fault(&error) {
                Some(fault) => format!("{fault}: {USABLE_CERTIFICATES}"),
                None => error.to_string(),
            },
        };
        Self::Refused(why.to_owned())
    }
}

impl std::fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Broken(error) => error.fmt(f),
            Self::NotOffered => f.write_str("it has no TLS for peers"),
            Self::Refused(why) => f.write_str(why),
        }
    }
}

/// The keys for an incoming handshake.
pub(crate) enum Offer {
    ToClient(Arc<ServerConfig>),
    ToPeer(Option<PeerKeys>),
}

/// Accepts a TLS handshake, of which the bytes `first` were already read. Concurrent handshakes are
/// limited only by the engine's connection limit. With a lower limit, a few stalled handshakes
/// would lock everybody out.
pub(crate) async fn accept(socket: Socket, first: &[u8], offer: Offer) -> HandshakeEnd {
    let from = socket.remote();
    let failed = |why: String| HandshakeEnd::Failed { from, why };
    let socket = match AsyncSocket::new(socket) {
        Ok(socket) => socket,
        Err(error) => return failed(error.to_string()),
    };
    let handshake = async {
        match offer {
            Offer::ToClient(config) => accept_tls(&socket, first, config).await,
            Offer::ToPeer(keys) => accept_peer(&socket, first, keys).await,
        }
    };
    match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(tls)) => match Secured::new(socket, tls) {
            Ok(secured) => HandshakeEnd::Secured(secured),
            Err(error) => failed(error.to_string()),
        },
        Ok(Err(HandshakeError::NotOffered)) => HandshakeEnd::Declined,
        Ok(Err(error)) => {
            linger(&socket).await;
            failed(error.to_string())
        }
        Err(_) => failed(format!(
            "it took more than {} s",
            HANDSHAKE_TIMEOUT.as_secs()
        )),
    }
}

/// Drains the socket, so that the other side receives the TLS alert. Closing a socket with unread
/// input would reset the connection.
async fn linger(socket: &AsyncSocket) {
    if socket.shutdown_write().is_err() {
        return;
    }
    let drained = async { while socket.read(&mut [0; 512]).await.is_ok() {} };
    // Ignore a timeout, because the socket is dropped either way.
    let _ = timeout(LINGER_TIMEOUT, drained).await;
}

async fn accept_tls(
    socket: &AsyncSocket,
    mut first: &[u8],
    config: Arc<ServerConfig>,
) -> Result<rustls::Connection, HandshakeError> {
    let mut tls = rustls::Connection::from(ServerConnection::new(config)?);
    while !first.is_empty() && tls.read_tls(&mut first)? > 0 {
        process(socket, &mut tls).await?;
    }
    complete(socket, &mut tls).await?;
    Ok(tls)
}

async fn accept_peer(
    socket: &AsyncSocket,
    mut first: &[u8],
    keys: Option<PeerKeys>,
) -> Result<rustls::Connection, HandshakeError> {
    if first.first() != Some(&TLS_BEGINS) {
        read_question(socket, first).await?;
        first = &[];
        let answer = keys
            .as_ref()
            .map_or(NO, |keys| if keys.required { REQUIRED } else { YES });
        socket.write_all(&[answer]).await?;
    }
    let keys = keys.ok_or(HandshakeError::NotOffered)?;
    let mut tls = accept_tls(socket, first, Arc::clone(&keys.accepting)).await?;
    let named = check_name(&tls, &keys);
    let verdict = if named.is_ok() { ACCEPTED } else { WRONG_NAME };
    tls.writer().write_all(&[verdict])?;
    send(socket, &mut tls).await?;
    named.map(|()| tls)
}

async fn read_question(socket: &AsyncSocket, first: &[u8]) -> Result<(), HandshakeError> {
    let mut heard = first.to_vec();
    while heard != QUESTION {
        if !QUESTION.starts_with(&heard) {
            let why = "it speaks neither TLS nor the peer protocol";
            return Err(HandshakeError::Refused(why.to_owned()));
        }
        let mut rest = vec![0; QUESTION.len() - heard.len()];
        let count = socket.read(&mut rest).await?;
        heard.extend_from_slice(&rest[..count]);
    }
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerOffers {
    Clear,
    Both,
    Tls,
}

/// Asks a peer whether it supports TLS. If it does not ([`PeerOffers::Clear`]), the caller must
/// open a new connection for plaintext.
pub(crate) async fn ask(socket: &AsyncSocket) -> io::Result<PeerOffers> {
    socket.write_all(QUESTION).await?;
    // Use a large buffer, so that the longer answer of a peer without TLS is read completely.
    // Closing with unread input would reset the connection.
    let mut answer = [0; 512];
    let count = socket.read(&mut answer).await?;
    Ok(match answer[..count] {
        [YES] => PeerOffers::Both,
        [REQUIRED] => PeerOffers::Tls,
        _ => PeerOffers::Clear,
    })
}

pub(crate) async fn connect(
    socket: AsyncSocket,
    keys: &PeerKeys,
) -> Result<Secured, HandshakeError> {
    let unused = ServerName::from(Ipv4Addr::UNSPECIFIED);
    let tls = ClientConnection::new(Arc::clone(&keys.dialling), unused)?;
    let mut tls = rustls::Connection::from(tls);
    complete(&socket, &mut tls).await?;
    check_name(&tls, keys)?;
    let mut verdict = [0];
    while let Err(error) = tls.reader().read_exact(&mut verdict) {
        if !would_block(&error) {
            return Err(error.into());
        }
        receive(&socket, &mut tls).await?;
    }
    if verdict != [ACCEPTED] {
        let why = "it expects another common name in this engine's certificate";
        return Err(HandshakeError::Refused(why.to_owned()));
    }
    Ok(Secured::new(socket, tls)?)
}

async fn complete(
    socket: &AsyncSocket,
    tls: &mut rustls::Connection,
) -> Result<(), HandshakeError> {
    send(socket, tls).await?;
    while tls.is_handshaking() {
        receive(socket, tls).await?;
    }
    Ok(())
}

async fn receive(socket: &AsyncSocket, tls: &mut rustls::Connection) -> Result<(), HandshakeError> {
    socket.read_by(|mut from| tls.read_tls(&mut from)).await?;
    process(socket, tls).await
}

/// Processes the TLS records that have arrived, and sends the next handshake message or an alert.
async fn process(socket: &AsyncSocket, tls: &mut rustls::Connection) -> Result<(), HandshakeError> {
    let processed = tls.process_new_packets();
    let sent = send(socket, tls).await;
    processed?;
    Ok(sent?)
}

async fn send(socket: &AsyncSocket, tls: &mut rustls::Connection) -> io::Result<()> {
    while tls.wants_write() {
        socket.write_by(|mut to| tls.write_tls(&mut to)).await?;
    }
    Ok(())
}
