//! A relay between two engines that records all bytes, and can damage them.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::rig::ports;

/// Probes and greetings are shorter.
pub const LONG: usize = 2000;

#[derive(Default)]
struct Shared {
    seen: Mutex<Vec<u8>>,
    flips: AtomicBool,
}

pub struct Tap {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

impl Tap {
    pub fn start(target: SocketAddr) -> Self {
        let [_, address, _] = ports();
        let listener = TcpListener::bind(address).unwrap();
        let shared = Arc::new(Shared::default());
        let own = Arc::clone(&shared);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                if let Ok(far) = TcpStream::connect(target) {
                    forward(near.try_clone().unwrap(), far.try_clone().unwrap(), &own);
                    forward(far, near, &own);
                }
            }
        });
        Self { address, shared }
    }

    pub fn has_seen(&self, text: &str) -> bool {
        let seen = self.shared.seen.lock().unwrap();
        seen.windows(text.len()).any(|part| part == text.as_bytes())
    }

    /// Flips one bit in the middle of the next chunk of at least [`LONG`] bytes.
    pub fn flip_a_bit(&self) {
        self.shared.flips.store(true, Ordering::SeqCst);
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, shared: &Arc<Shared>) {
    let shared = Arc::clone(shared);
    to.set_nodelay(true).unwrap();
    thread::spawn(move || {
        let mut chunk = vec![0; 64 * 1024];
        while let Ok(count @ 1..) = from.read(&mut chunk) {
            if count >= LONG && shared.flips.swap(false, Ordering::SeqCst) {
                chunk[count / 2] ^= 1;
            }
            shared.seen.lock().unwrap().extend(&chunk[..count]);
            if to.write_all(&chunk[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
