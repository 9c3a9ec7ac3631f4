//! The share of the processors that a test program gets.

use std::process::Command;

use crate::cluster::IdleGroup;
use crate::process;

/// Whether work yields to the tests that have time limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Normal,
    /// Work without a time limit takes only the processor time that other work leaves.
    Idle,
}

impl Urgency {
    /// Wraps the command in `nice` if it must yield, and puts it into the [`IdleGroup`] if that exists.
    pub(super) fn command(self, command: Command) -> Command {
        if self == Self::Normal || process::find("nice").is_none() {
            return command;
        }
        let mut nice = Command::new("nice");
        nice.args(["-n", "19"]);
        if let Some(entrance) = IdleGroup::entrance() {
            // dash would drop variables such as CARGO_BIN_EXE_dynomite-sidecar.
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
