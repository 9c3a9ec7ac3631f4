//! Defines the paths of the mutual-TLS port, which certificate may call each path, and which calls
//! are logged.

use std::net::SocketAddr;

use dynomite_api::contract::{
    CallRequest, PATH_BUCKET, PATH_CALLS, PATH_CHANNEL, PATH_COMPARE, PATH_CREDENTIALS, PATH_CUT,
    PATH_DESIRED, PATH_RECEIVED, PATH_REPLICATION, PATH_REPORT, PATH_RING, PREFIX_ADMIN,
};
use dynomite_lifecycle::ProcessCall;
use hyper::Method;

use super::caller::CallerRole;
use super::calls::{self, ParameterError};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SecureRoute {
    Desired,
    Report,
    Replication,
    Channel,
    Cut,
    Compare,
    Ring,
    Received,
    ProcessCall(ProcessCall),
    /// A request for a backup or a restore, which the sidecar passes on to the operator.
    BackupCall(Result<CallRequest, ParameterError>),
    Answer,
    Credentials,
    Bucket,
}

/// The admin calls that stop and start processes, in lower case. The names are those of Netflix's
/// sidecar, Dynomite-manager.
const WORDS: [(&str, ProcessCall); 4] = [
    ("start", ProcessCall::StartEngine),
    ("stop", ProcessCall::StopEngine),
    ("startstorageprocess", ProcessCall::StartStore),
    ("stopstorageprocess", ProcessCall::StopStore),
];

impl SecureRoute {
    pub(super) fn of(path: &str, query: &str) -> Option<Self> {
        match path {
            PATH_DESIRED => Some(Self::Desired),
            PATH_REPORT => Some(Self::Report),
            PATH_REPLICATION => Some(Self::Replication),
            PATH_CHANNEL => Some(Self::Channel),
            PATH_CUT => Some(Self::Cut),
            PATH_COMPARE => Some(Self::Compare),
            PATH_RING => Some(Self::Ring),
            PATH_RECEIVED => Some(Self::Received),
            PATH_CREDENTIALS => Some(Self::Credentials),
            PATH_BUCKET => Some(Self::Bucket),
            PATH_CALLS => Some(Self::Answer),
            _ => Self::manager_route(path, query),
        }
    }

    /// Finds the route for an admin call. Ignores the case of the path, as Netflix's sidecar
    /// (Dynomite-manager) did. That sidecar also accepted GET for every call.
    fn manager_route(path: &str, query: &str) -> Option<Self> {
        let path = path.to_ascii_lowercase();
        let name = path.strip_prefix(&PREFIX_ADMIN.to_ascii_lowercase())?;
        let found = WORDS.iter().find(|(word, _)| *word == name);
        found
            .map(|&(_, word)| Self::ProcessCall(word))
            .or_else(|| calls::request(name, query).map(Self::BackupCall))
    }

    pub(super) fn methods(&self) -> &'static [Method] {
        match self {
            Self::Desired | Self::Credentials | Self::Answer => &[Method::PUT],
            Self::Bucket | Self::Compare => &[Method::POST],
            Self::Report
            | Self::Replication
            | Self::Channel
            | Self::Cut
            | Self::Ring
            | Self::Received => &[Method::GET],
            Self::ProcessCall(_) | Self::BackupCall(_) => &[Method::POST, Method::GET],
        }
    }

    pub(super) fn open_to(&self, identity: &CallerRole) -> bool {
        if let CallerRole::Remote(_) = identity {
            return matches!(
                self,
                Self::Channel | Self::Replication | Self::Cut | Self::Report
            );
        }
        match self {
            Self::Channel => false,
            Self::Desired | Self::Credentials | Self::Bucket | Self::Answer => {
                *identity == CallerRole::Operator
            }
            Self::Report | Self::Ring | Self::Received => {
                matches!(identity, CallerRole::Operator | CallerRole::Node)
            }
            Self::Replication | Self::Cut | Self::Compare => *identity == CallerRole::Node,
            Self::ProcessCall(_) | Self::BackupCall(_) => {
                matches!(identity, CallerRole::Operator | CallerRole::Admin)
            }
        }
    }
}

pub(super) fn log_call(
    identity: &CallerRole,
    from: SocketAddr,
    method: &Method,
    path: &str,
    status: u16,
) {
    if (method == Method::GET || path == PATH_COMPARE) && status == 200 {
        // Log at debug level, because these requests are frequent. The operator polls every few
        // seconds, and a comparison of replicas sends requests even more often.
        tracing::debug!(%identity, %from, %method, path, status, "answered a request");
    } else {
        tracing::info!(%identity, %from, %method, path, status, "answered a request");
    }
}
