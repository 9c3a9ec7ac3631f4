//! Tests authentication and permissions at the sidecar's mutual-TLS port, over real TLS on
//! loopback.

mod gateway;
mod replication;

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    CN_ADMIN, CN_NODE, CN_OPERATOR, CallAnswer, CallOutcome, CallRequest, CutPoint, Donor,
    NodeReport, Peer, Source,
};
use dynomite_lifecycle::{CopyRefusal, CutObservation, DesiredRefusal, ProcessCall};
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{mpsc, watch};
use tokio_rustls::TlsConnector;

use super::*;
use crate::comparison::Comparer;
use crate::driver_channels::{Input, RefusedDesired, ReplicationAsk, SidecarView};
use crate::fixture::{self, DOMAIN, NODE};
use crate::http;
use crate::peer_client::*;
use crate::tunnel::{Traffic, Tunnel};

const TEST_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "dynomite test");
        let pem = params.self_signed(&key).unwrap().pem();
        Self {
            issuer: Issuer::new(params, key),
            pem,
        }
    }

    /// Issues a certificate with these common names. Returns the PEM of the certificate and of its
    /// key.
    fn sign(&self, names: &[&str], expired: bool) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let hosts = vec![format!("*.{DOMAIN}")];
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        for &name in names {
            params.distinguished_name.push(DnType::CommonName, name);
        }
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        if expired {
            params.not_before = date_time_ymd(2020, 1, 1);
            params.not_after = date_time_ymd(2020, 1, 2);
        }
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    /// Writes the certificate files, as a mounted Secret has them.
    pub(crate) fn files(&self, dir: &Path, name: &str) {
        let (certificate, key) = self.sign(&[name], false);
        fs::write(dir.join("tls.crt"), certificate).unwrap();
        fs::write(dir.join("tls.key"), key).unwrap();
        fs::write(dir.join("ca.crt"), &self.pem).unwrap();
    }

    fn client(&self, certificate: Option<&(String, String)>) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(self.pem.as_bytes()).unwrap())
            .unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(dynomite_tls::provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        match certificate {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => builder
                .with_client_auth_cert(
                    vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()],
                    PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap(),
                )
                .unwrap(),
        }
    }
}

/// A node under test, with a real mutual-TLS port and a fake main loop. The fake accepts every
/// request, except for a configuration of generation 0 and for a peer from the cluster "other".
pub(crate) struct Node {
    authority: Authority,
    address: SocketAddr,
    view: watch::Sender<SidecarView>,
    traffic: Arc<Traffic>,
    pub(crate) credentials: Certificates,
    store: PathBuf,
    pub(crate) pages: Arc<Pages>,
    /// The published state of the replica that copies this node.
    peer: watch::Sender<SidecarView>,
    dir: TempDir,
}

const PEER: &str = "ring-dc1-b-0";

/// Serves a node's mutual-TLS port. `admin` is the address of the engine's REST port.
fn serve(
    credentials: &Certificates,
    view: SidecarView,
    admin: SocketAddr,
) -> (SocketAddr, watch::Sender<SidecarView>, Arc<Traffic>) {
    let listener = http::listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
    serve_at(listener, credentials, view, admin, admin)
}

fn serve_at(
    listener: TcpListener,
    credentials: &Certificates,
    view: SidecarView,
    admin: SocketAddr,
    feed: SocketAddr,
) -> (SocketAddr, watch::Sender<SidecarView>, Arc<Traffic>) {
    let (view, shown) = watch::channel(view);
    let (inputs, received) = mpsc::channel(16);
    tokio::spawn(drive(received));
    let traffic = Arc::<Traffic>::default();
    let address = listener.local_addr().unwrap();
    let snapshots = Arc::new(SnapshotService::new(Arc::new(fixture::site())).unwrap());
    let client = PeerClient::new(credentials.clone());
    let comparer = Arc::new(Comparer::new(Arc::new(fixture::site()), client));
    let mut server = SecureServer::new(
        credentials.clone(),
        inputs,
        shown,
        traffic.clone(),
        Addresses {
            admin,
            feed,
            peers_port: address.port(),
            scratch: std::env::temp_dir(),
        },
        Backends {
            snapshots,
            comparer,
        },
    );
    server.confirm_interval = Duration::from_millis(20);
    tokio::spawn(server.run(listener));
    (address, view, traffic)
}

/// The fake engine's responses: the status and the body for each path.
pub(crate) type Pages = Mutex<BTreeMap<&'static str, (u16, String)>>;

/// Starts a fake REST port of an engine, and returns its responses and its address.
pub(crate) fn engine() -> (Arc<Pages>, SocketAddr) {
    let listener = http::listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
    let admin = listener.local_addr().unwrap();
    let pages = Arc::<Pages>::default();
    tokio::spawn(rest(listener, pages.clone()));
    (pages, admin)
}

async fn rest(listener: TcpListener, pages: Arc<Pages>) {
    while let Ok((stream, _)) = listener.accept().await {
        let mut stream = BufReader::new(stream);
        let mut line = String::new();
        if stream.read_line(&mut line).await.is_err() {
            continue;
        }
        let path = line.split(' ').nth(1).unwrap_or_default();
        // Like Netflix's engine, answer 200 OK for an unknown path.
        let unknown = (200, "OK\r\n".to_owned());
        let page = pages.lock().unwrap().get(path).cloned();
        let (status, body) = page.unwrap_or(unknown);
        let answer = format!(
            "HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        let _ = stream.get_mut().write_all(answer.as_bytes()).await;
    }
}

impl Node {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new();
        authority.files(dir.path(), CN_NODE);
        let credentials =
            Certificates::watch_every(dir.path().to_owned(), Duration::from_millis(20));
        let store = dir.path().join("store.sock");
        let (pages, admin) = engine();
        let mut copying = fixture::view();
        copying.report.node = PEER.to_owned();
        copying.report.copies = Some(NODE.to_owned());
        let (at, peer, _) = serve(&credentials, copying, admin);
        let mut desired = fixture::desired();
        desired.donors = vec![Donor {
            address: Some(at.ip().to_string()),
            port: at.port(),
            ..fixture::donor(PEER)
        }];
        let view = SidecarView {
            store_socket: store.clone(),
            desired: Some(Arc::new(desired)),
            ..fixture::view()
        };
        let (address, view, traffic) = serve(&credentials, view, admin);
        Self {
            authority,
            address,
            view,
            traffic,
            credentials,
            store,
            pages,
            peer,
            dir,
        }
    }

    /// Gives another node of the ring its certificate.
    pub(crate) fn certify(&self, dir: &Path) {
        fs::create_dir_all(dir).unwrap();
        self.authority.files(dir, CN_NODE);
    }

    pub(crate) fn donor(&self) -> Donor {
        Donor {
            name: NODE.to_owned(),
            host: format!("{NODE}.{DOMAIN}"),
            address: Some(self.address.ip().to_string()),
            port: self.address.port(),
            remote: None,
        }
    }

    async fn ask(
        &self,
        config: ClientConfig,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes), http::BoxError> {
        let asked = async {
            let name = ServerName::try_from(format!("{NODE}.{DOMAIN}")).unwrap();
            let stream = TcpStream::connect(self.address).await.unwrap();
            let stream = TlsConnector::from(Arc::new(config))
                .connect(name, stream)
                .await?;
            let (mut sender, connection) =
                hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection);
            let response = sender.send_request(request).await?;
            let status = response.status();
            let body = response.into_body().collect().await.unwrap().to_bytes();
            Ok((status, body))
        };
        tokio::time::timeout(TEST_TIMEOUT, asked).await.unwrap()
    }
}

async fn drive(mut inputs: mpsc::Receiver<Input>) {
    while let Some(input) = inputs.recv().await {
        match input {
            Input::Desired(desired, reply) if desired.generation == 0 => {
                let refused = RefusedDesired {
                    why: DesiredRefusal::Generation {
                        expected: 1,
                        given: 0,
                    },
                    report: fixture::report(),
                };
                let _ = reply.send(Err(refused));
            }
            Input::ProcessCall(word, by, reply) => {
                let right = word == ProcessCall::StopStore && by == CN_ADMIN;
                let outcome = if right {
                    Ok(())
                } else {
                    Err(Arc::new(std::io::Error::other(by)))
                };
                drop(reply.send(outcome));
            }
            Input::Desired(_, reply) => drop(reply.send(Ok(fixture::report()))),
            Input::RemoteReplication(_, _, reply) => drop(reply.send(Ok(()))),
            Input::Replication(ask, _, reply) => {
                let known =
                    ask.cluster_uid == "cluster" && ask.token == fixture::desired().node.token;
                let _ = reply.send(known.then_some(()).ok_or(CopyRefusal::NotServing));
            }
            _ => {}
        }
    }
}

fn request(method: &str, path: &str, body: impl Into<Bytes>) -> Request<Full<Bytes>> {
    Request::builder()
        .method(method)
        .uri(path)
        .header("host", "node")
        .body(Full::new(body.into()))
        .unwrap()
}

fn document(generation: u64) -> Vec<u8> {
    let mut desired = fixture::desired();
    desired.generation = generation;
    serde_json::to_vec(&desired).unwrap()
}

#[tokio::test]
async fn only_certificates_of_the_authority_pass_the_handshake() {
    let node = Node::new();
    let right = node.authority.sign(&[CN_OPERATOR], false);
    let foreign = Authority::new().sign(&[CN_OPERATOR], false);
    let expired = node.authority.sign(&[CN_OPERATOR], true);
    let cases = [
        ("no certificate", None, false),
        ("another authority's", Some(&foreign), false),
        ("expired", Some(&expired), false),
        ("right", Some(&right), true),
    ];
    for (what, certificate, passes) in cases {
        let config = node.authority.client(certificate);
        let answer = node.ask(config, request("GET", "/v1/report", "")).await;
        assert_eq!(answer.is_ok(), passes, "{what}: {answer:?}");
    }
}

#[tokio::test]
async fn credentials_are_taken_and_never_given_back() {
    let node = Node::new();
    let certificate = node.authority.sign(&[CN_OPERATOR], false);
    let ask = async |method, path, body: &str| {
        let config = node.authority.client(Some(&certificate));
        let answer = node.ask(config, request(method, path, body.to_owned()));
        let (status, body) = answer.await.unwrap();
        (status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    };
    let place = |id| {
        format!(
            r#"{{"place":{{"store":"main","provider":{{"local":{{"path":"/nowhere"}}}},
            "credentials":"{id}"}},"action":{{"kind":"get","key":"x"}}}}"#
        )
    };
    let (status, answer) = ask("POST", "/v1/bucket", &place("7f")).await;
    assert!(
        status == 200 && answer.contains("CredentialsMissing"),
        "{answer}"
    );
    let good = r#"{"stores":{"main":{"id":"7f","entries":{"KEY":"canary"}}},
        "encryptionKeys":{"2026":"canary"}}"#;
    let bad = r#"{"stores":{"main":{"id":"7f","entries":"canary"}}}"#;
    let (status, answer) = ask("PUT", "/v1/credentials", good).await;
    assert!(
        status == 200 && answer.contains(r#""credentials":["7f"]"#),
        "{answer}"
    );
    assert!(!answer.contains("canary"));
    let (status, answer) = ask("PUT", "/v1/credentials", bad).await;
    assert!(status == 400 && !answer.contains("canary"), "{answer}");
    let (status, answer) = ask("POST", "/v1/bucket", &place("7f")).await;
    assert!(status == 200 && answer.contains("NoSuchBucket"), "{answer}");
    let endless = "x".repeat(9 << 20);
    let (status, _) = ask("POST", "/v1/bucket", &endless).await;
    assert_eq!(status, 413);
}

#[tokio::test]
async fn the_common_name_decides_which_paths_are_open() {
    let node = Node::new();
    // Each case lists the expected status for four certificates. These are the operator's, a
    // node's, one with an unknown common name, and one with two common names.
    let cases = [
        ("PUT", "/v1/desired", [200, 403, 403, 403]),
        ("GET", "/v1/report", [200, 200, 403, 403]),
        ("GET", "/v1/replication", [403, 400, 403, 403]),
        ("GET", "/v1/cut", [403, 400, 403, 403]),
        // Expect 409, because the request's `Host` header names another node.
        ("GET", "/v1/ring", [409, 409, 403, 403]),
        // Expect 400, because the test sends a node configuration as the body, which these paths
        // reject as malformed.
        ("PUT", "/v1/credentials", [400, 403, 403, 403]),
        ("POST", "/v1/bucket", [400, 403, 403, 403]),
        ("PUT", "/v1/calls", [400, 403, 403, 403]),
        ("GET", "/v1/credentials", [405, 403, 403, 403]),
        ("GET", "/v1/desired", [405, 403, 403, 403]),
        ("PUT", "/v1/report", [405, 405, 403, 403]),
        ("DELETE", "/v1/replication", [403, 405, 403, 403]),
        ("GET", "/v1/nothing", [404, 404, 404, 404]),
        ("GET", "/V1/report", [404, 404, 404, 404]),
    ];
    let names: [&[&str]; 4] = [&[CN_OPERATOR], &[CN_NODE], &["dynomite-operator2"], &[]];
    let certificates = names.map(|names| node.authority.sign(names, false));
    for (method, path, want) in cases {
        for (certificate, (names, want)) in certificates.iter().zip(names.iter().zip(want)) {
            let config = node.authority.client(Some(certificate));
            let answer = node.ask(config, request(method, path, document(1))).await;
            let (status, body) = answer.unwrap();
            assert_eq!(status.as_u16(), want, "{method} {path} as {names:?}");
            if !status.is_success() {
                let failure: serde_json::Value = serde_json::from_slice(&body).unwrap();
                assert!(failure["error"].is_string() && failure["remedy"].is_string());
            }
        }
    }
}

#[tokio::test]
async fn the_old_calls_are_open_to_people_and_answer_in_the_old_words() {
    let node = Node::new();
    let ask = |name, method, path| {
        let certificate = node.authority.sign(&[name], false);
        let config = node.authority.client(Some(&certificate));
        node.ask(config, request(method, path, ""))
    };
    for (method, path) in [
        ("GET", "/REST/v1/admin/stopstorageprocess"),
        ("POST", "/rest/V1/Admin/stopStorageProcess"),
    ] {
        let (status, body) = ask(CN_ADMIN, method, path).await.unwrap();
        assert_eq!((status, &body[..]), (StatusCode::OK, &b"[\"ok\"]"[..]));
        let (status, _) = ask(CN_NODE, method, path).await.unwrap();
        assert_eq!(status, StatusCode::FORBIDDEN, "no node stops another");
    }
    for path in [
        "/REST/v1/admin/start",
        "/REST/v1/admin/stop",
        "/REST/v1/admin/startstorageprocess",
    ] {
        let (status, body) = ask(CN_OPERATOR, "POST", path).await.unwrap();
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "could not be kept");
        let words = String::from_utf8_lossy(&body).into_owned();
        assert!(words.contains("dynomite-operator"), "{words}");
        let (status, _) = ask(CN_ADMIN, "PUT", path).await.unwrap();
        assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED);
    }
    for path in ["/v1/desired", "/v1/report", "/v1/replication"] {
        let (status, _) = ask(CN_ADMIN, "GET", path).await.unwrap();
        assert_eq!(status, StatusCode::FORBIDDEN, "{path}");
    }
    let (status, _) = ask(CN_ADMIN, "GET", "/REST/v1/admin/destroy")
        .await
        .unwrap();
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_person_asks_for_a_backup_and_hears_what_the_operator_makes() {
    let node = Node::new();
    let ask = |name, method, path, body: String| {
        let certificate = node.authority.sign(&[name], false);
        let config = node.authority.client(Some(&certificate));
        node.ask(config, request(method, path, body))
    };
    let call = async |path: &'static str, outcome: CallOutcome| {
        let asked = ask(CN_ADMIN, "GET", path, String::new());
        let operator = async {
            // Poll the node's report as the operator would, until the waiting administrator's call
            // appears in it.
            let call = loop {
                let report = ask(CN_OPERATOR, "GET", "/v1/report", String::new()).await;
                let report: NodeReport = serde_json::from_slice(&report.unwrap().1).unwrap();
                if let Some(call) = report.calls.into_iter().next() {
                    break call;
                }
                tokio::task::yield_now().await;
            };
            assert_eq!(call.by, CN_ADMIN);
            let id = call.id.clone();
            let answer = serde_json::to_string(&CallAnswer { id, outcome }).unwrap();
            let put = async |name| {
                let (status, _) = ask(name, "PUT", "/v1/calls", answer.clone()).await.unwrap();
                status
            };
            assert_eq!(put(CN_NODE).await, StatusCode::FORBIDDEN);
            assert_eq!(put(CN_ADMIN).await, StatusCode::FORBIDDEN);
            assert_eq!(put(CN_OPERATOR).await, StatusCode::OK);
            call.request
        };
        let (heard, request) = tokio::join!(asked, operator);
        let (status, body) = heard.unwrap();
        (request, status, String::from_utf8(body.to_vec()).unwrap())
    };
    let made = CallOutcome::Made {
        object: "DynomiteBackup".to_owned(),
        namespace: "data".to_owned(),
        name: "b".to_owned(),
    };
    let (request, status, body) = call("/REST/v1/admin/takeSnapshot?name=b", made).await;
    let name = Some("b".to_owned());
    assert_eq!(
        (request, status),
        (CallRequest::Backup { name }, StatusCode::OK)
    );
    let words: Vec<String> = serde_json::from_str(&body).unwrap();
    assert_eq!(words[..2], ["ok", "DynomiteBackup b"]);
    assert!(
        words[2].contains("-n data wait dynomitebackup/b "),
        "{body}"
    );

    let why = "there is no such backup".to_owned();
    let refused = CallOutcome::Refused { why: why.clone() };
    let (request, status, body) = call("/REST/v1/admin/restore", refused).await;
    let from = "latest".to_owned();
    assert_eq!(
        (request, status),
        (CallRequest::Restore { from }, StatusCode::CONFLICT)
    );
    assert!(body.contains(&why), "{body}");

    let path = "/REST/v1/admin/restore?date=yesterday";
    let (status, _) = ask(CN_ADMIN, "GET", path, String::new()).await.unwrap();
    assert_eq!(status, StatusCode::BAD_REQUEST);
    let (status, _) = ask(CN_NODE, "GET", path, String::new()).await.unwrap();
    assert_eq!(status, StatusCode::FORBIDDEN, "no node asks for a restore");
}

#[tokio::test]
async fn a_refused_document_is_answered_with_the_report() {
    let node = Node::new();
    let certificate = node.authority.sign(&[CN_OPERATOR], false);
    let put = |body: Vec<u8>| {
        let config = node.authority.client(Some(&certificate));
        node.ask(config, request("PUT", "/v1/desired", body))
    };
    let (status, body) = put(document(1)).await.unwrap();
    assert_eq!(status, StatusCode::OK);
    assert_eq!(
        serde_json::from_slice::<NodeReport>(&body).unwrap(),
        fixture::report()
    );
    let (status, body) = put(document(0)).await.unwrap();
    assert_eq!(status, StatusCode::CONFLICT);
    assert_eq!(
        serde_json::from_slice::<NodeReport>(&body).unwrap(),
        fixture::report()
    );
    let value: serde_json::Value = serde_json::from_slice(&body).unwrap();
    assert!(value["error"].as_str().unwrap().contains("generation"));

    assert_eq!(put(b"{".to_vec()).await.unwrap().0, StatusCode::BAD_REQUEST);
    let large = put(vec![b' '; 3 * 1024 * 1024]).await;
    // Accept a connection error too, because the server may close while the client is still
    // sending.
    assert!(large.is_err() || large.unwrap().0 == StatusCode::PAYLOAD_TOO_LARGE);
}

#[tokio::test]
async fn certificates_are_read_again_when_they_change() {
    let node = Node::new();
    let before = node.credentials.configs().unwrap();
    let next = Authority::new();
    next.files(node.dir.path(), CN_NODE);
    let taken_over = async {
        while Arc::ptr_eq(&node.credentials.configs().unwrap().server, &before.server) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, taken_over)
        .await
        .unwrap();
    let certificate = next.sign(&[CN_OPERATOR], false);
    let config = next.client(Some(&certificate));
    let answer = node.ask(config, request("GET", "/v1/report", "")).await;
    assert_eq!(answer.unwrap().0, StatusCode::OK);

    // Invalid files must leave the old credentials in use.
    let before = node.credentials.configs().unwrap();
    for file in ["tls.key", "ca.crt", "tls.crt"] {
        fs::write(node.dir.path().join(file), "nothing of use").unwrap();
        node.credentials.refresh(node.dir.path(), None);
        let after = node.credentials.configs().unwrap();
        assert!(Arc::ptr_eq(&after.server, &before.server), "{file}");
    }
}
