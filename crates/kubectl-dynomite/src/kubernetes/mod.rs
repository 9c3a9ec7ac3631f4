//! Sends requests to the API server with the user's kubeconfig, and turns each failure into a
//! one-sentence error.

mod port_forward;
#[cfg(unix)]
mod relay;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use dynomite_api::contract::PORT_PLAIN;
use dynomite_api::crd::NodeStatus;
use http::header::CONTENT_TYPE;
use http::{Method, Request, Response};
use kube::client::Body;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::process::Command;

use crate::connection::Connection;
use crate::text::shell_word;

pub(crate) const CORE: &str = "api/v1";
pub(crate) const OURS: &str = "apis/dynomite.io/v1alpha1";
/// The most requests to pods that are in flight at once.
pub(crate) const FAN_OUT: usize = 64;
pub(crate) const NO_KUBECTL: &str =
    "kubectl cannot be started: put it on the PATH, or set KUBECTL_PATH to its path";
/// The default of `--request-timeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The default timeout for the first request, during which the user may have to log in.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}: ask your administrator for this permission")]
    Forbidden(String),
    #[error("the API server does not accept your credentials: log in again")]
    Unauthorized,
    #[error("{0}")]
    Refused(String),
    #[error("the API server does not answer ({0}): check your connection and --context")]
    Unreachable(String),
}

impl ApiError {
    fn of(code: u16, body: &str) -> Self {
        let status: Value = serde_json::from_str(body).unwrap_or_default();
        let message = status["message"].as_str().unwrap_or(body).trim().to_owned();
        match code {
            401 => Self::Unauthorized,
            403 if message.contains(" cannot ") => Self::Forbidden(message),
            404 => Self::NotFound(message),
            429 | 500.. => Self::Unreachable(message),
            _ => Self::Refused(message),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Missing(String);

/// Replaces a "not found" error with `sentence`, which tells the user what to do. Other errors stay
/// unchanged.
pub(crate) fn if_missing(error: anyhow::Error, sentence: String) -> anyhow::Error {
    match error.downcast_ref() {
        Some(ApiError::NotFound(_)) => Missing(sentence).into(),
        _ => error,
    }
}

/// Why a pod's metrics are missing.
#[derive(Clone, Copy)]
enum Gap {
    Late,
    Silent,
    Forbidden,
    NeedsToken,
    NoPod,
}

impl Gap {
    fn cause(self) -> &'static str {
        match self {
            Self::Late => "no answer within --node-timeout",
            Self::Silent => "the pod does not answer",
            Self::Forbidden => "you do not have permission to get pods/proxy",
            Self::NeedsToken => "the metrics need a token, which the API server does not pass on",
            Self::NoPod => "the pod does not exist",
        }
    }
}

#[derive(Clone)]
pub(crate) struct Kubernetes {
    client: Client,
    namespace: String,
    connection: Rc<Connection>,
    is_logged_in: Rc<Cell<bool>>,
    /// The pods whose metrics were last fetched through a port forward, because the API server's
    /// pod proxy failed. The next request for them skips the proxy.
    forwarded: Rc<RefCell<BTreeSet<String>>>,
}

impl Kubernetes {
    pub(crate) async fn connect(connection: Connection) -> Result<Self> {
        let client = Box::pin(client(&connection)).await.map_err(|error| {
            anyhow!("the kubeconfig cannot be used ({error}): check --kubeconfig and --context")
        })?;
        let given = connection.namespace.as_deref();
        Ok(Self {
            namespace: given.unwrap_or(client.default_namespace()).to_owned(),
            client,
            connection: Rc::new(connection),
            is_logged_in: Rc::default(),
            forwarded: Rc::default(),
        })
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The flags to add to a command that the plugin suggests to the user. They keep that command
    /// from reaching a ring of the same name in another namespace or cluster.
    pub(crate) fn location_flags(&self) -> String {
        let Connection {
            context,
            kubeconfig,
            ..
        } = &*self.connection;
        let file = kubeconfig.as_ref().map(|it| it.to_string_lossy());
        let mut flags = vec![format!("--namespace {}", self.namespace)];
        flags.extend(
            context
                .as_ref()
                .map(|it| format!("--context {}", shell_word(it))),
        );
        flags.extend(file.map(|it| format!("--kubeconfig {}", shell_word(&it))));
        flags.join(" ")
    }

    pub(crate) fn in_namespace(&self, namespace: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            ..self.clone()
        }
    }

    pub(crate) async fn in_context(&self, context: &str) -> Result<Self> {
        Self::connect(self.connection.in_context(context)).await
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.connection.request_timeout.unwrap_or(REQUEST_TIMEOUT)
    }

    pub(crate) async fn text(&self, group: &str, path: &str) -> Result<String> {
        self.send(Method::GET, group, path, None).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, group: &str, path: &str) -> Result<T> {
        serde_json::from_str(&self.text(group, path).await?).with_context(|| {
            format!("{path} cannot be read, perhaps because this plugin is older than the operator")
        })
    }

    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        group: &str,
        path: &str,
    ) -> Result<Vec<T>> {
        #[derive(serde::Deserialize)]
        struct List<T> {
            items: Vec<T>,
        }
        Ok(self.get::<List<T>>(group, path).await?.items)
    }

    pub(crate) async fn create(&self, group: &str, path: &str, object: &Value) -> Result<()> {
        self.send(Method::POST, group, path, Some(object))
            .await
            .map(drop)
    }

    /// Applies a merge patch, and returns the changed object.
    pub(crate) async fn patch(&self, group: &str, path: &str, change: &Value) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.send(Method::PATCH, group, path, Some(change)).await?,
        )?)
    }

    /// Fetches a pod's metrics. The error does not include the pod's name, so that the same error
    /// of many pods can be shown once.
    pub(crate) async fn metrics(&self, node: &NodeStatus) -> Result<String, &'static str> {
        let pod = &node.name;
        if self.forwarded.borrow_mut().remove(pod) {
            return self.forwarded_metrics(pod).await.map_err(Gap::cause);
        }
        let path = format!("pods/{pod}:{PORT_PLAIN}/proxy/metrics");
        let gap = match self.ask_pod(self.text(CORE, &path)).await {
            Err(gap @ (Gap::Late | Gap::Silent | Gap::Forbidden)) if node.ready => gap,
            answer => return answer.map_err(Gap::cause),
        };
        self.forwarded_metrics(pod).await.map_err(|second| match (gap, second) {
            (Gap::Late | Gap::Silent, Gap::Forbidden) => {
                "the pod does not answer the API server, and you do not have permission to get and create pods/portforward"
            }
            (_, Gap::NeedsToken) => second.cause(),
            _ => gap.cause(),
        })
    }

    async fn forwarded_metrics(&self, pod: &str) -> Result<String, Gap> {
        let pods = Api::namespaced(self.client.clone(), &self.namespace);
        let page = self.ask_pod(port_forward::metrics(pods, pod)).await?;
        self.forwarded.borrow_mut().insert(pod.to_owned());
        Ok(page)
    }

    async fn ask_pod(&self, answer: impl Future<Output = Result<String>>) -> Result<String, Gap> {
        let answer = tokio::time::timeout(self.connection.node_timeout, answer).await;
        answer
            .map_err(|_| Gap::Late)?
            .map_err(|error| match error.downcast_ref() {
                Some(ApiError::Forbidden(_)) => Gap::Forbidden,
                Some(ApiError::Unauthorized) => Gap::NeedsToken,
                Some(ApiError::NotFound(_)) => Gap::NoPod,
                _ => Gap::Silent,
            })
    }

    /// A kubectl command with the same cluster, user and namespace. It is used for `exec`, because
    /// kubectl handles terminals on every operating system.
    pub(crate) fn kubectl(&self) -> Command {
        let mut command = self.connection.kubectl();
        command
            .args(["--namespace", &self.namespace])
            .kill_on_drop(true);
        command
    }

    async fn send(
        &self,
        method: Method,
        group: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<String> {
        let media_type = match method {
            Method::PATCH => "application/merge-patch+json",
            _ => "application/json",
        };
        let request = Request::builder()
            .uri(format!("/{group}/namespaces/{}/{path}", self.namespace))
            .header(http::header::USER_AGENT, env!("CARGO_PKG_NAME"))
            .method(method)
            .header(CONTENT_TYPE, media_type)
            .body(Body::from(
                body.map_or_default(Value::to_string).into_bytes(),
            ))?;
        let exchange = async {
            let response = self.client.send(request).await?;
            anyhow::Ok((response.status(), text_of(response).await?))
        };
        let timeout = if self.is_logged_in.replace(true) {
            self.request_timeout()
        } else {
            login_timeout(&self.connection)
        };
        let (status, body) = tokio::time::timeout(timeout, exchange)
            .await
            .unwrap_or_else(|_| Err(anyhow!("--request-timeout has passed")))
            .map_err(|error| ApiError::Unreachable(error.root_cause().to_string()))?;
        if status.is_success() {
            Ok(body)
        } else {
            Err(ApiError::of(status.as_u16(), &body).into())
        }
    }
}

async fn text_of(response: Response<Body>) -> Result<String> {
    let body = response.into_body().collect_bytes().await?;
    // Convert lossily, because a container's log may not be valid UTF-8.
    Ok(String::from_utf8_lossy(&body).into_owned())
}

fn login_timeout(connection: &Connection) -> Duration {
    connection.request_timeout.unwrap_or(LOGIN_TIMEOUT)
}

async fn client(connection: &Connection) -> Result<Client> {
    #[cfg(unix)]
    let relayed = tokio::time::timeout(login_timeout(connection), relay::client(connection))
        .await
        .unwrap_or_else(|_| Err(anyhow!("kubectl has not started within --request-timeout")));
    #[cfg(not(unix))]
    let relayed = Err(anyhow!("on this system, only the flags in --help work"));
    match relayed {
        Err(first) if !connection.needs_kubectl() => {
            let direct = direct_client(connection).await;
            direct.map_err(|second| anyhow!("{second}; {first}"))
        }
        relayed => relayed,
    }
}

/// Connects without `kubectl proxy`, for machines where that is unavailable, such as an image that
/// has only the plugin.
async fn direct_client(connection: &Connection) -> Result<Client> {
    let options = KubeConfigOptions {
        context: connection.context.clone(),
        ..KubeConfigOptions::default()
    };
    let mut config = match &connection.kubeconfig {
        Some(file) => {
            Config::from_custom_kubeconfig(Kubeconfig::read_from(file)?, &options).await?
        }
        None if options.context.is_some() => Config::from_kubeconfig(&options).await?,
        None => Config::infer().await?,
    };
    if connection.impersonated.is_some() {
        config
            .auth_info
            .impersonate
            .clone_from(&connection.impersonated);
    }
    // Disable retries. The API server's pod proxy answers 503 for a node that is down, and retrying
    // that would delay the output.
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}
