//! The threads that run the loop. All threads run the same turns, and any thread serves any socket.
//!
//! ```text
//!   with the driver:      take_in         end_read, tick          end_write
//!   without it:      poll         read                    write
//! ```
//!
//! One lock guards the driver and its engine, so the engine sees one event after the other. A thread
//! gives up the lock for the system calls and TLS, which take most of the time. One thread at a time
//! polls. Another thread without work sleeps until a thread takes sockets to read or write.

use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use mio::{Events, Poll};

use super::Driver;
use super::connections::ConnectionKey;
use super::transfer::{Reading, Writing};
use crate::limits::{EVENTS_PER_TURN, LEAST_SHARE, READ_BYTES, SPIN};
use crate::thread_count::ThreadCount;

/// Serves until the driver has stopped.
pub(super) fn serve(driver: Driver, poll: Poll, count: ThreadCount) -> io::Result<()> {
    let most = count.most();
    let shared = &Shared {
        state: Mutex::new(State {
            driver,
            poll: Some(poll),
            count,
            awake: most,
            is_calling: false,
            has_ended: false,
        }),
        work: Condvar::new(),
    };
    std::thread::scope(|scope| {
        // If a thread cannot be started, dropping this worker ends the other threads.
        let first = Worker::new(shared);
        let start = |number| {
            let thread = std::thread::Builder::new().name(format!("serve-{number}"));
            thread.spawn_scoped(scope, || Worker::new(shared).run())
        };
        let others: Vec<_> = (1..most).map(start).collect::<io::Result<_>>()?;
        let mut outcome = first.run();
        for other in others {
            outcome = outcome.and(
                other
                    .join()
                    .unwrap_or_else(|it| std::panic::resume_unwind(it)),
            );
        }
        outcome
    })
}

struct Shared {
    state: Mutex<State>,
    /// Wakes a sleeping thread.
    work: Condvar,
}

struct State {
    driver: Driver,
    /// `None` while a thread polls.
    poll: Option<Poll>,
    count: ThreadCount,
    /// Threads that do not sleep.
    awake: u8,
    /// A sleeping thread was woken, and has not got the lock yet.
    is_calling: bool,
    has_ended: bool,
}

type Locked<'a> = MutexGuard<'a, State>;

/// Why a thread ends.
enum End {
    /// The driver has stopped, or another thread has ended.
    Stopped,
    Failed(io::Error),
}

impl Shared {
    /// After a panic the engine's state may be wrong, so no thread goes on with it.
    fn lock(&self) -> Result<Locked<'_>, End> {
        let mut first_miss = None;
        let state = loop {
            match self.state.try_lock() {
                Ok(state) => break Some(state),
                Err(TryLockError::WouldBlock)
                    if first_miss.get_or_insert_with(Instant::now).elapsed() < SPIN =>
                {
                    std::hint::spin_loop();
                }
                Err(_) => break self.state.lock().ok(),
            }
        };
        state.filter(|it| !it.has_ended).ok_or(End::Stopped)
    }

    /// Runs `work` without the lock. Meanwhile another thread polls, or takes the sockets that are left.
    fn unlocked(&self, mut state: Locked<'_>, work: impl FnOnce()) -> Result<Locked<'_>, End> {
        let calls = state.awake < state.count.wanted() && !state.is_calling;
        state.is_calling |= calls;
        drop(state);
        if calls {
            self.work.notify_one();
        }
        work();
        self.lock()
    }

    fn sleep<'a>(&self, mut state: Locked<'a>) -> Result<Locked<'a>, End> {
        state.awake -= 1;
        let woken = self.work.wait(state).ok();
        let mut state = woken.filter(|it| !it.has_ended).ok_or(End::Stopped)?;
        state.awake += 1;
        state.is_calling = false;
        Ok(state)
    }
}

impl State {
    /// How many of the queued sockets one thread takes.
    fn share(&self, queued: usize) -> usize {
        let share = queued.div_ceil(self.count.wanted().into());
        queued.min(share.clamp(LEAST_SHARE, EVENTS_PER_TURN))
    }
}

/// One thread, with its buffers.
struct Worker<'a> {
    shared: &'a Shared,
    ready: Events,
    scratch: Vec<u8>,
    reads: Vec<(ConnectionKey, Reading)>,
    writes: Vec<(ConnectionKey, Writing)>,
}

impl<'a> Worker<'a> {
    fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            ready: Events::with_capacity(EVENTS_PER_TURN),
            scratch: vec![0; READ_BYTES],
            reads: Vec::new(),
            writes: Vec::new(),
        }
    }

    fn run(mut self) -> io::Result<()> {
        let mut state = self.shared.lock();
        loop {
            match state {
                Ok(locked) => state = self.turn(locked),
                Err(End::Stopped) => return Ok(()),
                Err(End::Failed(error)) => return Err(error),
            }
        }
    }

    fn turn(&mut self, mut state: Locked<'a>) -> Result<Locked<'a>, End> {
        state = self.read(state)?;
        // After the reads, so that a process that was stopped does not call its peers silent.
        let now = Instant::now();
        if now >= state.driver.next_tick {
            state.driver.tick(now);
            state.count.review(now);
        }
        state.driver.carry_out();
        while state.driver.connections.queued_to_write() > 0 {
            state = self.write(state)?;
        }
        state.driver.let_clients_in().map_err(End::Failed)?;
        if state.driver.has_stopped() {
            return Err(End::Stopped);
        }
        self.wait(state, now)
    }

    fn read(&mut self, mut state: Locked<'a>) -> Result<Locked<'a>, End> {
        for _ in 0..state.share(state.driver.connections.queued_to_read()) {
            self.reads.extend(state.driver.connections.begin_read());
        }
        if !self.reads.is_empty() {
            state = self.shared.unlocked(state, || {
                for (_, reading) in &mut self.reads {
                    reading.run(&mut self.scratch);
                }
            })?;
        }
        for (key, reading) in self.reads.drain(..) {
            state.driver.end_read(key, reading);
        }
        Ok(state)
    }

    /// Writing may cause more outputs.
    fn write(&mut self, mut state: Locked<'a>) -> Result<Locked<'a>, End> {
        for _ in 0..state.share(state.driver.connections.queued_to_write()) {
            self.writes.extend(state.driver.connections.begin_write());
        }
        state = self.shared.unlocked(state, || {
            for (_, writing) in &mut self.writes {
                writing.run();
            }
        })?;
        let now = state.driver.clock.now();
        for (key, writing) in self.writes.drain(..) {
            state.driver.end_write(now, key, writing);
        }
        state.driver.carry_out();
        Ok(state)
    }

    /// Polls, or sleeps. Work is never left to a polling thread, which may not return for a tick.
    fn wait(&mut self, mut state: Locked<'a>, now: Instant) -> Result<Locked<'a>, End> {
        let has_work = state.driver.has_work();
        let is_spare = state.awake > state.count.wanted();
        let Some(mut poll) = state.poll.take_if(|_| !is_spare) else {
            if has_work && state.poll.is_none() {
                state.driver.accept();
                return Ok(state);
            }
            return self.shared.sleep(state);
        };
        let mut wait = state.driver.next_tick.saturating_duration_since(now);
        if has_work {
            wait = Duration::ZERO;
        }
        drop(state);
        while let Err(error) = poll.poll(&mut self.ready, Some(wait)) {
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(End::Failed(error));
            }
            wait = Duration::ZERO;
        }
        state = self.shared.lock()?;
        state.poll = Some(poll);
        state.driver.take_in(&self.ready);
        state.driver.accept();
        Ok(state)
    }
}

impl Drop for Worker<'_> {
    /// The end of one thread ends all threads, also after a panic.
    fn drop(&mut self) {
        let state = self.shared.state.lock();
        state.unwrap_or_else(PoisonError::into_inner).has_ended = true;
        self.shared.work.notify_all();
    }
}
