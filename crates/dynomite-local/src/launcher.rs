//! A `dynomite-sidecar launch` process, which starts and restarts one program. In a pod, this
//! launcher is PID 1 of a container.

use std::fs;
use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// A running launcher. The launcher and its program are killed when this is dropped.
pub struct Launcher {
    child: Child,
    /// The PID of the launcher's program at the last [`Self::status`]. It is remembered because the
    /// program would keep running if the launcher were killed.
    program: Option<Pid>,
}

impl Launcher {
    /// The start of a launcher's command line. The caller adds further options, `--`, and the
    /// program to launch.
    pub fn command(sidecar: &Path, name: &str, run_dir: &Path) -> Command {
        let mut command = Command::new(sidecar);
        command.args(["launch", name, "--run-dir"]).arg(run_dir);
        command
    }

    pub fn start(command: &mut Command) -> io::Result<Self> {
        Ok(Self {
            child: command.spawn()?,
            program: None,
        })
    }

    /// The program that the launcher runs now.
    pub fn program(&self) -> Option<Pid> {
        let pid = self.child.id();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()?;
        Pid::from_raw(children.split_whitespace().next()?.parse().ok()?)
    }

    /// Sends a signal, unless the launcher has exited.
    pub fn signal(&mut self, signal: Signal) {
        if self.status().is_none() {
            let _ = kill_process(Pid::from_child(&self.child), signal);
        }
    }

    /// The launcher's exit status, or `None` while it runs. If the launcher was killed, this kills
    /// its program too, as the kernel does in a container.
    pub fn status(&mut self) -> Option<ExitStatus> {
        let program = self.program();
        let status = self.child.try_wait().ok().flatten();
        match status {
            None => self.program = program,
            Some(status) if status.code().is_none() => self.kill_program(),
            Some(_) => self.program = None,
        }
        status
    }

    fn kill_program(&mut self) {
        if let Some(program) = self.program.take() {
            let _ = kill_process_group(program, Signal::KILL);
        }
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        // Send SIGSTOP first, so that the launcher cannot restart the program that is killed next.
        self.signal(Signal::STOP);
        if self.status().is_none() {
            self.kill_program();
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
