//! A lock that decides which tests of one test binary may run engines at the same time. A test is
//! identified by its thread.

use std::sync::{Condvar, Mutex};
use std::thread::{self, ThreadId};

struct Turns {
    /// For each running engine, the test that has started it.
    engines: Vec<ThreadId>,
    alone: Option<ThreadId>,
}

static TURNS: Mutex<Turns> = Mutex::new(Turns {
    engines: Vec::new(),
    alone: None,
});
static CHANGED: Condvar = Condvar::new();

fn change_when(is_ready: impl Fn(&Turns) -> bool, change: impl FnOnce(&mut Turns)) {
    let turns = CHANGED.wait_while(TURNS.lock().unwrap(), |it| !is_ready(it));
    change(&mut turns.unwrap());
    CHANGED.notify_all();
}

#[must_use = "other tests go on when this is dropped"]
pub struct Alone(());

/// Waits until the engines of other tests have exited, and blocks other tests from starting engines
/// until the result is dropped.
///
/// A test that measures time, or keeps the CPUs busy, calls this before it starts an engine.
/// Otherwise it would starve the rings of other tests of CPU, and their leaders would be replaced.
pub fn alone() -> Alone {
    let own = thread::current().id();
    // Refuse if this test already runs an engine, because that could deadlock. Another test in
    // `alone` would wait for that engine to exit, while this test waits for the other test to
    // finish.
    let has_engine = TURNS.lock().unwrap().engines.contains(&own);
    assert!(!has_engine, "call `alone` before the first engine starts");
    change_when(|it| it.alone.is_none(), |it| it.alone = Some(own));
    change_when(|it| it.engines.iter().all(|test| *test == own), |_| ());
    Alone(())
}

impl Drop for Alone {
    fn drop(&mut self) {
        change_when(|_| true, |it| it.alone = None);
    }
}

/// A test's permission to run one engine. It is released on drop.
pub(crate) struct Turn(ThreadId);

impl Turn {
    /// Waits while another test runs [`alone`]. A test that already runs an engine never waits,
    /// because the test in `alone` is waiting for that engine to exit.
    pub(crate) fn take() -> Self {
        let own = thread::current().id();
        change_when(
            |it| it.alone.is_none_or(|test| test == own) || it.engines.contains(&own),
            |it| it.engines.push(own),
        );
        Self(own)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let leave = |it: &mut Turns| {
            let at = it.engines.iter().position(|test| *test == self.0);
            it.engines.swap_remove(at.unwrap());
        };
        change_when(|_| true, leave);
    }
}
