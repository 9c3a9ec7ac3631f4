//! A relay before a store's socket, which drops or doubles one answer.

use std::io::{Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;

use crate::rig::{Node, eventually};

/// How many copies of an answer arrive, for each of the two faults.
pub const FAULTS: [usize; 2] = [0, 2];

/// The bytes of an answer, and how many copies of it arrive.
type Fault = Arc<Mutex<Option<(String, usize)>>>;

pub struct StoreRelay(Fault);

impl StoreRelay {
    /// Takes the place of a store's socket, before an engine has connected.
    pub fn before(socket: &Path) -> Self {
        eventually("the store listens", || UnixStream::connect(socket).is_ok());
        let real = socket.with_extension("real");
        std::fs::rename(socket, &real).unwrap();
        let (listener, fault) = (UnixListener::bind(socket).unwrap(), Fault::default());
        let shared = Arc::clone(&fault);
        thread::spawn(move || {
            for engine in listener.incoming().flatten() {
                if let Ok(store) = UnixStream::connect(&real) {
                    let (from, to) = (engine.try_clone().unwrap(), store.try_clone().unwrap());
                    forward(from, to, Fault::default());
                    forward(store, engine, Arc::clone(&shared));
                }
            }
        });
        Self(fault)
    }

    /// The next short answer with these bytes arrives so many times.
    pub fn spoil(&self, answer: &str, copies: usize) {
        *self.0.lock().unwrap() = Some((answer.to_owned(), copies));
    }
}

fn forward(mut from: UnixStream, mut to: UnixStream, fault: Fault) {
    thread::spawn(move || {
        let mut chunk = vec![0; 64 * 1024];
        while let Ok(count @ 1..) = from.read(&mut chunk) {
            let (mut bytes, mut fault) = (chunk[..count].to_vec(), fault.lock().unwrap());
            if let Some((answer, copies)) = fault.clone()
                && let Some(at) = bytes
                    .windows(answer.len())
                    .position(|it| it == answer.as_bytes())
            {
                bytes.splice(at..at + answer.len(), answer.repeat(copies).into_bytes());
                *fault = None;
            }
            drop(fault);
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// How many connections to its store a node has closed as out of step.
pub fn closed_connections(node: &Node) -> usize {
    let metrics = node.get("/metrics").unwrap();
    let mut lines = metrics.lines();
    let count = lines.find_map(|it| it.strip_prefix("dynomite_engine_store_out_of_step_total "));
    count.map_or(0, |it| it.parse().unwrap())
}
