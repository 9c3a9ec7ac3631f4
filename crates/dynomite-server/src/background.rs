//! The second thread. It does all that may wait or take long, so that requests never wait for it:
//! the admin port, the seeds provider, the access file, dialling, handshakes and signals.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::driver_event::{DriverEvent, EventSender};

/// Starts the thread. It ends with the process.
pub(crate) fn start() -> anyhow::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new()
        .name("background".to_owned())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(handle)
}

/// A timer for a poll, with a first tick at once. Such timers count from one origin, so that they
/// wake the thread together.
pub(crate) fn poll_timer(period: Duration) -> Interval {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let mut timer = interval_at(*ORIGIN, period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
    timer
}

/// Reports SIGTERM and SIGINT. Ignores the signals that control the log of Netflix's engine; by
/// default they would end or stop the process. 21 and 22 are SIGTTIN and SIGTTOU.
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
