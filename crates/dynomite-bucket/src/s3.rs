//! Extends `object_store` for S3 buckets. It adds checksums when a bucket demands them, and detects
//! a wrong region or a versioned bucket from response headers.
//!
//! A bucket with Object Lock requires a checksum on every write. `Content-MD5` is the only checksum
//! that all services support, but it is slow. So writes carry it only after the bucket has rejected
//! a write without it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Method, StatusCode};
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::aws::{AmazonS3, AwsAuthorizer};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};

use crate::error::{BucketError, FailureReason};
use crate::transport::{Connector, no_retry};

/// The header with the payload's hash. It identifies requests to S3 itself: every signed request
/// has it, and a request for credentials does not.
const PAYLOAD_HASH: &str = "x-amz-content-sha256";

#[derive(Debug, Default)]
pub(crate) struct S3State {
    pub(crate) region: String,
    /// The S3 client, whose credentials are needed to sign a request again after a checksum is
    /// added. The reference is weak because the client owns this state.
    pub(crate) store: OnceLock<Weak<AmazonS3>>,
    pub(crate) wants_checksums: AtomicBool,
    /// Whether the bucket keeps old versions. Set once a deletion has only added a delete marker.
    pub(crate) keeps_versions: AtomicBool,
}

#[derive(Clone, Debug)]
pub(crate) struct S3Connector(pub(crate) Connector, pub(crate) Arc<S3State>);

impl HttpConnector for S3Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Client {
            inner: self.0.connect(options)?,
            session: Arc::clone(&self.1),
        }))
    }
}

#[derive(Debug)]
struct Client {
    inner: HttpClient,
    session: Arc<S3State>,
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() != Method::PUT || !request.headers().contains_key(PAYLOAD_HASH) {
            return self.send(request).await;
        }
        if !self.session.wants_checksums.load(Ordering::Relaxed) {
            let answer = self.inner.execute(request.clone()).await;
            if !may_want_checksum(&answer) {
                return self.check_region(answer?);
            }
            self.session.wants_checksums.store(true, Ordering::Relaxed);
        }
        self.send(self.with_checksum(request).await?).await
    }
}

fn may_want_checksum(answer: &Result<HttpResponse, HttpError>) -> bool {
    match answer {
        Ok(answer) => answer.status() == StatusCode::BAD_REQUEST,
        // A broken connection may also mean that a checksum is required. A server may reject a
        // request on seeing its headers, and close the connection while the body is still being
        // sent.
        Err(error) => {
            let cause = crate::diagnosis::diagnosis(error);
            cause.is_some_and(|cause| cause.reason.is_passing())
                && !matches!(
                    error.kind(),
                    HttpErrorKind::Connect | HttpErrorKind::Timeout
                )
        }
    }
}

impl Client {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let deletes = request.method() == Method::DELETE;
        let answer = self.inner.execute(request).await?;
        let marker = answer.headers().get("x-amz-delete-marker");
        if deletes && marker.is_some_and(|marker| marker == "true") {
            self.session.keeps_versions.store(true, Ordering::Relaxed);
        }
        self.check_region(answer)
    }

    fn check_region(&self, answer: HttpResponse) -> Result<HttpResponse, HttpError> {
        let header = |name| answer.headers().get(name)?.to_str().ok();
        let used = &self.session.region;
        if matches!(answer.status().as_u16(), 301 | 400)
            && let Some(region) = header("x-amz-bucket-region")
            && region != used
            && !region.is_empty()
        {
            let what = format!("the bucket is in region {region}, not in {used}");
            return Err(no_retry(BucketError::new(FailureReason::WrongRegion, what)));
        }
        Ok(answer)
    }

    /// The request with `Content-MD5`, signed again so that the signature covers the header.
    async fn with_checksum(&self, request: HttpRequest) -> Result<HttpRequest, HttpError> {
        let (mut head, body) = request.into_parts();
        // An upload part is contiguous in memory, so this copies nothing.
        let body = HttpResponseBody::new(body).bytes().await?;
        let content = body.clone();
        let digest = tokio::task::spawn_blocking(move || STANDARD.encode(Md5::digest(content)));
        let digest = HeaderValue::try_from(digest.await.map_err(failed)?).map_err(failed)?;
        head.headers.insert("content-md5", digest);
        head.headers.remove(http::header::AUTHORIZATION);
        let sign_payload = head.headers[PAYLOAD_HASH] != "UNSIGNED-PAYLOAD";
        let mut request = HttpRequest::from_parts(head, body.into());
        let store = self.session.store.get().and_then(Weak::upgrade);
        let store = store.ok_or_else(|| failed("the bucket was closed"))?;
        let credential = store.credentials().get_credential().await.map_err(failed)?;
        AwsAuthorizer::new(&credential, "s3", &self.session.region)
            .with_sign_payload(sign_payload)
            .try_authorize(&mut request, None)
            .map_err(failed)?;
        Ok(request)
    }
}

fn failed(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Unknown, error.into())
}
