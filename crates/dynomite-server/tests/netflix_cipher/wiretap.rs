//! A relay in front of a node's peer port, which records the bytes of both directions.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use crate::rig;

/// The bytes of one direction of one connection.
type Recording = Arc<Mutex<Vec<u8>>>;

pub struct Wiretap {
    pub address: SocketAddr,
    recordings: Arc<Mutex<Vec<Recording>>>,
}

impl Wiretap {
    pub fn before(target: SocketAddr) -> Self {
        let address = rig::ports()[1];
        let listener = TcpListener::bind(address).unwrap();
        let recordings: Arc<Mutex<Vec<Recording>>> = Arc::default();
        let shared = Arc::clone(&recordings);
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(target) else {
                    continue;
                };
                for (from, to) in [(&near, &far), (&far, &near)] {
                    let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    let recording = Recording::default();
                    shared.lock().unwrap().push(Arc::clone(&recording));
                    std::thread::spawn(move || relay(from, to, &recording));
                }
            }
        });
        Self {
            address,
            recordings,
        }
    }

    pub fn has_seen(&self, text: &str) -> bool {
        self.recordings.lock().unwrap().iter().any(|recording| {
            let bytes = recording.lock().unwrap();
            bytes.windows(text.len()).any(|it| it == text.as_bytes())
        })
    }

    pub fn connections(&self) -> usize {
        self.recordings.lock().unwrap().len() / 2
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream, recording: &Mutex<Vec<u8>>) {
    to.set_nodelay(true).unwrap();
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        let bytes = &buffer[..count];
        recording.lock().unwrap().extend_from_slice(bytes);
        if to.write_all(bytes).is_err() {
            break;
        }
    }
    // The other side may have closed already.
    let _ = to.shutdown(Shutdown::Both);
}
