//! Sends the HTTP requests of `object_store`, and diagnoses why a request gets no response.
//!
//! ```text
//! request ──┬─ to a metadata service ──▶ directly, with a short timeout
//!           └─ any other ──────────────▶ through the proxy, if there is one
//! ```

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use dynomite_api::contract::{BackupPlace, StoreCredentials};
use http::StatusCode;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use url::Url;

use crate::bucket::ENTRY_CA;
use crate::credentials::{CONTAINER_URI, PodIdentity};
use crate::diagnosis::{causes, chain};
use crate::error::{BucketError, FailureReason};
use crate::trust_roots;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The connect timeout of a metadata service, which is on the same machine if it exists.
const METADATA_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a whole request to a metadata service.
const METADATA_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The headers that mark requests to the metadata services of Amazon, Google and Azure.
const METADATA_HEADERS: [&str; 4] = [
    "x-aws-ec2-metadata-token-ttl-seconds",
    "x-aws-ec2-metadata-token",
    "metadata-flavor",
    "metadata",
];

#[derive(Clone)]
pub(crate) struct Connector {
    tls: rustls::ClientConfig,
    proxy: Option<reqwest::Proxy>,
    read_timeout: Duration,
    /// The name of the environment variable that disables the metadata service, if it is set.
    metadata_off: Option<&'static str>,
    /// The URL of the credentials agent on the Kubernetes node. No proxy can reach that agent.
    agent: Option<http::Uri>,
}

// Written by hand, because a derived `Debug` could print the proxy's password.
impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

impl Connector {
    pub(crate) fn new(
        place: &BackupPlace,
        entries: &BTreeMap<String, String>,
        identity: &PodIdentity,
        read_timeout: Duration,
    ) -> Result<Self, BucketError> {
        let proxy = place.proxy.as_deref().map(|url| proxy(url, entries));
        Ok(Self {
            tls: trust_roots::config(entries.get(ENTRY_CA).map_or("", String::as_str))?,
            proxy: proxy.transpose()?,
            read_timeout,
            metadata_off: identity.metadata_off(&place.provider),
            agent: identity.get(CONTAINER_URI).and_then(|uri| uri.parse().ok()),
        })
    }

    fn transport(&self, allow_http: bool) -> reqwest::Result<Transport> {
        let builder = || {
            reqwest::Client::builder()
                .user_agent(concat!("dynomite-sidecar/", env!("CARGO_PKG_VERSION")))
                .tls_backend_preconfigured(self.tls.clone())
                .https_only(!allow_http)
                .http1_only()
                .connect_timeout(CONNECT_TIMEOUT)
                // Set only a read timeout, which detects a dead connection. A large transfer must
                // have no overall deadline.
                .read_timeout(self.read_timeout)
        };
        let remote = match &self.proxy {
            Some(proxy) => builder().proxy(proxy.clone()),
            None => builder(),
        };
        let local = builder()
            .no_proxy()
            .connect_timeout(METADATA_CONNECT_TIMEOUT)
            .timeout(METADATA_REQUEST_TIMEOUT);
        Ok(Transport {
            remote: HttpClient::new(remote.build()?),
            local: HttpClient::new(local.build()?),
            settings: self.clone(),
            metadata_exists: AtomicBool::new(false),
        })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allow_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let transport = self.transport(allow_http.as_deref() == Some("true"));
        transport
            .map(HttpClient::new)
            .map_err(|error| object_store::Error::Generic {
                store: "HTTP client",
                source: error.into(),
            })
    }
}

fn proxy(text: &str, entries: &BTreeMap<String, String>) -> Result<reqwest::Proxy, BucketError> {
    let text = text.trim();
    let scheme = if text.contains("://") { "" } else { "http://" };
    let proxy = Url::parse(&format!("{scheme}{text}"))
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && !text.contains('@'))
        .and_then(|url| reqwest::Proxy::all(url).ok());
    // The error does not quote the URL, which may hold a password.
    let what = "proxy.url is not an address such as http://proxy.example.com:3128";
    let proxy = proxy.ok_or_else(|| BucketError::new(FailureReason::Invalid, what))?;
    // Trim line endings, because `kubectl create secret --from-file` keeps the file's trailing
    // newline.
    let entry = |name| Some(entries.get(name)?.trim_end_matches(['\r', '\n']));
    let Some(user) = entry(StoreCredentials::PROXY_USERNAME) else {
        return Ok(proxy);
    };
    let password = entry(StoreCredentials::PROXY_PASSWORD).unwrap_or_default();
    // reqwest stores the username and password in the URL and percent-decodes them later, so `%`
    // must be escaped.
    Ok(proxy.basic_auth(&user.replace('%', "%25"), &password.replace('%', "%25")))
}

struct Transport {
    remote: HttpClient,
    local: HttpClient,
    settings: Connector,
    /// Whether the cloud metadata service has ever answered. If it has not, a failed request to it
    /// is not retried.
    metadata_exists: AtomicBool,
}

// Written by hand, because a derived `Debug` could print the proxy's password.
impl std::fmt::Debug for Transport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let port = request.uri().port().map(|port| format!(":{port}"));
        let host = request.uri().host().unwrap_or_default().to_owned() + &port.unwrap_or_default();
        let has = |name: &&str| request.headers().contains_key(*name);
        if METADATA_HEADERS.iter().any(has) {
            return self.ask_metadata(request, &host).await;
        }
        if self.settings.agent.as_ref() == Some(request.uri()) {
            return self.local.execute(request).await;
        }
        match self.remote.execute(request).await {
            Ok(answer) if answer.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                Err(no_retry(login_refused()))
            }
            Ok(answer) => Ok(answer),
            Err(error) => {
                let cause = diagnose(&error, &host, self.settings.proxy.is_some());
                if cause.reason.is_passing() {
                    return Err(HttpError::new(error.kind(), cause));
                }
                Err(no_retry(cause))
            }
        }
    }
}

impl Transport {
    async fn ask_metadata(
        &self,
        request: HttpRequest,
        host: &str,
    ) -> Result<HttpResponse, HttpError> {
        let missing = |why: String| {
            let what = format!("no credentials are given, and {why}");
            BucketError::new(FailureReason::CredentialsMissing, what)
        };
        if let Some(variable) = self.settings.metadata_off {
            let why = format!("{variable} forbids asking the metadata service");
            return Err(no_retry(missing(why)));
        }
        let (why, retry) = match self.local.execute(request).await {
            Ok(answer) if answer.status().is_success() => {
                self.metadata_exists.store(true, Ordering::Relaxed);
                return Ok(answer);
            }
            Ok(answer) => {
                let status = answer.status();
                let busy = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
                (format!("answers {status}"), busy)
            }
            Err(error) => (format!("does not answer ({})", root_cause(&error)), true),
        };
        let cause = missing(format!("the metadata service at {host} {why}"));
        if retry && self.metadata_exists.load(Ordering::Relaxed) {
            return Err(HttpError::new(HttpErrorKind::Request, cause));
        }
        Err(no_retry(cause))
    }
}

/// An error after which `object_store` does not send the request again.
pub(crate) fn no_retry(cause: BucketError) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, cause)
}

fn login_refused() -> BucketError {
    let what = "the proxy wants a valid user and password (407)";
    BucketError::new(FailureReason::ProxyRefused, what)
}

fn root_cause(error: &HttpError) -> String {
    causes(error).last().map_or_default(ToString::to_string)
}

/// Diagnoses why a request got no response. The HTTP library keeps its error types private, so this
/// matches on the error text.
fn diagnose(error: &HttpError, host: &str, proxied: bool) -> BucketError {
    let (text, cause) = (chain(error), root_cause(error));
    let passing = |what: String, remedy| {
        BucketError::new(FailureReason::Unavailable, what).with_remedy(remedy)
    };
    if text.contains("proxy authorization required") {
        login_refused()
    } else if text.contains("invalid peer certificate") {
        certificate_refused(host, &cause)
    } else if text.contains("received corrupt message") {
        let what = format!("{host} does not speak TLS");
        passing(
            what,
            "write its URL with http://, or name the port that has TLS",
        )
    } else if text.contains("tunnel error: unsuccessful") {
        let what = format!("the proxy opens no connection to {host}");
        passing(
            what,
            "allow that host and port at the proxy, and check the endpoint",
        )
    } else if error.kind() == HttpErrorKind::Connect && proxied {
        let what = format!("the connection to the proxy fails ({cause})");
        passing(what, "check proxy.url, and that the proxy runs")
    } else if text.contains("dns error") {
        passing(
            format!("DNS does not resolve {host}"),
            "check endpoint and region; most S3 services other than Amazon's need pathStyle: true",
        )
    } else if error.kind() == HttpErrorKind::Connect {
        let what = format!("{host} accepts no connection ({cause})");
        passing(what, "check the endpoint's port, and that the service runs")
    } else if error.kind() == HttpErrorKind::Timeout {
        passing(
            format!("{host} does not answer in time"),
            "check whether the service is overloaded, or a firewall, a NetworkPolicy or a missing \
             or wrong proxy is in the way",
        )
    } else {
        let what = format!("the connection to {host} broke ({cause})");
        BucketError::new(FailureReason::Unavailable, what)
    }
}

fn certificate_refused(host: &str, cause: &str) -> BucketError {
    let what = format!("the certificate of {host} is not trusted ({cause})");
    let error = BucketError::new(FailureReason::CertificateRefused, what);
    // Ignore case and spaces, because rustls writes `NotValidYet`, or `not valid yet` if it has
    // details.
    let cause = cause.to_lowercase().replace(' ', "");
    if cause.contains("notvalidforname") {
        error.with_remedy(
            "use a host that is in the certificate's subjectAltName; pathStyle: true keeps the \
             bucket out of the host",
        )
    } else if cause.contains("expired") || cause.contains("notvalidyet") {
        error.with_remedy("renew the certificate, or correct the machine's clock")
    } else {
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_host_is_named_with_the_usual_causes() {
        let cause = std::io::Error::other("dns error: failed to lookup address information");
        let error = HttpError::new(HttpErrorKind::Connect, cause);
        let text = diagnose(&error, "backups.minio:9000", false).to_string();
        assert!(
            text.contains("backups.minio:9000") && text.contains("pathStyle"),
            "{text}"
        );
    }
}
