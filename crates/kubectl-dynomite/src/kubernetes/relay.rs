//! Sends requests through `kubectl proxy`, so that kubeconfigs, proxies, certificates and logins
//! work exactly as they do in the user's kubectl.
//!
//! `kubectl proxy` adds the user's credentials to every request. So the plugin makes it listen on a
//! Unix socket in a private directory, and not on a port that other users of the machine could
//! call.

use std::fs::Permissions;
use std::io::{IsTerminal as _, stdin};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use http::header::HOST;
use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use kube::Client;
use kube::client::Body;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::{Child, ChildStderr, Command};

use super::NO_KUBECTL;
use crate::connection::Connection;

const SOCKET: &str = "api";
const POD_NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";
/// Lines of kubectl's standard error that contain one of these strings are not shown. They report a
/// failed request, which the plugin reports itself.
const NOISE: [&str; 3] = [" proxy_server.go:", " upgradeaware.go:", " httputil: "];
/// A shell script that kills `kubectl proxy` when the plugin exits, even if the plugin is killed.
/// It notices that when its standard input closes. It kills child processes too, because `kubectl`
/// may be a wrapper script.
const CLEANUP: &str = r#"
end() { for child in $(command -p pgrep -P "$1"); do end "$child"; done; kill "$1"; }
read -r kubectl && { read -r _; end "$kubectl"; }
command -p rm -r -- "$1"
"#;

struct Relay {
    directory: TempDir,
    _cleanup: Child,
    /// The `kubectl proxy` process. The plugin never reaps it, so its pid is not reused while the
    /// plugin runs, and the cleanup script cannot kill an unrelated process.
    _kubectl: Child,
}

pub(super) async fn client(connection: &Connection) -> Result<Client> {
    let file = connection.kubeconfig.clone();
    let file = file.or_else(|| std::env::var_os("KUBECONFIG").map(Into::into));
    ensure!(
        !file.is_some_and(|it| it.metadata().is_ok_and(|it| it.file_type().is_fifo())),
        "a pipe can be read only once, so kubectl needs a file"
    );
    let (relay, namespace) = tokio::try_join!(Relay::start(connection), namespace(connection))?;
    let relay = Arc::new(relay);
    let service = tower::service_fn(move |request| relay.clone().send(request));
    Ok(Client::new(service, namespace))
}

impl Relay {
    async fn start(connection: &Connection) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .context("kubectl needs a writable TMPDIR")?;
        let mut cleanup = Command::new("/bin/sh")
            .args(["-c", CLEANUP, "sh"])
            .arg(directory.path())
            // Run the cleanup script in its own process group, because Ctrl-C kills the plugin's
            // whole process group.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("/bin/sh cannot be started")?;
        let mut kubectl = connection
            .kubectl()
            .args(["proxy", "--append-server-path", "--unix-socket"])
            .arg(directory.path().join(SOCKET))
            // Give kubectl the standard input only if it is a terminal, where a credential plugin
            // may prompt. Piped input is meant for the `cli` command.
            .stdin(if stdin().is_terminal() { Stdio::inherit() } else { Stdio::null() })
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context(NO_KUBECTL)?;
        let id = format!("{}\n", kubectl.id().context(NO_KUBECTL)?);
        let input = cleanup.stdin.as_mut().context(NO_KUBECTL)?;
        input.write_all(id.as_bytes()).await?;
        let mut errors = kubectl.stderr.take().context(NO_KUBECTL)?;
        let Some(greeting) = next_text(kubectl.stdout.as_mut().context(NO_KUBECTL)?).await else {
            bail!(complaint(&next_text(&mut errors).await.unwrap_or_default()));
        };
        ensure!(
            greeting.starts_with("Starting to serve"),
            complaint(&greeting)
        );
        tokio::spawn(show_prompts(errors));
        Ok(Self {
            directory,
            _cleanup: cleanup,
            _kubectl: kubectl,
        })
    }

    async fn send(self: Arc<Self>, mut request: Request<Body>) -> Result<Response<Incoming>> {
        let socket = UnixStream::connect(self.directory.path().join(SOCKET)).await;
        let socket = socket.map_err(|error| anyhow!("kubectl proxy has exited: {error}"))?;
        let (mut sender, exchange) =
            hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
        tokio::spawn(exchange.with_upgrades());
        let host = HeaderValue::from_static("localhost");
        request.headers_mut().insert(HOST, host);
        Ok(sender.send_request(request).await?)
    }
}

/// Reads whatever text kubectl has written to the pipe. It does not wait for a line end, because a
/// login prompt has none.
async fn next_text(pipe: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut bytes = Vec::with_capacity(64 << 10);
    let length = pipe.read_buf(&mut bytes).await.ok()?;
    (length > 0).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

/// Forwards kubectl's standard error, where a credential plugin tells the user how to log in.
async fn show_prompts(mut errors: ChildStderr) {
    while let Some(text) = next_text(&mut errors).await {
        for line in text.split_inclusive('\n') {
            if !NOISE.iter().any(|it| line.contains(it)) {
                eprint!("{line}");
            }
        }
    }
}

fn complaint(output: &str) -> String {
    let words: Vec<_> = output
        .trim_start_matches("error:")
        .split_whitespace()
        .collect();
    format!("kubectl says: {}", words.join(" "))
}

/// The namespace that kubectl would use.
async fn namespace(connection: &Connection) -> Result<String> {
    if let Some(given) = &connection.namespace {
        return Ok(given.clone());
    }
    let mut kubectl = connection.kubectl();
    kubectl.args(["config", "view", "--output=json"]);
    let said = kubectl.stdin(Stdio::null()).kill_on_drop(true).output();
    let said = said.await.context(NO_KUBECTL)?;
    ensure!(
        said.status.success(),
        complaint(&String::from_utf8_lossy(&said.stderr))
    );
    let config: Value = serde_json::from_slice(&said.stdout)?;
    let given = connection.context.as_deref().filter(|it| !it.is_empty());
    let name = given.or(config["current-context"].as_str());
    let mut contexts = config["contexts"].as_array().into_iter().flatten();
    Ok(contexts
        .find(|it| it["name"].as_str() == name)
        .and_then(|it| it["context"]["namespace"].as_str())
        .map(str::to_owned)
        .or_else(namespace_of_pod)
        .unwrap_or_else(|| "default".to_owned()))
}

fn namespace_of_pod() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    variable("KUBERNETES_SERVICE_HOST")?;
    let mounted = std::fs::read_to_string(POD_NAMESPACE_FILE).ok()?;
    variable("POD_NAMESPACE").or_else(|| Some(mounted.trim().to_owned()))
}
