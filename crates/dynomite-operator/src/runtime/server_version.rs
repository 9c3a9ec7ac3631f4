//! Reads the API server's version, which decides the `trafficDistribution` that Services may use.

use std::time::Duration;

use kube::Client;
use tokio::time::{sleep, timeout};

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Whether the API server supports `PreferSameZone`. Retries until the server answers, because a
/// wrong guess would change the Service of every ring. A server that refuses to report its version
/// counts as too old.
pub(super) async fn knows_same_zone(client: &Client, deadline: Duration) -> bool {
    loop {
        match timeout(deadline, client.apiserver_version()).await {
            Ok(Ok(it)) => return dynomite_planner::knows_same_zone(&it.major, &it.minor),
            Ok(Err(kube::Error::Api(error))) if matches!(error.code, 403 | 404) => {
                tracing::warn!(%error, "the API server does not report its version");
                return false;
            }
            Ok(Err(error)) => tracing::warn!(%error, "asking the API server for its version again"),
            Err(error) => tracing::warn!(%error, "asking the API server for its version again"),
        }
        sleep(RETRY_BACKOFF).await;
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::Response;
    use k8s_openapi::apimachinery::pkg::version::Info;
    use kube::client::Body;

    use super::*;

    /// A mock API server of Kubernetes 1.34. It answers with these HTTP codes in turn, and does not
    /// answer for `None`.
    fn server(codes: &'static [Option<u16>]) -> Client {
        let version = Info {
            major: "1".to_owned(),
            minor: "34".to_owned(),
            ..Info::default()
        };
        let mut codes = codes.iter();
        let service = tower::service_fn(move |_| {
            let code = *codes.next().expect("the last answer ends the questions");
            let body = match code {
                Some(200) => serde_json::to_vec(&version).unwrap(),
                _ => b"not now".to_vec(),
            };
            async move {
                let Some(code) = code else {
                    return std::future::pending().await;
                };
                let response = Response::builder().status(code).body(Body::from(body));
                Ok::<_, Infallible>(response.unwrap())
            }
        });
        Client::new(service, "default")
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_refusal_counts_as_an_old_server() {
        let troubled = server(&[Some(500), Some(429), None, Some(401), Some(200)]);
        assert!(knows_same_zone(&troubled, RETRY_BACKOFF).await);
        assert!(!knows_same_zone(&server(&[Some(403)]), RETRY_BACKOFF).await);
    }
}
