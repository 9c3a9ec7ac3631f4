//! Connects to the ring through redis-cli, which runs on this machine or in a pod. Running
//! redis-cli in a pod works on every kind of cluster.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::installation::{NAMESPACE, RING};
use super::ring_status::Node;
use crate::cluster::RunningCluster;
use crate::process;

/// The port on which the ring speaks Redis.
pub(super) const PORT: u16 = 8102;
/// Where a node's containers find the ring's CA.
pub(super) const CA_IN_POD: &str = "/run/dynomite/ca.crt";
/// The kubectl output format that prints the password which applications use, from the ring's
/// Secret.
pub(super) const PASSWORD: &str = "go-template={{.data.password | base64decode}}";
/// The reply to a successful write, as `redis-cli --csv` prints it.
pub(super) const OK: &str = r#""OK""#;

/// The timeout for a reply. The engine's own timeouts return an error long before this.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Client {
    process: Child,
    answers: Receiver<String>,
}

impl Client {
    pub(super) fn connect(cluster: &RunningCluster, node: &Node) -> Result<Self> {
        let get = [
            "--namespace",
            NAMESPACE,
            "get",
            "secret",
            &format!("{RING}-app"),
        ];
        let password = process::read(cluster.kubectl().args(get).args(["--output", PASSWORD]))?;
        let mut client = Self::over(
            cluster
                .kubectl()
                .args(["--namespace", NAMESPACE, "exec", "--stdin", &node.name])
                .args(["--container", "store", "--", "redis-cli", "--csv"])
                .args(["-p", &PORT.to_string(), "--tls", "--cacert", CA_IN_POD]),
        )?;
        // Send the password on standard input, because every user can read a process's arguments.
        let answer = client.ask(&format!("AUTH {}", password.trim()))?;
        ensure!(answer == OK, "{} refused the password: {answer}", node.name);
        Ok(client)
    }

    /// Starts a command that runs `redis-cli --csv`.
    pub(super) fn over(command: &mut Command) -> Result<Self> {
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = process.context("starting redis-cli")?;
        let output = process.stdout.take().context("redis-cli has no output")?;
        let (sender, answers) = mpsc::channel();
        std::thread::spawn(move || {
            let mut lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        Ok(Self { process, answers })
    }

    /// Sends a command, and returns its answer as one line of comma-separated values.
    pub(super) fn ask(&mut self, command: &str) -> Result<String> {
        let input = self
            .process
            .stdin
            .as_mut()
            .context("redis-cli has no input")?;
        input
            .write_all(format!("{command}\n").as_bytes())
            .context("redis-cli has exited")?;
        self.answers
            .recv_timeout(ANSWER_TIMEOUT)
            .context("redis-cli gave no answer")
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // Ignore errors, because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
