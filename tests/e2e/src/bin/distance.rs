//! Simulates the latency between two regions with a TCP relay that delays every byte. This works on
//! kernels without netem.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;

/// The delay in each direction, which is half of the round-trip time.
const DELAY: Duration = Duration::from_millis(25);
/// How many chunks may be in flight in one direction.
const WINDOW: usize = 1024;

/// Relays until standard input closes.
#[derive(Parser)]
struct Arguments {
    listen: String,
    target: String,
    /// While this file exists, the relay forwards nothing, but keeps all connections open
    partition: PathBuf,
}

fn main() -> io::Result<()> {
    let arguments = Arc::new(Arguments::parse());
    let listener = TcpListener::bind(&arguments.listen)?;
    thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            let arguments = arguments.clone();
            thread::spawn(move || arguments.relay(&caller));
        }
    });
    println!("started");
    io::copy(&mut io::stdin(), &mut io::sink()).map(drop)
}

impl Arguments {
    fn relay(&self, mut caller: &TcpStream) -> io::Result<()> {
        if self.partition.exists() {
            return io::copy(&mut caller, &mut io::sink()).map(drop);
        }
        thread::sleep(2 * DELAY);
        let target = TcpStream::connect(&self.target)?;
        caller.set_nodelay(true)?;
        target.set_nodelay(true)?;
        thread::scope(|scope| {
            for (from, to) in [(caller, &target), (&target, caller)] {
                let (sender, pieces) = mpsc::sync_channel(WINDOW);
                scope.spawn(move || collect(from, &sender));
                scope.spawn(move || self.deliver(pieces, to));
            }
        });
        Ok(())
    }

    fn deliver(&self, pieces: mpsc::Receiver<(Instant, Vec<u8>)>, mut to: &TcpStream) {
        for (due, bytes) in pieces {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            while self.partition.exists() {
                thread::sleep(DELAY);
            }
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        // Ignore the error, because the thread for the other direction may have closed the socket
        // already.
        let _ = to.shutdown(Shutdown::Both);
    }
}

/// Reads chunks, and queues each with its delivery time. The last chunk is empty and marks EOF, so
/// that the end of the stream is delayed too.
fn collect(mut from: &TcpStream, pieces: &mpsc::SyncSender<(Instant, Vec<u8>)>) {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let length = from.read(&mut buffer).unwrap_or(0);
        if pieces
            .send((Instant::now() + DELAY, buffer[..length].to_vec()))
            .is_err()
            || length == 0
        {
            return;
        }
    }
}
