//! The client for the Kubernetes API server, with its timeouts.

use std::time::Duration;

use ::http::{HeaderValue, header};
use kube::client::ClientBuilder;
use kube::{Client, Config};
use tower::BoxError;
use tower::util::MapFutureLayer;

/// The timeout for connecting and writing to the API server, and for the request for its version.
pub(super) const API_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for the headers of a response. By default, an API server fails a request after 60 s,
/// so this timeout only ends requests to a server that has vanished without closing the connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(70);

pub(super) fn new(mut config: Config) -> kube::Result<Client> {
    // Set no read timeout: it limits the time without data, so it would cut off idle watches.
    config.write_timeout = Some(API_TIMEOUT);
    config.connect_timeout = Some(API_TIMEOUT);
    // Turn off the client's own retries: they would skip the leadership check, and the lease may
    // have been lost meanwhile. The next reconcile retries instead.
    config.default_retry = false;
    config.headers.push((
        header::USER_AGENT,
        HeaderValue::from_static(concat!("dynomite-operator/", env!("CARGO_PKG_VERSION"))),
    ));
    let timeout = MapFutureLayer::new(within_timeout);
    Ok(ClientBuilder::try_from(config)?
        .with_layer(&timeout)
        .build())
}

async fn within_timeout<T>(
    response: impl Future<Output = Result<T, BoxError>>,
) -> Result<T, BoxError> {
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
    response.map_err(|_| format!("the API server did not respond within {RESPONSE_TIMEOUT:?}"))?
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_request_that_is_never_answered_fails() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", server.local_addr().unwrap());
        let client = new(Config::new(url.parse().unwrap())).unwrap();
        let request = tokio::spawn(async move { client.apiserver_version().await });
        let (mut connection, _) = server.accept().await.unwrap();
        connection.read_u8().await.unwrap();

        tokio::time::pause();
        let result = tokio::time::timeout(10 * RESPONSE_TIMEOUT, request).await;
        let error = result.expect("the request hangs").unwrap().unwrap_err();
        assert!(error.to_string().contains("did not respond"), "{error}");
    }
}
