//! Starts, signals and reaps child processes, as PID 1 of a container must.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, WaitOptions};
use tokio::signal::unix::{self, SignalKind};

use super::exit::{Exit, ProgramOutput};

/// Starts a program with this process's environment plus `environment`. The program gets its own
/// process group, so that [`kill`] also reaches its children.
pub(super) fn spawn(
    program: &Path,
    args: &[OsString],
    environment: &[(&str, &str)],
    stdin: OwnedFd,
    stdout: OwnedFd,
) -> io::Result<i32> {
    let mut command = std::process::Command::new(program);
    command.envs(environment.iter().copied());
    start(command.stdin(stdin).stdout(stdout), args)
}

/// Starts a program in its own process group and captures its output.
pub(super) fn spawn_captured(
    program: &Path,
    args: &[OsString],
    failed_write: PathBuf,
) -> io::Result<(i32, ProgramOutput)> {
    let (output, writer) = ProgramOutput::listen(failed_write)?;
    // Move the pipe's write end into `command`, which is dropped on return. So the pipe closes when
    // the program exits.
    let mut command = std::process::Command::new(program);
    command.stdin(Stdio::null());
    command.stdout(writer.try_clone()?).stderr(writer);
    Ok((start(&mut command, &expand(args)?)?, output))
}

/// Replaces an argument `@FILE` with the lines of that file. So a program that has no configuration
/// file can get new settings at each start, without a change to its pod.
fn expand(args: &[OsString]) -> io::Result<Vec<OsString>> {
    let mut expanded = Vec::new();
    for arg in args {
        match arg.to_str().and_then(|arg| arg.strip_prefix('@')) {
            Some(path) => {
                let named =
                    |error: io::Error| io::Error::new(error.kind(), format!("{path}: {error}"));
                let text = std::fs::read_to_string(path).map_err(named)?;
                expanded.extend(text.lines().map(OsString::from));
            }
            None => expanded.push(arg.clone()),
        }
    }
    Ok(expanded)
}

fn start(command: &mut std::process::Command, args: &[OsString]) -> io::Result<i32> {
    // Keep only the process id, because `reap` waits for every child.
    let child = command.args(args).process_group(0).spawn()?;
    i32::try_from(child.id()).map_err(io::Error::other)
}

/// Sends SIGTERM to a program, if it still runs.
pub(super) fn terminate(pid: i32) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = rustix::process::kill_process(pid, Signal::TERM);
    }
}

/// Sends SIGKILL to a program's process group, if it still exists.
pub(super) fn kill(pid: i32) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = rustix::process::kill_process_group(pid, Signal::KILL);
    }
}

/// Makes this process the parent of orphaned descendants, as PID 1 always is.
pub(super) fn adopt_orphans() {
    // Pass any process id to enable the subreaper flag. Ignore an error, because on a kernel
    // without subreapers the orphans go to PID 1.
    let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
}

/// Reaps all children that have exited, and returns the exit status of `pid` if it is among them.
pub(super) fn reap(pid: Option<i32>) -> Option<Exit> {
    let mut found = None;
    while let Ok(Some((ended, status))) = rustix::process::wait(WaitOptions::NOHANG) {
        if Some(ended.as_raw_nonzero().get()) == pid {
            found = Some(Exit::of(status));
        }
    }
    found
}

/// SIGTERM and SIGINT, which both ask this process to shut down.
pub(crate) struct EndSignals([unix::Signal; 2]);

impl EndSignals {
    /// Installs the signal handlers. Call this first, because the kernel drops a SIGTERM to a PID 1
    /// without a handler. A pod that is deleted during startup would then stay for its whole grace
    /// period.
    pub(crate) fn listen() -> io::Result<Self> {
        let terminate = unix::signal(SignalKind::terminate())?;
        Ok(Self([terminate, unix::signal(SignalKind::interrupt())?]))
    }

    pub(crate) async fn next(&mut self) {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_a_named_file_is_one_argument() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "-s\n/a b\n@c\n").unwrap();
        let path = file.path().display().to_string();
        let args = ["-v".into(), format!("@{path}").into()];
        assert_eq!(expand(&args).unwrap(), ["-v", "-s", "/a b", "@c"]);
        drop(file);
        assert!(expand(&args).unwrap_err().to_string().contains(&path));
    }
}
