//! Sends requests directly to the API server, because kubectl is too slow for tests that send
//! thousands.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::{Namespace, TestCluster, wait_for};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

/// The API server with all our CRDs, and a namespace for one test.
pub struct Server {
    pub cluster: TestCluster,
    namespace: Namespace,
    client: Client,
    runtime: Runtime,
}

/// Why the API server refused an object.
#[derive(Debug)]
pub struct Refusal(pub String);

/// The object as the API server stores it, or the refusal.
pub type Answer = Result<Value, Refusal>;

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refusal {}

impl Refusal {
    /// Whether the error explains the correct format in a sentence, instead of quoting a regular
    /// expression or a CEL rule.
    pub fn is_sentence(&self) -> bool {
        let has = |words: &[&str]| words.iter().any(|word| self.0.contains(word));
        let cryptic = [
            "^",
            "should match",
            "failed rule",
            "evaluating rule",
            "date-time",
        ];
        let helpful = [
            "such as",
            "did you mean",
            "supported values",
            "must be of type",
            "give one of",
            "name the module",
            "add it to",
            "add that store to",
        ];
        !has(&cryptic) && has(&helpful)
    }
}

/// Returns the test cluster, with all our CRDs applied. Only the first call applies them, because
/// the API server takes seconds to compile their validation rules.
pub fn cluster_with_definitions() -> Result<TestCluster> {
    static IS_DEFINED: Mutex<bool> = Mutex::new(false);
    let cluster = TestCluster::from_env()?;
    let mut is_defined = IS_DEFINED.lock().unwrap_or_else(PoisonError::into_inner);
    if !*is_defined {
        for definition in dynomite_api::crd::definitions() {
            define(&cluster, &json!(definition))?;
        }
        // Wait for API discovery, because it lists a new kind only a moment after the server starts
        // to accept objects of that kind.
        wait_for("the kind to be listed", Duration::from_mins(1), || {
            cluster.kubectl(&["explain", "dyn"]).map(Ok)
        })?;
        *is_defined = true;
    }
    Ok(cluster)
}

fn define(cluster: &TestCluster, definition: &Value) -> Result<()> {
    let args = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    let applied = cluster.try_kubectl(&args, Some(&definition.to_string()))?;
    ensure!(
        applied.success,
        "the definition is refused: {}",
        applied.stderr
    );
    let plural = definition["spec"]["names"]["plural"].as_str();
    let list = format!("/apis/dynomite.io/v1alpha1/{}", plural.context("a plural")?);
    wait_for("the kind to be served", Duration::from_secs(30), || {
        cluster.read(&list).map(|_| Ok(()))
    })
}

impl Server {
    pub fn new(namespace: &str) -> Result<Self> {
        let cluster = cluster_with_definitions()?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        // Ignore the error, because another test may have installed the TLS crypto provider
        // already.
        let _ = dynomite_tls::provider().install_default();
        let client = runtime.block_on(async {
            let file = Kubeconfig::read_from(cluster.kubeconfig())?;
            let options = KubeConfigOptions::default();
            let mut config = Config::from_custom_kubeconfig(file, &options).await?;
            config.proxy_url = None;
            anyhow::Ok(Client::try_from(config)?)
        })?;
        let namespace = Namespace::create(&cluster, namespace)?;
        Ok(Self {
            cluster,
            namespace,
            client,
            runtime,
        })
    }

    /// Installs or upgrades a CRD, and waits until its kind is served.
    pub fn define(&self, definition: &Value) -> Result<()> {
        define(&self.cluster, definition)
    }

    pub fn create(&self, manifest: &Value) -> Result<Answer> {
        self.post(manifest, "")
    }

    /// Like [`Self::create`], but stores nothing.
    pub fn try_create(&self, manifest: &Value) -> Result<Answer> {
        self.post(manifest, "?dryRun=All")
    }

    /// Like [`Self::try_create`], but an unknown field is an error, as it is with kubectl.
    pub fn try_create_strictly(&self, manifest: &Value) -> Result<Answer> {
        self.post(manifest, "?dryRun=All&fieldValidation=Strict")
    }

    /// Applies a merge patch to an object. To patch the status subresource, pass `/status` as
    /// `suffix`.
    pub fn patch(&self, object: &Value, suffix: &str, patch: &Value) -> Result<Answer> {
        let name = object["metadata"]["name"].as_str().context("a name")?;
        let request = http::Request::patch(format!("{}/{name}{suffix}", self.collection(object)?));
        self.send(request, "application/merge-patch+json", patch)
    }

    /// Like [`Self::patch`], but stores nothing.
    pub fn try_patch(&self, object: &Value, suffix: &str, patch: &Value) -> Result<Answer> {
        self.patch(object, &format!("{suffix}?dryRun=All"), patch)
    }

    fn post(&self, manifest: &Value, query: &str) -> Result<Answer> {
        let request = http::Request::post(self.collection(manifest)? + query);
        self.send(request, "application/json", manifest)
    }

    fn collection(&self, object: &Value) -> Result<String> {
        let kind = object["kind"].as_str().context("a kind")?.to_lowercase();
        let namespace = &self.namespace.name;
        Ok(format!(
            "/apis/dynomite.io/v1alpha1/namespaces/{namespace}/{kind}s"
        ))
    }

    fn send(
        &self,
        request: http::request::Builder,
        content_type: &str,
        body: &Value,
    ) -> Result<Answer> {
        let request = request.header(http::header::CONTENT_TYPE, content_type);
        let request = request.body(serde_json::to_vec(body)?)?;
        match self.runtime.block_on(self.client.request(request)) {
            Ok(object) => Ok(Ok(object)),
            Err(kube::Error::Api(status)) if status.code == 422 => Ok(Err(Refusal(status.message))),
            Err(error) => Err(error.into()),
        }
    }
}
