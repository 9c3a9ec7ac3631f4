//! Calls a node's ports as the documentation describes: with kubectl and curl.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use dynomite_api::contract::{PORT_SECURE, PREFIX_ADMIN};

use crate::TestRing;
use crate::cluster::{TestCluster, run};

/// The timeout for one HTTP request, in seconds.
const REQUEST_TIMEOUT_SECONDS: &str = "60";

/// An administrator who calls a node with a client certificate.
#[derive(Debug)]
pub struct Person<'a> {
    cluster: &'a TestCluster,
    ring: &'a TestRing<'a>,
    /// The directory with `ca.crt`, `tls.crt` and `tls.key`.
    files: PathBuf,
}

/// A port-forward to a pod, closed on drop.
struct Forward {
    kubectl: Child,
    /// kubectl's output. It must stay open, because kubectl exits when it cannot log a connection.
    output: BufReader<ChildStdout>,
}

impl Drop for Forward {
    fn drop(&mut self) {
        // Ignore errors, because kubectl may have exited already.
        let _ = self.kubectl.kill();
        let _ = self.kubectl.wait();
    }
}

impl Forward {
    fn to(cluster: &TestCluster, namespace: &str, pod: &str, port: u16) -> Result<Self> {
        let (pod, port) = (format!("pod/{pod}"), format!(":{port}"));
        let mut command = cluster.command(&["port-forward", "-n", namespace, &pod, &port]);
        let mut kubectl = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let output = kubectl.stdout.take().context("its output is read")?;
        Ok(Self {
            kubectl,
            output: BufReader::new(output),
        })
    }

    /// Waits for kubectl's line `Forwarding from 127.0.0.1:40213 -> 8443`, and returns the local
    /// port in it.
    fn port(&mut self) -> Result<u16> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        let port = line.split([':', ' ']).find_map(|word| word.parse().ok());
        port.with_context(|| format!("kubectl port-forward says {line:?}"))
    }
}

/// Sends an HTTP GET without TLS to a pod's port, through a port-forward. So the request arrives on
/// the pod's loopback address.
pub fn read_page(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    pod: &str,
    port: u16,
    path: &str,
) -> Result<String> {
    let mut forward = Forward::to(cluster, ring.namespace(), pod, port)?;
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail", "--max-time", REQUEST_TIMEOUT_SECONDS])
        .arg(format!("http://127.0.0.1:{}{path}", forward.port()?));
    let said = run(curl, None)?;
    ensure!(said.success, "curl {path}: {}", said.stderr.trim());
    Ok(said.stdout)
}

impl<'a> Person<'a> {
    /// Creates a caller that uses the client certificate from one of the ring's Secrets. `secret`
    /// is `admin-tls` or `node-tls`.
    pub fn with(cluster: &'a TestCluster, ring: &'a TestRing<'a>, secret: &str) -> Result<Self> {
        let name = format!("{}-{secret}", ring.name);
        let files = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
        fs::create_dir_all(&files)?;
        for (file, content) in ring.secret(&name)? {
            fs::write(files.join(file), content)?;
        }
        Ok(Self {
            cluster,
            ring,
            files,
        })
    }

    /// Sends a POST to a node's admin API, and returns the status and the body. The client
    /// certificate is presented only if `shown` is true. Without a valid certificate the node does
    /// not respond, and this function returns an error.
    pub fn call(&self, pod: &str, what: &str, shown: bool) -> Result<(u16, String)> {
        self.request(pod, "POST", &format!("{PREFIX_ADMIN}{what}"), shown)
    }

    /// Sends a GET for `path` to a node's mutual-TLS port, and returns the body.
    pub fn read(&self, pod: &str, path: &str) -> Result<String> {
        let (status, body) = self.request(pod, "GET", path, true)?;
        ensure!(status == 200, "{path} answered {status}: {body}");
        Ok(body)
    }

    fn request(&self, pod: &str, method: &str, path: &str, shown: bool) -> Result<(u16, String)> {
        let namespace = self.ring.namespace();
        let mut forward = Forward::to(self.cluster, namespace, pod, PORT_SECURE)?;
        let port = forward.port()?;
        let host = format!(
            "{pod}.{}-nodes.{namespace}.svc.cluster.local",
            self.ring.name
        );
        let file = |name: &str| self.files.join(name).display().to_string();
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--max-time", REQUEST_TIMEOUT_SECONDS, "-X", method])
            .args(["-w", "\n%{http_code}", "--cacert", &file("ca.crt")])
            .args(["--connect-to", &format!("{host}:8443:127.0.0.1:{port}")]);
        if shown {
            curl.args(["--cert", &file("tls.crt"), "--key", &file("tls.key")]);
        }
        curl.arg(format!("https://{host}:8443{path}"));
        let said = run(curl, None)?;
        ensure!(said.success, "curl: {}", said.stderr.trim());
        let (text, status) = said.stdout.rsplit_once('\n').context("a status")?;
        Ok((status.parse()?, text.to_owned()))
    }
}

impl Drop for Person<'_> {
    fn drop(&mut self) {
        // Delete the private key and the certificates. A failure is harmless, because the directory
        // is temporary.
        let _ = fs::remove_dir_all(&self.files);
    }
}
