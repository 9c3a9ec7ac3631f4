//! Gives tests access to the Kubernetes cluster in the way that users have it: with kubectl and
//! helm.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use crate::{api, wait_for};

/// The Kubernetes cluster under test. `cargo xtask test` passes its details in environment
/// variables.
#[derive(Clone, Debug)]
pub struct TestCluster {
    kubeconfig: PathBuf,
    kubectl: PathBuf,
}

/// The output of a command.
#[derive(Clone, Debug)]
pub struct CommandOutput {
    /// Whether it exited with 0.
    pub success: bool,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

impl TestCluster {
    /// Reads the cluster's details from the environment variables.
    ///
    /// # Errors
    /// If a variable is missing, because the tests were not started by `cargo xtask test`.
    pub fn from_env() -> Result<Self> {
        Ok(Self {
            kubeconfig: variable("DYNOMITE_E2E_KUBECONFIG")?.into(),
            kubectl: variable("DYNOMITE_E2E_KUBECTL")?.into(),
        })
    }

    /// The kubeconfig's path.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// A kubectl command for this cluster, which the caller runs.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.kubectl);
        command.arg("--kubeconfig").arg(&self.kubeconfig).args(args);
        command
    }

    /// A command that runs our kubectl plugin against a namespace of this cluster.
    pub fn plugin(&self, namespace: &str) -> Result<Command> {
        let mut command = Command::new(variable("DYNOMITE_E2E_PLUGIN")?);
        command.env("KUBECTL_PATH", variable("DYNOMITE_E2E_KUBECTL")?);
        command.arg("--kubeconfig").arg(self.kubeconfig());
        command.args(["--node-timeout=5s", "-n", namespace]);
        Ok(command)
    }

    /// Runs kubectl and returns its output, whether it succeeded or not.
    pub fn try_kubectl(&self, args: &[&str], stdin: Option<&str>) -> Result<CommandOutput> {
        let direct = match args {
            ["get", "--raw", path] => api::get(&self.kubeconfig, path),
            _ => None,
        };
        direct
            .unwrap_or_else(|| run(self.command(args), stdin))
            .with_context(|| format!("kubectl {}", args.join(" ")))
    }

    /// Deletes pods and waits until they are gone. kubectl's own wait matches pods by name, so it
    /// may wait for ever once a replacement with the same name exists.
    fn delete_pods(&self, args: &[&str]) -> Result<String> {
        let namespace = args.windows(2).find(|pair| pair[0] == "-n");
        let namespace = namespace.context("name the pods' namespace with -n")?[1];
        let list = || -> Result<Vec<Value>> {
            let mut pods = self.read(&format!("/api/v1/namespaces/{namespace}/pods"))?;
            let pods = pods["items"].as_array_mut().into_iter().flatten();
            Ok(pods.map(|pod| pod["metadata"].take()).collect())
        };
        let mut going = list()?;
        let deleted = self.kubectl(&[args, &["--wait=false", "-o=name"]].concat())?;
        let names = deleted.lines().filter_map(|it| it.strip_prefix("pod/"));
        going.retain(|pod| names.clone().any(|name| pod["name"] == name));
        wait_for("deleted pods to be gone", Duration::from_mins(3), || {
            let mut left = list()?.into_iter();
            let left = left.find(|pod| going.iter().any(|it| it["uid"] == pod["uid"]));
            Ok(left.map_or(Ok(()), |pod| Err(pod["name"].to_string())))
        })?;
        Ok(deleted)
    }

    /// Runs kubectl, which must succeed, and returns its standard output.
    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        if args.windows(2).any(|pair| pair == ["delete", "pod"]) && !args.contains(&"--wait=false")
        {
            return self.delete_pods(args);
        }
        let output = self.try_kubectl(args, None)?;
        ensure!(
            output.success,
            "kubectl {}: {}",
            args.join(" "),
            output.stderr.trim()
        );
        Ok(output.stdout)
    }

    /// Runs kubectl with `-o json`, and parses the output. Dynomite's custom resources are read
    /// directly from the API server instead, because tests poll them often and kubectl is slow.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        if let Some(path) = api::own_path(args) {
            return self.read(&path);
        }
        let mut args = args.to_vec();
        args.extend(["-o", "json"]);
        Ok(serde_json::from_str(&self.kubectl(&args)?)?)
    }

    /// Reads an object or a list by its path at the API server.
    pub fn read(&self, path: &str) -> Result<Value> {
        let text = self.kubectl(&["get", "--raw", path])?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Applies a manifest, which must be accepted.
    pub fn apply(&self, namespace: &str, manifest: &str) -> Result<()> {
        let output = self.try_kubectl(&["apply", "-n", namespace, "-f", "-"], Some(manifest))?;
        ensure!(output.success, "kubectl apply: {}", output.stderr.trim());
        Ok(())
    }
}

/// Reads an environment variable that `cargo xtask test` sets.
pub fn variable(name: &str) -> Result<String> {
    std::env::var(name)
        .with_context(|| format!("{name} is not set: run these tests by `cargo xtask test`"))
}

/// Runs a command until it exits.
pub fn run(mut command: Command, stdin: Option<&str>) -> Result<CommandOutput> {
    command
        .stdin(if stdin.is_some() {
            Stdio::piped()
        } else {
            Stdio::null()
        })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn()?;
    if let Some(text) = stdin {
        let Some(mut pipe) = child.stdin.take() else {
            bail!("the command has no standard input");
        };
        pipe.write_all(text.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    Ok(CommandOutput {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

/// Joins an address and a port. An IPv6 address is put in brackets.
pub fn endpoint(address: &str, port: u16) -> String {
    if address.contains(':') {
        format!("[{address}]:{port}")
    } else {
        format!("{address}:{port}")
    }
}
