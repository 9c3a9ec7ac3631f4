//! Writes to the ring at a low, steady rate, and records which writes the ring acknowledged.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::client::Client;
use super::sample_data::SampleData;

const WRITE_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Writes {
    pub(super) acknowledged: Vec<u32>,
    pub(super) failed: usize,
    /// The longest time between two acknowledgements.
    pub(super) longest_gap: Duration,
}

pub(super) struct Load {
    /// Dropping this sender stops the writer thread.
    running: Sender<()>,
    acknowledged: Arc<AtomicUsize>,
    writer: JoinHandle<Result<Writes>>,
}

impl Load {
    /// Starts a thread that writes keys numbered from `first_key` upwards. It writes each key only
    /// once, because an overwrite would hide a lost write.
    pub(super) fn start(mut client: Client, data: SampleData, first_key: u32) -> Self {
        let (running, stopped) = mpsc::channel();
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&acknowledged);
        let writer = thread::spawn(move || {
            let (mut writes, mut last) = (Writes::default(), Instant::now());
            let goes_on =
                |_: &u32| stopped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout);
            for key in (first_key..u32::MAX).take_while(goes_on) {
                if data.write(&mut client, key)? {
                    writes.acknowledged.push(key);
                    writes.longest_gap = writes.longest_gap.max(last.elapsed());
                    last = Instant::now();
                    count.fetch_add(1, Ordering::Relaxed);
                } else {
                    writes.failed += 1;
                }
            }
            Ok(writes)
        });
        Self {
            running,
            acknowledged,
            writer,
        }
    }

    /// How many writes the ring has acknowledged so far.
    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    pub(super) fn stop(self) -> Result<Writes> {
        drop(self.running);
        self.writer
            .join()
            .map_err(|_| anyhow!("the load panicked"))?
    }
}
