//! Installs and controls the operator with Helm, as its users do.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cluster::{TestCluster, run, variable};
use crate::{harm, holds, wait_for};

/// The namespace of the operator's Helm release.
pub const NAMESPACE: &str = "dynomite-system";
/// The name of the operator's Helm release.
pub const RELEASE: &str = "dynomite";
/// The environment variable with the path of a marker file, which lets tests skip Helm. The file is
/// non-empty only while the operator is installed with the usual Helm values.
const MARK: &str = "DYNOMITE_E2E_OPERATOR_MARK";
/// How long an operator may take to come up.
const READY_TIMEOUT: Duration = Duration::from_mins(3);

/// The installed operator. It stays installed after the test, so that the next test can reuse it.
#[derive(Clone, Debug)]
pub struct Operator {
    cluster: TestCluster,
    helm: PathBuf,
    chart: PathBuf,
    /// Two images: the first for the operator and the sidecar, the second for the engine.
    images: [String; 2],
}

impl Operator {
    /// Installs the operator from this repository's chart, unless it is already installed with the
    /// usual Helm values.
    pub fn ensure(cluster: &TestCluster) -> Result<Self> {
        let images = [
            variable("DYNOMITE_E2E_OPERATOR_IMAGE")?,
            variable("DYNOMITE_E2E_ENGINE_IMAGE")?,
        ];
        let operator = Self::new(cluster, &variable("DYNOMITE_E2E_ROOT")?, images)?;
        if fs::metadata(variable(MARK)?)?.len() == 0 {
            operator.install(&[])?;
            fs::write(variable(MARK)?, "installed")?;
        } else {
            // Wait for the installed operator, because the previous test may have powered off its
            // Kubernetes node.
            operator.wait_available()?;
        }
        Ok(operator)
    }

    /// Installs an earlier release, from its own chart.
    pub fn earlier(cluster: &TestCluster) -> Result<Self> {
        let root = variable("DYNOMITE_E2E_EARLIER_ROOT").context("give --from COMMIT")?;
        let image = variable("DYNOMITE_E2E_EARLIER_IMAGE")?;
        let operator = Self::new(cluster, &root, [image.clone(), image])?;
        operator.upgrade(&[])?;
        Ok(operator)
    }

    fn new(cluster: &TestCluster, root: &str, images: [String; 2]) -> Result<Self> {
        Ok(Self {
            cluster: cluster.clone(),
            helm: variable("DYNOMITE_E2E_HELM")?.into(),
            chart: PathBuf::from(root).join("charts/dynomite-operator"),
            images,
        })
    }

    /// Records that the test changes the installation, so that the next [`Self::ensure`] runs Helm
    /// again.
    pub fn begin_change(&self) -> Result<()> {
        Ok(fs::write(variable(MARK)?, "")?)
    }

    /// `helm upgrade --install`, with further values as `name=value`.
    pub fn upgrade(&self, values: &[&str]) -> Result<()> {
        self.begin_change()?;
        self.install(values)
    }

    fn install(&self, values: &[&str]) -> Result<()> {
        let namespace = format!(
            "{{apiVersion: v1, kind: Namespace, metadata: {{name: {NAMESPACE}, labels: {{pod-security.kubernetes.io/enforce: restricted}}}}}}"
        );
        self.cluster.apply("default", &namespace)?;
        let [image, engine] = &self.images;
        let (repository, tag) = image.rsplit_once(':').context("the image has a tag")?;
        // Put the image's digest into a pod annotation, because a rebuilt image keeps its tag. The
        // changed annotation makes Kubernetes replace an operator that an earlier run has left
        // running.
        let digest = variable("DYNOMITE_E2E_OPERATOR_DIGEST")?;
        let mut command = self.helm();
        command
            .args(["upgrade", "--install", RELEASE])
            .arg(&self.chart);
        command.args(["--namespace", NAMESPACE]);
        // Let Helm take ownership of existing CRDs, because the API tests apply them without Helm,
        // as some users do.
        command.args([
            "--take-ownership",
            "--server-side=true",
            "--force-conflicts",
        ]);
        for value in [
            format!("image.repository={repository}"),
            format!("image.tag={tag}"),
            format!("engineImage={engine}"),
            format!("podAnnotations.dynomite\\.io/image={digest}"),
        ] {
            command.arg("--set").arg(value);
        }
        for value in values {
            command.args(["--set", value]);
        }
        let output = run(command, None)?;
        ensure!(output.success, "helm upgrade: {}", output.stderr);
        self.wait_available()
    }

    /// Waits until the Deployment has rolled out.
    pub fn wait_available(&self) -> Result<()> {
        let limit = format!("--timeout={}s", READY_TIMEOUT.as_secs());
        let name = self.deployment()?;
        self.cluster
            .kubectl(&["rollout", "status", "-n", NAMESPACE, &name, &limit])
            .map(drop)
    }

    /// The operator's Deployment, as `deployment/<name>`.
    pub fn deployment(&self) -> Result<String> {
        let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments");
        let list = self.cluster.read(&path)?;
        let name = list["items"][0]["metadata"]["name"].as_str();
        Ok(format!(
            "deployment/{}",
            name.context("there is no Deployment")?
        ))
    }

    /// Scales the operator's Deployment, and waits until its pods have been created or deleted.
    pub fn scale(&self, replicas: u32) -> Result<()> {
        self.begin_change()?;
        let count = format!("--replicas={replicas}");
        self.cluster
            .kubectl(&["scale", "-n", NAMESPACE, &self.deployment()?, &count])?;
        wait_for("the operators to be there or gone", READY_TIMEOUT, || {
            let running = self.pods()?.len();
            Ok(holds(
                running == replicas as usize,
                format!("{running} pods"),
            ))
        })?;
        if replicas > 0 {
            self.wait_available()
        } else {
            Ok(())
        }
    }

    /// Kills the operator's processes with SIGKILL. Kubernetes then restarts them.
    pub fn kill(&self) -> Result<()> {
        self.begin_change()?;
        for pod in self.pods()? {
            let uid = pod["metadata"]["uid"].as_str();
            harm::kill(uid.context("a pod has a UID")?, harm::OPERATOR)?;
        }
        Ok(())
    }

    /// The operator's log.
    pub fn log(&self) -> Result<String> {
        self.cluster
            .kubectl(&["logs", "-n", NAMESPACE, &self.deployment()?, "--tail=200"])
    }

    /// The operator's pods.
    pub fn pods(&self) -> Result<Vec<Value>> {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods");
        let pods = self.cluster.read(&path)?;
        Ok(pods["items"].as_array().cloned().unwrap_or_default())
    }

    /// Sums the operator's Prometheus metric `name` over all series that have these labels.
    pub fn metric(&self, name: &str, labels: &[(&str, &str)]) -> Result<f64> {
        let wanted: Vec<String> = labels.iter().map(|(k, v)| format!("{k}=\"{v}\"")).collect();
        let mut sum = 0.0;
        for pod in self.pods()? {
            let pod = pod["metadata"]["name"].as_str().unwrap_or_default();
            let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}:8080/proxy/metrics");
            let text = self.cluster.kubectl(&["get", "--raw", &path])?;
            let samples = text.lines().filter(|line| {
                let of_metric = line.strip_prefix(name).is_some_and(|l| l.starts_with('{'));
                of_metric && wanted.iter().all(|label| line.contains(label))
            });
            for sample in samples {
                let value = sample.rsplit(' ').next().unwrap_or_default();
                sum += value.parse::<f64>().with_context(|| sample.to_owned())?;
            }
        }
        Ok(sum)
    }

    /// A helm command for this cluster.
    pub fn helm(&self) -> Command {
        let mut command = Command::new(&self.helm);
        command.arg("--kubeconfig").arg(self.cluster.kubeconfig());
        command
    }
}
