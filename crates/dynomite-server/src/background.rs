//! Runs the background thread. That thread does everything that may block or take long, so that
//! clients' requests are never delayed. It serves the admin port, polls the list of peers and
//! `access.json`, opens connections, performs TLS handshakes and handles signals.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::driver_event::{DriverEvent, EventSender};
use crate::limits::IDLE_POLL_INTERVAL;

/// Starts the thread. It runs until the process exits.
pub(crate) fn start() -> anyhow::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new()
        .name("background".to_owned())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(handle)
}

/// The time of the next poll, which is the next multiple of `period`. All polls count from the same
/// origin, so that they coincide and the background thread wakes up less often.
pub(crate) fn next_poll(period: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (origin, now) = (*ORIGIN, Instant::now());
    let passed = (now - origin).as_nanos() % period.as_nanos();
    now + period.saturating_sub(Duration::from_nanos(passed.try_into().unwrap_or(0)))
}

/// The timer for background polls, which run less often while the engine is idle.
#[derive(Clone, Default)]
pub(crate) struct Polls {
    is_idle: watch::Sender<bool>,
}

impl Polls {
    pub(crate) fn set_idle(&self, is_idle: bool) {
        self.is_idle
            .send_if_modified(|it| std::mem::replace(it, is_idle) != is_idle);
    }

    pub(crate) fn is_idle(&self) -> bool {
        *self.is_idle.borrow()
    }

    /// Waits for the next poll. An idle engine waits longer, but the wait ends as soon as the
    /// engine becomes active.
    pub(crate) async fn pause(&self, period: Duration) {
        if self.is_idle() {
            let mut is_idle = self.is_idle.subscribe();
            let _ = timeout_at(next_poll(IDLE_POLL_INTERVAL), is_idle.wait_for(|it| !it)).await;
        } else {
            sleep_until(next_poll(period)).await;
        }
    }
}

/// Tells the IO loop to stop on SIGTERM and SIGINT.
///
/// Also ignores the signals with which scripts control the log of Netflix's Dynomite, because by
/// default they would terminate or suspend the process. 21 and 22 are SIGTTIN and SIGTTOU.
pub(crate) fn watch_signals(background: &Handle, events: &EventSender) -> anyhow::Result<()> {
    let _inside = background.enter();
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let (mut stream, events) = (signal(kind)?, events.clone());
        background.spawn(async move {
            stream.recv().await;
            events.send(DriverEvent::Stop).await;
        });
    }
    let user = [
        SignalKind::hangup(),
        SignalKind::user_defined1(),
        SignalKind::user_defined2(),
    ];
    let terminal = [21, 22].map(SignalKind::from_raw);
    for kind in user.into_iter().chain(terminal) {
        let mut stream = signal(kind)?;
        background.spawn(async move {
            while stream.recv().await.is_some() {
                tracing::info!("signal {} is ignored", kind.as_raw_value());
            }
        });
    }
    Ok(())
}
