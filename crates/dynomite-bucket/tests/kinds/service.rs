//! Tests that the client copes with the quirks of real storage services. Middleware in front of the
//! test's S3 server imitates each quirk.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_rig::s3::{ACCESS_KEY, S3};
use md5::{Digest as _, Md5};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The HTTP status, error code and message with which the fake service rejects a request.
pub(crate) type Refusal = (u16, &'static str, &'static str);

pub(crate) const DENIED: Refusal = (403, "AccessDenied", "Access Denied");

/// A quirk of a real storage service, which the test's S3 server imitates.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Habit {
    Plain,
    /// Requires a signed `Content-MD5` on every write, and rejects a write without it before
    /// reading the body.
    WantsChecksums,
    /// Refuses to write or delete keys that contain `held`.
    Locks(Refusal),
    /// Keeps deleted objects as versions.
    Versions,
    /// Requires all parts except the last to have the same size.
    EqualParts,
    /// Answers 403 for a missing object.
    HidesMissing {
        lists: bool,
    },
    /// Is in `eu-central-1`, and answers requests for other regions with this status.
    InEurope(u16),
    /// Refuses every request.
    Refuses(Refusal),
}

/// The sizes of the parts of an upload, by their numbers.
type Parts = Arc<Mutex<BTreeMap<u32, String>>>;

pub(crate) async fn start(habit: Habit) -> S3 {
    let parts = Parts::default();
    let layer = from_fn(move |request, next| serve(habit, Arc::clone(&parts), request, next));
    S3::start_with(|router| router.layer(layer)).await
}

fn refuse((status, code, message): Refusal) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (StatusCode::from_u16(status).expect("a status"), body).into_response()
}

fn header(request: &Request, name: &str) -> String {
    let value = request
        .headers()
        .get(name)
        .and_then(|value| value.to_str().ok());
    value.unwrap_or_default().to_owned()
}

async fn serve(habit: Habit, parts: Parts, mut request: Request, next: Next) -> Response {
    let signature = header(&request, "authorization");
    // Set the S3 access key on every request, so that the test server also accepts the Google and
    // Azure clients. They read and write small objects with the same requests as S3 clients.
    let key = ACCESS_KEY.parse().expect("a header");
    request.headers_mut().insert("authorization", key);
    let (method, uri) = (request.method().clone(), request.uri().to_string());
    match habit {
        Habit::Refuses(refusal) => refuse(refusal),
        _ if uri.contains("comp=batch") => delete_at_azure(habit, request).await,
        Habit::WantsChecksums if method == Method::PUT => {
            if !signature.contains("content-md5") {
                return refuse((400, "InvalidRequest", "Content-MD5 is required"));
            }
            let (head, body) = request.into_parts();
            let body = to_bytes(body, usize::MAX).await.expect("a body");
            if head.headers["content-md5"] != STANDARD.encode(Md5::digest(&body)) {
                return refuse((400, "BadDigest", "Content-MD5 is wrong"));
            }
            next.run(Request::from_parts(head, body.into())).await
        }
        Habit::Locks(refusal) if !method.is_safe() && uri.contains("held") => refuse(refusal),
        Habit::Versions if method == Method::DELETE => {
            ([("x-amz-delete-marker", "true")], next.run(request).await).into_response()
        }
        Habit::Versions if method == Method::HEAD => [
            ("x-goog-generation", "7"),
            ("x-ms-version-id", "7"),
            ("etag", "\"7\""),
            ("content-length", "0"),
            ("last-modified", "Fri, 20 Nov 2026 00:00:00 GMT"),
        ]
        .into_response(),
        Habit::EqualParts if completes_unequal(&parts, &request) => {
            refuse((400, "InvalidPart", "parts must have the same length"))
        }
        Habit::HidesMissing { lists: false } if uri.contains("list-type") => refuse(DENIED),
        Habit::HidesMissing { .. } => match next.run(request).await {
            answer if answer.status() == StatusCode::NOT_FOUND => refuse(DENIED),
            answer => answer,
        },
        Habit::InEurope(status) if !signature.contains("/eu-central-1/") => {
            let status = StatusCode::from_u16(status).expect("a status");
            (status, [("x-amz-bucket-region", "eu-central-1")]).into_response()
        }
        // Add a generation header, because Google reports an object generation even if the bucket
        // keeps no old versions.
        _ => ([("x-goog-generation", "7")], next.run(request).await).into_response(),
    }
}

/// Records the size of a part. Returns whether the request completes an upload with unequal parts.
fn completes_unequal(parts: &Parts, request: &Request) -> bool {
    let mut parts = parts.lock().expect("no test panics with it");
    let mut query = request.uri().query().unwrap_or_default().split('&');
    if let Some(number) = query.find_map(|pair| pair.strip_prefix("partNumber=")?.parse().ok()) {
        parts.insert(number, header(request, "content-length"));
    }
    request.method() == Method::POST && parts.values().rev().skip(1).any(|size| *size != parts[&1])
}

/// Imitates Azure's batch deletion, which reports the result of each deletion inside the response
/// body.
async fn delete_at_azure(habit: Habit, request: Request) -> Response {
    let asked = to_bytes(request.into_body(), usize::MAX)
        .await
        .expect("a body");
    let held = String::from_utf8_lossy(&asked).contains("/ring/held");
    let (status, _, message) = match habit {
        Habit::Locks(refusal) if held => refusal,
        _ => (202, "", "Accepted"),
    };
    let body = format!(
        "--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\n\
         HTTP/1.1 {status} {message}\r\nx-ms-request-id: 1\r\n\r\n\r\n--b--\r\n"
    );
    ([("content-type", "multipart/mixed; boundary=b")], body).into_response()
}
