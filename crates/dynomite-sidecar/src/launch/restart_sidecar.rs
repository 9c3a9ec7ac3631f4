//! The sidecar's own launcher: prepares the shared volume, and restarts `run` when it crashes or
//! hangs.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::MissedTickBehavior;

use super::{launcher, process, sockets_dir};
use crate::{http, hung_sidecar};

/// The first pause before a restart. It doubles up to [`LONGEST_PAUSE`], which is shorter than the
/// time between two readiness probes.
const FIRST_PAUSE: Duration = Duration::from_millis(20);

const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A sidecar that ran this long is not in a crash loop, so the backoff resets.
const STEADY_AFTER: Duration = Duration::from_secs(10);

/// Makes glibc's allocator return the buffers of a snapshot to the system. By default it raises
/// this threshold (bytes) after the first large buffer and then keeps each thread's memory. That
/// was half of a sidecar's memory (`cargo xtask bench snapshot`).
pub(crate) const ALLOCATOR: [(&str, &str); 2] = [
    ("MALLOC_MMAP_THRESHOLD_", "131072"),
    ("MALLOC_ARENA_MAX", "2"),
];

/// Creates the directories that the containers share, and copies the launcher binary there.
pub(crate) fn prepare(run_dir: &Path, binary: &Path) -> anyhow::Result<()> {
    for name in ["bin", "conf"] {
        let path = run_dir.join(name);
        fs::create_dir_all(&path).with_context(|| format!("cannot make {}", path.display()))?;
    }
    launcher::make_private_dir(&run_dir.join("private"))?;
    launcher::make_private_dir(&sockets_dir(run_dir))?;
    // Rename into place, so that a starting container never finds a partial binary.
    let target = run_dir.join("bin/dynomite-sidecar");
    let fresh = run_dir.join("bin/.dynomite-sidecar");
    fs::copy(binary, &fresh).with_context(|| format!("cannot write {}", fresh.display()))?;
    fs::set_permissions(&fresh, fs::Permissions::from_mode(0o755))?;
    fs::rename(&fresh, &target).with_context(|| format!("cannot make {}", target.display()))
}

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
    let launcher = hung_sidecar::PortHolder::new(listener)?;
    let mut command = vec![OsString::from("run"), OsString::from("--beneath-launcher")];
    command.extend_from_slice(args);
    supervise(&binary, &command, &launcher, children, ends).await
}

/// Restarts a program whenever it ends, until it ends after SIGTERM.
async fn supervise(
    program: &Path,
    args: &[OsString],
    launcher: &hung_sidecar::PortHolder,
    mut children: Signal,
    mut ends: process::EndSignals,
) -> anyhow::Result<ExitCode> {
    let mut pause = Duration::ZERO;
    let mut terminating = false;
    loop {
        let begun = Instant::now();
        let (stdin, stdout, mut beats) = launcher.next()?;
        let pid = process::spawn(program, args, &ALLOCATOR, stdin, stdout)
            .with_context(|| format!("cannot start {}", program.display()))?;
        let mut look = tokio::time::interval(hung_sidecar::BEAT);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut hangs = false;
        let exit = loop {
            tokio::select! {
                _ = children.recv() => if let Some(exit) = process::reap(Some(pid)) {
                    break exit;
                },
                _ = look.tick(), if !hangs => if beats.look() {
                    tracing::error!(pid, "the sidecar hangs and is killed");
                    hangs = true;
                    process::kill(pid);
                },
                () = ends.next() => {
                    terminating = true;
                    process::terminate(pid);
                }
            }
        };
        if terminating {
            return Ok(ExitCode::from(exit.code()));
        }
        tracing::warn!(how = %exit.words(false), "the sidecar ended and is run again");
        pause = next_pause(pause, begun.elapsed());
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = ends.next() => return Ok(ExitCode::from(exit.code())),
        }
    }
}

/// The pause that follows the pause `last`, after the sidecar ran for `ran`.
fn next_pause(last: Duration, ran: Duration) -> Duration {
    if ran >= STEADY_AFTER {
        return Duration::ZERO;
    }
    (last * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_a_second_and_reset() {
        let mut pause = Duration::ZERO;
        for _ in 0..10 {
            let next = next_pause(pause, Duration::ZERO);
            assert!(next > pause || next == LONGEST_PAUSE);
            pause = next;
        }
        assert_eq!(pause, LONGEST_PAUSE);
        assert_eq!(next_pause(pause, STEADY_AFTER), Duration::ZERO);
    }

    #[test]
    fn the_volume_is_laid_out_again_and_again() {
        let volume = tempfile::tempdir().unwrap();
        let source = volume.path().join("source");
        for content in ["one", "two"] {
            fs::write(&source, content).unwrap();
            prepare(volume.path(), &source).unwrap();
            let target = volume.path().join("bin/dynomite-sidecar");
            assert_eq!(fs::read_to_string(&target).unwrap(), content);
            assert_eq!(
                fs::metadata(&target).unwrap().permissions().mode() & 0o777,
                0o755
            );
        }
        for name in ["private", "launch"] {
            let mode = fs::metadata(volume.path().join(name))
                .unwrap()
                .permissions();
            assert_eq!(mode.mode() & 0o777, 0o700, "{name}");
        }
    }
}
