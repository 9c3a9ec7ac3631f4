//! One `dynomite-sidecar launch` in a process.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// The launcher and its program end when this is dropped.
pub struct Launcher(Child);

impl Launcher {
    /// The caller adds further options, `--`, and the launcher's program.
    pub fn command(sidecar: &Path, name: &str, run_dir: &Path) -> Command {
        let mut command = Command::new(sidecar);
        command.args(["launch", name, "--run-dir"]).arg(run_dir);
        command
    }

    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// The program that the launcher runs now.
    pub fn program(&self) -> Option<Pid> {
        let pid = self.0.id();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
        Pid::from_raw(children.split_whitespace().next()?.parse().ok()?)
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// `None` while the launcher runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().unwrap()
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        if self.status().is_none() {
            // A stopped launcher starts no further program.
            self.signal(Signal::STOP);
            if let Some(program) = self.program() {
                let _ = kill_process_group(program, Signal::KILL);
            }
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }
}
