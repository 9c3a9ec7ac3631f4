//! Simulates a Kubernetes API server in memory. It implements enough for a reconcile, and lets
//! tests inject faults.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use http::{Method, Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use serde_json::{Map, Value, json};

/// Returns an error status for a call, or `None` to carry the call out.
pub type Fault = Box<dyn FnMut(&Call) -> Option<StatusCode> + Send>;

/// The details of a call that a [`Fault`] can inspect.
#[derive(Clone, Debug)]
pub struct Call {
    /// Whether it would change something.
    pub writes: bool,
    /// The resource, such as `services`.
    pub plural: String,
    /// The namespace of the call.
    pub namespace: String,
    /// The object, unless the call lists or creates objects.
    pub name: Option<String>,
    /// How many writes were carried out before it.
    pub writes_before: usize,
}

/// Decides from the kind, the subresource and the body whether to refuse a write. Returns the HTTP
/// status and the message of the refusal.
pub type Refusal = Box<dyn FnMut(&str, &str, &Value) -> Option<(u16, String)> + Send>;

/// Mutates every written object of a kind, as an admission policy does.
pub type Policy = Box<dyn FnMut(&str, &mut Value) + Send>;

/// The key of a stored object: `(plural, namespace, name)`.
pub type Key = (String, String, String);

#[derive(Default)]
struct State {
    objects: BTreeMap<Key, Value>,
    version: u64,
    writes: usize,
    calls: usize,
    fault: Option<Fault>,
    refusal: Option<Refusal>,
    policy: Option<Policy>,
}

/// The server; clones share one state.
#[derive(Clone, Default)]
pub struct Server {
    state: Arc<Mutex<State>>,
}

struct Target {
    /// `v1` or `GROUP/VERSION`.
    api_version: String,
    plural: String,
    namespace: String,
    name: Option<String>,
    subresource: Option<String>,
}

type Answer = Result<Value, (StatusCode, &'static str)>;

impl Server {
    /// A client that speaks with this server.
    pub fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move { Ok::<_, std::convert::Infallible>(server.answer(request).await) }
        });
        Client::new(service, "default")
    }

    /// Applies this fault to all later calls; `None` removes the fault.
    pub fn fail(&self, fault: Option<Fault>) {
        self.lock().fault = fault;
    }

    /// Makes the server refuse the later writes that `refusal` selects.
    pub fn refuse(&self, refusal: Refusal) {
        self.lock().refusal = Some(refusal);
    }

    /// From now on the policy mutates every write.
    pub fn enforce(&self, policy: Policy) {
        self.lock().policy = Some(policy);
    }

    /// How many writes were carried out.
    pub fn writes(&self) -> usize {
        self.lock().writes
    }

    /// How many calls came in.
    pub fn calls(&self) -> usize {
        self.lock().calls
    }

    /// Creates or replaces an object, as a user would.
    pub fn put(&self, plural: &str, object: Value) {
        let mut state = self.lock();
        let meta = &object["metadata"];
        let text = |field: &str| meta[field].as_str().unwrap_or_default().to_owned();
        let key = (plural.to_owned(), text("namespace"), text("name"));
        state.store(&key, object);
    }

    /// Deletes an object, as a user would.
    pub fn remove(&self, plural: &str, namespace: &str, name: &str) {
        let key = (plural.to_owned(), namespace.to_owned(), name.to_owned());
        self.lock().objects.remove(&key);
    }

    /// All stored objects.
    pub fn objects(&self) -> BTreeMap<Key, Value> {
        self.lock().objects.clone()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let body = body.collect_bytes().await.expect("a body");
        let body: Value = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let target = target(parts.uri.path());
        let mut state = self.lock();
        state.calls += 1;
        let call = Call {
            writes: parts.method != Method::GET,
            plural: target.plural.clone(),
            namespace: target.namespace.clone(),
            name: target.name.clone(),
            writes_before: state.writes,
        };
        let fault = state.fault.as_mut().and_then(|fault| fault(&call));
        let query = parts.uri.query().unwrap_or_default();
        let about = target.subresource.clone().unwrap_or_default();
        let refused = state.refusal.as_mut().filter(|_| call.writes);
        let refused = refused.and_then(|refusal| refusal(&target.plural, &about, &body));
        if let Some((code, message)) = refused {
            let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure",
                "code": code, "reason": "Refused", "message": message});
            return response(StatusCode::from_u16(code).expect("a status"), &status);
        }
        if query.contains("dryRun=All") {
            return response(StatusCode::OK, &body);
        }
        let answer = match fault {
            Some(status) => Err((status, "Injected")),
            // Refuse watches, because this server does not support them. A watcher then sees only
            // lists.
            None if query.contains("watch=true") => {
                Err((StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"))
            }
            None => state.carry_out(&parts.method, &target, &body),
        };
        match answer {
            Ok(object) => response(StatusCode::OK, &object),
            Err((code, reason)) => response(
                code,
                &json!({"kind": "Status", "apiVersion": "v1", "status": "Failure",
                    "code": code.as_u16(), "reason": reason, "message": reason}),
            ),
        }
    }
}

impl State {
    fn carry_out(&mut self, method: &Method, target: &Target, body: &Value) -> Answer {
        let Some(name) = target.name.clone().or_else(|| name_of(body, method)) else {
            return Ok(self.list(target));
        };
        let key = (target.plural.clone(), target.namespace.clone(), name);
        let held = self.objects.get(&key).cloned();
        if *method == Method::GET {
            return held.ok_or((StatusCode::NOT_FOUND, "NotFound"));
        }
        let stale = |held: &Value, wanted: &Value| {
            ["uid", "resourceVersion"].iter().any(|field| {
                !wanted[*field].is_null() && wanted[*field] != held["metadata"][*field]
            })
        };
        let conflict = Err((StatusCode::CONFLICT, "Conflict"));
        match (method, held) {
            (&Method::POST, Some(held)) if target.subresource.as_deref() == Some("eviction") => {
                if stale(&held, &body["deleteOptions"]["preconditions"]) {
                    return conflict;
                }
                self.writes += 1;
                self.objects.remove(&key);
                Ok(json!({"kind": "Status", "apiVersion": "v1", "status": "Success"}))
            }
            (&Method::POST, Some(_)) => Err((StatusCode::CONFLICT, "AlreadyExists")),
            (&Method::POST, None) => Ok(self.write(&key, body.clone())),
            (&Method::DELETE, None) => Err((StatusCode::NOT_FOUND, "NotFound")),
            (&Method::DELETE, Some(held)) => {
                if stale(&held, &body["preconditions"]) {
                    return conflict;
                }
                self.writes += 1;
                self.objects.remove(&key);
                Ok(held)
            }
            // A JSON patch that sets fields.
            (_, Some(held)) if body.is_array() => {
                let mut patched = held.clone();
                for operation in body.as_array().into_iter().flatten() {
                    let path = operation["path"].as_str().expect("a path").split('/');
                    *path.skip(1).fold(&mut patched, |at, key| &mut at[key]) =
                        operation["value"].clone();
                }
                if stale(&held, &patched["metadata"]) {
                    return conflict;
                }
                Ok(self.write(&key, patched))
            }
            (_, Some(held)) if stale(&held, &body["metadata"]) => conflict,
            // Server-side apply creates a missing object, unless the request is for a subresource
            // or for a certain UID.
            (_, None) if target.subresource.is_some() => Err((StatusCode::NOT_FOUND, "NotFound")),
            (_, None) if !body["metadata"]["uid"].is_null() => conflict,
            (&Method::PUT, _) => {
                let mut object = body.clone();
                object["metadata"]["namespace"] = json!(key.1);
                Ok(self.write(&key, object))
            }
            (_, held) => {
                let mut merged = held.unwrap_or_else(|| json!({}));
                merge(&mut merged, body);
                merged["metadata"]["namespace"] = json!(key.1);
                Ok(self.write(&key, merged))
            }
        }
    }

    fn list(&self, target: &Target) -> Value {
        let items: Vec<&Value> = self
            .objects
            .iter()
            .filter(|(key, _)| key.0 == target.plural && key.1 == target.namespace)
            .map(|(_, object)| object)
            .filter(|object| object["apiVersion"] == *target.api_version)
            .collect();
        json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": items})
    }

    fn write(&mut self, key: &Key, mut object: Value) -> Value {
        self.writes += 1;
        if let Some(policy) = &mut self.policy {
            policy(&key.0, &mut object);
        }
        self.store(key, object)
    }

    fn store(&mut self, key: &Key, mut object: Value) -> Value {
        self.version += 1;
        let meta = &mut object["metadata"];
        if meta["uid"].is_null() {
            meta["uid"] = json!(format!("uid-{}", self.version));
            meta["generation"] = json!(1);
        }
        meta["resourceVersion"] = json!(self.version.to_string());
        self.objects.insert(key.clone(), object.clone());
        object
    }
}

/// Merges maps recursively, and replaces all other values.
fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                // Fields that the patch does not have keep their values.
                merge(into.entry(key.clone()).or_insert(Value::Null), value);
            }
        }
        (into, Value::Object(from)) => {
            *into = Value::Object(Map::new());
            merge(into, &Value::Object(from.clone()));
        }
        (into, from) => *into = from.clone(),
    }
}

fn name_of(body: &Value, method: &Method) -> Option<String> {
    if *method != Method::POST {
        return None;
    }
    let name = body["metadata"]["name"].as_str().unwrap_or("unnamed");
    Some(name.to_owned())
}

/// Takes `/api/v1/namespaces/NS/PLURAL/NAME/SUB` or `/apis/GROUP/V/...` apart.
fn target(path: &str) -> Target {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let at = parts
        .iter()
        .position(|part| *part == "namespaces")
        .expect("a namespaced path");
    let part = |i: usize| parts.get(at + i).map(|part| (*part).to_owned());
    Target {
        api_version: parts[1..at].join("/"),
        namespace: part(1).unwrap_or_default(),
        plural: part(2).unwrap_or_default(),
        name: part(3),
        subresource: part(4),
    }
}

fn response(code: StatusCode, object: &Value) -> Response<Body> {
    Response::builder()
        .status(code)
        .header("content-type", "application/json")
        .body(Body::from(object.to_string().into_bytes()))
        .expect("a response")
}
