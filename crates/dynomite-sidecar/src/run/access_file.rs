//! Writes the engine's `access.json`. The file has the users and keys from the operator, and the
//! certificate that the node presents to its peers.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{CN_NODE, NodeAccess, NodeDesired};
use dynomite_lifecycle::gets_peer_certificate;
use dynomite_protocol::access::{AccessFile, ClientTls, PeerTls};
use tokio::time::Instant;

use super::disk::DiskError;
use crate::certificates::PemFiles;
use crate::site::Site;

/// How long the engine keeps presenting its previous certificate after the CA has changed. Each
/// peer gets the new CA from its own kubelet, which can take up to two minutes.
const CA_PROPAGATION_DELAY: Duration = Duration::from_mins(3);

/// Keeps the engine's files of users and keys in sync with the operator's configuration and the
/// node's certificates.
#[derive(Debug, Default)]
pub(super) struct AccessFiles {
    /// The certificate that the engine presents. The time is set while a certificate from a newer
    /// CA waits to replace it, and says when the newer certificate appeared.
    shown: Option<(Arc<PemFiles>, Option<Instant>)>,
    written: Option<AccessFile>,
    /// The configuration and the certificates from which the files were last written.
    sources: Option<(Arc<NodeDesired>, Option<Arc<PemFiles>>)>,
}

impl AccessFiles {
    /// Rewrites the files when the configuration or the certificates have changed, or when the
    /// peers have had time to learn a new CA. After a failure, the next call tries again.
    pub(super) fn refresh(
        &mut self,
        site: &Site,
        desired: &Arc<NodeDesired>,
        identity: Option<Arc<PemFiles>>,
        now: Instant,
    ) -> Result<(), DiskError> {
        let is_known = self.sources.as_ref().is_some_and(|(document, known)| {
            Arc::ptr_eq(document, desired)
                && known.as_ref().map(Arc::as_ptr) == identity.as_ref().map(Arc::as_ptr)
        });
        let waits_since = self.shown.as_ref().and_then(|(_, since)| *since);
        if is_known
            && waits_since.is_none_or(|since| now.duration_since(since) < CA_PROPAGATION_DELAY)
        {
            return Ok(());
        }
        self.sources = None;
        let given = identity.clone();
        let given = given.filter(|_| gets_peer_certificate(&site.pod_uid, desired));
        self.write(site, desired.access.as_ref(), given, now)?;
        self.sources = Some((Arc::clone(desired), identity));
        Ok(())
    }

    fn write(
        &mut self,
        site: &Site,
        access: Option<&NodeAccess>,
        identity: Option<Arc<PemFiles>>,
        now: Instant,
    ) -> Result<(), DiskError> {
        let open = NodeAccess::default();
        let access = access.unwrap_or(&open);
        let peers = identity.as_ref().map(|newest| {
            let shown = self.choose(newest, now);
            PeerTls {
                certificate: shown.certificate.clone(),
                key: shown.key.clone(),
                trusted: format!("{}\n{}", newest.authorities, access.peer_authorities),
                common_name: CN_NODE.to_owned(),
                required: access.peer_tls_required,
            }
        });
        if access.peer_tls_required && peers.is_none() {
            return Err(DiskError::NoCertificate(site.tls_dir.clone()));
        }
        let clients = access.clients.clone().map(|clients| {
            with_own_certificate(clients, identity.as_deref())
                .ok_or_else(|| DiskError::NoCertificate(site.tls_dir.clone()))
        });
        let file = AccessFile {
            id: access.id.clone(),
            users: access.users.clone(),
            allow_anonymous: access.allow_anonymous,
            clients: clients.transpose()?,
            peers,
            local_socket: (!access.id.is_empty())
                .then(|| site.engine_socket().display().to_string()),
        };
        if self.written.as_ref() != Some(&file) {
            if let Some(netflix) = &access.netflix {
                write_private(&site.netflix_key(), netflix.key.reveal().as_bytes())?;
            }
            if let Some(identity) = identity {
                write_private(&site.authorities(), identity.authorities.as_bytes())?;
            }
            // Ignore the serialisation error, because strings and booleans always serialise.
            write_private(
                &site.access_file(),
                &serde_json::to_vec(&file).unwrap_or_default(),
            )?;
            self.written = Some(file);
        }
        Ok(())
    }

    /// Chooses the certificate that the engine presents. A certificate from a new CA is used only
    /// after the peers have had time to learn that CA.
    fn choose(&mut self, newest: &Arc<PemFiles>, now: Instant) -> Arc<PemFiles> {
        let (shown, since) = self.shown.get_or_insert_with(|| (Arc::clone(newest), None));
        // Delay the switch only during a CA rotation. The newest CA comes first in the bundle, so
        // in a rotation the previous CA is at a later position. If the previous CA is not in the
        // bundle at all, switch at once, because peers would reject the previous certificate.
        let earlier = shown
            .authorities
            .split("-----END")
            .next()
            .unwrap_or_default();
        let follows_earlier = newest.authorities.find(earlier).is_some_and(|at| at > 0);
        if !follows_earlier || now.duration_since(*since.get_or_insert(now)) >= CA_PROPAGATION_DELAY
        {
            (*shown, *since) = (Arc::clone(newest), None);
        }
        Arc::clone(shown)
    }
}

/// Fills in the node's own certificate if the settings have no certificate for clients, and the
/// ring's CA if they require client certificates but name no CA. A ring without an operator then
/// renews everything by replacing the files of its TLS directory.
fn with_own_certificate(mut clients: ClientTls, own: Option<&PemFiles>) -> Option<ClientTls> {
    if clients.certificate.is_empty() {
        let own = own?;
        clients.certificate.clone_from(&own.certificate);
        clients.key.clone_from(&own.key);
        if clients.certificate_required && clients.trusted.is_empty() {
            clients.trusted.clone_from(&own.authorities);
        }
    }
    Some(clients)
}

/// Replaces a file atomically. Only the pod's user and group may read it.
fn write_private(path: &Path, bytes: &[u8]) -> Result<(), DiskError> {
    let write = || -> io::Result<()> {
        let fresh = path.with_extension("new");
        let mut options = fs::OpenOptions::new();
        let options = options.write(true).create(true).truncate(true).mode(0o640);
        options.open(&fresh)?.write_all(bytes)?;
        fs::rename(&fresh, path)
    };
    write().map_err(|source| DiskError::Write {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{NetflixEncryption, NetflixScope};
    use dynomite_protocol::config::Config;

    use super::*;
    use crate::{engine_conf, fixture};

    fn identity(certificate: &str, authorities: &str) -> Arc<PemFiles> {
        Arc::new(PemFiles {
            certificate: certificate.to_owned(),
            key: "key".into(),
            authorities: authorities.to_owned(),
        })
    }

    fn site(directory: &Path) -> Site {
        fs::create_dir(directory.join("conf")).expect("a directory");
        Site {
            run_dir: directory.to_owned(),
            ..fixture::site()
        }
    }

    #[test]
    fn a_new_ca_is_trusted_at_once_and_shown_when_the_peers_know_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let (site, begin) = (site(directory.path()), Instant::now());
        let mut files = AccessFiles::default();
        let (desired, second) = (Arc::new(fixture::desired()), identity("second", "new old"));
        for (after, given, shown) in [
            (Duration::ZERO, identity("first", "old"), "first"),
            (Duration::ZERO, identity("renewed", "old"), "renewed"),
            (Duration::ZERO, Arc::clone(&second), "renewed"),
            (CA_PROPAGATION_DELAY / 2, Arc::clone(&second), "renewed"),
            (CA_PROPAGATION_DELAY, Arc::clone(&second), "second"),
            (CA_PROPAGATION_DELAY, identity("third", "alone"), "third"),
        ] {
            let trusted = given.authorities.clone();
            files
                .refresh(&site, &desired, Some(given), begin + after)
                .expect("written");
            let file = fs::read(site.access_file()).expect("the file");
            let file: AccessFile = serde_json::from_slice(&file).expect("its form");
            let peers = file.peers.expect("an open ring has TLS between peers too");
            assert_eq!(
                (peers.certificate.as_str(), peers.trusted.trim()),
                (shown, trusted.as_str())
            );
        }
    }

    #[test]
    fn the_file_is_built_only_after_a_change_or_a_failure() {
        let directory = tempfile::tempdir().expect("a directory");
        let (site, now) = (site(directory.path()), Instant::now());
        let (desired, given) = (Arc::new(fixture::desired()), identity("first", "old"));
        let mut files = AccessFiles::default();
        let mut builds = |desired: &Arc<NodeDesired>, given: &Arc<PemFiles>| {
            let outcome = files.refresh(&site, desired, Some(Arc::clone(given)), now);
            outcome.map(|()| files.written.take().is_some()).ok()
        };
        fs::remove_dir(directory.path().join("conf")).expect("it is empty");
        assert_eq!(builds(&desired, &given), None);
        fs::create_dir(directory.path().join("conf")).expect("a directory");
        assert_eq!(builds(&desired, &given), Some(true));
        assert_eq!(builds(&desired, &given), Some(false));
        let renewed = identity("renewed", "old");
        assert_eq!(builds(&desired, &renewed), Some(true));
        assert_eq!(builds(&Arc::new(fixture::desired()), &renewed), Some(true));
    }

    #[test]
    fn the_engine_finds_netflixs_key_where_its_configuration_says() {
        let directory = tempfile::tempdir().expect("a directory");
        let (site, mut desired) = (site(directory.path()), fixture::desired());
        let netflix = NetflixEncryption {
            scope: NetflixScope::Rack,
            key: "the shared key".into(),
        };
        let access = desired.access.insert(NodeAccess {
            netflix: Some(netflix),
            ..NodeAccess::default()
        });
        AccessFiles::default()
            .write(&site, Some(access), None, Instant::now())
            .expect("written");
        let text = engine_conf::engine_conf(&desired, &site).expect("rendered");
        assert!(text.contains("secure_server_option: rack\n"), "{text}");
        let config: Config = text.parse().expect("our engine reads it");
        assert_eq!(
            fs::read(config.pem_key_file).expect("the key"),
            b"the shared key"
        );
    }

    #[test]
    fn a_node_without_a_certificate_does_not_fall_back_to_clear_links() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = site(directory.path());
        let access = NodeAccess {
            peer_tls_required: true,
            ..NodeAccess::default()
        };
        let written = AccessFiles::default().write(&site, Some(&access), None, Instant::now());
        assert!(matches!(written, Err(DiskError::NoCertificate(_))));
        assert!(!site.access_file().exists());
    }
}
