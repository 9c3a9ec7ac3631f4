//! The share of the processors that a test program gets.

use std::process::Command;

use crate::process;

/// Whether work runs alone or yields to cluster tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Alone,
    /// Cluster tests run in parallel: they mostly wait, but have time limits. Some unit
    /// tests have time limits too, so they keep half of their share (`nice` 3): with a
    /// tenth, they may time out beside the image's build.
    Yields,
    /// Work without a time limit takes only the processor time that the clusters leave.
    Idle,
}

impl Urgency {
    /// Wraps the command in `nice` if it must yield and `nice` is installed.
    pub(super) fn command(self, command: Command) -> Command {
        let niceness = match self {
            Self::Alone => return command,
            _ if process::find("nice").is_none() => return command,
            Self::Yields => "3",
            Self::Idle => "19",
        };
        let mut nice = Command::new("nice");
        nice.args(["-n", niceness]).arg(command.get_program());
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
