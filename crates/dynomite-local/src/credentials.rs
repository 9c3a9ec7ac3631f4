//! Writes and renews the password and the certificates in a ring's directory.
//!
//! ```text
//! authority/   the CA and its key, which only a renewal needs
//! client/      for applications: ca.crt, and the password or a client certificate
//! NODE/tls/    ca.crt, and the one certificate that all nodes show to peers and to clients
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use dynomite_api::contract::{CN_NODE, Hidden, NodeAccess, StoreKind};
use dynomite_protocol::acl::{DEFAULT_USER, password_hash};
use dynomite_tls::authority::{
    Authority, KEY_CA, KEY_CA_PRIVATE, KEY_CERTIFICATE, KEY_PRIVATE, Pair, certificates, dns_names,
    new_ca, pem_blocks, span,
};
use jiff::{SignedDuration, Timestamp};
use rustls::pki_types::{CertificateDer, ServerName};

use crate::NodeDir;
use crate::access::Access;
use crate::private_files::{create_dir, replace};

pub(crate) const AUTHORITY: &str = "authority";
pub(crate) const CLIENT: &str = "client";
const PASSWORD: &str = "password";
/// The length of a generated password in hexadecimal digits, which makes 160 bits.
const PASSWORD_LENGTH: usize = 40;
/// Five years. The operator's certificates last one year, but here a person must renew them.
const VALIDITY_DAYS: i64 = 5 * 365;
/// How long before a certificate expires the warnings begin.
const WARNING_PERIOD: SignedDuration = SignedDuration::from_hours(180 * 24);

/// The credentials of the ring in `dir`, which has the directories of all `nodes`.
pub(crate) struct Credentials<'a> {
    dir: &'a Path,
    nodes: Vec<NodeDir>,
    /// The host names and addresses in the nodes' certificate.
    names: BTreeSet<String>,
}

/// Checks a host name or an address from the command line, and returns its canonical form.
pub(crate) fn host(text: &str) -> Result<String> {
    let invalid = || format!("{text:?} is not a valid host");
    if let Ok(address) = text.parse::<std::net::IpAddr>() {
        let address = address.to_canonical();
        ensure!(
            !address.is_unspecified() && !address.is_multicast(),
            "{}: give the address at which other machines reach the node",
            invalid()
        );
        return Ok(address.to_string());
    }
    ensure!(
        ServerName::try_from(text).is_ok(),
        "{}: give a name or an IP address, without a port or brackets",
        invalid()
    );
    Ok(text.to_ascii_lowercase())
}

impl<'a> Credentials<'a> {
    /// New certificates will have the nodes' hosts, the names of the present certificate, and
    /// `further_names`.
    pub(crate) fn of(dir: &'a Path, further_names: &[String]) -> Result<Self> {
        let nodes = NodeDir::all_in(dir)?;
        let is_whole = |it: &NodeDir| {
            it.desired().peers.len() < nodes.len() && !dir.join(crate::node_dir::DESIRED).exists()
        };
        ensure!(
            nodes.first().is_some_and(is_whole),
            "{} does not have the directories of all nodes: give --dir the directory that \
             `dynomite-local write` has created, or copy each node's desired.yaml and tls there",
            dir.display()
        );
        let present = first_certificate(&nodes[0].tls().join(KEY_CERTIFICATE));
        let mut names: BTreeSet<_> = present.iter().flat_map(dns_names).collect();
        let hosts = nodes.iter().map(|it| &it.desired().node.host);
        // A certificate never has the final dot of an absolute name.
        let all = hosts.chain(further_names);
        names.extend(all.map(|it| it.trim_end_matches('.').to_owned()));
        Ok(Self { dir, nodes, names })
    }

    pub(crate) fn kind(&self) -> StoreKind {
        self.nodes[0].desired().store.kind
    }

    /// Issues certificates, and then makes the nodes enforce `access`. Keeps the ring's CA and its
    /// password if they exist, so that a second run changes nothing for clients.
    pub(crate) fn close(mut self, access: Access) -> Result<()> {
        let settings = access.settings(|| self.password())?;
        for node in &self.nodes {
            let users = node.desired().access.as_ref().map(|it| &it.users);
            ensure!(
                users.is_none_or(|it| it.reveal().is_empty() || *it == settings.users),
                "{} has users already, which this command would replace: edit `access` in each \
                 desired.yaml instead",
                node.name()
            );
        }
        let has_ca = self.dir.join(AUTHORITY).join(KEY_CA_PRIVATE).exists();
        if !has_ca {
            self.create_ca()?;
        }
        self.issue(Some(&settings), true)?;
        for node in &mut self.nodes {
            node.change(|desired| desired.access = Some(settings.clone()))?;
        }
        Ok(())
    }

    /// Replaces the certificates. With `is_ca_new`, a new CA signs them, and the nodes trust the
    /// earlier CA too until the next renewal.
    pub(crate) fn renew(&self, is_ca_new: bool) -> Result<()> {
        if is_ca_new {
            self.create_ca()?;
        }
        self.issue(self.nodes[0].desired().access.as_ref(), is_ca_new)
    }

    fn create_ca(&self) -> Result<()> {
        // A new ring has no earlier CA.
        let earlier = fs::read(self.nodes[0].tls().join(KEY_CA)).unwrap_or_default();
        let name = &self.nodes[0].desired().cluster.name;
        let ca = new_ca(name, &earlier, Timestamp::now())?;
        let files = [(KEY_CA, &*ca.certificate), (KEY_CA_PRIVATE, &*ca.key)];
        write_all(&self.dir.join(AUTHORITY), &files)
    }

    fn issue(&self, access: Option<&NodeAccess>, trusts_earlier: bool) -> Result<()> {
        let (home, now) = (self.dir.join(AUTHORITY), Timestamp::now());
        let unusable = || {
            format!(
                "cannot use the CA in {}: restore that directory, or run `dynomite-local renew \
                 --new-ca` and give all clients the new CA",
                home.display()
            )
        };
        let read = |name| fs::read(home.join(name)).with_context(unusable);
        let (trusted, key) = (read(KEY_CA)?, read(KEY_CA_PRIVATE)?);
        let authority = Authority::from_pem(&trusted, &key).with_context(unusable)?;
        ensure!(
            due(&home.join(KEY_CA), now).is_none(),
            "the ring's CA expires soon or has expired: run `dynomite-local renew --new-ca`, and \
             give all clients the new CA"
        );
        let mut trusted = pem_blocks(&trusted);
        if !trusts_earlier {
            trusted.truncate(1);
            replace(&home.join(KEY_CA), &trusted.concat())?;
        }
        let trusted = trusted.concat();
        let write = |dir: &Path, own: &Pair| {
            let files = [
                (KEY_CA, &*trusted),
                (KEY_PRIVATE, &*own.key),
                (KEY_CERTIFICATE, &*own.certificate),
            ];
            write_all(dir, &files)
        };
        let client = self.dir.join(CLIENT);
        match access.and_then(|it| it.clients.as_ref()) {
            // The common name of a client certificate is the client's user.
            Some(tls) if tls.certificate_required => write(
                &client,
                &authority.issue(DEFAULT_USER, &[], now, VALIDITY_DAYS)?,
            )?,
            Some(_) => write_all(&client, &[(KEY_CA, &trusted)])?,
            None => {}
        }
        let names: Vec<_> = self.names.iter().cloned().collect();
        let own = authority.issue(CN_NODE, &names, now, VALIDITY_DAYS)?;
        self.nodes.iter().try_for_each(|it| write(&it.tls(), &own))
    }

    /// Reads the ring's password, or generates it.
    fn password(&self) -> Result<Hidden> {
        let client = self.dir.join(CLIENT);
        let file = client.join(PASSWORD);
        match fs::read_to_string(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            read => {
                let text = read.with_context(|| format!("cannot read {}", file.display()))?;
                let password = text.trim_end_matches(['\r', '\n']);
                ensure!(
                    !password.is_empty(),
                    "{} is empty: remove it, so that a password is generated",
                    file.display()
                );
                return Ok(password.into());
            }
        }
        let mut random = [0; 32];
        let filled = dynomite_tls::provider().secure_random.fill(&mut random);
        filled.map_err(|_| anyhow!("the kernel gives no random numbers for a password"))?;
        let password = &password_hash(&random)[..PASSWORD_LENGTH];
        write_all(&client, &[(PASSWORD, password)])?;
        Ok(password.into())
    }
}

/// A warning if the node's certificate or its CA has expired, or expires soon.
pub(crate) fn expiry_warning(node: &NodeDir, now: Timestamp) -> Option<String> {
    let files = [KEY_CERTIFICATE, KEY_CA].map(|it| node.tls().join(it));
    let end = files.iter().filter_map(|it| due(it, now)).min()?;
    Some(format!(
        "{}: its certificate is valid until {}, and TLS connections fail after that: run \
         `dynomite-local renew`, as \"Renew the certificates\" in the manual says",
        node.name(),
        end.strftime("%F")
    ))
}

/// When the first certificate of a file expires, if that is within the warning period.
fn due(file: &Path, now: Timestamp) -> Option<Timestamp> {
    let (_, end) = span(&first_certificate(file)?)?;
    (end.duration_since(now) < WARNING_PERIOD).then_some(end)
}

fn first_certificate(file: &Path) -> Option<CertificateDer<'static>> {
    certificates(&fs::read(file).ok()?).into_iter().next()
}

fn write_all(dir: &Path, files: &[(&str, &str)]) -> Result<()> {
    create_dir(dir)?;
    let mut files = files.iter();
    files.try_for_each(|(name, text)| replace(&dir.join(name), text))
}
