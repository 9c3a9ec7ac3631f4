//! A proxy between two programs, with which a test can block, delay, record or corrupt their
//! traffic.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use dynomite_protocol::home::CHANNEL_MARK;
use socket2::{SockAddr, Socket, Type};

use crate::Addresses;

const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Default)]
struct State {
    is_cut: bool,
    is_dropped: bool,
    /// Extra latency, in addition to the delay that the relay was started with.
    further_delay: Duration,
    /// All bytes that have passed, if the relay records them (see [`Relay::tap`]).
    seen: Option<Vec<u8>>,
    /// If set, the relay flips a bit in the next chunk of data that has at least this many bytes.
    flips_from: Option<usize>,
    /// If set, a reply text and a count. The relay delivers the next occurrence of that reply so
    /// many times instead of once.
    spoils: Option<(String, usize)>,
}

impl State {
    fn pass(&mut self, bytes: &mut Vec<u8>, is_answer: bool) {
        if self.flips_from.take_if(|it| bytes.len() >= *it).is_some() {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        }
        if let Some((answer, copies)) = self.spoils.as_ref().filter(|_| is_answer)
            && let Some(at) = position(bytes, answer)
        {
            bytes.splice(at..at + answer.len(), answer.repeat(*copies).into_bytes());
            self.spoils = None;
        }
        if let Some(seen) = &mut self.seen {
            seen.extend_from_slice(bytes);
        }
    }
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    bytes
        .windows(text.len())
        .position(|it| it == text.as_bytes())
}

type Shared = Arc<(Mutex<State>, Condvar)>;

/// A proxy that forwards connections. After [`Relay::cut`], it acts like a network partition: it
/// forwards nothing and closes nothing. After [`Relay::mend`], it delivers the bytes that it has
/// held back.
pub struct Relay {
    /// The listening socket. `None` for a relay between datacenters, which itself connects to both
    /// engines.
    listener: Option<Arc<Socket>>,
    shared: Shared,
}

impl Relay {
    /// Starts a relay in front of `target`. It delays all bytes by `delay`, in each direction.
    pub fn start(target: SocketAddr, delay: Duration) -> Self {
        let listener = TcpListener::bind(Addresses::unused().peers).unwrap();
        Self::listen(listener.into(), target.into(), delay)
    }

    /// A relay that records all bytes.
    pub fn tap(target: SocketAddr) -> Self {
        let tap = Self::start(target, Duration::ZERO);
        tap.change(|it| it.seen = Some(Vec::new()));
        tap
    }

    /// Inserts a relay in front of a store's Unix socket. Call this before an engine connects.
    pub(crate) fn before(socket: &Path) -> Self {
        let real = socket.with_extension("real");
        std::fs::rename(socket, &real).unwrap();
        let listener = UnixListener::bind(socket).unwrap();
        Self::listen(
            listener.into(),
            SockAddr::unix(real).unwrap(),
            Duration::ZERO,
        )
    }

    fn listen(listener: Socket, target: SockAddr, delay: Duration) -> Self {
        let (listener, shared) = (Arc::new(listener), Shared::default());
        let (accepting, own) = (Arc::clone(&listener), Arc::clone(&shared));
        thread::spawn(move || {
            loop {
                let near = accepting.accept();
                if !wait_until_open(&own) {
                    return;
                }
                let far = Socket::new(target.domain(), Type::STREAM, None).unwrap();
                if let Ok((near, _)) = near
                    && far.connect(&target).is_ok()
                {
                    join(near, far, delay, &own);
                }
            }
        });
        Self {
            listener: Some(listener),
            shared,
        }
    }

    /// Connects two engines of different datacenters, as their sidecars would. Each end is an
    /// address and the name of its datacenter.
    pub(crate) fn channel(
        near: (SocketAddr, &'static str),
        far: (SocketAddr, &'static str),
        delay: Duration,
    ) -> Self {
        let shared = Shared::default();
        let own = Arc::clone(&shared);
        let open = |address, other| {
            let mut stream = TcpStream::connect(address).ok()?;
            let greeting = format!("{}{other}\n", char::from(CHANNEL_MARK));
            stream.write_all(greeting.as_bytes()).ok()?;
            Some(Socket::from(stream))
        };
        thread::spawn(move || {
            while wait_until_open(&own) {
                if let Some((near, far)) = open(near.0, far.1).zip(open(far.0, near.1)) {
                    join(near, far, delay, &own).join().unwrap();
                }
                thread::sleep(RECONNECT_BACKOFF);
            }
        });
        Self {
            listener: None,
            shared,
        }
    }

    pub fn address(&self) -> SocketAddr {
        let address = self.listener.as_ref().and_then(|it| it.local_addr().ok());
        address.and_then(|it| it.as_socket()).expect("a port")
    }

    pub fn cut(&self) {
        self.change(|it| it.is_cut = true);
    }

    pub fn mend(&self) {
        self.change(|it| it.is_cut = false);
    }

    pub(crate) fn set_further_delay(&self, delay: Duration) {
        self.change(|it| it.further_delay = delay);
    }

    /// Delivers the next occurrence of `answer` `copies` times instead of once. The answer must be
    /// short enough to arrive in one chunk.
    pub fn spoil(&self, answer: &str, copies: usize) {
        self.change(|it| it.spoils = Some((answer.to_owned(), copies)));
    }

    /// Flips one bit in the middle of the next chunk that has at least `length` bytes.
    pub fn flip_a_bit(&self, length: usize) {
        self.change(|it| it.flips_from = Some(length));
    }

    pub fn has_seen(&self, text: &str) -> bool {
        let state = self.shared.0.lock().unwrap();
        position(state.seen.as_ref().expect("a tap"), text).is_some()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.0.lock().unwrap());
        self.shared.1.notify_all();
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.change(|it| it.is_dropped = true);
        // Shut the listener down, so that the thread that is blocked in `accept` wakes up and
        // exits.
        if let Some(listener) = &self.listener {
            let _ = listener.shutdown(Shutdown::Both);
        }
    }
}

/// Blocks while the relay simulates a network partition. Returns false if the relay was dropped.
fn wait_until_open(shared: &Shared) -> bool {
    let state = shared.0.lock().unwrap();
    let state = shared.1.wait_while(state, |it| it.is_cut && !it.is_dropped);
    !state.unwrap().is_dropped
}

/// Forwards both directions. The returned thread exits when `far` closes.
fn join(near: Socket, far: Socket, delay: Duration, shared: &Shared) -> thread::JoinHandle<()> {
    let forward = |mut from: Socket, to: Socket, is_answer| {
        // Ignore the error, because a Unix socket does not have this option.
        let _ = to.set_tcp_nodelay(true);
        let (delayed, shared) = (write_late(to, delay), Arc::clone(shared));
        thread::spawn(move || {
            let mut chunk = vec![0; 64 * 1024];
            loop {
                let count = from.read(&mut chunk).unwrap_or(0);
                if !wait_until_open(&shared) || count == 0 {
                    return;
                }
                let mut bytes = chunk[..count].to_vec();
                let mut state = shared.0.lock().unwrap();
                state.pass(&mut bytes, is_answer);
                let due = Instant::now() + delay + state.further_delay;
                drop(state);
                if delayed.send((due, bytes)).is_err() {
                    return;
                }
            }
        })
    };
    forward(near.try_clone().unwrap(), far.try_clone().unwrap(), false);
    forward(far, near, true)
}

/// Writes each chunk when it is due, and closes the connection after the last chunk.
fn write_late(mut to: Socket, delay: Duration) -> SyncSender<(Instant, Vec<u8>)> {
    // Size the queue by the delay, because a longer delay keeps more chunks in flight.
    let room = 64 * delay.subsec_millis().max(1) as usize;
    let (sender, chunks) = sync_channel::<(Instant, Vec<u8>)>(room);
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&chunk).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    sender
}
