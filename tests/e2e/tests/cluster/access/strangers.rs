//! Tests authentication by calling every port and every HTTP route of every container without valid
//! credentials.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::contract::{CN_NODE, CN_OPERATOR, PATH_REPORT, PREFIX_ADMIN};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::dial::Dial;
use dynomite_e2e::{Operator, harm};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};
use serde_json::Value;

use super::scene::{DATA, Scene};

/// The source files that define HTTP routes. The test tries every quoted path and word in them as a
/// route, so it covers new routes automatically.
const SOURCES: [&str; 11] = [
    "crates/dynomite-api/src/contract/paths.rs",
    "crates/dynomite-sidecar/src/plain_port/mod.rs",
    "crates/dynomite-sidecar/src/plain_port/manager_api.rs",
    "crates/dynomite-sidecar/src/secure_port/routes.rs",
    "crates/dynomite-sidecar/src/secure_port/handlers/mod.rs",
    "crates/dynomite-sidecar/src/secure_port/handlers/peer_requests.rs",
    "crates/dynomite-sidecar/src/secure_port/calls.rs",
    "crates/dynomite-sidecar/src/secure_port/copies.rs",
    "crates/dynomite-operator/src/runtime/http.rs",
    "crates/dynomite-server/src/admin/routes.rs",
    "docs/reference/security.md",
];

/// Commands of every kind: reads, writes and administrative commands.
const COMMANDS: [&str; 14] = [
    "GET plaintext-5d1c-walk",
    "SET plaintext-5d1c-walk changed",
    "KEYS *",
    "SCAN 0",
    "RANDOMKEY",
    "DBSIZE",
    "EVAL return(1) 0",
    "PSUBSCRIBE *",
    "CLIENT TRACKING ON BCAST",
    "MULTI",
    "INFO",
    "CONFIG GET *",
    "ACL GETUSER default",
    "HELLO 3",
];

fn read(path: &str) -> Result<String> {
    let path = PathBuf::from(variable("DYNOMITE_E2E_ROOT")?).join(path);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

fn routes() -> Result<BTreeSet<String>> {
    let mut routes = BTreeSet::new();
    for source in SOURCES {
        for word in read(source)?.split(['"', '`', '\n']) {
            let is_plain = word
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"/_".contains(&it));
            if is_plain && word.starts_with('/') {
                routes.insert(word.to_owned());
            } else if is_plain && !word.is_empty() && source.contains("sidecar") {
                routes.insert(format!("{PREFIX_ADMIN}{word}"));
            }
        }
    }
    ensure!(
        routes.len() > 50,
        "only these routes were found: {routes:?}"
    );
    Ok(routes)
}

/// Reads the HTTP routes in one row of the manual's table "What stays open", which lists the routes
/// that need no credentials.
fn documented(row: &str) -> Result<BTreeSet<String>> {
    let page = read("docs/reference/security.md")?;
    let (_, table) = page
        .split_once("## What stays open")
        .context("the section")?;
    let line = table
        .lines()
        .find(|line| line.starts_with(&format!("| {row}")))
        .context("the row")?;
    let paths = line
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|word| word.starts_with('/'));
    Ok(paths.map(str::to_owned).collect())
}

/// The ports at which a pod can be reached from outside.
fn open_ports(pod: &Value) -> Result<Vec<u16>> {
    let processes = harm::all_processes(pod["metadata"]["uid"].as_str().context("a UID")?)?;
    let pid = processes.first().context("a process")?;
    let mut ports = BTreeSet::new();
    for (table, listening) in [("tcp", "0A"), ("tcp6", "0A"), ("udp", "07"), ("udp6", "07")] {
        for line in fs::read_to_string(format!("/proc/{pid}/net/{table}"))
            .unwrap_or_default()
            .lines()
        {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if let (Some((address, port)), true) =
                (fields[1].split_once(':'), fields[3] == listening)
                && address != "0100007F"
            {
                ports.insert(u16::from_str_radix(port, 16)?);
            }
        }
    }
    Ok(ports.into_iter().collect())
}

fn http(method: &str, path: &str, token: Option<&str>) -> String {
    let token = token.map_or_default(|token| format!("Authorization: Bearer {token}\r\n"));
    format!(
        "{method} {path} HTTP/1.1\r\nHost: node\r\n{token}Content-Length: 0\r\nConnection: close\r\n\r\n"
    )
}

/// Encodes a command as a request in the protocol that engines speak to each other.
fn frame(words: &[&str]) -> String {
    let words = words
        .iter()
        .map(|word| format!("${}\r\n{word}\r\n", word.len()))
        .collect::<Vec<_>>();
    let request = format!("*{}\r\n{}", words.len(), words.concat());
    format!("   $2014$ 1 3 0 1 1 *1 d *{}\r\n{request}", request.len())
}

impl Scene<'_> {
    fn identity(&self, secret: &str) -> Result<(String, String)> {
        let secret = self.secret(secret)?;
        Ok((secret["tls.crt"].clone(), secret["tls.key"].clone()))
    }

    /// A certificate signed by the CA in the Secret `ca`, valid from 2020 until the start of the
    /// year `until`.
    pub fn signed(&self, ca: &str, common_name: &str, until: i32) -> Result<(String, String)> {
        let ca = self.secret(ca)?;
        let issuer = Issuer::from_ca_cert_pem(&ca["ca.crt"], KeyPair::from_pem(&ca["ca.key"])?)?;
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::default());
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        (params.not_before, params.not_after) =
            (date_time_ymd(2020, 1, 1), date_time_ymd(until, 1, 1));
        Ok((params.signed_by(&key, &issuer)?.pem(), key.serialize_pem()))
    }

    /// The connection settings for a port of the ring's first node.
    pub fn dial(
        &self,
        port: u16,
        has_tls: bool,
        identity: Option<(String, String)>,
    ) -> Result<Dial> {
        let host = format!("ring-a-0.ring-nodes.{}.svc", self.namespace.name);
        let authorities = self.secret("ring-ca")?["ca.crt"].clone();
        Ok(Dial {
            address: format!("{}:{port}", self.ring.address("ring-a-0")?),
            tls: has_tls.then_some((host, authorities)),
            identity,
        })
    }

    /// The connection settings for every way to call `port` without valid credentials, such as with
    /// another ring's certificate or an expired one.
    fn strangers(&self, port: u16) -> Result<Vec<Dial>> {
        let with_tls = self.dial(port, true, None)?;
        let identities = [
            self.identity("other-node-tls")?,
            self.identity("other-ca")?,
            self.signed("ring-ca", CN_NODE, 2021)?,
            self.signed("ring-ca", CN_OPERATOR, 2021)?,
            self.identity("ring-server-tls")?,
        ];
        let shown = identities.map(|identity| Dial {
            identity: Some(identity),
            ..with_tls.clone()
        });
        Ok([vec![self.dial(port, false, None)?, with_tls], shown.into()].concat())
    }

    /// The routes that return success to at least one of these callers, with any HTTP method.
    fn answering(&self, callers: &[Dial], token: Option<&str>) -> Result<BTreeSet<String>> {
        let (mut paths, mut messages) = (Vec::new(), Vec::new());
        for path in routes()? {
            for (caller, method) in callers
                .iter()
                .flat_map(|it| ["GET", "POST", "PUT"].map(|method| (it, method)))
            {
                messages.push((caller.clone(), http(method, &path, token)));
                paths.push(path.clone());
            }
        }
        let mut answering = BTreeSet::new();
        for (path, answer) in paths.into_iter().zip(self.ask(&messages)?) {
            ensure!(!answer.contains(DATA), "{path} shows data: {answer}");
            ensure!(
                !answer.contains("timed out") && !answer.contains("refused (os"),
                "{path} was not reached: {answer}"
            );
            if answer.starts_with("HTTP/1.1 2") || answer.starts_with("HTTP/1.1 1") {
                answering.insert(path);
            }
        }
        Ok(answering)
    }

    /// Checks that the port without TLS serves exactly the routes that the manual's table "What
    /// stays open" lists in `rows`.
    pub fn walk_plain_port(&self, token: Option<&str>, rows: &[&str]) -> Result<()> {
        let rows: Vec<_> = rows
            .iter()
            .map(|row| documented(row))
            .collect::<Result<_>>()?;
        let listed: BTreeSet<String> = rows.into_iter().flatten().collect();
        let mut open = self.answering(&[self.dial(8080, false, None)?], token)?;
        // Normalise the paths before comparing them. The routes that imitate Netflix's sidecar,
        // Dynomite-manager, are case-insensitive and also work without `/REST`.
        open = open
            .iter()
            .map(|path| path.to_lowercase().replace("/rest", ""))
            .collect();
        let listed = listed
            .iter()
            .map(|path| path.to_lowercase().replace("/rest", ""))
            .collect();
        ensure!(
            open == listed,
            "open: {open:?}\nin docs/reference/security.md: {listed:?}"
        );
        Ok(())
    }

    pub fn walk(&self, operator: &Operator) -> Result<()> {
        for pod in self.ring.pods()? {
            let ports = open_ports(&pod)?;
            ensure!(
                ports == [8080, 8101, 8102, 8443],
                "{}: {ports:?}",
                pod["metadata"]["name"]
            );
        }
        for pod in operator.pods()? {
            ensure!(open_ports(&pod)? == [8080], "the operator has another port");
            let address = format!(
                "{}:8080",
                pod["status"]["podIP"].as_str().context("an address")?
            );
            let open = self.answering(
                &[Dial {
                    address,
                    ..Dial::default()
                }],
                None,
            )?;
            ensure!(
                open == documented("the operator")?,
                "the operator opens {open:?}"
            );
        }
        let (key, value) = (format!("{DATA}-walk"), format!("{DATA}-walked"));
        let application = self.secret("ring-app")?;
        self.ask_redis(&application, &format!("SET {key} {value}"))?;

        let foreign = format!("AUTH {}\r\n", self.secret("other-app")?["password"]);
        let commands = format!(
            "{}\r\n{foreign}{}\r\nQUIT\r\n",
            COMMANDS.join("\r\n"),
            COMMANDS[0]
        );
        let clients: Vec<_> = self
            .strangers(8102)?
            .into_iter()
            .map(|it| (it, commands.clone()))
            .collect();
        for (place, answer) in self.ask(&clients)?.iter().enumerate() {
            let errors = answer
                .lines()
                .filter(|line| line.starts_with("-NOAUTH") || line.starts_with("-WRONGPASS"));
            let is_refused = match place {
                0 => {
                    answer.starts_with('-') && answer.contains("TLS") && answer.lines().count() == 1
                }
                _ => errors.count() == COMMANDS.len() + 2,
            };
            ensure!(is_refused, "stranger {place} at port 8102: {answer}");
        }

        let node = Some(self.identity("ring-node-tls")?);
        let mut peers = vec![(self.dial(8101, true, node.clone())?, frame(&["GET", &key]))];
        for stranger in self.strangers(8101)? {
            peers.push((
                stranger,
                frame(&["GET", &key]) + &frame(&["SET", &key, "changed"]),
            ));
        }
        for (place, answer) in self.ask(&peers)?.iter().enumerate() {
            let is_served = answer.contains(&value) || answer.contains("+OK");
            ensure!(
                is_served == (place == 0),
                "caller {place} at port 8101: {answer}"
            );
        }

        let open = self.answering(&self.strangers(8443)?, None)?;
        ensure!(open.is_empty(), "port 8443 opens {open:?}");
        let report = self
            .ask(&[(self.dial(8443, true, node)?, http("GET", PATH_REPORT, None))])?
            .concat();
        ensure!(
            report.starts_with("HTTP/1.1 200"),
            "a node is not served: {report}"
        );

        self.walk_plain_port(None, &["probes", "metrics", "the description"])?;
        let still = self.ask_redis(&application, &format!("GET {key}"))?;
        ensure!(still.contains(&value), "a stranger has written: {still}");
        Ok(())
    }
}
