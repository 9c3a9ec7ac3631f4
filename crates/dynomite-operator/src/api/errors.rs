//! Turns API errors into a reason and a message for the status. Both stay the same
//! across retries.

use dynomite_planner::trial::quota_remedy;

pub(crate) const NAMESPACE_TERMINATING: &str = "NamespaceTerminating";

/// An error as status and metrics show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedError {
    /// One word, `CamelCase`.
    pub reason: String,
    /// The message, without details that change between retries.
    pub message: String,
}

pub fn describe(error: &kube::Error) -> DescribedError {
    let (reason, message) = match error {
        kube::Error::Api(status) if status.code == 403 && is_quota(&status.message) => {
            let remedy = quota_remedy(&status.message);
            ("QuotaExceeded", format!("{}. {remedy}", status.message))
        }
        kube::Error::Api(status) if is_leaving(&status.message) => (
            NAMESPACE_TERMINATING,
            "the namespace is being deleted".to_owned(),
        ),
        kube::Error::Api(status) if status.code == 403 => forbidden(&status.message),
        kube::Error::Api(status) => {
            let reason = match status.reason.as_str() {
                "" => format!("Http{}", status.code),
                reason => reason.to_owned(),
            };
            let message = shortened(&status.message);
            return DescribedError { reason, message };
        }
        kube::Error::SerdeError(_) => (
            "Unreadable",
            "the API server's answer cannot be read".to_owned(),
        ),
        _ => ("Unreachable", "the API server cannot be reached".to_owned()),
    };
    let reason = reason.to_owned();
    DescribedError { reason, message }
}

/// The reason and the message for a 403 response, with the fix where it is known.
fn forbidden(message: &str) -> (&'static str, String) {
    let short = shortened(message);
    if message.contains("must support resize") {
        let remedy = "set allowVolumeExpansion on the StorageClass, if its provisioner can";
        ("VolumeCannotGrow", format!("{message}: {remedy}"))
    } else if message.contains("enough allocatable resources") {
        ("NodeTooSmall", short)
    } else if is_limit(message) {
        let remedy = "ask for what the namespace's LimitRange allows, or change it";
        ("LimitRangeExceeded", format!("{short}: {remedy}"))
    } else if is_role(message) {
        let remedy = "check the operator's Role and RoleBinding";
        ("Forbidden", format!("{short}: {remedy}"))
    } else {
        // Add no advice, because admission policies, Pod Security and webhooks explain their own
        // refusals.
        ("Forbidden", short)
    }
}

/// Whether somebody else wrote first, or the object was deleted and created again.
pub fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409)
}

/// Whether a retry can never succeed: the call is unknown, forbidden or invalid. Quota
/// errors are not final, because a quota may be raised.
pub fn is_final(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else {
        return false;
    };
    matches!(status.code, 400 | 403 | 404 | 405 | 422) && !is_quota(&status.message)
}

pub fn is_not_found(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

fn is_quota(message: &str) -> bool {
    message.contains("exceeded quota") || message.contains("failed quota")
}

/// Whether a `LimitRange` refuses: `maximum memory usage per Container is 1Gi, but limit is 2Gi`.
fn is_limit(message: &str) -> bool {
    let bounds = ["minimum ", "maximum "];
    let usage =
        bounds.iter().any(|bound| message.contains(bound)) && message.contains(" usage per ");
    usage || message.contains(" max limit to request ratio per ")
}

/// Whether an RBAC permission is missing: `User "operator" cannot patch resource "services"`.
fn is_role(message: &str) -> bool {
    message.contains("User \"") && message.contains(" cannot ")
}

fn is_leaving(message: &str) -> bool {
    message.contains("because it is being terminated")
}

/// Shortens a message to its beginning. Some messages quote a whole object, and their beginning
/// says what is wrong.
fn shortened(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    line.chars().take(500).collect()
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    fn api(code: u16, reason: &str, message: &str) -> kube::Error {
        kube::Error::Api(Status::failure(message, reason).with_code(code).boxed())
    }

    #[test]
    fn each_error_has_a_word_and_a_remedy_where_there_is_one() {
        let table = [
            (api(403, "Forbidden", "exceeded quota: q"), "QuotaExceeded"),
            (
                api(
                    403,
                    "Forbidden",
                    "pods \"a\" is forbidden: failed quota: q: must specify cpu",
                ),
                "QuotaExceeded",
            ),
            (
                api(
                    403,
                    "Forbidden",
                    "services \"ring\" is forbidden: User \"system:serviceaccount:a:b\" cannot patch \
                     resource \"services\" in API group \"\" in the namespace \"db\"",
                ),
                "Forbidden",
            ),
            (
                api(
                    403,
                    "Forbidden",
                    "pods \"a\" is forbidden: maximum memory usage per Container is 1Gi, but limit is 2Gi",
                ),
                "LimitRangeExceeded",
            ),
            (
                api(
                    403,
                    "Forbidden",
                    "node didn't have enough allocatable resources: memory",
                ),
                "NodeTooSmall",
            ),
            (
                api(403, "Forbidden", "the storageclass must support resize"),
                "VolumeCannotGrow",
            ),
            (
                api(403, "Forbidden", "not in b because it is being terminated"),
                "NamespaceTerminating",
            ),
            (api(422, "Invalid", "bad field"), "Invalid"),
            (api(429, "TooManyRequests", "slow down"), "TooManyRequests"),
            (api(500, "", "boom"), "Http500"),
            (kube::Error::LinesCodecMaxLineLengthExceeded, "Unreachable"),
        ];
        for (error, reason) in table {
            assert_eq!(describe(&error).reason, reason);
        }
        let policy = api(
            403,
            "Forbidden",
            "pods \"a\" is forbidden: violates PodSecurity",
        );
        assert!(!describe(&policy).message.contains("Role"));
        assert!(is_conflict(&api(409, "Conflict", "")));
        assert!(!is_conflict(&api(404, "NotFound", "")));
        assert!(is_not_found(&api(404, "NotFound", "")));
        assert!(is_final(&api(422, "Invalid", "")) && is_final(&api(404, "NotFound", "")));
        assert!(!is_final(&api(403, "Forbidden", "exceeded quota: q")));
        assert!(!is_final(&api(500, "", "boom")));
    }
}
