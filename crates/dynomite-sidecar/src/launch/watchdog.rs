//! Implements the sidecar's own launcher (supervisor process). It restarts the sidecar, the command
//! `run`, when that crashes or hangs.
//!
//! `run` sends a heartbeat whenever its launcher asks, as long as its main loop (the driver) is
//! alive. `run` also inherits the listener of the plain HTTP port:
//!
//! ```text
//!   launcher (PID 1)                                   run
//!   holds the plain port's listener  -- stdin ------->  accepts there
//!   asks, and waits for a beat       <-- stdout ----->  beats while the driver lives
//! ```
//!
//! The listener outlives the sidecar, so the kernel queues probes while a hung or crashed sidecar
//! is replaced. The descriptors are passed as the child's standard input and output, because a
//! program can take those over without `unsafe`. Nothing else uses the two streams.

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use dynomite_api::contract::env::ALLOCATOR;
use dynomite_lifecycle::MEMORY_EXHAUSTED;
use dynomite_protocol::backoff::doubled;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;

use super::heartbeat::{Heartbeat, MAX_MISSED_CHECKS, MISSED_CHECKS_THRESHOLD};
use super::shortage::ShortageMeter;
use super::{SIDECAR, prepare, process};
use crate::driver_channels::SidecarView;
use crate::http;
use crate::site::sockets_dir;

/// The sidecar's main loop counts as hung if it has not published the node's state for this long.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(30);

/// The initial backoff before the sidecar is restarted. It doubles up to [`MAX_RESTART_BACKOFF`],
/// which is shorter than the interval between two readiness probes.
const MIN_RESTART_BACKOFF: Duration = Duration::from_millis(20);
const MAX_RESTART_BACKOFF: Duration = Duration::from_secs(1);

/// A sidecar that ran this long is not in a crash loop, so the backoff resets.
const STEADY_THRESHOLD: Duration = Duration::from_secs(10);

pub(super) async fn run(
    run_dir: &Path,
    args: &[OsString],
    plain_port: fn(&[OsString]) -> anyhow::Result<SocketAddr>,
) -> anyhow::Result<ExitCode> {
    let children = signal(SignalKind::child())?;
    let ends = process::EndSignals::listen()?;
    process::adopt_orphans();
    let binary = std::env::current_exe().context("cannot find this program's own file")?;
    prepare(run_dir, &binary)?;
    let at = plain_port(args)?;
    let listener = http::listen(at.ip(), at.port()).context("cannot listen at the plain port")?;
    let launcher = PortHolder::new(listener)?;
    let mut command = vec![OsString::from("run"), OsString::from("--beneath-launcher")];
    command.extend_from_slice(args);
    let meter = ShortageMeter::new(&sockets_dir(run_dir), SIDECAR);
    supervise(&binary, &command, &launcher, meter, children, ends).await
}

/// Restarts a program whenever it exits, until it exits after SIGTERM.
async fn supervise(
    program: &Path,
    args: &[OsString],
    launcher: &PortHolder,
    mut meter: ShortageMeter,
    mut children: Signal,
    mut ends: process::EndSignals,
) -> anyhow::Result<ExitCode> {
    let mut restart_backoff = Duration::ZERO;
    let mut terminating = false;
    let mut allowed_misses = MISSED_CHECKS_THRESHOLD;
    let mut news = None;
    let mut looks = ShortageMeter::timer();
    loop {
        let begun = std::time::Instant::now();
        let (stdin, stdout, beats) = launcher.next()?;
        let args = [args, news.as_slice()].concat();
        let pid = process::spawn(program, &args, &ALLOCATOR, stdin, stdout)
            .with_context(|| format!("cannot start {}", program.display()))?;
        let mut hung = Heartbeat::new(allowed_misses)
            .watch(beats, pid)
            .context("cannot watch the sidecar")?;
        let mut next_allowed_misses = None;
        let exit = loop {
            tokio::select! {
                _ = children.recv() => if let Some(exit) = process::reap(Some(pid)) {
                    break exit;
                },
                Ok(longer) = &mut hung, if !hung.is_terminated() => {
                    tracing::error!(pid, "the sidecar hangs and is killed");
                    process::kill(pid);
                    next_allowed_misses = Some(longer);
                },
                _ = looks.tick() => meter.publish(Some(pid)),
                () = ends.next() => {
                    terminating = true;
                    process::terminate(pid);
                }
            }
        };
        if terminating {
            return Ok(ExitCode::from(exit.code()));
        }
        let how = exit.words(next_allowed_misses.is_some(), meter.end_run());
        tracing::warn!(%how, "the sidecar exited and is restarted");
        news = how
            .ends_with(MEMORY_EXHAUSTED)
            .then(|| OsString::from("--after-out-of-memory"));
        allowed_misses = next_allowed_misses.unwrap_or(MISSED_CHECKS_THRESHOLD);
        restart_backoff = next_backoff(restart_backoff, begun.elapsed());
        tokio::select! {
            () = tokio::time::sleep(restart_backoff) => {}
            () = ends.next() => return Ok(ExitCode::from(exit.code())),
        }
    }
}

/// The next restart backoff, given the previous backoff `last` and how long the sidecar `ran`.
fn next_backoff(last: Duration, ran: Duration) -> Duration {
    if ran >= STEADY_THRESHOLD {
        return Duration::ZERO;
    }
    doubled(last, 1, MAX_RESTART_BACKOFF).max(MIN_RESTART_BACKOFF)
}

/// Keeps the listener of the plain HTTP port open across restarts of the sidecar, so that probes
/// queue instead of failing.
struct PortHolder {
    listener: std::net::TcpListener,
}

impl PortHolder {
    fn new(listener: TcpListener) -> io::Result<Self> {
        let listener = listener.into_std()?;
        Ok(Self { listener })
    }

    /// Returns the standard input and output for the next sidecar process, and the socket on which
    /// its heartbeats arrive.
    fn next(&self) -> io::Result<(OwnedFd, OwnedFd, UnixStream)> {
        let (here, there) = UnixStream::pair()?;
        here.set_nonblocking(true)?;
        Ok((self.listener.try_clone()?.into(), there.into(), here))
    }
}

/// In the sidecar, returns the listener that its supervisor process passed as standard input.
pub(crate) fn listener() -> io::Result<TcpListener> {
    let given = io::stdin().as_fd().try_clone_to_owned()?;
    let listener = std::net::TcpListener::from(given);
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// In the sidecar, returns the heartbeat socket that its supervisor process passed as standard
/// output. Also sends the first heartbeat.
pub(crate) fn heart() -> io::Result<tokio::net::UnixStream> {
    let given = io::stdout().as_fd().try_clone_to_owned()?;
    let stream = UnixStream::from(given);
    // Send a first heartbeat, which tells the supervisor to expect regular heartbeats from now on.
    (&stream).write_all(&[0])?;
    stream.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(stream)
}

/// Answers the supervisor's heartbeat requests, for as long as the sidecar's main loop keeps
/// publishing the node's state.
pub(crate) async fn beat(mut heart: tokio::net::UnixStream, view: watch::Receiver<SidecarView>) {
    let mut shown = (view.borrow().report.at, Instant::now());
    let mut requests = [0; MAX_MISSED_CHECKS as usize];
    while let Ok(1..) = heart.read(&mut requests).await {
        let at = view.borrow().report.at;
        if at != shown.0 {
            shown = (at, Instant::now());
        }
        if view.has_changed().is_ok() && shown.1.elapsed() < DRIVER_TIMEOUT {
            // Ignore a full socket, because the supervisor then has enough heartbeats to read.
            let _ = heart.try_write(&[0]);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::fixture;
    use crate::launch::heartbeat::HEARTBEAT_INTERVAL;

    #[test]
    fn pauses_grow_to_a_second_and_reset() {
        let mut restart_backoff = Duration::ZERO;
        for _ in 0..10 {
            let next = next_backoff(restart_backoff, Duration::ZERO);
            assert!(next > restart_backoff || next == MAX_RESTART_BACKOFF);
            restart_backoff = next;
        }
        assert_eq!(restart_backoff, MAX_RESTART_BACKOFF);
        assert_eq!(
            next_backoff(restart_backoff, STEADY_THRESHOLD),
            Duration::ZERO
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_driver_sends_no_heartbeat() {
        let (here, there) = UnixStream::pair().unwrap();
        there.set_nonblocking(true).unwrap();
        let heart = tokio::net::UnixStream::from_std(there).unwrap();
        let (view, shown) = watch::channel(fixture::view());
        tokio::spawn(beat(heart, shown));
        here.set_nonblocking(true).unwrap();
        let beats = async || {
            (&here).write_all(&[0]).unwrap();
            // Sleep twice, because tokio's paused clock can jump ahead before the runtime has
            // noticed the request.
            for _ in 0..2 {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            }
            (&here).read(&mut [0; 64]).unwrap_or_default()
        };
        assert_eq!(beats().await, 1);
        tokio::time::sleep(DRIVER_TIMEOUT).await;
        assert_eq!(beats().await, 0);
        view.send_modify(|view| view.report.at += Duration::from_secs(1));
        assert_eq!(beats().await, 1);
    }
}
