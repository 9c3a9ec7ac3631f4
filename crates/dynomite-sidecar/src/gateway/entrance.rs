//! Reads the TLS `ClientHello` at the mutual-TLS port. Then either completes the handshake, or
//! relays the connection to the replica that a caller from another datacenter asks for.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use dynomite_api::contract::{DatacenterLink, NodeDesired, Peer};
use rustls::server::{Accepted, Acceptor};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, copy_buf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::server::{StartHandshake, TlsStream};

use crate::certificates::Configs;
use crate::connection_limits::RELAYS;
use crate::peer_client::connect_to_peer;
use crate::peer_client::route::{Replica, Route};

/// The byte that a node sends first when it relays a connection to another node. No TLS record
/// begins with this byte. The receiver never relays such a connection again, because two nodes with
/// different configurations could pass it back and forth.
const RELAYED: u8 = b'>';
/// Size limit for the `ClientHello`, in bytes.
const HELLO_LIMIT: usize = 16 * 1024;
/// Buffer size for each direction of a relay, in bytes.
const RELAY_BUFFER: usize = 32 * 1024;
/// Idle time after which the kernel sends TCP keepalive probes.
const KEEPALIVE_DELAY: Duration = Duration::from_secs(30);

/// Accepts or relays the connections of the mutual-TLS port. Clones share the limit on relays.
#[derive(Clone, Debug)]
pub(crate) struct Entrance {
    /// The mutual-TLS port of the other nodes.
    port: u16,
    relays: Arc<Semaphore>,
}

impl Entrance {
    pub(crate) fn new(port: u16) -> Self {
        Self {
            port,
            relays: Arc::new(Semaphore::new(RELAYS)),
        }
    }

    /// Completes the handshake and returns the connection. If the caller is from a linked
    /// datacenter, also returns the link whose CA signed its certificate. Returns `None` if the
    /// connection was relayed, or was closed without any data.
    pub(crate) async fn admit(
        &self,
        mut stream: TcpStream,
        configs: Configs,
        desired: Option<&NodeDesired>,
    ) -> anyhow::Result<Option<(TlsStream<TcpStream>, Option<DatacenterLink>)>> {
        let mut first = [0];
        if !matches!(stream.peek(&mut first).await, Ok(1)) {
            // Close a connection without data silently, because it is a load balancer's health
            // check.
            return Ok(None);
        }
        let is_relayed = first == [RELAYED];
        if is_relayed {
            stream.read_u8().await?;
        }
        let (hello, bytes) = read_hello(&mut stream).await?;
        let route = hello
            .client_hello()
            .alpn()
            .and_then(|mut all| all.find_map(Route::parse));
        let (config, link) = match route {
            None => (configs.server, None),
            Some(route) => {
                let desired = desired.context("this node has no desired document")?;
                let link = desired.link(&route.from).with_context(|| {
                    format!("this ring has no link to datacenter {:?}", route.from)
                })?;
                keep_alive(&stream)?;
                match route
                    .replica(desired)
                    .context("this ring has no such replica")?
                {
                    Replica::Own => (configs.server_for(link)?, Some(link.clone())),
                    Replica::Peer(peer) => {
                        ensure!(!is_relayed, "the relaying node has another list of racks");
                        return self.relay(stream, &bytes, peer).map(|()| None);
                    }
                }
            }
        };
        let stream = StartHandshake::from_parts(hello, stream)
            .into_stream(config)
            .await?;
        Ok(Some((stream, link)))
    }

    /// Relays the connection to `peer` in a new task. Relays have their own connection limit. The
    /// port's limit per client address would be too low, because all relayed callers may have the
    /// address of one load balancer.
    fn relay(&self, mut caller: TcpStream, hello: &[u8], peer: &Peer) -> anyhow::Result<()> {
        let slot = self
            .relays
            .clone()
            .try_acquire_owned()
            .context("too many connections are relayed")?;
        let (peer, port, opening) = (peer.clone(), self.port, [&[RELAYED], hello].concat());
        tokio::spawn(async move {
            let relayed = async {
                let mut replica = connect_to_peer(&peer, port).await?;
                replica.set_nodelay(true)?;
                keep_alive(&replica)?;
                replica.write_all(&opening).await?;
                anyhow::Ok(join(&mut caller, &mut replica).await?)
            };
            if let Err(error) = relayed.await {
                tracing::debug!(replica = peer.host, %error, "a relayed connection ended");
            }
            drop(slot);
        });
        Ok(())
    }
}

/// Returns the parsed `ClientHello`, and all bytes that were read.
async fn read_hello(stream: &mut TcpStream) -> anyhow::Result<(Accepted, Vec<u8>)> {
    let mut acceptor = Acceptor::default();
    let mut bytes = Vec::with_capacity(2048);
    loop {
        let known = bytes.len();
        ensure!(known < HELLO_LIMIT, "the TLS ClientHello is too long");
        ensure!(
            stream.read_buf(&mut bytes).await? > 0,
            "the TLS ClientHello is truncated"
        );
        let mut fresh = &bytes[known..];
        while !fresh.is_empty() && acceptor.read_tls(&mut fresh)? > 0 {}
        if let Some(hello) = acceptor.accept().map_err(|(error, _)| error)? {
            return Ok((hello, bytes));
        }
    }
}

fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_DELAY))
}

/// Copies both ways until either end closes. Waiting for both ends would let a caller that the
/// replica has rejected keep its relay slot.
async fn join(caller: &mut TcpStream, replica: &mut TcpStream) -> io::Result<u64> {
    let ((from_caller, mut to_caller), (from_replica, mut to_replica)) =
        (caller.split(), replica.split());
    let [mut from_caller, mut from_replica] =
        [from_caller, from_replica].map(|half| BufReader::with_capacity(RELAY_BUFFER, half));
    tokio::select! {
        ended = copy_buf(&mut from_caller, &mut to_replica) => ended,
        ended = copy_buf(&mut from_replica, &mut to_caller) => ended,
    }
}
