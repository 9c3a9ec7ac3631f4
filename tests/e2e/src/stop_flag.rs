//! Tells a test client when to stop: when its standard input closes, or when its time is up.

use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Returns a flag that is set when standard input closes, or after `seconds`.
pub fn until_input_ends(seconds: u64) -> Arc<AtomicBool> {
    let ended = Arc::new(AtomicBool::new(false));
    let by_input = Arc::clone(&ended);
    thread::spawn(move || {
        let mut rest = Vec::new();
        // A read error counts as the end of the input too.
        let _ = std::io::stdin().read_to_end(&mut rest);
        by_input.store(true, Ordering::Relaxed);
    });
    let by_time = Arc::clone(&ended);
    thread::spawn(move || {
        thread::sleep(Duration::from_secs(seconds));
        by_time.store(true, Ordering::Relaxed);
    });
    ended
}
