//! Turns an error of `object_store` into a reason, a suggested fix and a message without secrets.

use std::error::Error as StdError;
use std::io::ErrorKind;

use dynomite_api::contract::MAX_LISTED;

use crate::bucket::Bucket;
use crate::error::{BucketError, FailureReason};
use crate::secrets::Secrets;

/// The storage's error message is truncated to this many characters.
const MAX_WORDS: usize = 300;

/// The addresses of the cloud metadata services, which provide a machine's credentials.
const IDENTITY_SERVICES: [&str; 2] = ["//169.254.169.254", "//169.254.170.2"];

/// `object_store` prints this in place of a URL that holds a secret.
const HIDDEN_ADDRESS: &str = " REDACTED ";

/// Whether the failed request went to a credentials service, not to the storage. For S3,
/// `object_store` redacts only that service's URL, so a redacted URL identifies the service. For
/// Azure it redacts every signed URL, so that test does not work there.
fn asked_for_credentials(error: &object_store::Error, text: &str) -> bool {
    let of_s3 = matches!(error, object_store::Error::Generic { store: "S3", .. });
    (of_s3 && text.contains(HIDDEN_ADDRESS)) || text.contains("Error performing token request")
}

/// Error codes of S3, Google and Azure for an authenticated caller without the required permission.
const DENIED: [&str; 2] = ["AccessDenied", "AuthorizationPermissionMismatch"];

/// Phrases that indicate a locked object, for services that have no error code for it.
const LOCKED: [&str; 4] = [
    "protected by object lock",
    "forbidden by object lock",
    "worm protected",
    "blob is immutable",
];

/// Explains an error of the storage, with `secrets` removed from its text.
pub(crate) fn explain(error: &object_store::Error, doing: &str, secrets: &Secrets) -> BucketError {
    let text = chain(error);
    let mut explained = diagnosis(error)
        .cloned()
        .unwrap_or_else(|| of_answer(error, &text));
    let words = scrub(&explained.what, secrets);
    explained.what = if asked_for_credentials(error, &text) {
        format!("{doing}: at the identity service: {words}")
    } else {
        format!("{doing}: {words}")
    };
    explained
}

/// The `BucketError` that this crate's HTTP client attached to the error chain, if any.
pub(crate) fn diagnosis<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a BucketError> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

fn of_answer(error: &object_store::Error, text: &str) -> BucketError {
    let code = between(text, "<Code>", "</Code>");
    let mut words = match (code, between(text, "<Message>", "</Message>")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        (Some(code), None) => code.to_owned(),
        // Keep only the server's response. The text starts with the URL, which is so long that
        // truncation would otherwise cut off the response.
        _ => match text.split_once("status code: ") {
            Some((_, answer)) => format!("the answer is {}", answer.trim_end_matches([':', ' '])),
            None => text.to_owned(),
        },
    };
    let is_local = matches!(error, object_store::Error::Generic { .. });
    if is_local && io_of(error) == Some(ErrorKind::PermissionDenied) {
        return BucketError::of_file_permissions(&words);
    }
    let reason = reason_of(error, text, code);
    if reason == FailureReason::WrongRegion
        && let Some(region) = between(text, "<Region>", "</Region>")
    {
        words = format!("the bucket is in region {region}: {words}");
    }
    let mut explained = BucketError::new(reason, words);
    explained.denied = reason == FailureReason::Forbidden
        && code.map_or(status(text) == Some(403), |code| DENIED.contains(&code));
    let remedy = match (code, status(text)) {
        (Some("SlowDown" | "ServerBusy"), _) | (_, Some(429)) => {
            "the storage limits the rate of requests; if this lasts, lower backup.parallelism"
        }
        (Some("RequestTimeTooSkewed"), _) => "correct the clock of the machine or of the storage",
        (None, Some(400)) if text.contains("HTTPS") => "write the endpoint with https://",
        _ => return explained,
    };
    explained.with_remedy(remedy)
}

/// The meaning of an error code of S3, Google or Azure.
fn reason_of_code(code: &str, message: &str) -> Option<FailureReason> {
    Some(match code {
        "NoSuchBucket" | "ContainerNotFound" => FailureReason::NoSuchBucket,
        "PermanentRedirect"
        | "IllegalLocationConstraintException"
        | "IncorrectEndpoint"
        | "InvalidRegion"
        | "InvalidRegionName" => FailureReason::WrongRegion,
        "AuthorizationHeaderMalformed"
        | "AuthorizationQueryParametersError"
        | "SignatureDoesNotMatch"
            if message.contains("region") || message.contains("scope") =>
        {
            FailureReason::WrongRegion
        }
        "AccessDenied"
        | "InvalidAccessKeyId"
        | "SignatureDoesNotMatch"
        | "AuthorizationHeaderMalformed"
        | "ExpiredToken"
        | "InvalidToken"
        | "TokenRefreshRequired"
        | "AuthenticationFailed"
        | "AuthorizationFailure" => FailureReason::Forbidden,
        "ObjectLocked"
        | "ObjectLockedByBucketPolicy"
        | "RetentionPolicyNotMet"
        | "ObjectUnderActiveHold"
        | "BlobImmutableDueToPolicy"
        | "BlobImmutableDueToLegalHold" => FailureReason::ObjectLocked,
        "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated" => {
            FailureReason::ObjectArchived
        }
        "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded" | "XMinioStorageFull" => {
            FailureReason::Full
        }
        "InvalidPart" if message.contains("same length") => FailureReason::RequestRejected,
        // Treat these codes as transient despite their 4xx status, because a retry or another node
        // may succeed.
        "RequestTimeout"
        | "RequestTimeTooSkewed"
        | "IncompleteBody"
        | "BadDigest"
        | "XAmzContentSHA256Mismatch"
        | "InvalidPart"
        | "InvalidBlockList" => FailureReason::Unavailable,
        _ if code.contains("Throttl") => FailureReason::Unavailable,
        _ => return None,
    })
}

fn reason_of(error: &object_store::Error, text: &str, code: Option<&str>) -> FailureReason {
    use object_store::Error as Of;
    if asked_for_credentials(error, text) {
        return match (status(text), code) {
            // Treat this as transient, because the credentials service is only busy, or could not
            // reach the issuer of the identity token.
            (Some(408 | 429), _) | (_, Some("IDPCommunicationError" | "Throttling")) => {
                FailureReason::Unavailable
            }
            // Azure's codes for a wrong and for an expired client secret.
            _ if text.contains("AADSTS7000215") || text.contains("AADSTS7000222") => {
                FailureReason::CredentialsInvalid
            }
            (Some(400..500), _) => FailureReason::IdentityRefused,
            _ => FailureReason::Unavailable,
        };
    }
    let no_identity = IDENTITY_SERVICES.iter().any(|name| text.contains(name));
    if no_identity || text.contains("token file") {
        return FailureReason::CredentialsMissing;
    }
    let message = between(text, "<Message>", "</Message>")
        .unwrap_or(text)
        .to_lowercase();
    if LOCKED.iter().any(|phrase| message.contains(phrase)) {
        return FailureReason::ObjectLocked;
    }
    if let Some(reason) = code.and_then(|code| reason_of_code(code, &message)) {
        return reason;
    }
    if text.contains("redirect without LOCATION") {
        return FailureReason::WrongRegion;
    }
    if let Some(io) = io_of(error) {
        return match io {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => FailureReason::Full,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => FailureReason::Forbidden,
            ErrorKind::NotFound => FailureReason::NoSuchObject,
            _ => FailureReason::Unavailable,
        };
    }
    match error {
        Of::NotFound { .. } => FailureReason::NoSuchObject,
        Of::PermissionDenied { .. } | Of::Unauthenticated { .. } => FailureReason::Forbidden,
        Of::Precondition { .. } | Of::NotModified { .. } => FailureReason::Changed,
        Of::InvalidPath { .. } | Of::UnknownConfigurationKey { .. } => FailureReason::Invalid,
        _ => match status(text) {
            Some(401 | 403) => FailureReason::Forbidden,
            Some(404) => FailureReason::NoSuchObject,
            Some(416) => FailureReason::Changed,
            // Treat a 400 without a body as transient, because it may mean that an access token has
            // just expired. A response to HEAD has no body that could say so.
            Some(400) if text.trim_end().ends_with("Bad Request:") => FailureReason::Unavailable,
            Some(400 | 405 | 411 | 413 | 501) => FailureReason::RequestRejected,
            Some(507) => FailureReason::Full,
            _ => FailureReason::Unavailable,
        },
    }
}

/// An error and its causes, the deepest last.
pub(crate) fn causes<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// The messages of an error and its causes, joined without repetitions.
pub(crate) fn chain(error: &(dyn StdError + 'static)) -> String {
    let mut text = error.to_string();
    for words in causes(error).map(ToString::to_string) {
        if !text.contains(&words) {
            text.push_str(": ");
            text.push_str(&words);
        }
    }
    text
}

fn io_of(error: &object_store::Error) -> Option<ErrorKind> {
    match error {
        object_store::Error::PermissionDenied { .. } => Some(ErrorKind::PermissionDenied),
        // Look for an IO error only for a local directory. The IO error of a network connection is
        // wrapped in an HTTP client's error.
        object_store::Error::Generic { store, .. } if *store == "LocalFileSystem" => {
            causes(error).find_map(|cause| cause.downcast_ref().map(std::io::Error::kind))
        }
        _ => None,
    }
}

fn status(text: &str) -> Option<u16> {
    // Also look for `(code: `, because Azure's deletion errors give the HTTP status that way.
    let (_, rest) = text
        .split_once("status code: ")
        .or_else(|| text.split_once("(code: "))?;
    rest.get(..3)?.parse().ok()
}

fn between<'a>(text: &'a str, begin: &str, end: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(begin)?;
    rest.split_once(end).map(|(found, _)| found)
}

/// Returns the text without secrets, on one line, and truncated to [`MAX_WORDS`] characters.
fn scrub(words: &str, secrets: &Secrets) -> String {
    let words = secrets.remove_from(words);
    let words: Vec<&str> = words.split_whitespace().collect();
    let words = words.join(" ");
    match words.char_indices().nth(MAX_WORDS) {
        Some((end, _)) => format!("{}...", &words[..end]),
        None => words,
    }
}

impl Bucket {
    /// Explains a failed read. Without permission to list the whole bucket, object stores return
    /// 403 for a missing object. Listing the object's directory may still be allowed, and shows
    /// whether the object exists.
    pub(crate) async fn explain_read(
        &self,
        doing: &str,
        key: &str,
        error: &object_store::Error,
    ) -> BucketError {
        let error = self.explain(doing, key, error);
        if !error.denied {
            return error;
        }
        let key = key.trim_matches('/');
        let directory = key.rsplit_once('/').map_or("", |(directory, _)| directory);
        match self.list(directory, None, MAX_LISTED).await {
            Ok((found, _)) if found.iter().any(|object| object.key == key) => error.with_remedy(
                "the object exists: allow the credentials to read it, and to use its KMS key",
            ),
            Ok((_, false)) => {
                self.failure(FailureReason::NoSuchObject, doing, key, "it does not exist")
            }
            Err(listing) if !listing.denied => error,
            // When in doubt, never report the object as missing. The cleanup of old backups deletes
            // a backup if its manifest object is missing.
            _ => error.with_remedy(
                "the object does not exist, or reading it is denied; the storage reports which only \
                 with permission to list (s3:ListBucket, storage.objects.list), so check the name \
                 and grant that permission",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generic(text: &str) -> object_store::Error {
        object_store::Error::Generic {
            store: "S3",
            source: text.to_owned().into(),
        }
    }

    #[test]
    fn storages_are_understood() {
        let table = [
            (
                "Server returned non-2xx status code: 404 Not Found: <Error><Code>NoSuchBucket</Code>\
                 <Message>It is not there</Message></Error>",
                FailureReason::NoSuchBucket,
            ),
            (
                "status code: 400 Bad Request: <Error><Code>ExpiredToken</Code></Error>",
                FailureReason::Forbidden,
            ),
            ("status code: 403 Forbidden", FailureReason::Forbidden),
            ("status code: 503 Slow Down", FailureReason::Unavailable),
            ("connection refused", FailureReason::Unavailable),
            (
                "GET http://hosts.example/tests.rdb - status code: 404 Not Found",
                FailureReason::NoSuchObject,
            ),
            (
                "Error performing token request: status code: 400 Bad Request: AADSTS70021",
                FailureReason::IdentityRefused,
            ),
            (
                "Error performing token request: status code: 401 Unauthorized: AADSTS7000222",
                FailureReason::CredentialsInvalid,
            ),
            (
                "Error performing PUT http://169.254.169.254/latest/api/token: timed out",
                FailureReason::CredentialsMissing,
            ),
            (
                "Failed to read token file '/var/run/secrets/token': No such file or directory",
                FailureReason::CredentialsMissing,
            ),
            (
                "Error performing POST REDACTED in 1ms - Server returned non-2xx status code: 403 \
                 Forbidden: <ErrorResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\
                 <Error><Code>AccessDenied</Code></Error></ErrorResponse>",
                FailureReason::IdentityRefused,
            ),
            (
                "Error performing POST REDACTED in 1ms - HTTP error: connection refused",
                FailureReason::Unavailable,
            ),
        ];
        for (text, want) in table {
            let error = explain(&generic(text), "cannot list", &Secrets::default());
            assert_eq!(error.reason, want, "{text}");
            assert!(error.what.starts_with("cannot list: "), "{error}");
        }
    }

    #[test]
    fn a_redacted_azure_url_is_not_taken_for_a_credentials_service() {
        use object_store::Error as Of;
        let text = |status: &str| {
            let text = format!(
                "Error performing GET REDACTED in 1ms - Server returned non-2xx status code: {status}"
            );
            (String::new(), text.into())
        };
        let (path, source) = text("404 Not Found: ");
        let missing = Of::NotFound { path, source };
        let (path, source) = text("403 Forbidden: <Code>AuthenticationFailed</Code>");
        let expired = Of::PermissionDenied { path, source };
        let (_, source) = text("409 Conflict: <Code>ContainerBeingDeleted</Code>");
        let other = Of::Generic {
            store: "MicrosoftAzure",
            source,
        };
        for (error, want) in [
            (missing, FailureReason::NoSuchObject),
            (expired, FailureReason::Forbidden),
            (other, FailureReason::Unavailable),
        ] {
            let explained = explain(&error, "cannot read", &Secrets::default());
            assert_eq!(explained.reason, want, "{explained}");
            assert!(!explained.what.contains("identity service"), "{explained}");
        }
    }

    #[test]
    fn a_directory_of_another_user_names_the_user_and_the_field() {
        let error = object_store::Error::Generic {
            store: "LocalFileSystem",
            source: Box::new(std::io::Error::from(ErrorKind::PermissionDenied)),
        };
        let explained = of_answer(&error, &chain(&error));
        let user = std::os::unix::fs::MetadataExt::uid(&std::fs::metadata("/proc/self").unwrap());
        let said = explained.to_string();
        assert_eq!(explained.reason, FailureReason::Forbidden);
        assert!(
            said.contains(&format!("user id is {user}:")) && said.contains("spec.pod.runAsUser"),
            "{said}"
        );
    }

    #[test]
    fn secrets_and_endless_answers_are_not_passed_on() {
        let text = format!("the key canary-17\nis wrong {}", "x".repeat(9000));
        let entries = [("AWS_ACCESS_KEY_ID".to_owned(), "canary-17".to_owned())];
        let provider = dynomite_api::contract::Provider::Google {
            bucket: "b".to_owned(),
            endpoint: None,
        };
        let secrets = Secrets::new(&entries.into(), &provider);
        let error = explain(&generic(&text), "cannot list", &secrets);
        let text = format!("{error} {error:?}");
        assert!(!text.contains("canary"), "{text}");
        assert!(text.len() < 2000 && text.contains("***"), "{text}");
        let text =
            "400 for /?WebIdentityToken=eyJhbGciOiJSUzI1NiJ9.eyJzdWIi.c2ln-_x&Version=1 (eyJ0)";
        let error = explain(&generic(text), "cannot list", &Secrets::default());
        let want = "cannot list: Generic S3 error: 400 for /?WebIdentityToken=***&Version=1 (***)";
        assert_eq!(error.what, want);
    }
}
