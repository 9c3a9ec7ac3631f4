//! Runs the IO loop on several threads. All threads run the same loop, and any thread serves any
//! socket.
//!
//! ```text
//!   with the lock:        take_in         end_read, tick          end_write
//!   without it:      poll         read                    write
//! ```
//!
//! One lock guards the loop's state (`Driver`) and the `Engine` in it, so the engine sees one event
//! after the other. A thread releases the lock for system calls and TLS, which take most of the
//! time. Only one thread polls at a time, and the other idle threads sleep. A thread that starts to
//! read or write wakes a sleeping thread to help.

use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use dynomite_engine::limits::TICK;
use mio::{Events, Poll};

use super::Driver;
use super::connections::ConnectionKey;
use super::sleepers::Sleepers;
use super::ticks::Ticks;
use super::transfer::{Reading, Writing};
use crate::limits::{BULK_READ_BYTES, EVENTS_PER_TURN, LEAST_SHARE, MAX_TICK_DELAY, SPIN_TIMEOUT};
use crate::thread_count::ThreadCount;

pub(super) fn serve(driver: Driver, poll: Poll, count: ThreadCount) -> io::Result<()> {
    let most = count.most();
    let shared = &Shared {
        state: Mutex::new(State {
            driver,
            poll: Some(poll),
            count,
            ticks: Ticks::new(Instant::now()),
            sleepers: Sleepers::default(),
            has_ended: false,
        }),
        work: (0..most).map(|_| Condvar::new()).collect(),
    };
    std::thread::scope(|scope| {
        // Create this thread's worker first. If another thread cannot be started, dropping this
        // worker then stops the threads that are already running.
        let first = Worker::new(shared, 0);
        let start = |number| {
            let thread = std::thread::Builder::new().name(format!("serve-{number}"));
            thread.spawn_scoped(scope, move || Worker::new(shared, number).run())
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
    /// One condition variable for each thread, by thread number.
    work: Vec<Condvar>,
}

struct State {
    driver: Driver,
    /// The mio poller. `None` while a thread has taken it to poll.
    poll: Option<Poll>,
    count: ThreadCount,
    ticks: Ticks,
    sleepers: Sleepers,
    has_ended: bool,
}

type Locked<'a> = MutexGuard<'a, State>;

enum End {
    /// The IO loop has finished after a signal, or another thread has exited.
    Stopped,
    Failed(io::Error),
}

impl Shared {
    fn lock(&self) -> Result<Locked<'_>, End> {
        let state = lock_soon(&self.state);
        state.filter(|it| !it.has_ended).ok_or(End::Stopped)
    }

    /// Runs `work` without the lock. First wakes another thread, which meanwhile polls or serves
    /// the remaining sockets.
    fn transfer(&self, mut state: Locked<'_>, work: impl FnOnce()) -> Result<Locked<'_>, End> {
        let called = state.call();
        self.unlocked(state, || {
            self.wake(called);
            work();
        })
    }

    fn unlocked(&self, mut state: Locked<'_>, work: impl FnOnce()) -> Result<Locked<'_>, End> {
        let open = state.ticks.begin_work();
        drop(state);
        work();
        let mut state = self.lock()?;
        state.ticks.end_work(open);
        Ok(state)
    }

    fn wake(&self, called: Option<u8>) {
        if let Some(thread) = called {
            self.work[usize::from(thread)].notify_one();
        }
    }

    fn sleep<'a>(&self, mut state: Locked<'a>, thread: u8) -> Result<Locked<'a>, End> {
        if state.poll.is_some() {
            // Wake another thread before sleeping, because no thread is polling, and all threads
            // that should serve may be asleep.
            self.wake(state.call());
        }
        state.sleepers.note_asleep(thread);
        let work = &self.work[usize::from(thread)];
        // Sleep only until the engine's batched messages are due. The polling thread may not wake
        // up in time, because it may have set its timeout before those messages were batched.
        let woken = match state.driver.deferral().filter(|_| state.count.wanted() > 1) {
            Some(time) => work.wait_timeout(state, time).ok().map(|it| it.0),
            None => work.wait(state).ok(),
        };
        let mut state = woken.filter(|it| !it.has_ended).ok_or(End::Stopped)?;
        state.sleepers.note_awake(thread);
        Ok(state)
    }
}

/// Locks the mutex, and spins for a moment before it blocks. `None` if another thread has panicked,
/// because the engine's state may then be inconsistent.
fn lock_soon<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    let mut first_miss = None;
    loop {
        match mutex.try_lock() {
            Ok(guard) => return Some(guard),
            Err(TryLockError::Poisoned(_)) => return None,
            Err(TryLockError::WouldBlock) => std::hint::spin_loop(),
        }
        if first_miss.get_or_insert_with(Instant::now).elapsed() >= SPIN_TIMEOUT {
            return mutex.lock().ok();
        }
    }
}

impl State {
    fn call(&mut self) -> Option<u8> {
        self.sleepers.call(self.count.wanted())
    }

    fn has_one_thread(&self) -> bool {
        self.count.wanted() == 1 && self.sleepers.count() + 1 == usize::from(self.count.most())
    }

    /// How many of the `queued` sockets one thread serves, so that the work is spread over the
    /// active threads.
    fn share(&self, queued: usize) -> usize {
        let share = queued.div_ceil(self.count.wanted().into());
        queued.min(share.clamp(LEAST_SHARE, EVENTS_PER_TURN))
    }
}

struct Worker<'a> {
    shared: &'a Shared,
    number: u8,
    ready: Events,
    scratch: Vec<u8>,
    reads: Vec<(ConnectionKey, Reading)>,
    writes: Vec<(ConnectionKey, Writing)>,
}

impl<'a> Worker<'a> {
    fn new(shared: &'a Shared, number: u8) -> Self {
        Self {
            shared,
            number,
            ready: Events::with_capacity(EVENTS_PER_TURN),
            scratch: vec![0; BULK_READ_BYTES],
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
        // Run the engine's timer tick only after reading. A process that was suspended must see its
        // peers' messages first, or it would consider the peers unresponsive.
        let now = Instant::now();
        let is_shared = state.count.wanted() > 1;
        if state.ticks.take(now, is_shared) {
            state.driver.tick(now);
            state.count.review(now);
        }
        state.driver.send_deferred();
        state.driver.carry_out();
        // Write only to the sockets that are queued now. If newly queued writes were included, a
        // busy connection could keep this loop running and starve the reads.
        let mut left = state.driver.connections.queued_to_write();
        while left > 0 {
            let share = state.share(left);
            state = self.write(state, share)?;
            left = (left - share).min(state.driver.connections.queued_to_write());
        }
        state.driver.let_clients_in().map_err(End::Failed)?;
        if state.driver.has_stopped(state.ticks.has_open_work()) {
            return Err(End::Stopped);
        }
        self.wait(state)
    }

    fn read(&mut self, mut state: Locked<'a>) -> Result<Locked<'a>, End> {
        for _ in 0..state.share(state.driver.connections.queued_to_read()) {
            self.reads.extend(state.driver.connections.begin_read());
        }
        if !self.reads.is_empty() {
            state = self.shared.transfer(state, || {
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

    /// Writes to up to `share` sockets. Then carries out the engine's outputs, because a completed
    /// write may make the engine produce more outputs.
    fn write(&mut self, mut state: Locked<'a>, share: usize) -> Result<Locked<'a>, End> {
        for _ in 0..share {
            self.writes.extend(state.driver.connections.begin_write());
        }
        state = self.shared.transfer(state, || {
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

    /// Polls for socket events, or sleeps if another thread is polling or this thread is not
    /// needed. If sockets are queued while another thread polls, returns at once instead, because
    /// that poll may block until the next timer tick.
    fn wait(&mut self, mut state: Locked<'a>) -> Result<Locked<'a>, End> {
        let connections = &state.driver.connections;
        let has_work = connections.queued_to_read() + connections.queued_to_write() > 0;
        let is_spare = self.number >= state.count.wanted();
        let Some(mut poll) = state.poll.take_if(|_| !is_spare) else {
            if has_work && state.poll.is_none() {
                return Ok(state);
            }
            return self.shared.sleep(state, self.number);
        };
        let engine = &state.driver.engine;
        // Sleep past the next timer tick only if a single thread is serving. With several threads,
        // another thread could start new work while this thread is blocked in the poll.
        let postpones = state.has_one_thread() && engine.may_postpone_tick();
        let slack =
            MAX_TICK_DELAY * u32::from(engine.expects_heartbeat()) + TICK * u32::from(postpones);
        let mut wait = (state.ticks.next + slack).saturating_duration_since(Instant::now());
        wait = wait.min(state.driver.deferral().unwrap_or(wait));
        if has_work || state.driver.listeners.have_callers() {
            wait = Duration::ZERO;
        }
        let mut polled = Ok(());
        state = self.shared.unlocked(state, || {
            polled = poll.poll(&mut self.ready, Some(wait));
            // Poll again after an interruption, which happens when the process is suspended and
            // resumed (SIGSTOP, SIGCONT).
            while matches!(&polled, Err(error) if error.kind() == io::ErrorKind::Interrupted) {
                polled = poll.poll(&mut self.ready, Some(Duration::ZERO));
            }
        })?;
        polled.map_err(End::Failed)?;
        state.poll = Some(poll);
        if postpones && state.ticks.take_postponed(Instant::now()) {
            state.driver.tick(Instant::now());
        }
        state.driver.take_in(&self.ready);
        Ok(state)
    }
}

impl Drop for Worker<'_> {
    /// When one thread exits, even by a panic, all threads stop.
    fn drop(&mut self) {
        let state = self.shared.state.lock();
        state.unwrap_or_else(PoisonError::into_inner).has_ended = true;
        self.shared.work.iter().for_each(Condvar::notify_one);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_thread_goes_on_or_hangs_after_a_panic_under_the_lock() {
        let mutex = Mutex::new(());
        assert!(lock_soon(&mutex).is_some());
        let panicked = std::panic::catch_unwind(|| {
            let _guard = mutex.lock();
            panic!("a fault of the engine");
        });
        assert!(panicked.is_err());
        assert!(lock_soon(&mutex).is_none());
    }
}
