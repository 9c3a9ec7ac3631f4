//! Runs this package's client programs inside the cluster's network, where Services are reachable.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::TestRing;
use crate::cluster::variable;

/// The successes and failures that a test client has counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Requests that failed even after all retries.
    pub failed: u64,
    /// Requests that succeeded only when they were retried on another target address.
    pub retried: u64,
    /// Acknowledged writes that were missing when they were read back through a target.
    pub lost: u64,
    /// Replies that had the expected value.
    pub right: u64,
    /// Replies that had a wrong value, or no value although the key must exist.
    pub wrong: u64,
    /// Descriptions of the first few failures.
    #[serde(default)]
    pub examples: Vec<String>,
}

/// The results of one run of the test client `dynomite-counters`, which increments counters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Counters {
    /// For each key, how many `INCR`s were acknowledged, and how many were sent.
    pub keys: BTreeMap<String, (u64, u64)>,
    /// The errors of the requests whose first retry failed too.
    pub failures: Vec<String>,
    /// The longest time between two acknowledgements.
    pub pause: Duration,
}

/// The results of the test client `dynomite-watchers`, which runs `WATCH` transactions on a
/// connection pool.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Watched {
    /// The transactions that have succeeded.
    pub committed: u64,
    /// Descriptions of the failures: error replies, and short transactions that were aborted or
    /// lost their connection.
    pub failures: Vec<String>,
    /// For each closed connection, the IP address of its pod.
    pub closed_at: Vec<String>,
}

/// A test client that runs as a child process, and sends requests until it is stopped.
#[derive(Debug)]
pub struct Load {
    child: Child,
    stdin: Option<ChildStdin>,
}

fn program(name: &str, args: &[String]) -> Result<Command> {
    let load = sibling(name)?;
    let mut command = Command::new(variable("DYNOMITE_E2E_XTASK")?);
    command.args(["cluster", "exec", "--"]).arg(load).args(args);
    Ok(command)
}

/// Finds another binary of this build. It searches the parent folders of the running test binary,
/// because cargo puts test binaries into a subfolder.
pub fn sibling(name: &str) -> Result<PathBuf> {
    let own = std::env::current_exe()?;
    let folders = own.ancestors().skip(1);
    let mut found = folders.map(|folder| folder.join(name));
    found
        .find(|path| path.is_file())
        .with_context(|| format!("{name} is not built: run this by `cargo xtask`"))
}

impl Load {
    /// Runs `dynomite-load` with these arguments until it exits, and returns its counts.
    pub fn run(args: &[&str]) -> Result<Tally> {
        Self::start(args)?.result()
    }

    /// Reads the keys that `dynomite-load fill` has written through `target`, and fails if a value
    /// is wrong.
    pub fn verify(target: &str, keys: &str) -> Result<()> {
        let read = Self::run(&["verify", "--target", target, "--keys", keys])?;
        ensure!(read.wrong == 0, "through {target}: {:?}", read.examples);
        Ok(())
    }

    /// Waits until the node at this address reports that it is ready. This works without the API
    /// server.
    pub fn wait_node_ready(address: &str, limit: Duration) -> Result<()> {
        let target = format!("--target={}", crate::cluster::endpoint(address, 8080));
        let seconds = format!("--seconds={}", limit.as_secs());
        Self::run(&["probe", &target, "--path=/readyz", &seconds]).map(drop)
    }

    /// Waits until a new Service accepts connections; see [`crate::client::once_routed`].
    pub fn wait_routed(target: &str) -> Result<()> {
        Self::verify(target, "0")
    }

    /// Starts `dynomite-load` with these arguments, and returns once it has printed `started`.
    pub fn start(args: &[&str]) -> Result<Self> {
        Self::start_program("dynomite-load", args)
    }

    /// Starts a client that writes through `targets`, a comma-separated list, and reads all keys
    /// back when it stops. Its keys begin with `prefix`. `more` holds further options for
    /// `dynomite-load hammer`.
    pub fn writing(ring: &TestRing, targets: &str, prefix: &str, more: &[&str]) -> Result<Self> {
        let mut args = vec!["hammer", "--targets", targets, "--prefix", prefix];
        let is_local = ring.get()?["spec"]["consistency"]["read"] == "DC_ONE";
        args.extend(is_local.then_some("--reads-may-lag"));
        Self::start(&[&args, more].concat())
    }

    /// Starts a writing client that retries each failed write twice.
    pub fn hammer(ring: &TestRing, targets: &str, prefix: &str) -> Result<Self> {
        Self::writing(ring, targets, prefix, &["--retries", "2"])
    }

    /// Starts a client that writes each key only once, through all racks. Use it to test an outage,
    /// because overwriting a key after the outage would hide a lost write.
    pub fn new_keys(ring: &TestRing, prefix: &str, writers: usize) -> Result<Self> {
        let (writers, keys) = (writers.to_string(), u64::MAX.to_string());
        let more = ["--writers", &writers, "--keys", &keys];
        Self::writing(ring, &ring.rack_targets()?.join(","), prefix, &more)
    }

    /// Starts the program `name` of this package in the cluster's network, and returns once it has
    /// printed `started`.
    pub fn start_program(name: &str, args: &[&str]) -> Result<Self> {
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        let mut child = program(name, &args)?
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()?;
        let stdin = child.stdin.take();
        let out = child.stdout.as_mut().context("the load has an output")?;
        let mut line = Vec::new();
        // Read byte by byte, so that the output after this line stays in the pipe for `result`.
        let mut out = BufReader::with_capacity(1, out);
        out.read_until(b'\n', &mut line)?;
        ensure!(line == b"started\n", "the load did not start: {args:?}");
        Ok(Self { child, stdin })
    }

    /// Stops the client, and returns its counts.
    pub fn stop(self) -> Result<Tally> {
        serde_json::from_slice(&self.end()?).context("the load prints its tally")
    }

    /// Stops the program by closing its standard input, and returns its output.
    pub fn end(mut self) -> Result<Vec<u8>> {
        drop(self.stdin.take());
        self.output()
    }

    /// Waits until the program exits by itself, and returns its output.
    pub fn output(self) -> Result<Vec<u8>> {
        let _held_open_until_the_end = self.stdin;
        let output = self.child.wait_with_output()?;
        ensure!(output.status.success(), "the load failed");
        Ok(output.stdout)
    }

    /// Waits until the client exits because its time is up, and returns its counts.
    pub fn end_of_itself(self) -> Result<Tally> {
        self.result()
    }

    fn result(self) -> Result<Tally> {
        serde_json::from_slice(&self.output()?).context("the load prints its tally")
    }
}
