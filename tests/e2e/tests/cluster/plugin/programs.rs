//! Runs the kubectl plugin and background programs for tests.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::run;
use dynomite_e2e::{CommandOutput, TestCluster, wait_for};
use serde_json::Value;

pub const WAIT_TIMEOUT: Duration = Duration::from_mins(4);

/// Runs the plugin in a namespace. Its methods take the arguments as one string, separated by
/// spaces.
#[derive(Clone, Copy)]
pub struct Plugin<'a>(pub &'a str);

impl Plugin<'_> {
    pub fn command(self, words: &str) -> Result<Command> {
        let mut command = TestCluster::from_env()?.plugin(self.0)?;
        command.args(words.split(' '));
        Ok(command)
    }

    pub fn try_run(self, words: &str) -> Result<CommandOutput> {
        run(self.command(words)?, None)
    }

    pub fn run(self, words: &str) -> Result<String> {
        output(self.command(words)?, None).with_context(|| words.to_owned())
    }

    pub fn json(self, words: &str) -> Result<Value> {
        let said = self.try_run(&format!("{words} -o json"))?;
        serde_json::from_str(&said.stdout).context(said.stderr)
    }

    /// Runs the plugin with the arguments `words` until the first line of its output contains
    /// `text`. Returns the whole output.
    pub fn wait_first_line(self, words: &str, text: &str) -> Result<String> {
        wait_for(
            &format!("{words} to begin with {text:?}"),
            WAIT_TIMEOUT,
            || {
                let said = self.try_run(words)?;
                let is_shown = said
                    .stdout
                    .lines()
                    .next()
                    .is_some_and(|line| line.contains(text));
                Ok(if is_shown {
                    Ok(said.stdout)
                } else {
                    Err(said.stdout + &said.stderr)
                })
            },
        )
    }
}

/// A program that is killed when this is dropped.
pub struct Background(Child);

impl Background {
    pub fn start(command: &mut Command) -> Result<Self> {
        Ok(Self(command.stdin(Stdio::null()).spawn()?))
    }

    /// Starts a server that chooses its own port and prints it after the text `mark`. Returns the
    /// process and `host:port`.
    pub fn server(command: &mut Command, mark: &str) -> Result<(Self, String)> {
        let (reader, writer) = std::io::pipe()?;
        let server = Self::start(command.stdout(writer.try_clone()?).stderr(writer))?;
        // Close the copies of the pipe that `command` holds. Otherwise the read below would block
        // for ever if the server fails.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
        let port = lines.find_map(|line| {
            eprintln!("{line}");
            let digits = line
                .split_once(mark)?
                .1
                .split(|c: char| !c.is_ascii_digit())
                .next()?;
            digits.parse::<std::num::NonZeroU16>().ok()
        });
        std::thread::spawn(move || lines.count());
        Ok((
            server,
            format!("127.0.0.1:{}", port.context("the server has ended")?),
        ))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("process {} was not ended: {error}", self.0.id());
        }
    }
}

pub fn output(command: Command, input: Option<&str>) -> Result<String> {
    let said = run(command, input)?;
    ensure!(said.success, "{}{}", said.stdout, said.stderr);
    Ok(said.stdout)
}

pub fn curl(arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new("curl");
    command
        .args([
            "-sS",
            "--fail-with-body",
            "--noproxy",
            "*",
            "--max-time",
            "120",
        ])
        .args(arguments);
    Ok(serde_json::from_str(&output(command, None)?)?)
}

/// A path in the directory of artifacts, which are kept after the tests for inspection.
pub fn artifact(name: &str) -> Result<PathBuf> {
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("plugin");
    std::fs::create_dir_all(&directory)?;
    Ok(directory.join(name))
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
