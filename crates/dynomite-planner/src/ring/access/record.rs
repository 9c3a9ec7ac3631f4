//! The access record: the progress of a ring's rotation of passwords and certificates. The *goal*
//! is what the spec asks for. Values are *published* when they go into the Secret for applications.
//! An *overlap* is the grace period in which the nodes still accept the old value.
//!
//! A change that concerns applications takes three steps, so that none of their requests fails:
//!
//! ```text
//!            all nodes accept both             the overlap has passed
//! new goal ────────────────────────▶ published ──────────────────────▶ only the goal is accepted
//! ```
//!
//! The operator stores the record in a Secret. So a rotation survives a restart of the operator.
//! Also, if a Secret that the spec refers to becomes invalid, new pods still get the last good
//! values.
//!
//! Format 2 adds the file of each user, the Secret of each peer CA, and `unconfirmed`. In a record
//! of format 1 these are unknown, and the next reconcile that can read the files fills them in.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{ClientTls, Hidden, NodeAccess};
use dynomite_api::crd::{ClientTlsMode, PeerTlsMode};
use dynomite_protocol::acl::{DEFAULT_USER, password_hash, shown_user};
use dynomite_protocol::hidden::{revealed, revealed_if_any};
use dynomite_protocol::limits::MAX_USERS;
use dynomite_snapshot::future_times::is_ahead;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::goal::{Goal, ServerCertificate, UserLine};
use crate::helpers::digest;

/// The version of the record's format.
const FORMAT: u32 = 2;
/// How many old passwords or TLS settings may be in their grace period (overlap) at once. If there
/// are more, the oldest grace period ends early.
const MAX_OVERLAPS: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AccessRecord {
    format: u32,
    /// Salts the ID of the nodes' access settings, so that the ID cannot be used to guess a
    /// password.
    #[serde(serialize_with = "revealed")]
    salt: Hidden,
    pub(crate) goal: Goal,
    pub(crate) overlap_seconds: u32,
    /// The content of the Secret for applications.
    pub(crate) published: Binding,
    /// The earlier values that applications may still use.
    overlaps: Vec<Overlap>,
    /// The certificate that the nodes present to clients.
    pub(crate) serving: Option<ServerCertificate>,
    pub(crate) peer_tls_required: bool,
    /// The users whose permissions have changed since all nodes last confirmed their access
    /// settings; `None` if no setting has changed since then. This is the only way to know whether
    /// an unreachable node has outdated settings.
    pub(crate) unconfirmed: Option<BTreeSet<String>>,
}

/// What an application needs in order to connect, besides the ring's address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Binding {
    #[serde(serialize_with = "revealed_if_any")]
    pub(crate) password: Option<Hidden>,
    /// The CAs to trust, each PEM; `None` without TLS.
    pub(crate) authorities: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Overlap {
    of: Earlier,
    /// When the grace period for the old value began; `None` until the new value is in the Secret
    /// for applications.
    since: Option<Timestamp>,
}

/// An old setting that applications may still use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Earlier {
    NoPassword,
    Password {
        user: String,
        #[serde(serialize_with = "revealed")]
        hash: Hidden,
    },
    NoTls,
    Tls,
    /// An old list of trusted CAs that does not include the CA of the new certificate.
    Authorities,
}

/// What the nodes and the Secret for applications have already adopted. It decides whether a
/// rotation of passwords or certificates may take its next step.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct AccessProgress {
    /// Every node that may be serving enforces the current access settings.
    pub(crate) nodes_follow: bool,
    /// Every other pod that may be running also enforces those settings, even a pod that is
    /// unreachable and not ready.
    pub(crate) is_confirmed: bool,
    /// No serving node has a peer connection without TLS.
    pub(crate) links_have_tls: bool,
    /// The Secret for applications really contains the values in `AccessRecord::published`.
    pub(crate) is_published: bool,
}

impl AccessRecord {
    /// The access record of a ring that requires neither passwords nor TLS.
    pub(crate) fn open(salt: Hidden, overlap_seconds: u32) -> Self {
        Self {
            format: FORMAT,
            salt,
            goal: Goal::default(),
            overlap_seconds,
            published: Binding::default(),
            overlaps: Vec::new(),
            serving: None,
            peer_tls_required: false,
            unconfirmed: None,
        }
    }

    /// The access record of a ring that enforces `goal` from the start, without a grace period for
    /// older settings.
    pub(crate) fn at_goal(self, goal: Goal) -> Self {
        let mut record = Self {
            serving: goal.certificate.clone(),
            peer_tls_required: goal.peer_tls_required,
            goal,
            ..self
        };
        record.published = record.wanted_binding();
        record
    }

    /// Parses an access record. The error never quotes the text, which holds secrets.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let value: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
        match value["format"].as_u64() {
            Some(format) if format > FORMAT.into() => {
                Err(format!("it has format {format}, of a later operator"))
            }
            _ => {
                let record = serde_json::from_value(value).map_err(|_| "it is damaged")?;
                Ok(Self {
                    format: FORMAT,
                    ..record
                })
            }
        }
    }

    pub(crate) fn text(&self) -> Hidden {
        // Ignoring the error is safe, because strings, numbers and maps with string keys always
        // serialise.
        serde_json::to_string(self).unwrap_or_default().into()
    }

    /// Whether the ring requires neither passwords nor TLS, and no change of that is under way.
    pub(crate) fn is_open(&self) -> bool {
        *self == Self::open(self.salt.clone(), self.overlap_seconds)
    }

    /// Whether the Secret for applications must still get the password and the CAs that the spec
    /// asks for.
    pub(crate) fn is_unpublished(&self) -> bool {
        self.published != self.wanted_binding()
    }

    pub(crate) fn overlap_ends(&self) -> impl Iterator<Item = Timestamp> + '_ {
        self.overlaps
            .iter()
            .filter_map(|overlap| self.end_of(overlap))
    }

    /// The users other than `default` that have an old password which is still accepted.
    pub(crate) fn users_in_overlap(&self) -> impl Iterator<Item = &String> {
        let names = self.goal.users.keys();
        names.filter(|name| self.earlier_hashes(name).next().is_some())
    }

    fn end_of(&self, overlap: &Overlap) -> Option<Timestamp> {
        let length = SignedDuration::from_secs(self.overlap_seconds.into());
        overlap.since?.checked_add(length).ok()
    }

    fn overlaps_with(&self, earlier: &Earlier) -> bool {
        self.overlaps.iter().any(|overlap| overlap.of == *earlier)
    }

    fn begin_overlap(&mut self, of: Earlier, since: Option<Timestamp>) {
        self.overlaps.retain(|overlap| overlap.of != of);
        self.overlaps.push(Overlap { of, since });
        let surplus = self.overlaps.len().saturating_sub(MAX_OVERLAPS);
        self.overlaps.drain(..surplus);
    }

    /// The values that belong in the Secret for applications. They include the CAs of both the
    /// current certificate and the next one, because applications must trust both.
    fn wanted_binding(&self) -> Binding {
        let authorities = self.goal.certificate.as_ref().map(|coming| {
            let shown = self.serving.iter().flat_map(|shown| &shown.authorities);
            let further = shown.filter(|pem| !coming.authorities.contains(pem));
            coming.authorities.iter().chain(further).cloned().collect()
        });
        Binding {
            password: self.goal.password.clone(),
            authorities,
        }
    }

    /// Returns this record after the next step of the rotation towards `goal`, the settings that
    /// the spec asks for.
    pub(crate) fn advanced(
        &self,
        goal: Goal,
        overlap_seconds: u32,
        progress: AccessProgress,
        now: Timestamp,
    ) -> Self {
        let mut next = Self {
            overlap_seconds,
            ..self.clone()
        };
        for overlap in next.overlaps.iter_mut().filter(|_| progress.is_published) {
            overlap.since.take_if(|since| is_ahead(*since, now));
            overlap.since.get_or_insert(now);
        }
        let running = |it: &&Overlap| next.end_of(it).is_none_or(|end| now < end);
        next.overlaps = next.overlaps.iter().filter(running).cloned().collect();
        next.take_goal(goal, now);
        next.choose_certificate(now);
        // Rely on the nodes' confirmations only if their settings are unchanged in `next`, because
        // the nodes have confirmed the previous settings.
        let nodes_follow = progress.nodes_follow && next.for_nodes() == self.for_nodes();
        if nodes_follow && next.is_unpublished() {
            next.publish();
        }
        next.peer_tls_required = is_required(&next, nodes_follow, progress.links_have_tls);
        let access = next.for_nodes();
        next.unconfirmed
            .take_if(|_| progress.is_confirmed || access.id.is_empty());
        if access != self.for_nodes() && !access.id.is_empty() {
            let changed = self.users_changed_by(&next);
            let names = next.unconfirmed.get_or_insert_default();
            let room = MAX_USERS.saturating_sub(names.len());
            names.extend(changed.iter().take(room).map(|name| shown_user(name)));
        }
        next
    }

    /// The users that can log in under this record, and have different permissions or passwords in
    /// `next`.
    pub(crate) fn users_changed_by(&self, next: &Self) -> Vec<String> {
        let later: BTreeMap<&str, String> = next.lines().collect();
        let changed = self.lines().filter(|(name, line)| {
            self.goal.users.get(*name).is_none_or(UserLine::is_on) && later.get(name) != Some(line)
        });
        changed.map(|(name, _)| name.to_owned()).collect()
    }

    /// Adopts the new settings that the spec asks for. If a user other than `default` gets a new
    /// password, the old password stays valid for the grace period (overlap). A user that is
    /// removed, is disabled or has no password loses its old passwords at once and permanently.
    fn take_goal(&mut self, mut goal: Goal, now: Timestamp) {
        // If client certificates replace all passwords, keep the passwords until TLS is required,
        // because certificates are enforced only from then on.
        let has_no_logins = goal.password.is_none() && goal.users.is_empty();
        if goal.client_certificate_required && has_no_logins && !self.requires_client_tls() {
            goal.keep_logins_of(&self.goal);
        }
        let earlier = std::mem::replace(&mut self.goal, goal);
        for (user, was) in earlier.users {
            for hash in was.accepted_hashes() {
                let is = self.goal.users.get(&user);
                if is.is_some_and(|is| !is.hashes.contains(hash)) {
                    let (user, hash) = (user.clone(), hash.clone());
                    self.begin_overlap(Earlier::Password { user, hash }, Some(now));
                }
            }
        }
        let users = &self.goal.users;
        self.overlaps.retain(|overlap| match &overlap.of {
            Earlier::Password { user, .. } if user != DEFAULT_USER => users
                .get(user)
                .is_some_and(|is| !is.accepted_hashes().is_empty()),
            _ => true,
        });
    }

    /// Switches the nodes to the new certificate once every application that uses TLS can be
    /// expected to trust it.
    fn choose_certificate(&mut self, now: Timestamp) {
        let is_used = self.published.authorities.is_some() || self.overlaps_with(&Earlier::Tls);
        let may_change = match (&self.serving, &self.goal.certificate) {
            (Some(shown), Some(coming)) if is_used && now < shown.not_after => {
                self.published.trusts(coming) && !self.overlaps_with(&Earlier::Authorities)
            }
            (Some(_), None) => !is_used,
            _ => true,
        };
        if may_change {
            self.serving.clone_from(&self.goal.certificate);
        }
    }

    fn publish(&mut self) {
        let wanted = self.wanted_binding();
        let was = std::mem::replace(&mut self.published, wanted);
        if was.password != self.published.password {
            let earlier = was
                .password
                .as_ref()
                .map_or(Earlier::NoPassword, |password| Earlier::Password {
                    user: DEFAULT_USER.to_owned(),
                    hash: hash(password),
                });
            self.begin_overlap(earlier, None);
        }
        let earlier = match (&was.authorities, &self.goal.certificate) {
            (None, Some(_)) => Some(Earlier::NoTls),
            (Some(_), None) => Some(Earlier::Tls),
            _ => None,
        };
        let coming = self.goal.certificate.as_ref();
        let is_new = coming.is_some_and(|it| Some(it) != self.serving.as_ref() && !was.trusts(it));
        for earlier in earlier
            .into_iter()
            .chain(is_new.then_some(Earlier::Authorities))
        {
            self.begin_overlap(earlier, None);
        }
    }

    /// The earlier hashes of a user's password that are still accepted.
    fn earlier_hashes<'a>(&'a self, of: &'a str) -> impl Iterator<Item = Hidden> + 'a {
        self.overlaps.iter().filter_map(move |it| match &it.of {
            Earlier::Password { user, hash } if user == of => Some(hash.clone()),
            _ => None,
        })
    }

    /// Each user's name and its line of an `aclfile`.
    fn lines(&self) -> impl Iterator<Item = (&str, String)> {
        let rules = |hashes: &mut dyn Iterator<Item = Hidden>| {
            let mut rules: Vec<String> = hashes.map(|it| format!(" #{}", it.reveal())).collect();
            rules.sort_unstable();
            rules.dedup();
            rules.concat()
        };
        let current = [&self.goal.password, &self.published.password];
        let current = current.into_iter().flatten().map(hash);
        let of_default = rules(&mut current.chain(self.earlier_hashes(DEFAULT_USER)));
        let default = (!of_default.is_empty()).then(|| {
            let line = format!("user {DEFAULT_USER} on{of_default} ~* &* +@all\n");
            (DEFAULT_USER, line)
        });
        let further = self.goal.users.iter().map(move |(name, user)| {
            let earlier = rules(&mut self.earlier_hashes(name).take(user.free_words()));
            (name.as_str(), format!("{}{earlier}\n", user.line.reveal()))
        });
        default.into_iter().chain(further)
    }

    pub(crate) fn requires_password(&self) -> bool {
        self.goal.password.is_some()
            && self.published.password.is_some()
            && !self.overlaps_with(&Earlier::NoPassword)
    }

    pub(crate) fn requires_client_tls(&self) -> bool {
        self.goal.client_tls_required
            && self.published.authorities.is_some()
            && !self.overlaps_with(&Earlier::NoTls)
    }

    pub(crate) fn client_tls(&self) -> ClientTlsMode {
        match &self.serving {
            None => ClientTlsMode::Disabled,
            Some(_) if self.requires_client_tls() => ClientTlsMode::Required,
            Some(_) => ClientTlsMode::Optional,
        }
    }

    pub(crate) fn peer_tls(&self) -> PeerTlsMode {
        if self.peer_tls_required {
            PeerTlsMode::Required
        } else {
            PeerTlsMode::Optional
        }
    }

    pub(crate) fn requires_client_certificate(&self) -> bool {
        self.goal.client_certificate_required && self.requires_client_tls()
    }

    /// The access settings for the nodes. The nodes accept the values that the spec asks for, the
    /// values in the Secret for applications, and old values that are still in their grace period.
    pub(crate) fn for_nodes(&self) -> NodeAccess {
        let goal = &self.goal;
        let users: String = self.lines().map(|(_, line)| line).collect();
        let required = self.requires_client_tls();
        let mut access = NodeAccess {
            id: String::new(),
            allow_anonymous: !users.is_empty() && !self.requires_password(),
            users: users.into(),
            clients: self.serving.as_ref().map(|shown| ClientTls {
                certificate: shown.chain.clone(),
                key: shown.key.clone(),
                required,
                trusted: goal.client_authorities.clone(),
                certificate_required: self.requires_client_certificate(),
            }),
            peer_tls_required: self.peer_tls_required,
            peer_authorities: goal.peer_authorities.clone(),
            netflix: goal.netflix.clone(),
            metrics_token: goal.metrics_token.clone(),
            description_token: goal.description_token.clone(),
        };
        if access != NodeAccess::default() {
            access.id = digest(&(self.salt.reveal(), &access));
        }
        access
    }
}

impl Binding {
    fn trusts(&self, certificate: &ServerCertificate) -> bool {
        let needed = &certificate.authorities;
        let trusted = self.authorities.as_ref();
        trusted.is_some_and(|trusted| needed.iter().all(|pem| trusted.contains(pem)))
    }
}

fn hash(password: &Hidden) -> Hidden {
    password_hash(password.reveal().as_bytes()).into()
}

/// Whether the nodes should refuse peers without TLS. They start to do so only once all nodes have
/// the current settings, and all peer connections use TLS.
pub(super) fn is_required(record: &AccessRecord, nodes_follow: bool, links_have_tls: bool) -> bool {
    let may_require = record.peer_tls_required || (nodes_follow && links_have_tls);
    record.goal.peer_tls_required && may_require
}
