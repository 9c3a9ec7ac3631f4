//! Defines the *goal* of a ring's access settings: the passwords, users and certificates that the
//! ring should require. The operator stores the goal in the access record, a Secret that tracks
//! their rotation.

use std::collections::BTreeMap;

use dynomite_api::contract::{Hidden, NetflixEncryption};
use dynomite_protocol::hidden::{all_revealed, revealed, revealed_if_any};
use dynomite_protocol::limits::MAX_USER_WORDS;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The passwords, users and TLS that the ring requires once every rotation is complete. The default
/// value requires nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Goal {
    #[serde(serialize_with = "revealed_if_any")]
    pub(crate) password: Option<Hidden>,
    pub(crate) users: Users,
    #[serde(serialize_with = "revealed_if_any")]
    pub(crate) metrics_token: Option<Hidden>,
    #[serde(serialize_with = "revealed_if_any")]
    pub(crate) description_token: Option<Hidden>,
    pub(crate) certificate: Option<ServerCertificate>,
    pub(crate) client_tls_required: bool,
    pub(crate) client_authorities: String,
    pub(crate) client_certificate_required: bool,
    pub(crate) peer_tls_required: bool,
    pub(crate) peer_authorities: String,
    /// The parts of `peer_authorities`, keyed by the Secret that each comes from. Empty if the goal
    /// was saved by an older release (format 1).
    pub(crate) peer_secrets: BTreeMap<String, String>,
    pub(crate) netflix: Option<NetflixEncryption>,
}

impl Goal {
    pub(crate) fn keep_logins_of(&mut self, earlier: &Self) {
        self.password.clone_from(&earlier.password);
        self.users.clone_from(&earlier.users);
    }
}

/// The certificate that clients see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServerCertificate {
    pub(crate) chain: String,
    #[serde(serialize_with = "revealed")]
    pub(crate) key: Hidden,
    /// The CAs that clients must trust for this certificate, each in PEM; empty for a public CA.
    pub(crate) authorities: Vec<String>,
    pub(crate) not_after: Timestamp,
}

/// The ACL users other than `default`, by name.
pub(crate) type Users = BTreeMap<String, UserLine>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UserLine {
    /// The user's line of an `aclfile`, with hashes instead of passwords.
    #[serde(serialize_with = "revealed")]
    pub(crate) line: Hidden,
    /// The hashes of the user's passwords.
    #[serde(serialize_with = "all_revealed")]
    pub(crate) hashes: Vec<Hidden>,
    /// The Secret entry that the line comes from, as `Secret/NAME/ENTRY`. `None` if the line was
    /// saved by an older release (format 1).
    pub(crate) file: Option<String>,
}

impl UserLine {
    pub(crate) fn is_on(&self) -> bool {
        self.line.reveal().split(' ').nth(2) == Some("on")
    }

    /// The hashes of the passwords with which the user can log in.
    pub(super) fn accepted_hashes(&self) -> &[Hidden] {
        if self.is_on() { &self.hashes } else { &[] }
    }

    /// How many more space-separated ACL rules an engine would accept in the line.
    pub(super) fn free_words(&self) -> usize {
        MAX_USER_WORDS.saturating_sub(self.line.reveal().split(' ').count())
    }
}
