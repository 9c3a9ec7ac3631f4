//! Tests connections between two datacenters. The rings "near" and "far" run on loopback, each with
//! its own CA. Connections to the far ring arrive at a gateway node that owns another token, so
//! that node must relay them.

use dynomite_api::Token;
use dynomite_api::contract::{DatacenterLink, DesiredHome, NodeDesired};

use super::*;
use crate::gateway::Dialer;

struct Rings {
    near_ca: Authority,
    far_ca: Authority,
    /// The configuration of the calling node, which is in the near ring.
    near: NodeDesired,
    gateway: SocketAddr,
    /// The published states of the far ring's gateway node and of its replica.
    views: Vec<watch::Sender<SidecarView>>,
    far_engine: TcpListener,
    far_store: UnixListener,
    _dir: TempDir,
}

fn credentials(authority: &Authority, name: &str) -> Certificates {
    let (dir, credentials) = (tempfile::tempdir().unwrap(), Certificates::default());
    authority.files(dir.path(), name);
    credentials.refresh(dir.path(), None);
    credentials
}

fn listen(port: u16) -> TcpListener {
    http::listen(fixture::own_loopback(), port).unwrap()
}

fn document(
    own: &str,
    other: &str,
    ca: &Authority,
    gateway: SocketAddr,
    replicas: usize,
) -> NodeDesired {
    let mut desired = fixture::desired();
    own.clone_into(&mut desired.node.datacenter);
    desired.node.pod_uid.clear();
    desired.peers.clear();
    desired.log.home = DesiredHome::new("far", 1, false);
    desired.links = vec![DatacenterLink {
        datacenter: other.to_owned(),
        host: gateway.ip().to_string(),
        port: gateway.port(),
        server_name: format!("gateway.{DOMAIN}"),
        authorities: ca.pem.clone(),
        replicas,
    }];
    desired
}

fn view(desired: NodeDesired) -> SidecarView {
    SidecarView {
        desired: Some(Arc::new(desired)),
        ..fixture::view()
    }
}

impl Rings {
    fn new() -> Self {
        let (near_ca, far_ca, dir) = (
            Authority::new(),
            Authority::new(),
            tempfile::tempdir().unwrap(),
        );
        let (entrance, far_engine) = (listen(0), listen(0));
        let (gateway, feed) = (
            entrance.local_addr().unwrap(),
            far_engine.local_addr().unwrap(),
        );
        let behind = listen(gateway.port());
        // List zero replicas in the far ring's link, so that the far ring opens no connections
        // itself.
        let replica = document("far", "near", &near_ca, gateway, 0);
        let mut relay = replica.clone();
        relay.node.token = Token(7);
        let address = behind.local_addr().unwrap().ip().to_string();
        relay.peers = vec![Peer {
            host: address.clone(),
            address: Some(address),
            datacenter: "far".to_owned(),
            ..fixture::peer("a", 0, replica.node.token.0)
        }];
        let socket = dir.path().join("store.sock");
        let views = [(entrance, relay), (behind, replica)].map(|(listener, desired)| {
            let view = SidecarView {
                store_socket: socket.clone(),
                ..view(desired)
            };
            serve_at(
                listener,
                &credentials(&far_ca, CN_NODE),
                view,
                engine().1,
                feed,
            )
            .1
        });
        Self {
            near: document("near", "far", &far_ca, gateway, 1),
            far_store: UnixListener::bind(socket).unwrap(),
            views: views.into(),
            near_ca,
            far_ca,
            gateway,
            far_engine,
            _dir: dir,
        }
    }

    fn client(&self) -> PeerClient {
        PeerClient::new(credentials(&self.near_ca, CN_NODE))
            .with_links(Some(Arc::new(self.near.clone())))
    }

    fn edit_replica(&self, edit: impl FnOnce(&mut NodeDesired)) {
        self.views[1].send_modify(|view| edit(Arc::make_mut(view.desired.as_mut().unwrap())));
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.unwrap()
}

async fn receive(stream: &mut (impl AsyncReadExt + Unpin), wanted: &str) {
    let mut bytes = vec![0; wanted.len()];
    soon(stream.read_exact(&mut bytes)).await.unwrap();
    assert_eq!(bytes, wanted.as_bytes());
}

#[tokio::test]
async fn a_channel_is_relayed_and_redialled_until_its_link_ends() {
    let (rings, near_engine) = (Rings::new(), listen(0));
    let dialer = Dialer::new(near_engine.local_addr().unwrap());
    let (_view, shown) = watch::channel(view(rings.near.clone()));
    tokio::spawn(dialer.clone().attend(rings.client(), shown));
    for is_last in [false, true] {
        let (mut far, _) = soon(rings.far_engine.accept()).await.unwrap();
        let (mut near, _) = soon(near_engine.accept()).await.unwrap();
        near.write_all(b"there").await.unwrap();
        receive(&mut far, "@near\nthere").await;
        far.write_all(b"back").await.unwrap();
        receive(&mut near, "@far\nback").await;
        assert!(dialer.errors().is_empty());
        if is_last {
            rings.edit_replica(|desired| desired.links.clear());
        } else {
            drop(far);
        }
        assert!(soon(near.read_u8()).await.is_err());
        assert_eq!(dialer.errors()["far"], "the other side hung up");
    }
}

#[tokio::test]
async fn a_new_ca_is_reported_before_the_link_is_interrupted() {
    let (rings, near_engine) = (Rings::new(), listen(0));
    assert!(
        rings
            .client()
            .distrust(&rings.near.links[0])
            .await
            .is_none()
    );
    let own = credentials(&rings.near_ca, CN_NODE);
    let dialer = Dialer::new(near_engine.local_addr().unwrap());
    let (_view, shown) = watch::channel(view(rings.near.clone()));
    tokio::spawn(dialer.clone().attend(PeerClient::new(own.clone()), shown));
    let (mut far, _) = soon(rings.far_engine.accept()).await.unwrap();
    let (mut near, _) = soon(near_engine.accept()).await.unwrap();
    receive(&mut far, "@near\n").await;
    receive(&mut near, "@far\n").await;

    let dir = tempfile::tempdir().unwrap();
    Authority::new().files(dir.path(), CN_NODE);
    own.refresh(dir.path(), None);
    let traffic = async {
        while dialer.errors().is_empty() {
            near.write_all(b"there").await.unwrap();
            receive(&mut far, "there").await;
            far.write_all(b"back").await.unwrap();
            receive(&mut near, "back").await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), traffic)
        .await
        .unwrap();
    assert!(dialer.errors()["far"].starts_with(DatacenterLink::DISTRUST));
}

#[tokio::test]
async fn a_linked_node_copies_a_replica_until_its_link_ends() {
    let rings = Rings::new();
    let (client, donor) = (rings.client(), Donor::in_datacenter("far", 0));
    let ask = ReplicationAsk {
        node: NODE.to_owned(),
        cluster_uid: "other".to_owned(),
        token: rings.near.node.token,
    };
    let report = client.report(&donor).await.unwrap();
    assert_eq!(
        (report.proof, report.store),
        (fixture::report().proof, None)
    );
    let mut stream = client.replicate(&donor, &ask).await.unwrap();
    let (mut store, _) = rings.far_store.accept().await.unwrap();
    assert!(matches!(
        client.cut(&donor, &ask).await,
        Ok(CutObservation::Unnumbered { .. })
    ));
    store.write_all(b"data").await.unwrap();
    receive(&mut stream, "data").await;
    rings.edit_replica(|desired| desired.links.clear());
    assert!(soon(stream.read_u8()).await.is_err());
}

#[tokio::test]
async fn a_link_that_fails_says_why() {
    type Slip = fn(&mut Rings);
    let slips: [(Slip, &str); 8] = [
        (
            |it| it.near.links[0].authorities = Authority::new().pem,
            "copy its link Secret again",
        ),
        (
            |it| it.near_ca = Authority::new(),
            "this ring's current link Secret",
        ),
        (
            |it| it.near.node.datacenter = "third".into(),
            "its gateway hung up",
        ),
        (|it| it.near.node.token = Token(8), "its gateway hung up"),
        (
            |it| it.near.node.pod_uid = "a pod".into(),
            "no other machine",
        ),
        (
            |it| it.near.links[0].replicas = 0,
            "no link to that replica",
        ),
        (
            |it| it.edit_replica(|desired| desired.log.home = None),
            "spec.home",
        ),
        // Give the replica the relaying node's configuration. The replica would then relay the
        // connection to itself, so it must hang up.
        (
            |it| {
                let relay = it.views[0].borrow().desired.clone().unwrap();
                it.edit_replica(|desired| desired.clone_from(&relay));
            },
            "its gateway hung up",
        ),
    ];
    for (slip, words) in slips {
        let mut rings = Rings::new();
        slip(&mut rings);
        let error = rings
            .client()
            .channel(&Donor::in_datacenter("far", 0))
            .await
            .unwrap_err();
        assert!(error.to_string().contains(words), "{words}: {error}");
    }
}

#[tokio::test]
async fn a_linked_ca_opens_no_route_of_the_operator_or_of_people() {
    let rings = Rings::new();
    let gateway = Node {
        address: rings.gateway,
        ..Node::new()
    };
    let get = |path| Request::get(path).body(Full::default()).unwrap();
    for name in [CN_NODE, CN_OPERATOR, CN_ADMIN] {
        let mut config = rings
            .far_ca
            .client(Some(&rings.near_ca.sign(&[name], false)));
        assert!(
            gateway
                .ask(config.clone(), get("/v1/report"))
                .await
                .is_err(),
            "{name} without a route"
        );
        config.alpn_protocols = vec![b"dynomite-link/near/1383429731/0".to_vec()];
        for path in [
            "/v1/report",
            "/v1/desired",
            "/v1/credentials",
            "/v1/bucket",
            "/v1/calls",
            "/v1/compare",
            "/v1/ring",
            "/v1/received",
            "/REST/v1/admin/stop",
            "/REST/v1/admin/restore",
        ] {
            let (status, _) = gateway.ask(config.clone(), get(path)).await.unwrap();
            let is_open = (name, path) == (CN_NODE, "/v1/report");
            assert_eq!(status, if is_open { 200 } else { 403 }, "{name} {path}");
        }
    }
}
