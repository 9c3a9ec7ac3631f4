//! Waits until all stores of a candidate have applied its writes. A server may answer before its
//! replicas have done their work, and that work belongs to the cost of a write.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, PATIENCE, Reply};

/// The pause of `eventually` would be a large part of a turn.
const PAUSE: Duration = Duration::from_micros(200);

/// The stores that have the same keys.
pub struct Replicas {
    /// A key of these stores that no load uses.
    pub marker: String,
    pub stores: Vec<Connection>,
}

/// Stores apply writes in order, so a store that has a new marker has all earlier writes.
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
                assert!(began.elapsed() < PATIENCE, "a store lacks the key {marker}");
                thread::sleep(PAUSE);
            }
        }
    }
}
