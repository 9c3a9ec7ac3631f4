//! Tests the engine's binary on loopback, with the stores that [`dynomite_rig::stores`] finds. Most
//! tests use the default store, and use the other releases only in the long test tier.
//!
//! All tests are in one test binary, so that some can run while others wait. A test that cannot run
//! in parallel with others begins with [`dynomite_rig::alone`].

mod access;
mod applications;
mod clients;
mod fake_store;
mod hunt;
mod memcached;
mod netflix_cipher;
mod order;
mod ring;

use std::path::Path;

use dynomite_rig::{Engine, Node, NodeConfig};
use test_tier::is_long;

const PROGRAM: &str = env!("CARGO_BIN_EXE_dynomite");
const FLUSH: &str = "  allow_flush: true\n";

/// The engine under test. It runs on several threads, because that covers every order of events
/// that a single thread can produce, and more.
fn engine() -> Engine {
    Engine::new(PROGRAM).on_threads(3)
}

/// Starts an engine that does not poll for a list of peers. It expects its store at
/// `<dir>/<name>.sock`.
fn start_node(dir: &Path, name: &str, rack: &str, settings: &str) -> Node {
    NodeConfig::new(dir, name, rack, settings).start(engine().command())
}

/// Runs the engine with a configuration file and flags until it exits. Returns its exit code and
/// its log.
fn run_engine(file: &Path, flags: &[&str]) -> (Option<i32>, String) {
    let mut command = engine().command();
    command.current_dir(file.parent().unwrap());
    let output = command.arg("-c").arg(file).args(flags).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), said)
}
