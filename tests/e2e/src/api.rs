//! Reads from the API server directly, to save CPU time. Each run of kubectl costs 0.1 s of CPU
//! time, and waiting tests poll twice a second.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Certificate, Client, Identity};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::CommandOutput;

/// The timeout for one request to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// An HTTPS client for the API server, which authenticates with the client certificate from a
/// kubeconfig.
struct Api {
    runtime: Runtime,
    client: Client,
    server: String,
}

impl Api {
    fn new(kubeconfig: &Path) -> Result<Self> {
        let config: Value = serde_yaml::from_str(&fs::read_to_string(kubeconfig)?)?;
        let text = |pointer: &str| {
            let found = config.pointer(pointer).and_then(Value::as_str);
            found.with_context(|| format!("the kubeconfig has no {pointer}"))
        };
        let data = |pointer| anyhow::Ok(STANDARD.decode(text(pointer)?)?);
        let mut identity = data("/users/0/user/client-certificate-data")?;
        identity.extend(data("/users/0/user/client-key-data")?);
        let authority = data("/clusters/0/cluster/certificate-authority-data")?;
        // Ignore the error, because another part of the program may have installed the TLS crypto
        // provider already.
        let _ = dynomite_tls::provider().install_default();
        let client = Client::builder()
            .tls_certs_only([Certificate::from_pem(&authority)?])
            .identity(Identity::from_pem(&identity)?)
            .timeout(REQUEST_TIMEOUT)
            .no_proxy()
            .build()?;
        Ok(Self {
            runtime: Builder::new_current_thread().enable_all().build()?,
            client,
            server: text("/clusters/0/cluster/server")?.to_owned(),
        })
    }

    fn get(&self, path: &str) -> Result<CommandOutput> {
        let url = format!("{}{path}", self.server);
        self.runtime.block_on(async {
            let answer = self.client.get(url).send().await?;
            let (status, text) = (answer.status(), answer.text().await?);
            let success = status.is_success();
            let (stdout, stderr) = if success {
                (text, String::new())
            } else {
                (String::new(), format!("{status}: {text}"))
            };
            Ok(CommandOutput {
                success,
                stdout,
                stderr,
            })
        })
    }
}

/// Translates the arguments of a `kubectl get` of Dynomite's custom resources into an API path. The
/// arguments may name one object, or list all objects of one kind. Returns `None` for any other
/// command.
pub(crate) fn own_path(args: &[&str]) -> Option<String> {
    let (["get", what @ .., "-n", namespace] | ["-n", namespace, "get", what @ ..]) = args else {
        return None;
    };
    let kind = match *what.first()? {
        "dyn" => "dynomiteclusters",
        "dynb" => "dynomitebackups",
        "dynr" => "dynomiterestores",
        _ => return None,
    };
    let all = format!("/apis/dynomite.io/v1alpha1/namespaces/{namespace}/{kind}");
    match what {
        [_] => Some(all),
        [_, name] if !name.starts_with('-') => Some(format!("{all}/{name}")),
        _ => None,
    }
}

/// Reads `path` from the API server, like `kubectl get --raw`. Returns `None` if the kubeconfig has
/// no client certificate.
pub(crate) fn get(kubeconfig: &Path, path: &str) -> Option<Result<CommandOutput>> {
    static API: OnceLock<Option<Api>> = OnceLock::new();
    let api = API.get_or_init(|| Api::new(kubeconfig).ok());
    api.as_ref().map(|api| api.get(path))
}
