//! Tests every path of the sidecar's plain HTTP port: what it answers, to whom, and that it changes
//! nothing.

use std::net::Ipv4Addr;
use std::time::Duration;

use dynomite_api::contract::{DesiredWriteOrder, NodeAccess};
use dynomite_protocol::acl::password_hash;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::fixture;

const HERE: &str = "127.0.0.1:40000";
const HERE_MAPPED: &str = "[::ffff:127.0.0.1]:40000";
const ELSEWHERE: &str = "10.0.0.9:40000";

struct PlainNode {
    server: PlainServer,
    view: watch::Sender<SidecarView>,
    inputs: mpsc::Receiver<Input>,
}

fn node() -> PlainNode {
    let (view, shown) = watch::channel(fixture::view());
    let (sender, inputs) = mpsc::channel(16);
    let mut server = PlainServer::new(Arc::new(fixture::site()), shown, sender, Arc::default());
    server.address = Some(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 7)));
    PlainNode {
        server,
        view,
        inputs,
    }
}

impl PlainNode {
    async fn ask(&self, method: &str, path: &str, from: &str) -> (u16, String) {
        use http_body_util::BodyExt;
        let method = Method::from_bytes(method.as_bytes()).unwrap();
        let answer = self
            .server
            .route(&method, path, from.parse().unwrap())
            .await;
        let status = answer.status().as_u16();
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    async fn json(&self, path: &str) -> Value {
        let (status, body) = self.ask("GET", path, ELSEWHERE).await;
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }
}

#[tokio::test]
async fn no_path_takes_anything_but_get_and_none_mutates() {
    let mut node = node();
    let mut paths: Vec<String> = ["/startupz", "/readyz", "/livez", "/metrics"]
        .map(str::to_owned)
        .into();
    let describing = manager_api::PATHS.iter().map(|(name, _)| *name);
    for name in describing.chain(manager_api::MUTATING) {
        paths.push(format!("/REST/v1/admin/{name}"));
        paths.push(format!("/v1/Admin/{}", name.to_uppercase()));
    }
    for path in &paths {
        for method in ["PUT", "POST", "DELETE", "PATCH", "HEAD", "OPTIONS"] {
            let (status, _) = node.ask(method, path, HERE).await;
            let name = path.rsplit('/').next().unwrap().to_lowercase();
            let mutating = manager_api::MUTATING.contains(&name.as_str()) && method == "POST";
            let want = if mutating { 403 } else { 405 };
            assert_eq!(status, want, "{method} {path}");
        }
        for from in [HERE, ELSEWHERE] {
            let (status, body) = node.ask("GET", path, from).await;
            let name = path.rsplit('/').next().unwrap().to_lowercase();
            let mutating = manager_api::MUTATING.contains(&name.as_str());
            let seeds = name == "get_seeds" && from == ELSEWHERE;
            let want = if mutating || seeds { 403 } else { 200 };
            assert_eq!(status, want, "{path} from {from}: {body}");
            if mutating {
                let host = "https://ring-dc1-a-0.ring-nodes.default.svc.cluster.local:8443";
                assert!(
                    body.contains(host) && body.contains("ring-admin-tls"),
                    "{body}"
                );
            }
        }
    }
    for path in [
        "/",
        "/v1/desired",
        "/v1/report",
        "/READYZ",
        "/v1/admin",
        "/v1/admin/ring/1",
    ] {
        assert_eq!(node.ask("GET", path, HERE).await.0, 404, "{path}");
        assert_eq!(node.ask("PUT", path, HERE).await.0, 404, "{path}");
    }
    assert!(
        node.inputs.try_recv().is_err(),
        "the driver heard of nothing"
    );
}

#[tokio::test]
async fn probes_say_what_the_view_says() {
    let mut node = node();
    node.view.send_modify(|view| {
        view.started = false;
        view.ready = false;
        view.live = false;
        view.report.reason = "NoDonor".to_owned();
    });
    for path in ["/startupz", "/livez", "/readyz"] {
        let (status, body) = node.ask("GET", path, ELSEWHERE).await;
        assert_eq!(status, 503);
        assert_eq!(body, "Serving: NoDonor\n", "{path}");
    }
    assert!(matches!(node.inputs.try_recv(), Ok(Input::NotReadySeen)));
    assert!(node.inputs.try_recv().is_err(), "only readiness is told");
    node.view.send_modify(|view| view.live = true);
    assert_eq!(node.ask("GET", "/livez", HERE).await.0, 200);
    let PlainNode { server, view, .. } = node;
    drop(view);
    let answer = server
        .route(&Method::GET, "/livez", HERE.parse().unwrap())
        .await;
    assert_eq!(answer.status(), 503, "a sidecar without its driver is dead");
}

#[tokio::test(start_paused = true)]
async fn a_new_sidecar_delays_not_ready_while_it_takes_over_the_node() {
    let node = node();
    node.view.send_modify(|view| view.ready = false);
    let begun = Instant::now();
    node.server.take_up("/livez").await;
    assert_eq!(
        begun.elapsed(),
        Duration::ZERO,
        "only readiness is kept waiting"
    );
    let becomes_ready = async {
        tokio::time::sleep(TAKEOVER_GRACE_PERIOD / 3).await;
        node.view.send_modify(|view| view.ready = true);
    };
    tokio::join!(node.server.take_up("/readyz"), becomes_ready);
    assert_eq!(begun.elapsed(), TAKEOVER_GRACE_PERIOD / 3);
    assert_eq!(node.ask("GET", "/readyz", HERE).await.0, 200);
    node.view.send_modify(|view| view.ready = false);
    node.server.take_up("/readyz").await;
    assert_eq!(
        begun.elapsed(),
        TAKEOVER_GRACE_PERIOD,
        "and that not for long"
    );
    node.server.take_up("/readyz").await;
    assert_eq!(begun.elapsed(), TAKEOVER_GRACE_PERIOD, "and once");
}

#[tokio::test(start_paused = true)]
async fn a_slow_sidecar_gets_longer_to_take_over_a_node_with_a_proof() {
    let node = node();
    node.view.send_modify(|view| {
        view.ready = false;
        view.report.phase = NodePhase::Starting;
        view.report.proof.remembered = Some(view.report.at);
    });
    let begun = Instant::now();
    node.server.take_up("/readyz").await;
    assert_eq!(
        begun.elapsed(),
        TAKEOVER_GRACE_PERIOD + SLOW_TAKEOVER_GRACE_PERIOD
    );
}

/// A fake engine that accepts connections and responds with `page`, or never responds.
fn engine(page: Option<&'static str>) -> u16 {
    let listener = http::listen(IpAddr::V4(Ipv4Addr::LOCALHOST), 0).unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            if let Some(page) = page {
                assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
                let length = page.len();
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n");
                stream.write_all(head.as_bytes()).await.unwrap();
                stream.write_all(page.as_bytes()).await.unwrap();
            }
            open.push(stream);
        }
    });
    port
}

#[tokio::test]
async fn metrics_of_the_engine_are_passed_on_and_missed_when_it_hangs() {
    let page = "# TYPE dynomite_engine_clients gauge\ndynomite_engine_clients 3\n";
    for (page, passed) in [(Some(page), true), (None, false)] {
        let mut node = node();
        let mut site = fixture::site();
        site.ports.admin = engine(page);
        node.server.site = Arc::new(site);
        let asked = node.ask("GET", "/metrics", ELSEWHERE);
        let answer = tokio::time::timeout(Duration::from_secs(5), asked).await;
        let (status, body) = answer.expect("the scraper is not kept waiting");
        assert_eq!(status, 200);
        assert!(body.contains("\ndynomite_node_ready 1\n"), "{body}");
        let told = body.ends_with("\ndynomite_engine_clients 3\n");
        assert_eq!(told, passed, "{body}");
    }
}

#[tokio::test]
async fn seeds_name_every_peer_by_address() {
    let node = node();
    let want = "10.0.0.1:8101:dc1-a:dc1:3530913378|10.0.0.0:8101:dc1-b:dc1:1383429731";
    for from in [HERE, HERE_MAPPED, "[::1]:1"] {
        let got = node.ask("GET", "/REST/v1/admin/get_seeds", from).await;
        assert_eq!(got, (200, want.to_owned()), "{from}");
    }
    let parsed = dynomite_protocol::seeds::parse_list(want).unwrap();
    assert_eq!(parsed.len(), 2);
    node.view.send_modify(|view| {
        let mut peer = fixture::peer("dc1-b", 0, 5);
        peer.address = Some("fd00::1".to_owned());
        Arc::make_mut(view.desired.as_mut().unwrap()).peers = vec![peer];
    });
    let (_, body) = node.ask("GET", "/v1/admin/get_seeds", HERE).await;
    assert_eq!(body, "[fd00::1]:8101:dc1-b:dc1:5");
    node.view.send_modify(|view| view.desired = None);
    let (status, _) = node.ask("GET", "/v1/admin/get_seeds", HERE).await;
    assert_eq!(status, 503, "an unknown ring is not an empty one");
}

#[tokio::test]
async fn the_old_paths_answer_in_the_old_shapes() {
    let node = node();
    let ring = node.json("/REST/v1/admin/cluster_describe").await;
    let own = json!({
        "token": "1383429731",
        "hostname": "ring-dc1-a-0.ring-nodes.default.svc.cluster.local",
        "port": "8102",
        "secure_port": "8102",
        "secure_storage_port": "8102",
        "peer_port": "8101",
        "rack": "dc1-a",
        "ip": "10.0.0.7",
        "zone": "dc1-a",
        "dc": "dc1",
    });
    assert_eq!(ring[0], own);
    assert_eq!(ring.as_array().unwrap().len(), 3);
    assert_eq!(ring[2]["ip"], "10.0.0.0");
    let other = "ring-dc1-b-0.ring-nodes.default.svc.cluster.local";
    assert_eq!(ring[2]["hostname"], other);

    let status = node.json("/v1/admin/status").await;
    let want = json!({
        "warmup": {"status": "not started", "time": "1970-01-01T00:00:00Z"},
        "backup": {"status": "not started", "time": ""},
        "restore": {"status": "not started", "time": ""},
        "consistency": {"read": "DC_ONE", "write": "DC_ONE"},
        "health": {"dynomiteAlive": true, "storageAlive": true, "Overall": true},
        "tokens": "1383429731",
        "storage engine": "Redis",
    });
    assert_eq!(status, want);
    assert_eq!(node.json("/v1/admin/version").await, json!(["0.1.0"]));
    let levels = json!({"read_consistency": "DC_ONE", "write_consistency": "DC_ONE"});
    assert_eq!(node.json("/v1/admin/consistency").await, levels);
    let hashtag = node.json("/v1/admin/hashtag").await;
    assert_eq!(hashtag, json!({"hashtag": "none"}));
    assert_eq!(node.json("/v1/admin/info").await["node"], fixture::NODE);
}

#[tokio::test]
async fn the_status_has_the_last_backup_the_last_restore_and_the_kind_of_store() {
    let node = node();
    let run = |status| json!({"status": status, "time": "2026-11-20T02:30:00Z"});
    for (backup, restore, kind, name) in [
        ("pending", "completed", "redis", "Redis"),
        ("completed", "unsuccessful", "kvrocks", "Kvrocks"),
        ("unsuccessful", "pending", "memcached", "Memcached"),
    ] {
        let mut desired = json!(fixture::desired());
        desired["history"] = json!({"backup": run(backup), "restore": run(restore)});
        desired["store"]["kind"] = json!(kind);
        let desired = Arc::new(serde_json::from_value(desired).unwrap());
        node.view.send_modify(|view| view.desired = Some(desired));
        let status = node.json("/REST/v1/admin/status").await;
        assert_eq!(status["backup"], run(backup));
        assert_eq!(status["restore"], run(restore));
        assert_eq!(status["storage engine"], name);
    }
}

/// Tests that Netflix's engine can fetch its list of peers (the seeds). Sends that engine's
/// request, and checks the parts of the response that it needs.
#[tokio::test]
async fn an_old_engine_gets_its_seeds_over_http_1_0() {
    let node = node();
    let listener = http::listen(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0).unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(node.server.clone().run(listener));
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))
        .await
        .unwrap();
    let request = "GET /REST/v1/admin/get_seeds HTTP/1.0\r\nHost: 127.0.0.1\r\nUser-Agent: HTMLGET 1.0\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    // Read to EOF, which shows that the server closes the connection.
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("200 OK\r\n"), "{answer}");
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(body.starts_with("10.0.0.1:8101:"), "{body}");
}

#[tokio::test]
async fn the_seeds_name_the_feed_and_the_desired_order() {
    let node = node();
    let one = |wait_seconds| DesiredWriteOrder::One { wait_seconds };
    for (order, expected) in [
        (DesiredWriteOrder::Classical, None),
        (one(None), Some("one")),
        (one(Some(300)), Some("one; wait=300")),
    ] {
        node.view
            .send_modify(|view| Arc::make_mut(view.desired.as_mut().unwrap()).order = order);
        let answer = node.server.admin(Admin::Seeds, HERE.parse().unwrap());
        let header = |name: &str| {
            answer
                .headers()
                .get(name)
                .map(|value| value.to_str().unwrap())
        };
        assert_eq!(header("dynomite-order"), expected);
        assert_eq!(header("dynomite-store-feed"), Some("127.0.0.1:22123"));
    }
    let draining = dynomite_api::contract::NodePhase::Draining;
    node.view.send_modify(|view| view.report.phase = draining);
    let answer = node.server.admin(Admin::Seeds, HERE.parse().unwrap());
    assert_eq!(
        answer.headers()["dynomite-order"],
        "one; wait=300; drains; yields"
    );
}

#[tokio::test]
async fn tokens_close_every_path_but_the_probes() {
    let node = node();
    let mut desired = fixture::desired();
    desired.access = Some(NodeAccess {
        metrics_token: Some(password_hash(b"metrics").into()),
        description_token: Some(password_hash(b"description").into()),
        ..NodeAccess::default()
    });
    node.view
        .send_modify(|view| view.desired = Some(Arc::new(desired)));
    let is_refused = |path: &str, header: &str, from: &str| {
        let request = Request::get(path).header("authorization", header).body(());
        let refusal = node
            .server
            .refusal(&request.unwrap(), from.parse().unwrap());
        refusal.is_some_and(|answer| answer.status() == StatusCode::UNAUTHORIZED)
    };
    let names = manager_api::PATHS
        .iter()
        .map(|(name, _)| name)
        .chain(&manager_api::MUTATING);
    let described = names.map(|name| (format!("/REST/v1/admin/{name}"), "description", "metrics"));
    for (path, right, wrong) in described.chain([("/metrics".to_owned(), "metrics", "description")])
    {
        for header in ["", "Bearer ", right, &format!("Bearer {wrong}")] {
            assert!(
                is_refused(&path, header, ELSEWHERE),
                "{path} with {header:?}"
            );
        }
        assert!(
            !is_refused(&path, &format!("bearer {right}"), ELSEWHERE),
            "{path}"
        );
        assert!(
            is_refused(&path, "", "127.0.0.6:40000"),
            "{path} through Istio"
        );
        assert_eq!(
            is_refused(&path, "", HERE),
            !path.ends_with("get_seeds"),
            "{path}"
        );
    }
    for probe in [PATH_STARTUP, PATH_READY, PATH_LIVE] {
        assert!(!is_refused(probe, "", ELSEWHERE));
    }
}

#[tokio::test]
async fn metrics_are_closed_until_the_first_document() {
    let node = node();
    node.view.send_modify(|view| view.desired = None);
    let refusal = |path: &str| {
        let request = Request::get(path).body(()).unwrap();
        let refusal = node.server.refusal(&request, ELSEWHERE.parse().unwrap());
        refusal.map(|answer| answer.status().as_u16())
    };
    assert_eq!((refusal("/metrics"), refusal(PATH_LIVE)), (Some(503), None));
}

#[tokio::test]
async fn the_engine_gets_the_saved_map_and_clients_get_its_tokens() {
    let node = node();
    let path = "/v1/admin/get_seeds";
    let before = node.ask("GET", path, HERE).await;
    node.view.send_modify(|view| view.serves_seeds = false);
    assert_eq!(node.ask("GET", path, HERE).await.0, 503);
    node.view.send_modify(|view| {
        view.serves_seeds = true;
        view.report.rescale = Some(fixture::rescale());
    });
    assert_eq!(
        node.ask("GET", path, HERE).await,
        before,
        "seeds name groups"
    );
    let answer = node.server.admin(Admin::Seeds, HERE.parse().unwrap());
    let header = answer.headers()[dynomite_protocol::rescale::RESCALE_HEADER].as_bytes();
    assert_eq!(
        serde_json::from_slice(header).ok(),
        Some(fixture::rescale())
    );
    let nodes = node.json("/v1/admin/cluster_describe").await;
    let tokens: Vec<_> = nodes
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["token"])
        .collect();
    assert_eq!(tokens, ["77", "77"]);
    assert_eq!(node.json("/v1/admin/status").await["tokens"], "77");
}
