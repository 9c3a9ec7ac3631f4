//! A separate namespace for one test, in which the restricted Pod Security level is enforced.

use std::time::Duration;

use anyhow::Result;

use crate::cluster::variable;
use crate::{TestCluster, holds, wait_for};

/// A namespace that is deleted when the test finishes. If the test fails, the namespace is kept for
/// inspection until all tests of the same job in `tests/jobs.txt` have run.
#[derive(Debug)]
pub struct Namespace {
    cluster: TestCluster,
    /// The namespace's name.
    pub name: String,
}

impl Namespace {
    /// Creates the namespace, after deleting one of the same name that an earlier run has left.
    pub fn create(cluster: &TestCluster, name: &str) -> Result<Self> {
        let job = variable("DYNOMITE_E2E_JOB").unwrap_or_else(|_| "other".to_owned());
        let manifest = format!(
            "{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}, labels: {{dynomite.io/test: {job}, pod-security.kubernetes.io/enforce: restricted}}}}}}"
        );
        if cluster.read(&format!("/api/v1/namespaces/{name}")).is_ok() {
            let gone = ["--ignore-not-found", "--timeout=120s"];
            cluster.kubectl(&[&["delete", "namespace", name], &gone[..]].concat())?;
        }
        cluster.apply("default", &manifest)?;
        Ok(Self {
            cluster: cluster.clone(),
            name: name.to_owned(),
        })
    }

    /// Runs kubectl in this namespace.
    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.cluster.kubectl(&[&["-n", &self.name], args].concat())
    }

    /// Waits until a new quota has a status. Until then, the API server does not enforce the quota.
    pub fn wait_quota(&self, name: &str) -> Result<()> {
        wait_for("the quota to count", Duration::from_mins(3), || {
            let used = self.kubectl(&["get", "quota", name, "-o=jsonpath={.status.used}"])?;
            Ok(holds(!used.is_empty(), "it has no status"))
        })
    }

    /// Deletes the namespace and all that is in it, and waits until it is gone.
    pub fn delete(&self, limit: Duration) -> Result<()> {
        let limit = format!("--timeout={}s", limit.as_secs());
        let args = [
            "delete",
            "namespace",
            &self.name,
            "--ignore-not-found",
            &limit,
        ];
        self.cluster.kubectl(&args).map(drop)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("namespace {} is left as it is, to be looked at", self.name);
            return;
        }
        let gone = self.cluster.kubectl(&[
            "delete",
            "namespace",
            &self.name,
            "--wait=false",
            "--ignore-not-found",
        ]);
        if let Err(error) = gone {
            eprintln!("namespace {}: {error:#}", self.name);
        }
    }
}
