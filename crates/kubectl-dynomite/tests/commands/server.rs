//! Provides a mock Kubernetes API server on loopback that serves recorded objects, and runs the
//! plugin against it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_kubectl-dynomite");
pub const RING: &str = "dynomiteclusters/ring";
/// The simulated latency of each request to a node. It shows whether the plugin queries nodes in
/// parallel, because 48 nodes in sequence would take more than two seconds.
const NODE_DELAY: Duration = Duration::from_millis(50);

/// What the mock server answers, by URL path within the namespace. A JSON string is served as plain
/// text, and a number as that HTTP error code. For null, the server never answers.
pub type Objects = BTreeMap<String, Value>;

struct Cluster {
    objects: Objects,
    writes: Vec<Value>,
    /// The method, address and headers of each request.
    requests: Vec<String>,
    /// A stand-in for the operator, which changes the objects after each write request.
    operator: fn(&mut Objects),
}

pub struct Server {
    cluster: Arc<Mutex<Cluster>>,
    address: SocketAddr,
    directory: TempDir,
}

pub fn recorded(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    std::fs::read_to_string(directory.join(name)).unwrap()
}

pub fn object(name: &str) -> Value {
    serde_json::from_str(&recorded(name)).unwrap()
}

pub fn metrics_path(node: &str) -> String {
    format!("pods/{node}:8080/proxy/metrics")
}

pub fn nodes(ring: &mut Value) -> impl Iterator<Item = &mut Value> {
    let racks = ring["status"]["racks"].as_array_mut().unwrap();
    racks
        .iter_mut()
        .flat_map(|rack| rack["nodes"].as_array_mut().unwrap())
}

/// Gives each node the recorded metrics of a follower, and makes the nodes of one rack lead.
pub fn lead_from(objects: &mut Objects, rack: &str) {
    let follower = recorded("metrics.txt");
    let leader = follower.replace("order_leader 0", "order_leader 1");
    for node in nodes(&mut objects[RING].clone()) {
        let name = node["name"].as_str().unwrap();
        objects.insert(
            metrics_path(name),
            json!(if name.contains(rack) {
                &leader
            } else {
                &follower
            }),
        );
    }
}

impl Server {
    pub fn healthy() -> Self {
        Self::with(object("ring.json"))
    }

    pub fn with(ring: Value) -> Self {
        let mut objects = Objects::from([(RING.to_owned(), ring)]);
        lead_from(&mut objects, "dc1-a");
        let cluster = Arc::new(Mutex::new(Cluster {
            objects,
            writes: Vec::new(),
            requests: Vec::new(),
            operator: |_| (),
        }));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        let address = listener.local_addr().unwrap();
        let config = json!({
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "namespace": "shop"}}],
            "clusters": [{"name": "test", "cluster": {"server": format!("http://{address}")}}],
        });
        let router = Router::new().fallback(answer).with_state(cluster.clone());
        std::thread::spawn(move || runtime.block_on(axum::serve(listener, router).into_future()));
        let server = Self {
            cluster,
            address,
            directory: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
        };
        std::fs::write(server.file("config"), config.to_string()).unwrap();
        server
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn has_seen(&self, part: &str) -> bool {
        let requests = &self.cluster.lock().unwrap().requests;
        requests.iter().any(|it| it.contains(part))
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Merges a patch into an object, or creates it.
    pub fn put(&self, path: &str, change: &Value) {
        json_patch::merge(
            self.cluster
                .lock()
                .unwrap()
                .objects
                .entry(path.to_owned())
                .or_default(),
            change,
        );
    }

    pub fn get(&self, path: &str) -> Value {
        self.cluster.lock().unwrap().objects[path].clone()
    }

    pub fn writes(&self) -> Vec<Value> {
        self.cluster.lock().unwrap().writes.clone()
    }

    pub fn after_write(&self, operator: fn(&mut Objects)) {
        self.cluster.lock().unwrap().operator = operator;
    }

    /// Builds the command that runs the plugin. kubectl is deliberately not on the command's
    /// `PATH`, because starting kubectl would take most of the tests' time.
    pub fn command(&self, program: impl AsRef<Path>, words: &str) -> Command {
        let mut command = Command::new(program.as_ref());
        command
            .env_clear()
            .env("PATH", self.directory.path())
            .env("HOME", self.directory.path())
            .env("KUBECONFIG", self.file("config"))
            .current_dir(&self.directory);
        command.args(words.split(' ')).stdin(Stdio::null());
        command
    }

    #[track_caller]
    pub fn expect(&self, words: &str, code: i32, part: &str) -> String {
        expect(&mut self.command(PROGRAM, words), code, part)
    }
}

/// Runs the plugin, checks its exit code and a part of its output, and returns all output.
#[track_caller]
pub fn expect(plugin: &mut Command, code: i32, part: &str) -> String {
    let output = plugin.arg("--node-timeout=8s").output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.code() == Some(code) && text.contains(part),
        "{plugin:?}: {}\n{text}",
        output.status
    );
    text
}

async fn answer(State(cluster): State<Arc<Mutex<Cluster>>>, head: Parts, body: String) -> Response {
    let (method, uri) = (&head.method, &head.uri);
    let request = format!("{method} {uri} {:?}", head.headers);
    cluster.lock().unwrap().requests.push(request);
    let mut path = uri
        .path()
        .split_once("/namespaces/shop/")
        .unwrap_or_default()
        .1
        .to_owned();
    if path.ends_with("/metrics") {
        tokio::time::sleep(NODE_DELAY).await;
    }
    let found = {
        let cluster = &mut *cluster.lock().unwrap();
        if method != Method::GET {
            let body: Value = serde_json::from_str(&body).unwrap();
            if method == Method::POST {
                path = format!("{path}/{}", body["metadata"]["name"].as_str().unwrap());
            }
            json_patch::merge(cluster.objects.entry(path.clone()).or_default(), &body);
            cluster.writes.push(body);
            (cluster.operator)(&mut cluster.objects);
        }
        if path.contains('/') {
            cluster.objects.get(&path).cloned()
        } else {
            let of_kind = cluster
                .objects
                .iter()
                .filter(|(key, _)| key.rsplit_once('/').unwrap().0 == path);
            Some(json!({"items": of_kind.map(|(_, object)| object).collect::<Vec<_>>()}))
        }
    };
    match found {
        None => (StatusCode::NOT_FOUND, "not found").into_response(),
        Some(Value::Number(code)) => {
            let code: StatusCode = code.to_string().parse().unwrap();
            (code, "you cannot get it").into_response()
        }
        Some(Value::String(page)) if path.ends_with("/portforward") => {
            crate::kubelet::forward(Request::from_parts(head, Body::empty()), &page)
        }
        Some(Value::Null) => std::future::pending().await,
        Some(Value::String(text)) => text.into_response(),
        Some(object) => object.to_string().into_response(),
    }
}
