//! Asks a node's sidecar, through `kubectl exec`, to search or restore keys from backups. The
//! plugin never needs the bucket's credentials, which stay in the sidecar.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use dynomite_api::contract::{KeyAnswer, KeyRequest};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout};

use crate::kubernetes::NO_KUBECTL;
use crate::progress::Bar;
use crate::ring::Ring;
use crate::scrape;

pub(crate) const BAD_ANSWER: &str =
    "the sidecar's answer cannot be read: use the plugin of the operator's release";

/// A `kubectl exec` session with a node's sidecar. The sidecar stops its work when the session is
/// dropped.
pub(crate) struct SidecarSession {
    node: String,
    kubectl: Child,
    requests: ChildStdin,
    answers: BufReader<ChildStdout>,
    request_timeout: Duration,
}

impl SidecarSession {
    pub(crate) async fn open(
        ring: &Ring,
        node: Option<&str>,
        request: &KeyRequest,
    ) -> Result<Self> {
        let node = scrape::choose_node(ring, node).await?.name.clone();
        let mut command = ring.api().kubectl();
        command.args(["exec", "--stdin", &format!("pod/{node}")]);
        command.args(["--container=sidecar", "--", "dynomite-sidecar", "keys"]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut kubectl = command.spawn().context(NO_KUBECTL)?;
        let mut session = Self {
            node,
            requests: kubectl.stdin.take().context(NO_KUBECTL)?,
            answers: BufReader::new(kubectl.stdout.take().context(NO_KUBECTL)?),
            kubectl,
            request_timeout: ring.api().request_timeout(),
        };
        session
            .send(&(serde_json::to_string(request)? + "\n"))
            .await;
        Ok(session)
    }

    /// Sends a line to the sidecar. Write errors are ignored, because if kubectl has exited,
    /// [`Self::result`] reports why.
    pub(crate) async fn send(&mut self, line: &str) {
        let _ = self.requests.write_all(line.as_bytes()).await;
        let _ = self.requests.flush().await;
    }

    /// Shows the progress of `work` until the sidecar has a result.
    pub(crate) async fn result(&mut self, work: &str) -> Result<KeyAnswer> {
        let mut bar = Bar::new()?;
        loop {
            let answer = tokio::time::timeout(self.request_timeout, self.answer()).await;
            let answer = answer.unwrap_or_else(|_| {
                Err(anyhow!(
                    "no answer within --request-timeout: try another --node"
                ))
            });
            match answer.with_context(|| format!("node {}", self.node))? {
                KeyAnswer::Progress(percent) => bar.show(percent.into(), work),
                KeyAnswer::Failed(why) => bail!("node {}: {why}", self.node),
                result => return Ok(result),
            }
        }
    }

    async fn answer(&mut self) -> Result<KeyAnswer> {
        let mut line = String::new();
        self.answers.read_line(&mut line).await?;
        if line.ends_with('\n') {
            return serde_json::from_str(&line).context(BAD_ANSWER);
        }
        let mut why = String::new();
        if let Some(errors) = &mut self.kubectl.stderr {
            errors.read_to_string(&mut why).await?;
        }
        if why.contains("unrecognized subcommand") {
            bail!("its sidecar is of an older release: let the pods roll, or try another --node");
        }
        let why = why
            .lines()
            .rfind(|it| !it.starts_with("command terminated"));
        bail!(
            "{}",
            why.unwrap_or("the connection to its sidecar was closed: try again")
        )
    }
}
