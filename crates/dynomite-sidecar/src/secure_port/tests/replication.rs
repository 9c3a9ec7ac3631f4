//! Tests the requests that a peer sends to the mutual-TLS port during its warm-up. The peer asks
//! for a replication stream, for the offset at which to stop copying, and for the known node
//! addresses.

use super::*;

fn ask() -> ReplicationAsk {
    ReplicationAsk {
        node: PEER.to_owned(),
        cluster_uid: "cluster".to_owned(),
        token: fixture::desired().node.token,
    }
}

#[tokio::test]
async fn a_copy_is_opened_for_a_peer_and_cut_when_it_is_not_proven() {
    let node = Node::new();
    let client = PeerClient::new(node.credentials.clone());
    let refused = client.replicate(&node.donor(), &ask()).await;
    assert!(
        refused.unwrap_err().to_string().contains("does not answer"),
        "no store"
    );

    let store = UnixListener::bind(&node.store).unwrap();
    let mut stream = client.replicate(&node.donor(), &ask()).await.unwrap();
    let (mut local, _) = store.accept().await.unwrap();
    stream.write_all(b"PING\r\n").await.unwrap();
    let mut heard = [0; 6];
    local.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"PING\r\n");
    local.write_all(&vec![7; 100_000]).await.unwrap();
    let mut copied = vec![0; 100_000];
    stream.read_exact(&mut copied).await.unwrap();
    assert!(copied.iter().all(|&byte| byte == 7));
    assert_eq!(node.traffic.sent.load(Ordering::Relaxed), 100_000);

    // A command that is not part of replication must never reach the store.
    let mut rogue = client.replicate(&node.donor(), &ask()).await.unwrap();
    let (mut untouched, _) = store.accept().await.unwrap();
    rogue.write_all(b"PING\r\nFLUSHALL\r\n").await.unwrap();
    let mut arrived = Vec::new();
    untouched.read_to_end(&mut arrived).await.unwrap();
    assert!(!arrived.windows(8).any(|word| word == b"FLUSHALL"));

    node.view.send_modify(|view| view.donates = false);
    let end = tokio::time::timeout(TEST_TIMEOUT, stream.read(&mut heard)).await;
    assert!(matches!(end.unwrap(), Ok(0) | Err(_)), "the stream is cut");
}

#[tokio::test]
async fn a_copy_is_refused_to_strangers_and_by_strangers() {
    let node = Node::new();
    let _store = UnixListener::bind(&node.store).unwrap();
    let client = PeerClient::new(node.credentials.clone());
    let stranger = ReplicationAsk {
        cluster_uid: "other".to_owned(),
        ..ask()
    };
    let other_name = Donor {
        name: "ring-dc1-c-0".to_owned(),
        ..node.donor()
    };
    let other_host = Donor {
        host: "ring-dc1-a-0.other-nodes.default.svc.cluster.local".to_owned(),
        ..node.donor()
    };
    let cases = [
        (node.donor(), stranger, "this node does not serve"),
        (other_name, ask(), "this is ring-dc1-a-0"),
        (other_host, ask(), "certificate"),
    ];
    for (donor, ask, want) in cases {
        let why = client
            .replicate(&donor, &ask)
            .await
            .unwrap_err()
            .to_string();
        assert!(why.contains(want), "{why}");
    }
    node.view.send_modify(|view| view.donates = true);
    client.replicate(&node.donor(), &ask()).await.unwrap();
}

#[tokio::test]
async fn the_certificate_alone_copies_nothing_and_a_copy_ends_with_its_warm_up() {
    let node = Node::new();
    let _store = UnixListener::bind(&node.store).unwrap();
    let client = PeerClient::new(node.credentials.clone());
    let says = |name: &str, copies: Option<&str>| {
        node.peer.send_modify(|view| {
            view.report.node = name.to_owned();
            view.report.copies = copies.map(str::to_owned);
        });
    };
    // The donor must refuse a name that is not one of its replicas, because any holder of the
    // certificate can claim any node name.
    let unknown = ReplicationAsk {
        node: "ring-dc1-x-0".to_owned(),
        ..ask()
    };
    let why = client
        .replicate(&node.donor(), &unknown)
        .await
        .unwrap_err()
        .to_string();
    assert!(why.contains("has no replica ring-dc1-x-0"), "{why}");
    for (name, copies) in [
        (PEER, None),
        (PEER, Some("ring-dc1-c-0")),
        ("ring-dc1-c-0", Some(NODE)),
    ] {
        says(name, copies);
        let why = client
            .replicate(&node.donor(), &ask())
            .await
            .unwrap_err()
            .to_string();
        assert!(why.contains("does not say that it copies"), "{why}");
        let why = client
            .cut(&node.donor(), &ask())
            .await
            .unwrap_err()
            .to_string();
        assert!(why.contains("does not say that it copies"), "{why}");
    }
    says(PEER, Some(NODE));
    let mut stream = client.replicate(&node.donor(), &ask()).await.unwrap();
    let mut heard = [0; 1];
    let goes_on = tokio::time::timeout(Duration::from_millis(200), stream.read(&mut heard));
    assert!(goes_on.await.is_err(), "the warm-up goes on");
    says(PEER, None);
    let end = tokio::time::timeout(TEST_TIMEOUT, stream.read(&mut heard)).await;
    assert!(matches!(end.unwrap(), Ok(0) | Err(_)), "the stream is cut");
}

#[tokio::test]
async fn a_peer_that_may_copy_gets_a_cut() {
    let node = Node::new();
    let client = PeerClient::new(node.credentials.clone());
    let says = |path, status, body: &str| {
        let page = (status, body.to_owned());
        node.pages.lock().unwrap().insert(path, page);
    };
    // The fake engine first answers a plain 200 OK, as Netflix's engine does for every path. That
    // must not count as a cutover point.
    let sight = client.cut(&node.donor(), &ask()).await.unwrap();
    assert!(
        matches!(sight, CutObservation::Unnumbered { .. }),
        "{sight:?}"
    );
    let cut = CutPoint {
        replication_id: "r1".to_owned(),
        offset: 1000,
        keys: 3,
        received: [("c".to_owned(), Source::default())].into_iter().collect(),
    };
    says("/cut", 200, &serde_json::to_string(&cut).unwrap());
    let sight = client.cut(&node.donor(), &ask()).await.unwrap();
    assert_eq!(sight, CutObservation::Cut(Box::new(cut)));
    // Test a temporary refusal first, and then a refusal because the engine does not number writes.
    says("/cut", 409, "the store is not connected\n");
    says("/info", 200, r#"{"received": {}}"#);
    let why = client
        .cut(&node.donor(), &ask())
        .await
        .unwrap_err()
        .to_string();
    assert_eq!(why, "the store is not connected");
    says("/info", 200, r#"{"received": null}"#);
    let sight = client.cut(&node.donor(), &ask()).await.unwrap();
    let why = "the store is not connected".to_owned();
    assert_eq!(sight, CutObservation::Unnumbered { why });
    let stranger = ReplicationAsk {
        cluster_uid: "other".to_owned(),
        ..ask()
    };
    let why = client
        .cut(&node.donor(), &stranger)
        .await
        .unwrap_err()
        .to_string();
    assert_eq!(why, "this node does not serve");
    let other = Donor {
        name: "ring-dc1-b-0".to_owned(),
        ..node.donor()
    };
    assert!(
        client.cut(&other, &ask()).await.is_err(),
        "it is not that node"
    );
}

#[tokio::test]
async fn a_node_says_where_its_engine_looks_for_the_others() {
    let node = Node::new();
    let client = PeerClient::new(node.credentials.clone());
    let peer = Peer {
        host: format!("{NODE}.{DOMAIN}"),
        address: Some(node.address.ip().to_string()),
        ..fixture::peer("dc1-b", 0, 7)
    };
    let ring = r#"{"dcs": [{"racks": [{"servers": [{"host": "10.0.0.9"}]}]}]}"#;
    let page = (200, ring.to_owned());
    node.pages.lock().unwrap().insert("/cluster_describe", page);
    let view = client.ring(&peer, node.address.port()).await.unwrap();
    assert_eq!(view.addresses, ["10.0.0.9"]);
    let other = Peer {
        host: format!("ring-dc1-b-0.{DOMAIN}"),
        ..peer
    };
    let asked = client.ring(&other, node.address.port()).await;
    assert!(asked.unwrap_err().to_string().contains("not ring-dc1-b-0"));
}

/// Starts the tunnel of a node in warm-up, with `node` as its donor. The tunnel is the loopback
/// proxy through which a store reaches its donor.
fn tunnel(
    node: &Node,
    view: SidecarView,
) -> (
    SocketAddr,
    watch::Sender<SidecarView>,
    mpsc::Receiver<Input>,
) {
    let (view, shown) = watch::channel(view);
    let (inputs, received) = mpsc::channel(16);
    let listener = http::listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
    let address = listener.local_addr().unwrap();
    let client = PeerClient::new(node.credentials.clone());
    let tunnel = Tunnel::new(
        Arc::new(crate::fixture::site()),
        client,
        inputs,
        shown,
        node.traffic.clone(),
        Arc::default(),
    );
    tokio::spawn(tunnel.run(listener));
    (address, view, received)
}

#[tokio::test]
async fn the_tunnel_leads_to_the_donor_of_the_warm_up_and_to_nobody_else() {
    let node = Node::new();
    let store = UnixListener::bind(&node.store).unwrap();
    let mut desired = fixture::desired();
    PEER.clone_into(&mut desired.node.name);
    desired.donors = vec![node.donor()];
    let idle = SidecarView {
        desired: Some(Arc::new(desired)),
        ..fixture::view()
    };
    let (address, view, _inputs) = tunnel(&node, idle);
    let closed = async |mut stream: TcpStream| {
        let read = tokio::time::timeout(TEST_TIMEOUT, stream.read(&mut [0; 1])).await;
        assert!(matches!(read.unwrap(), Ok(0) | Err(_)));
    };
    closed(TcpStream::connect(address).await.unwrap()).await;
    // The tunnel (the proxy to the donor) must refuse a donor that the node's configuration does
    // not list.
    view.send_modify(|view| view.donor = Some(fixture::donor("ring-dc1-x-0")));
    closed(TcpStream::connect(address).await.unwrap()).await;

    view.send_modify(|view| view.donor = Some(node.donor()));
    let mut local = TcpStream::connect(address).await.unwrap();
    local.write_all(b"PING\n").await.unwrap();
    let (mut remote, _) = store.accept().await.unwrap();
    let mut heard = [0; 5];
    remote.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"PING\n");
    remote.write_all(b"+OK\n").await.unwrap();
    local.read_exact(&mut heard[..4]).await.unwrap();
    assert_eq!(node.traffic.received.load(Ordering::Relaxed), 4);

    // A new address of the same donor must not close the replication stream, but the end of the
    // warm-up must.
    let moved = Donor {
        address: Some("192.0.2.1".to_owned()),
        ..node.donor()
    };
    view.send_modify(|view| view.donor = Some(moved));
    remote.write_all(b"+OK\n").await.unwrap();
    local.read_exact(&mut heard[..4]).await.unwrap();
    view.send_modify(|view| view.donor = None);
    closed(local).await;
}

#[tokio::test]
async fn the_driver_hears_why_a_donor_refused() {
    let node = Node::new();
    let mut desired = fixture::desired();
    desired.cluster.uid = "other".to_owned();
    desired.donors = vec![node.donor()];
    let view = SidecarView {
        desired: Some(Arc::new(desired)),
        donor: Some(node.donor()),
        ..fixture::view()
    };
    let (address, _view, mut inputs) = tunnel(&node, view);
    let _local = TcpStream::connect(address).await.unwrap();
    match inputs.recv().await {
        Some(Input::DonorRefused { donor, why }) => {
            assert_eq!(
                (donor.as_str(), why.as_str()),
                (NODE, "this node does not serve")
            );
        }
        other => panic!("unexpected {other:?}"),
    }
}
