//! Fetches the node lists (*descriptions*) of remote datacenters in the background, over plain
//! HTTP, with limits on time and size.
//!
//! The author of a `DynomiteCluster` decides where the operator connects, which must not be open to
//! abuse. So the operator requests only one path, follows no redirect, refuses addresses of its own
//! machine, and never quotes an answer.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{Peer, is_unreachable};
use dynomite_planner::{Cluster, DescribeUrl, Described, read_description};
use dynomite_protocol::backoff::doubled;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::locks::lock;

/// The polling interval of a datacenter that answers. It is slightly shorter than the reconcile
/// interval of an idle cluster, so that every reconcile polls.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(4);
/// The longest backoff after failed requests.
const MAX_POLL_BACKOFF: Duration = Duration::from_mins(1);
/// The timeout of a request, from name resolution to the last byte.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The connect timeout for one address; a name may have several.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How many addresses of a name are tried.
const ADDRESSES_MAX: usize = 4;
/// The size limit for an answer, in bytes. Each listed node takes a few hundred bytes.
const ANSWER_MAX: usize = 1 << 20;

/// The state of one cluster's remote datacenters, shared with the request tasks.
#[derive(Clone, Default)]
pub struct Remotes(Arc<Mutex<BTreeMap<String, RemoteState>>>);

struct RemoteState {
    url: DescribeUrl,
    busy: bool,
    next: Instant,
    failures: u32,
    /// The datacenter's last known nodes, and the error of the last request. `None` until the first
    /// request has ended.
    described: Option<Described>,
}

impl Remotes {
    /// Starts the requests that are due, and returns what is known about each remote datacenter's
    /// nodes. Never waits for an answer.
    pub fn look(
        &self,
        ctx: &Context,
        cluster: &Cluster,
        now: Instant,
    ) -> BTreeMap<String, Described> {
        for (datacenter, url) in self.due(cluster, now) {
            let (remotes, watches) = (self.clone(), Arc::clone(&ctx.watches));
            let key = ClusterKey::of(cluster);
            tokio::spawn(async move {
                let answer = ask(&url, &datacenter, is_unreachable, REQUEST_TIMEOUT).await;
                if remotes.note(&datacenter, &url, answer, Instant::now()) {
                    watches.wake(Some(key));
                }
            });
        }
        let asked = self.lock();
        let known = asked.iter();
        known
            .filter_map(|(name, asked)| Some((name.clone(), asked.described.clone()?)))
            .collect()
    }

    /// Returns the datacenters that are due and marks them busy. Forgets datacenters that were
    /// removed from the spec.
    fn due(&self, cluster: &Cluster, now: Instant) -> Vec<(String, DescribeUrl)> {
        let mut asked = self.lock();
        asked.retain(|name, _| cluster.remotes.iter().any(|remote| remote.name == *name));
        let mut due = Vec::new();
        for remote in &cluster.remotes {
            let entry = asked.entry(remote.name.clone());
            let entry = entry.or_insert_with(|| RemoteState {
                url: remote.url.clone(),
                busy: false,
                next: now,
                failures: 0,
                described: None,
            });
            if entry.url != remote.url {
                // Keep the known nodes until the new URL answers.
                entry.url = remote.url.clone();
                (entry.busy, entry.next, entry.failures) = (false, now, 0);
            }
            if !entry.busy && entry.next <= now {
                entry.busy = true;
                due.push((remote.name.clone(), entry.url.clone()));
            }
        }
        due
    }

    /// Records the result of a request; returns whether it changed anything.
    fn note(
        &self,
        datacenter: &str,
        url: &DescribeUrl,
        answer: Result<Vec<Peer>, String>,
        now: Instant,
    ) -> bool {
        let mut asked = self.lock();
        let Some(entry) = asked.get_mut(datacenter).filter(|entry| entry.url == *url) else {
            return false;
        };
        entry.busy = false;
        let before = entry.described.take();
        let known = before.as_ref().and_then(|before| before.nodes.clone());
        let described = match answer {
            Ok(nodes) => {
                entry.failures = 0;
                Described {
                    nodes: Some(nodes),
                    trouble: None,
                }
            }
            Err(why) => {
                entry.failures = entry.failures.saturating_add(1);
                Described {
                    nodes: known,
                    trouble: Some(why),
                }
            }
        };
        entry.next = now + doubled(POLL_INTERVAL, entry.failures, MAX_POLL_BACKOFF);
        let is_new = before.as_ref() != Some(&described);
        entry.described = Some(described);
        is_new
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, RemoteState>> {
        lock(&self.0)
    }
}

/// Asks a datacenter for its nodes. `refused` selects the forbidden addresses. Error
/// messages stay the same across retries.
async fn ask(
    url: &DescribeUrl,
    datacenter: &str,
    refused: fn(&IpAddr) -> bool,
    deadline: Duration,
) -> Result<Vec<Peer>, String> {
    let asking = async {
        let body = get(url, refused).await?;
        read_description(&body, datacenter)
    };
    let hung = || Err(format!("no answer within {} s", deadline.as_secs()));
    tokio::time::timeout(deadline, asking)
        .await
        .unwrap_or_else(|_| hung())
}

async fn get(url: &DescribeUrl, refused: fn(&IpAddr) -> bool) -> Result<Bytes, String> {
    let stream = connect(url, refused).await?;
    let broke = |_| "the connection broke".to_owned();
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(broke)?;
    // The task exits when its sender is dropped.
    tokio::spawn(connection);
    let host = if url.host.contains(':') {
        format!("[{}]:{}", url.host, url.port)
    } else {
        format!("{}:{}", url.host, url.port)
    };
    let request = Request::builder()
        .method(Method::GET)
        .uri(&url.path)
        .header(header::HOST, host)
        .header(header::ACCEPT, "application/json")
        .body(Empty::<Bytes>::new())
        .map_err(|_| "the URL is not valid for a request".to_owned())?;
    let answer = sender.send_request(request).await.map_err(broke)?;
    let status = answer.status();
    if status.is_redirection() {
        return Err(format!(
            "it answered {}: a redirection is not followed, so give the final URL",
            status.as_u16()
        ));
    }
    if status != StatusCode::OK {
        return Err(format!("it answered {}", status.as_u16()));
    }
    let body = Limited::new(answer.into_body(), ANSWER_MAX).collect().await;
    let body =
        body.map_err(|_| format!("its answer broke off, or has more than {ANSWER_MAX} bytes"))?;
    Ok(body.to_bytes())
}

async fn connect(url: &DescribeUrl, refused: fn(&IpAddr) -> bool) -> Result<TcpStream, String> {
    let found = tokio::net::lookup_host((url.host.as_str(), url.port)).await;
    let found: Vec<SocketAddr> = found
        .map_err(|_| format!("{} has no address", url.host))?
        .collect();
    let allowed: Vec<&SocketAddr> = found.iter().filter(|at| !refused(&at.ip())).collect();
    if allowed.is_empty() {
        return Err(format!(
            "{} leads to no other machine: give an address that every node can reach",
            url.host
        ));
    }
    let mut why = String::new();
    for address in allowed.into_iter().take(ADDRESSES_MAX) {
        match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => why = format!("cannot connect: {}", error.kind()),
            Err(_) => "cannot connect: timed out".clone_into(&mut why),
        }
    }
    Err(why)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use dynomite_api::crd::DynomiteCluster;
    use dynomite_planner::Defaults;
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Refuses no address: the tests have only this machine.
    fn anywhere(_: &IpAddr) -> bool {
        false
    }

    fn nodes(ip: &str) -> String {
        json!([
            {"token": "7", "hostname": "far-a-0.far", "peer_port": "8101", "rack": "far-a",
             "ip": ip, "zone": "far-a", "dc": "dc2"},
            {"token": "1", "hostname": "near", "rack": "dc1-a", "ip": "10.0.0.1", "dc": "dc1"},
        ])
        .to_string()
    }

    fn ok(body: &str) -> String {
        format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    /// A server with a fixed answer, which records the first request.
    async fn says(answer: String) -> (DescribeUrl, Arc<Mutex<String>>, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = DescribeUrl {
            host: "localhost".to_owned(),
            port: listener.local_addr().expect("bound").port(),
            path: "/REST/v1/admin/cluster_describe".to_owned(),
        };
        let (asked, count) = (Arc::new(Mutex::new(String::new())), Arc::default());
        let (heard, counted) = (Arc::clone(&asked), Arc::clone(&count));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                AtomicUsize::fetch_add(&counted, 1, Ordering::SeqCst);
                let mut request = vec![0; 4096];
                let read = stream.read(&mut request).await.unwrap_or(0);
                *heard.lock().expect("unpoisoned") =
                    String::from_utf8_lossy(&request[..read]).into_owned();
                // Ignore write errors, because the client may hang up early.
                let _ = stream.write_all(answer.as_bytes()).await;
                if answer.is_empty() {
                    std::future::pending::<()>().await;
                }
            }
        });
        (url, asked, count)
    }

    #[tokio::test]
    async fn a_datacenter_is_asked_as_dynomite_manager_was() {
        let (url, asked, _) = says(ok(&nodes("10.1.0.2"))).await;
        let peers = ask(&url, "dc2", anywhere, REQUEST_TIMEOUT)
            .await
            .expect("nodes");
        let address = peers[0].address.as_deref();
        assert_eq!((peers.len(), address), (1, Some("10.1.0.2")));
        let asked = asked.lock().expect("unpoisoned").clone();
        assert!(asked.starts_with("GET /REST/v1/admin/cluster_describe HTTP/1.1\r\n"));
        assert!(
            asked.to_ascii_lowercase().contains("\r\nhost: localhost:"),
            "{asked}"
        );
    }

    #[tokio::test]
    async fn a_bad_answer_is_reported_without_quoting_it() {
        let (there, _, there_asked) = says(ok(&nodes("10.1.0.2"))).await;
        let elsewhere = format!("http://localhost:{}{}", there.port, there.path);
        let long = format!("[{}]", " ".repeat(ANSWER_MAX));
        for (answer, words) in [
            (
                format!("HTTP/1.1 302 Found\r\nLocation: {elsewhere}\r\nContent-Length: 0\r\n\r\n"),
                "302: a redirection",
            ),
            (
                "HTTP/1.1 403 Forbidden\r\nContent-Length: 6\r\n\r\ncanary".to_owned(),
                "it answered 403",
            ),
            (ok("canary"), "not a JSON list"),
            (ok(&long), "more than"),
            (ok(&nodes("127.0.0.1")), "address"),
            ("canary\r\n\r\n".to_owned(), "the connection broke"),
        ] {
            let (url, _, _) = says(answer).await;
            let why = ask(&url, "dc2", anywhere, REQUEST_TIMEOUT).await;
            let why = why.expect_err(words);
            assert!(why.contains(words) && !why.contains("canary"), "{why}");
        }
        assert_eq!(there_asked.load(Ordering::SeqCst), 0);
    }

    #[tokio::test]
    async fn a_silent_datacenter_times_out() {
        let (url, _, _) = says(String::new()).await;
        let soon = Duration::from_millis(200);
        let why = ask(&url, "dc2", anywhere, soon)
            .await
            .expect_err("it hangs");
        assert!(why.contains("no answer within"), "{why}");
    }

    #[tokio::test]
    async fn the_operators_own_machine_is_not_asked() {
        let (mut url, _, count) = says(ok(&nodes("10.1.0.2"))).await;
        for host in [
            "localhost",
            "127.0.0.1",
            "::1",
            "::ffff:127.0.0.1",
            "0.0.0.0",
        ] {
            url.host = host.to_owned();
            let why = ask(&url, "dc2", is_unreachable, REQUEST_TIMEOUT).await;
            let why = why.expect_err("it is this machine");
            assert!(why.contains("no other machine"), "{host}: {why}");
        }
        assert_eq!(count.load(Ordering::SeqCst), 0);
    }

    fn cluster(url: Option<&str>) -> Cluster {
        let remotes = url.map(|url| json!({"name": "dc2", "describe": url}));
        let resource: DynomiteCluster = serde_json::from_value(json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": "ring", "namespace": "db", "uid": "u", "generation": 1},
            "spec": {"datacenter": "dc1", "racks": [{"name": "a"}], "nodesPerRack": 1,
                     "remoteDatacenters": remotes.into_iter().collect::<Vec<_>>()},
        }))
        .expect("a resource");
        let defaults = Defaults {
            sidecar_image: "i".to_owned(),
            engine_image: "i".to_owned(),
            image_pull_policy: None,
            knows_same_zone: true,
        };
        Cluster::new(&resource, &defaults).expect("valid")
    }

    #[test]
    fn one_question_at_a_time_and_ever_more_rarely_while_there_is_no_answer() {
        let remotes = Remotes::default();
        let here = cluster(Some("http://far:8080/v1/admin/cluster_describe"));
        let now = Instant::now();
        let due = remotes.due(&here, now);
        assert_eq!(due.len(), 1);
        let url = &due[0].1;
        assert!(
            remotes.due(&here, now + REQUEST_TIMEOUT).is_empty(),
            "it is asked"
        );
        assert!(remotes.note("dc2", url, Err("away".to_owned()), now));
        assert!(remotes.due(&here, now + POLL_INTERVAL).is_empty());
        let later = now + 2 * POLL_INTERVAL;
        assert_eq!(remotes.due(&here, later).len(), 1);
        assert!(
            !remotes.note("dc2", url, Err("away".to_owned()), later),
            "nothing new"
        );
        for i in 0..20 {
            let at = later + i * MAX_POLL_BACKOFF + MAX_POLL_BACKOFF;
            assert_eq!(remotes.due(&here, at).len(), 1, "never given up");
            remotes.note("dc2", url, Err("away".to_owned()), at);
        }
        let at = later + 40 * MAX_POLL_BACKOFF;
        remotes.due(&here, at);
        let peer = read_description(nodes("10.1.0.2").as_bytes(), "dc2");
        assert!(remotes.note("dc2", url, peer.clone(), at));
        assert_eq!(remotes.due(&here, at + POLL_INTERVAL).len(), 1);
        // Neither a failure nor a new URL removes the known nodes.
        assert!(remotes.note("dc2", url, Err("away".to_owned()), at));
        let known = |remotes: &Remotes| remotes.lock()["dc2"].described.clone();
        assert_eq!(known(&remotes).and_then(|d| d.nodes), peer.ok());
        let there = cluster(Some("http://other:8080/v1/admin/cluster_describe"));
        assert_eq!(remotes.due(&there, at).len(), 1, "another place, at once");
        assert!(
            !remotes.note("dc2", url, Ok(Vec::new()), at),
            "an old answer"
        );
        assert!(known(&remotes).is_some_and(|d| d.nodes.is_some_and(|n| n.len() == 1)));
        assert!(remotes.due(&cluster(None), at).is_empty());
        assert!(remotes.lock().is_empty());
    }
}
