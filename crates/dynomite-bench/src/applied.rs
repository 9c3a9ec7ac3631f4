//! Waits until all stores of a benchmarked setup have applied its writes. A server may reply before
//! its replicas have applied a write. The benchmark must wait for the replicas, because their work
//! is part of the write's cost.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, Reply, WAIT_TIMEOUT};

/// The interval at which the stores are polled. The test helper `eventually` polls too slowly, and
/// would distort a short measurement.
const POLL_INTERVAL: Duration = Duration::from_micros(200);

/// A group of stores that replicate the same keys.
pub struct Replicas {
    /// A key that these stores own and that no benchmark load uses. It is written last, to mark the
    /// end of the writes.
    pub marker: String,
    pub stores: Vec<Connection>,
}

/// Writes a new value to each marker key, and waits until every store has it. Stores apply writes
/// in order, so a store with the new value also has all earlier writes.
pub fn wait_until_applied(client: &mut Connection, all: &mut [Replicas]) {
    static MARKED: AtomicU64 = AtomicU64::new(0);
    let (value, began) = (
        MARKED.fetch_add(1, Ordering::Relaxed).to_string(),
        Instant::now(),
    );
    let writes: Vec<_> = all.iter().map(|it| ["SET", &it.marker, &value]).collect();
    client.send_words(&writes).unwrap();
    for Replicas { marker, stores } in all {
        assert_eq!(client.answer(), "+OK");
        for store in stores {
            while store.ask(&["GET", marker]) != Reply::of(&value) {
                assert!(
                    began.elapsed() < WAIT_TIMEOUT,
                    "a store lacks the key {marker}"
                );
                thread::sleep(POLL_INTERVAL);
            }
        }
    }
}
