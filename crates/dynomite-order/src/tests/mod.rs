//! Two checks of the protocol: `model` visits every state of an abstraction, and `replicas` runs this
//! crate through its public interface.
//!
//! In both, a value is the list of the writes that made it, and each request is answered with the whole
//! list. So `SET NX` got the lock if its list has one element, and `INCR` drew the length.

mod messages;
mod model;
mod replicas;
mod volume;

fn is_long_run() -> bool {
    std::env::var_os("DYNOMITE_TEST_LONG").is_some()
}

/// The seeds of a test. A long run takes `factor` times as many, from `DYNOMITE_TEST_SEED` on.
fn seeds(count: u64, factor: u64) -> std::ops::Range<u64> {
    let first = std::env::var("DYNOMITE_TEST_SEED").map_or(0, |it| it.parse().expect("a seed"));
    first..first + count * if is_long_run() { factor } else { 1 }
}
