//! Sets the CPU priority of a test binary or a build.

use std::process::Command;

use crate::cluster::IdleGroup;
use crate::process;

/// The CPU priority of a process: whether it yields the CPU to the tests that have timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Normal,
    /// For work without a timeout, which gets only the CPU time that other work leaves unused.
    Idle,
}

impl Urgency {
    /// For `Idle`, wraps the command in `nice`, and moves it into the low-priority cgroup
    /// [`IdleGroup`] if that exists. For `Normal`, returns the command unchanged.
    pub(super) fn command(self, command: Command) -> Command {
        if self == Self::Normal || process::find("nice").is_none() {
            return command;
        }
        let mut nice = Command::new("nice");
        nice.args(["-n", "19"]);
        if let Some(entrance) = IdleGroup::entrance() {
            // Use bash, because dash drops environment variables with a hyphen, such as
            // CARGO_BIN_EXE_dynomite-sidecar.
            nice.args(["bash", "-c", r#"echo $$ > "$0"; exec "$@""#])
                .arg(entrance);
        }
        nice.arg(command.get_program());
        nice.args(command.get_args());
        if let Some(directory) = command.get_current_dir() {
            nice.current_dir(directory);
        }
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => nice.env(name, value),
                None => nice.env_remove(name),
            };
        }
        nice
    }
}
