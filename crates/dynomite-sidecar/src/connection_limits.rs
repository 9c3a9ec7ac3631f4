//! Limits the connections of each port of the sidecar, in total and per client address.

use std::cmp::Reverse;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// Backoff after a failed `accept`. File descriptors have run out, so an immediate retry would only
/// waste CPU time.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Connection limit of the plain HTTP port for probes and metrics. Its clients are the engine, the
/// kubelet, a metrics scraper, and applications that use Netflix's Dyno library.
pub(crate) const PLAIN: usize = 128;
/// Connection limit of the plain HTTP port for one client address.
pub(crate) const PLAIN_EACH: usize = 16;
/// Connection limit of the mutual-TLS port: enough for the operator and this token's replicas, with
/// a margin for reconnects.
pub(crate) const SECURE: usize = 64;
/// Connection limit of the mutual-TLS port for one client address.
pub(crate) const SECURE_EACH: usize = 8;
/// Limit on the replication connections that other datacenters have opened to this node. It is
/// enough for eight datacenters of sixteen racks.
pub(crate) const CHANNELS: usize = 128;
/// Limit on the connections from other datacenters that are relayed to another node.
pub(crate) const RELAYS: usize = 128;
/// Connection limit of the tunnel, the loopback port through which the store reaches its donor. It
/// is enough for the store's replication link, an old link that is not closed yet, and the
/// sidecar's queries to the donor.
pub(crate) const TUNNEL: usize = 8;

/// A listener that limits open connections, in total and per address, so that one client cannot
/// lock out the probes.
#[derive(Debug)]
pub(crate) struct LimitedListener {
    listener: TcpListener,
    limit: usize,
    limit_per_address: usize,
    prefers_new: bool,
    taken: Taken,
}

/// The open connections, oldest first, each with the signal that closes it.
type Taken = Arc<Mutex<Vec<(IpAddr, Arc<Notify>)>>>;

/// Counts one connection against the limits of its [`LimitedListener`] until it is dropped.
#[derive(Debug)]
struct ConnectionSlot {
    taken: Taken,
    displaced: Arc<Notify>,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        taken.retain(|(_, signal)| !Arc::ptr_eq(signal, &self.displaced));
    }
}

impl LimitedListener {
    /// Allows `limit` connections in total, and `limit_per_address` from one address.
    pub(crate) fn new(listener: TcpListener, limit: usize, limit_per_address: usize) -> Self {
        Self {
            listener,
            limit,
            limit_per_address,
            prefers_new: false,
            taken: Arc::default(),
        }
    }

    /// When a limit is reached, closes the oldest connection of the address with the most
    /// connections, instead of rejecting the new connection. Behind a service mesh's proxy, probes
    /// have the same address as all other callers, and would otherwise be locked out.
    pub(crate) fn preferring_new(self) -> Self {
        Self {
            prefers_new: true,
            ..self
        }
    }

    /// Runs `serve` for every connection, each in its own task, for as long as this task lives.
    pub(crate) async fn run<F>(self, serve: impl Fn(TcpStream, SocketAddr) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        loop {
            let (stream, from, slot) = self.next().await;
            // Disable Nagle's algorithm: responses are small, and clients wait for them.
            let _ = stream.set_nodelay(true);
            // Boxed, because the task would otherwise reserve memory for this large future twice.
            let served = Box::pin(serve(stream, from));
            tokio::spawn(async move {
                tokio::select! {
                    () = served => {}
                    () = slot.displaced.notified() => {}
                }
                drop(slot);
            });
        }
    }

    /// Accepts the next connection within the limits. Excess connections are closed at once, so
    /// that their clients can go elsewhere. The caller must keep the returned slot while the
    /// connection is open.
    async fn next(&self) -> (TcpStream, SocketAddr, ConnectionSlot) {
        loop {
            match self.listener.accept().await {
                Ok((stream, from)) => {
                    if let Some(slot) = self.slot(from.ip()) {
                        return (stream, from, slot);
                    }
                    tracing::warn!(%from, "too many connections; one was closed");
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection was not accepted");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn slot(&self, from: IpAddr) -> Option<ConnectionSlot> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let count = |address| taken.iter().filter(|it| it.0 == address).count();
        let has_share = count(from) >= self.limit_per_address;
        if has_share || taken.len() >= self.limit {
            let rivals = (0..taken.len()).filter(|at| !has_share || taken[*at].0 == from);
            let rivals = rivals.filter(|_| self.prefers_new);
            let oldest = rivals.min_by_key(|at| Reverse(count(taken[*at].0)))?;
            taken.remove(oldest).1.notify_one();
        }
        let displaced = Arc::default();
        taken.push((from, Arc::clone(&displaced)));
        Some(ConnectionSlot {
            taken: Arc::clone(&self.taken),
            displaced,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::http::listen;

    #[tokio::test]
    async fn the_listener_limits_open_connections() {
        let listener = listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
        let address = listener.local_addr().unwrap();
        let listener = LimitedListener::new(listener, 1, 1);
        let mut first = TcpStream::connect(address).await.unwrap();
        let (inside, _, slot) = listener.next().await;
        let mut second = TcpStream::connect(address).await.unwrap();
        let mut buffer = [0; 1];
        tokio::select! {
            _ = listener.next() => panic!("there was no place"),
            read = second.read(&mut buffer) => assert!(matches!(read, Ok(0) | Err(_))),
        }
        drop((inside, slot));
        assert_eq!(first.read(&mut buffer).await.unwrap(), 0);
        let third = TcpStream::connect(address).await.unwrap();
        let (_, from, _) = listener.next().await;
        assert_eq!(from, third.local_addr().unwrap());
    }

    #[tokio::test]
    async fn a_probe_gets_through_when_idle_callers_have_its_address() {
        let listener = listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
        let address = listener.local_addr().unwrap();
        let listener = LimitedListener::new(listener, 3, 2).preferring_new();
        let stranger = listener.slot([10, 0, 0, 1].into()).unwrap();
        tokio::spawn(listener.run(|mut stream, _| async move {
            stream.write_u8(1).await.unwrap();
            let _ = stream.read_u8().await;
        }));
        let mut callers = Vec::new();
        for _ in 0..3 {
            let mut caller = TcpStream::connect(address).await.unwrap();
            assert_eq!(caller.read_u8().await.unwrap(), 1);
            callers.push(caller);
        }
        assert!(callers[0].read_u8().await.is_err(), "the oldest has gone");
        let taken = stranger.taken.lock().unwrap();
        assert!(taken.len() == 3 && Arc::ptr_eq(&taken[0].1, &stranger.displaced));
    }

    #[tokio::test]
    async fn one_address_cannot_take_all_connections() {
        let listener = listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
        let listener = LimitedListener::new(listener, 3, 2);
        let [one, other, third] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let (first, second) = (listener.slot(one), listener.slot(one));
        assert!(first.is_some() && second.is_some());
        assert!(listener.slot(one).is_none(), "two are its share");
        let last = listener.slot(other);
        assert!(last.is_some());
        assert!(listener.slot(third).is_none(), "three are all there are");
        drop(first);
        assert!(listener.slot(one).is_some());
        drop((second, last));
        assert!(listener.taken.lock().unwrap().is_empty());
    }
}
