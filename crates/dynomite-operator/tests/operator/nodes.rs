//! Tests the operator's client for sidecars over real TLS: whom it trusts, broken connections, and
//! timeouts.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::Token;
use dynomite_api::contract::{
    ClusterRef, DesiredWriteOrder, EngineSettings, HealthSettings, NodeDesired, NodeIdentity,
    NodePhase, NodeReport, Proof, ProofKind, ReadWriteConsistency, StoreSettings,
};
use dynomite_operator::authority;
use dynomite_operator::nodes::client::{Assigned, NodeClient, NodeError, Target};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

const HOST: &str = "ring-a-0.ring-nodes.db.svc.cluster.local";

/// The CA's Secret and the nodes' Secret of one cluster.
struct Secrets {
    ca: Secret,
    node: Secret,
}

fn secrets() -> Secrets {
    let now = Timestamp::now();
    let names = ["*.ring-nodes.db.svc.cluster.local".to_owned()];
    let ca = secret(authority::new_ca("ring", None, now).expect("a CA"));
    let node = secret(authority::new_node(&ca, &names, now).expect("a certificate"));
    Secrets { ca, node }
}

fn secret(data: BTreeMap<String, ByteString>) -> Secret {
    Secret {
        data: Some(data),
        ..Secret::default()
    }
}

/// How a mock node responds to requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    Answer,
    /// It closes the connection after each answer.
    CloseEachTime,
    Refuse,
    Hang,
    /// It answers after the usual deadline.
    Late,
}

struct Node {
    port: u16,
    connections: Arc<AtomicUsize>,
}

/// A node that presents the certificate of `shown` and trusts the CA of `trusts`.
async fn node(shown: &Secret, trusts: &Secret, manner: Manner) -> Node {
    let value = |secret: &Secret, key| authority::value(secret, key).expect(key).to_vec();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authority::certificates(&value(trusts, "ca.crt")));
    let provider = Arc::new(dynomite_tls::provider());
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
            .build()
            .expect("a verifier");
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            authority::certificates(&value(shown, "tls.crt")),
            PrivateKeyDer::from_pem_slice(&value(shown, "tls.key")).expect("a key"),
        )
        .expect("a server");
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            counted.fetch_add(1, Ordering::SeqCst);
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Ok(stream) = acceptor.accept(tcp).await else {
                    return;
                };
                let service = service_fn(move |request| answer(request, manner));
                let mut server = hyper::server::conn::http1::Builder::new();
                server.keep_alive(manner != Manner::CloseEachTime);
                let _ = server.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
    Node { port, connections }
}

async fn answer(
    request: Request<Incoming>,
    manner: Manner,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let method = request.method().clone();
    request.into_body().collect().await?;
    if manner == Manner::Hang {
        std::future::pending::<()>().await;
    }
    if manner == Manner::Late {
        tokio::time::sleep(Duration::from_millis(1200)).await;
    }
    let (status, body) = match (manner, method) {
        (Manner::Refuse, Method::PUT) => (StatusCode::CONFLICT, "{}".to_owned()),
        (Manner::Refuse, _) => (StatusCode::FORBIDDEN, "not you".to_owned()),
        (_, Method::PUT) => (StatusCode::OK, String::new()),
        _ => (
            StatusCode::OK,
            serde_json::to_string(&report()).expect("JSON"),
        ),
    };
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    Ok(response)
}

fn report() -> NodeReport {
    NodeReport {
        phase: NodePhase::Serving,
        ready: true,
        proof: Proof {
            kind: ProofKind::Bootstrap,
            since: None,
            exact: None,
            before: true,
            remembered: None,
            served_until: None,
            accepted: None,
            is_approximate: false,
            is_partial: false,
        },
        ..NodeReport::new("ring-a-0", "pod-1", "1", Timestamp::UNIX_EPOCH)
    }
}

fn desired() -> NodeDesired {
    NodeDesired {
        cluster: ClusterRef {
            namespace: "db".into(),
            name: "ring".into(),
            uid: "c".into(),
            created: None,
        },
        cluster_generation: 1,
        generation: 1,
        node: NodeIdentity {
            name: "ring-a-0".into(),
            pod_uid: "pod-1".into(),
            datacenter: "dc1".into(),
            rack: "a".into(),
            token: Token(1),
            host: HOST.into(),
        },
        peers: Vec::new(),
        donors: Vec::new(),
        grant: None,
        copy_not_before: None,
        snapshot: None,
        restore: None,
        compare: None,
        distrust: None,
        hold: None,
        serve: false,
        majority_elsewhere: false,
        rescale: None,
        save_copy: None,
        leaving_modules: dynomite_protocol::store::Modules::NONE,
        archive: None,
        links: Vec::new(),
        consistency: ReadWriteConsistency::default(),
        quorum_racks: Vec::new(),
        history: dynomite_api::contract::RingHistory::default(),
        order: DesiredWriteOrder::Classical,
        log: dynomite_api::contract::DesiredLog::default(),
        access: None,
        engine: EngineSettings::default(),
        store: StoreSettings::default(),
        health: HealthSettings::default(),
    }
}

fn target(pod_uid: &str) -> Target {
    Target {
        pod_uid: pod_uid.into(),
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        host: HOST.into(),
    }
}

fn client(ca: &Secret, node: &Node) -> Arc<NodeClient> {
    Arc::new(NodeClient::with_port(ca, node.port).expect("a client"))
}

#[tokio::test]
async fn a_connection_is_reused_and_reopened_when_closed() {
    let secrets = secrets();
    for (manner, connections) in [(Manner::Answer, 1), (Manner::CloseEachTime, 4)] {
        let node = node(&secrets.node, &secrets.ca, manner).await;
        let client = client(&secrets.ca, &node);
        for _ in 0..3 {
            let got = client.report(&target("pod-1")).await.expect("a report");
            assert_eq!(got, report());
        }
        let assigned = client.assign(&target("pod-1"), &desired()).await;
        assert!(matches!(assigned, Ok(Assigned::Accepted)), "{assigned:?}");
        assert_eq!(node.connections.load(Ordering::SeqCst), connections);
    }
}

#[tokio::test]
async fn only_a_node_of_this_cluster_is_believed() {
    let (ours, others) = (secrets(), secrets());
    // The client must reject another cluster's node, and a server that presents the operator's own
    // stolen certificate.
    for shown in [&others.node, &ours.ca] {
        let impostor = node(shown, &ours.ca, Manner::Answer).await;
        let result = client(&ours.ca, &impostor).report(&target("pod-1")).await;
        assert!(
            matches!(
                result,
                Err(NodeError::Handshake(_) | NodeError::NotANode(_))
            ),
            "{result:?}"
        );
    }
    // A valid node certificate is rejected if it was not issued for the host name that the operator
    // expects.
    let node = node(&ours.node, &ours.ca, Manner::Answer).await;
    let mut elsewhere = target("pod-1");
    elsewhere.host = "other-a-0.other-nodes.db.svc.cluster.local".into();
    let result = client(&ours.ca, &node).report(&elsewhere).await;
    assert!(matches!(result, Err(NodeError::Handshake(_))), "{result:?}");
}

#[tokio::test]
async fn the_answer_of_another_pod_at_the_address_does_not_count() {
    let secrets = secrets();
    let node = node(&secrets.node, &secrets.ca, Manner::Answer).await;
    let result = client(&secrets.ca, &node).report(&target("pod-2")).await;
    assert!(matches!(result, Err(NodeError::OtherPod)), "{result:?}");
}

#[tokio::test]
async fn refusals_and_conflicts_are_told_apart() {
    let secrets = secrets();
    let node = node(&secrets.node, &secrets.ca, Manner::Refuse).await;
    let client = client(&secrets.ca, &node);
    let result = client.report(&target("pod-1")).await;
    assert!(
        matches!(&result, Err(NodeError::Status(StatusCode::FORBIDDEN, why)) if why == "not you"),
        "{result:?}"
    );
    let assigned = client.assign(&target("pod-1"), &desired()).await;
    assert!(
        matches!(assigned, Ok(Assigned::Conflict(_))),
        "{assigned:?}"
    );
}

#[tokio::test]
async fn a_node_that_hangs_costs_a_second() {
    let secrets = secrets();
    let node = node(&secrets.node, &secrets.ca, Manner::Hang).await;
    let result = client(&secrets.ca, &node).report(&target("pod-1")).await;
    assert!(matches!(result, Err(NodeError::Deadline(_))), "{result:?}");
}

#[tokio::test]
async fn a_node_that_always_answers_late_is_heard() {
    let secrets = secrets();
    let node = node(&secrets.node, &secrets.ca, Manner::Late).await;
    let client = client(&secrets.ca, &node);
    let heard = async { while client.report(&target("pod-1")).await.is_err() {} };
    let heard = tokio::time::timeout(Duration::from_mins(1), heard).await;
    assert!(heard.is_ok(), "the node was never heard");
}

#[test]
fn a_damaged_secret_makes_no_client() {
    let mut ca = secrets().ca;
    ca.data.get_or_insert_default().remove("tls.key");
    let error = NodeClient::new(&ca).err().expect("an error");
    assert!(matches!(error, NodeError::Certificate(_)), "{error}");
}
