//! Runs read-only scripts in a node's store, through `kubectl exec` and the store's own redis-cli.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use dynomite_api::contract::{DIR_RUN, PORT_CLIENT};
use dynomite_protocol::database::Database;
use dynomite_protocol::store::ClientProtocol;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::kubernetes::{Kubernetes, NO_KUBECTL};
use crate::ring::Ring;

/// The most `kubectl exec` processes that run at once.
pub(crate) const SESSIONS_MAX: usize = 8;

/// Fails unless redis-cli can talk to the ring's stores.
pub(crate) fn ensure_client(ring: &Ring) -> Result<()> {
    let kind = ring.spec().store.kind;
    ensure!(
        *kind.client_protocol() == ClientProtocol::REDIS,
        "the image of {kind} has no client"
    );
    Ok(())
}

/// Builds the `kubectl exec` command that runs redis-cli in a node's pod. `flags` are passed to
/// `kubectl exec`.
pub(crate) fn redis_cli(api: &Kubernetes, node: &str, flags: &[&str]) -> Command {
    let mut command = api.kubectl();
    command.arg("exec").args(flags).arg(format!("pod/{node}"));
    command.args(["--container=store", "--", "redis-cli"]);
    command
}

/// The arguments with which redis-cli reaches the engine of its pod.
pub(crate) fn engine_address(ring: &Ring) -> Vec<String> {
    // Use the engine's local socket if the ring has access control. Other rings have no such
    // socket, but their port needs neither a password nor TLS.
    match ring.status().and_then(|it| it.access.as_ref()) {
        Some(_) => vec!["-s".into(), format!("{DIR_RUN}/engine.sock")],
        None => ["-h", "localhost", "-p", &PORT_CLIENT.to_string()]
            .map(String::from)
            .into(),
    }
}

pub(crate) struct StoreSession {
    kubectl: Child,
    requests: ChildStdin,
    replies: BufReader<ChildStdout>,
    request_timeout: Duration,
}

impl StoreSession {
    pub(crate) fn open(api: &Kubernetes, node: &str) -> Result<Self> {
        let mut command = redis_cli(api, node, &["--stdin"]);
        command.args(["-s", &format!("{DIR_RUN}/store.sock")]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut kubectl = command.spawn().context(NO_KUBECTL)?;
        Ok(Self {
            requests: kubectl.stdin.take().context(NO_KUBECTL)?,
            replies: BufReader::new(kubectl.stdout.take().context(NO_KUBECTL)?),
            kubectl,
            request_timeout: api.request_timeout(),
        })
    }

    /// Runs a Lua script that returns JSON. `ARGV[1]` is `argument`, and `ARGV[2]` is the store's
    /// internal number for `database`.
    pub(crate) async fn eval<T: DeserializeOwned>(
        &mut self,
        script: &str,
        database: Database,
        argument: impl AsRef<[u8]>,
    ) -> Result<T> {
        let (script, argument) = (quoted(script), quoted(argument));
        let request = format!("EVAL {script} 0 {argument} {}\n", database.in_store());
        let reply = tokio::time::timeout(self.request_timeout, self.exchange(&request)).await;
        let reply = reply.map_err(|_| anyhow!("no answer within --request-timeout"))??;
        serde_json::from_str(&reply).map_err(|_| anyhow!("the store answers: {}", reply.trim()))
    }

    async fn exchange(&mut self, request: &str) -> Result<String> {
        let mut reply = Vec::new();
        if self.requests.write_all(request.as_bytes()).await.is_ok() {
            self.requests.flush().await?;
            self.replies.read_until(b'\n', &mut reply).await?;
        }
        if reply.is_empty() {
            let mut why = String::new();
            if let Some(errors) = &mut self.kubectl.stderr {
                errors.read_to_string(&mut why).await?;
            }
            bail!("{}", why.lines().last().unwrap_or("kubectl has exited"));
        }
        // Escape invalid UTF-8, because the store copies the raw bytes of a key into its JSON, and
        // a key need not be text.
        let chunks = reply.utf8_chunks().flat_map(|chunk| {
            [
                chunk.valid().to_owned(),
                chunk
                    .invalid()
                    .escape_ascii()
                    .to_string()
                    .replace('\\', r"\\"),
            ]
        });
        Ok(chunks.collect())
    }
}

/// Quotes the text as one argument for redis-cli, whatever quotes and line ends it has.
fn quoted(text: impl AsRef<[u8]>) -> String {
    format!("\"{}\"", text.as_ref().escape_ascii())
}
