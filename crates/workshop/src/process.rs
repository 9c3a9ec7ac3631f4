//! Runs other programs. Their output is captured, shown live on a terminal, and printed
//! only on failure.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::processor_time;
use crate::stage::Stage;

/// How many lines of a failed program's output are shown.
const TAIL_LINES: usize = 120;

/// The prefix of cargo's JSON messages. Such lines are not shown to the user.
const FOR_PROGRAMS: &str = "{\"reason\":";

pub struct ProgramOutput {
    /// Standard output and standard error, interleaved as they arrived.
    pub text: String,
    pub success: bool,
}

impl ProgramOutput {
    /// The last lines, enough to see why a program failed.
    pub fn tail(&self) -> String {
        let lines = self.text.lines();
        let lines: Vec<_> = lines
            .filter(|line| !line.starts_with(FOR_PROGRAMS))
            .collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }
}

/// Runs `command` until it exits, and captures its standard output and standard error together.
/// Meanwhile, the progress display of `stage` shows the newest line.
pub fn capture(command: &mut Command, stage: &Stage) -> Result<ProgramOutput> {
    follow(command, stage, |_| {})
}

/// Like [`capture`], and calls `each` for every line as it arrives.
pub fn follow(
    command: &mut Command,
    stage: &Stage,
    mut each: impl FnMut(&str),
) -> Result<ProgramOutput> {
    let said = describe(command);
    let (reader, writer) = std::io::pipe()?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let mut child = command
        .spawn()
        .with_context(|| format!("starting `{said}`"))?;
    // `command` still holds copies of the pipe's write end. Close them, or the reader would never
    // see EOF.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut text = String::new();
    let mut lines = BufReader::new(reader);
    let mut line = Vec::new();
    while lines.read_until(b'\n', &mut line)? > 0 {
        let decoded = String::from_utf8_lossy(&line);
        if !decoded.starts_with(FOR_PROGRAMS) {
            stage.live(decoded.trim_end());
        }
        each(decoded.trim_end());
        text.push_str(&decoded);
        line.clear();
    }
    stage.add_processor_time(processor_time::until_exit(&child).unwrap_or_default());
    let status = child.wait()?;
    Ok(ProgramOutput {
        text,
        success: status.success(),
    })
}

/// Runs `command` and returns its output. If the command fails, the error contains the last lines
/// of that output.
pub fn run(command: &mut Command, stage: &Stage) -> Result<String> {
    let output = capture(command, stage)?;
    if !output.success {
        bail!("`{}` failed:\n{}", describe(command), output.tail());
    }
    Ok(output.text)
}

/// Runs a short `command`, and returns its standard output.
pub fn read(command: &mut Command) -> Result<String> {
    let said = describe(command);
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("starting `{said}`"))?;
    if !output.status.success() {
        bail!(
            "`{said}` failed:\n{}",
            String::from_utf8_lossy(&output.stderr).trim_end()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether a short `command` exits with zero. Its output is discarded.
pub fn succeeds(command: &mut Command) -> Result<bool> {
    let said = describe(command);
    let silent = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let status = silent
        .status()
        .with_context(|| format!("starting `{said}`"))?;
    Ok(status.success())
}

/// A program that runs until it exits or this value is dropped.
pub struct BackgroundProcess(Child);

impl BackgroundProcess {
    /// Starts `command`, and writes its standard output and standard error to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let log = File::create(log)?;
        command.stdin(Stdio::null());
        let child = command.stdout(log.try_clone()?).stderr(log).spawn();
        let program = command.get_program().display();
        Ok(Self(child.with_context(|| format!("starting {program}"))?))
    }

    pub fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.0)
    }

    pub fn has_ended(&mut self) -> Result<bool> {
        Ok(self.0.try_wait()?.is_some())
    }

    /// Sends SIGTERM, and waits for the program to exit. Fails unless it exits successfully.
    pub fn terminate(&mut self) -> Result<()> {
        if !self.has_ended()? {
            rustix::process::kill_process(self.pid(), rustix::process::Signal::TERM)?;
        }
        let status = self.0.wait()?;
        anyhow::ensure!(status.success(), "the program ended with {status}");
        Ok(())
    }

    /// Kills the program unless it has exited, and waits for it to exit.
    pub fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for BackgroundProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Builds a `go` command that runs in `directory`. It fixes the environment variables that affect
/// the result of a build.
pub fn go(compiler: &Path, directory: &Path) -> Command {
    let mut command = Command::new(compiler);
    command
        .current_dir(directory)
        .env("CGO_ENABLED", "0")
        .env("GOFLAGS", "-buildvcs=false")
        .env("GOWORK", "off");
    command
}

/// A command for the cargo that started this program, or else for the cargo on the search path.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(crate::workspace::root());
    // Enable huge pages in the compiler's allocator, because that makes builds a few percent
    // faster.
    command.env("MALLOC_CONF", "thp:always,metadata_thp:always");
    // Hide cargo's package variables from the child cargo. Otherwise build scripts that
    // watch them run again whenever the caller changes.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        }) {
            command.env_remove(name);
        }
    }
    command
}

/// A cargo command for the development build, which the tests, the demo and their image all share.
///
/// It selects the whole workspace, because selecting fewer packages would enable other features of
/// the dependencies, and so compile them again.
pub fn development_cargo(subcommand: &str) -> Command {
    let wrapper = crate::workspace::root().join(".cargo/development-rustc");
    let mut command = cargo();
    command
        .args([subcommand, "--workspace", "--features", "dynomite-api/crd"])
        // Exclude this package, because its programs would overwrite other programs with the same
        // names.
        .args(["--exclude", "dynomite-programs"])
        .env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    command
}

/// A command that builds the named programs. It also builds an example, which makes cargo resolve
/// features as for tests, and so reuse the libraries that were compiled for the tests.
pub fn build_programs(names: &[&str]) -> Command {
    let mut command = development_cargo("build");
    command
        .args(["--example", "print-crds"])
        .args(names.iter().flat_map(|name| ["--bin", name]));
    command
}

/// The environment variables with which Go programs, such as those of Kubernetes, use the least CPU
/// time.
///
/// The programs collect garbage less often. Each also uses only half of the CPUs, because dozens of
/// them share the machine and an idle Go thread spins before it sleeps.
pub fn go_settings() -> [(&'static str, String); 2] {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    [
        ("GOGC", "400".to_owned()),
        ("GOMAXPROCS", processors.div_ceil(2).to_string()),
    ]
}

/// Finds `name` on the search path or in the `sbin` directories.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|directory| directory.join(name))
        .find(|candidate| candidate.is_file())
}

/// The command line as you would type it in a shell.
fn describe(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(OsStr::to_string_lossy)
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stage::Stages;

    #[test]
    fn failure_carries_both_outputs() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "echo out; echo err >&2; exit 3"]);
        let error = Stages::new()
            .run("shell", |stage| run(&mut shell, stage))
            .unwrap_err()
            .to_string();
        assert!(error.contains("out") && error.contains("err"), "{error}");
    }

    #[test]
    fn missing_program_is_named() {
        let error = Stages::new()
            .run("none", |stage| {
                run(&mut Command::new("no-such-program"), stage)
            })
            .unwrap_err()
            .to_string();
        assert!(error.contains("no-such-program"), "{error}");
    }

    #[test]
    fn tail_keeps_the_end() {
        let output = ProgramOutput {
            text: (0..500)
                .map(|line| line.to_string())
                .collect::<Vec<_>>()
                .join("\n"),
            success: false,
        };
        let tail = output.tail();
        assert_eq!(tail.lines().count(), TAIL_LINES);
        assert!(tail.ends_with("499"));
    }
}
