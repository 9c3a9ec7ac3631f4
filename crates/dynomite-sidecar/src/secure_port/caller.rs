//! Identifies the other end of a mutual-TLS connection by its certificate's common name.

use std::fmt;
use std::sync::Arc;

use dynomite_api::contract::{CN_ADMIN, CN_NODE, CN_OPERATOR, DatacenterLink};
use dynomite_protocol::certificate::sole_common_name;
use rustls::pki_types::CertificateDer;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallerRole {
    Operator,
    /// An administrator or a script.
    Admin,
    Node,
    /// A node of a linked datacenter.
    Remote(Arc<DatacenterLink>),
    /// A certificate from the cluster's CA with another name. It has no permissions.
    Other(String),
}

impl CallerRole {
    /// The role of a verified certificate. A certificate needs exactly one common name to get a
    /// role. The CA of a linked datacenter (`link`) is trusted only for that datacenter's nodes,
    /// never for an operator or an administrator.
    pub(crate) fn of(certificate: &CertificateDer<'_>, link: Option<DatacenterLink>) -> Self {
        match (sole_common_name(certificate).as_deref(), link) {
            (Some(CN_OPERATOR), None) => Self::Operator,
            (Some(CN_ADMIN), None) => Self::Admin,
            (Some(CN_NODE), None) => Self::Node,
            (Some(CN_NODE), Some(link)) => Self::Remote(Arc::new(link)),
            (other, _) => Self::Other(other.unwrap_or_default().to_owned()),
        }
    }

    pub(super) fn link(&self) -> Option<Arc<DatacenterLink>> {
        match self {
            Self::Remote(link) => Some(link.clone()),
            _ => None,
        }
    }
}

impl fmt::Display for CallerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator => f.write_str(CN_OPERATOR),
            Self::Admin => f.write_str(CN_ADMIN),
            Self::Node => f.write_str(CN_NODE),
            Self::Remote(link) => write!(f, "{CN_NODE} of {}", link.datacenter),
            Self::Other(name) => write!(f, "{name:?}"),
        }
    }
}
