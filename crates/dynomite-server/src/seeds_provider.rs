//! Polls the *seeds provider*, an HTTP server that lists the engine's peers (*seeds*). The provider
//! is usually the sidecar, and speaks the protocol of Netflix's Florida.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::limits::MAX_SEEDS_LIST;
use dynomite_protocol::order::{DesiredOrder, FEED_HEADER, ORDER_HEADER};
use dynomite_protocol::rescale::{DesiredRescale, RESCALE_HEADER};
use dynomite_protocol::seeds::{QUORUM_RACKS_HEADER, Seed, parse_list};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::background::next_poll;
use crate::driver_event::{DriverEvent, EventSender};
use crate::limits::{EMPTY_SEEDS, MAX_SEEDS_HEAD, SEEDS_INTERVAL_MIN, SEEDS_TIMEOUT};
use crate::listener;

const DEFAULT_REQUEST: &str = "GET /REST/v1/admin/get_seeds HTTP/1.0\r\nHost: 127.0.0.1\r\n\
     User-Agent: HTMLGET 1.0\r\n\r\n";

/// The ring's topology and replication settings, from one response of the provider. They are
/// applied together, so that the engine never knows its peers without knowing which racks count
/// towards a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProvidedRing {
    pub(crate) seeds: Arc<[Seed]>,
    /// The racks that count for a quorum; empty means all racks.
    pub(crate) quorum_racks: Vec<String>,
    pub(crate) order: Option<DesiredOrder>,
    pub(crate) rescale: Option<Box<DesiredRescale>>,
    /// The loopback address at which the engine listens for its own store. On a follower, the store
    /// replicates from that address.
    pub(crate) feed: Option<(String, u16)>,
}

/// A client of the HTTP server that lists the peers. It holds that server's address, and the
/// request to send.
pub(crate) struct Florida {
    host: String,
    port: u16,
    request: String,
}

impl Florida {
    /// Reads the address and the request from the same environment variables as Netflix's Dynomite.
    /// There, `DYNOMITE_FLORIDA_REQUEST` must be a whole HTTP request. Here, a bare path is
    /// accepted too.
    pub(crate) fn from_env() -> Self {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let port = variable("DYNOMITE_FLORIDA_PORT").and_then(|port| port.parse().ok());
        let request = match variable("DYNOMITE_FLORIDA_REQUEST") {
            None => DEFAULT_REQUEST.to_owned(),
            Some(path) if path.starts_with('/') => {
                format!("GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n")
            }
            Some(whole) => whole,
        };
        Self {
            host: variable("DYNOMITE_FLORIDA_IP").unwrap_or_else(|| "127.0.0.1".to_owned()),
            port: port.unwrap_or(8080),
            request,
        }
    }

    /// Fetches the list of peers and the replication settings. `parsed` caches the last list, so
    /// that an unchanged list is not parsed again.
    async fn ask(&self, parsed: &mut (String, Arc<[Seed]>)) -> anyhow::Result<ProvidedRing> {
        let mut stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
        stream.write_all(self.request.as_bytes()).await?;
        let mut answer = Vec::new();
        let mut limited = stream.take((MAX_SEEDS_HEAD + MAX_SEEDS_LIST) as u64);
        let mut chunk = [0; 4096];
        loop {
            let count = limited.read(&mut chunk).await?;
            answer.extend_from_slice(&chunk[..count]);
            if let Some(list) = body(&answer, count == 0)? {
                if list != parsed.0 {
                    let seeds = parse_list(&list).context("the list is not usable")?;
                    *parsed = (list, seeds.into());
                }
                return Ok(ProvidedRing {
                    seeds: Arc::clone(&parsed.1),
                    quorum_racks: quorum_racks(&answer),
                    order: header(&answer, ORDER_HEADER).and_then(|it| DesiredOrder::parse(&it)),
                    // Reject the whole response if its map of key ranges is invalid. With the peers
                    // but without that map, the engine would route keys to the wrong nodes.
                    rescale: header(&answer, RESCALE_HEADER)
                        .map(|it| serde_json::from_str(&it))
                        .transpose()
                        .context("the ring map is not usable")?,
                    feed: feed(&answer),
                });
            }
        }
    }
}

/// Returns the body of an HTTP response, or `None` if it is not complete yet. It is complete when
/// it has its `Content-Length`, or without that header when the connection has `ended`.
fn body(answer: &[u8], ended: bool) -> anyhow::Result<Option<String>> {
    let Some(end) = answer.windows(4).position(|window| window == b"\r\n\r\n") else {
        if ended || answer.len() > MAX_SEEDS_HEAD {
            bail!("the answer is not HTTP");
        }
        return Ok(None);
    };
    let head = String::from_utf8_lossy(&answer[..end + 2]);
    let status = head.lines().next().unwrap_or_default();
    if status.split(' ').nth(1) != Some("200") {
        bail!(
            "the answer is `{}`",
            status.chars().take(80).collect::<String>()
        );
    }
    let announced = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        let length = name.eq_ignore_ascii_case("content-length");
        length.then(|| value.trim().parse::<usize>().ok()).flatten()
    });
    let body = &answer[end + 4..];
    let complete = match announced {
        Some(length) if body.len() >= length => Some(&body[..length]),
        Some(_) if ended => bail!("the answer was cut off"),
        None if ended => Some(body),
        _ => None,
    };
    Ok(complete.map(|body| String::from_utf8_lossy(body).into_owned()))
}

fn header(answer: &[u8], wanted: &str) -> Option<String> {
    let head = String::from_utf8_lossy(answer);
    let head = head.lines().take_while(|line| !line.is_empty());
    let mut named = head.filter_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case(wanted)
            .then(|| value.trim().to_owned())
    });
    named.next()
}

/// Parses the header with the address from which this node's store replicates. Accepts only a
/// loopback address, because whoever connects to that address receives all writes.
fn feed(answer: &[u8]) -> Option<(String, u16)> {
    let address: SocketAddr = header(answer, FEED_HEADER)?.parse().ok()?;
    address
        .ip()
        .is_loopback()
        .then(|| (address.ip().to_string(), address.port()))
}

fn quorum_racks(answer: &[u8]) -> Vec<String> {
    let racks = header(answer, QUORUM_RACKS_HEADER).unwrap_or_default();
    let racks = racks.split('|').filter(|rack| !rack.is_empty());
    racks.map(str::to_owned).collect()
}

/// Starts listening at `feed`, the address from which this node's store replicates. Returns that
/// address, or `None` if it cannot be bound.
async fn listen_for_store(feed: (String, u16), events: &EventSender) -> Option<(String, u16)> {
    let listener = listener::bind(&Endpoint::Tcp(feed.0.clone(), feed.1), 8);
    let listener = listener
        .inspect_err(|error| tracing::warn!("the store's feed: {error:#}"))
        .ok()?;
    events.send(DriverEvent::Feed(listener)).await;
    Some(feed)
}

/// Polls for the list of peers and the replication settings, and tells the IO loop when they
/// change.
pub(crate) async fn poll(provider: Florida, every: Duration, events: EventSender) {
    let mut last: Option<ProvidedRing> = None;
    let mut empty = 0;
    let mut complained = false;
    let mut feed = None;
    let mut parsed = Default::default();
    loop {
        let asked = timeout(SEEDS_TIMEOUT, provider.ask(&mut parsed)).await;
        match asked.unwrap_or_else(|_| Err(anyhow::anyhow!("no answer in time"))) {
            Ok(mut known) => {
                if let Some(wanted) = known.feed.take().filter(|_| feed.is_none()) {
                    feed = listen_for_store(wanted, &events).await;
                }
                known.feed.clone_from(&feed);
                complained = false;
                empty = if known.seeds.is_empty() { empty + 1 } else { 0 };
                let believed = !known.seeds.is_empty() || empty >= EMPTY_SEEDS;
                if believed && last.as_ref() != Some(&known) {
                    last = Some(known.clone());
                    events.send(DriverEvent::Seeds(known)).await;
                }
            }
            Err(error) => {
                if !complained {
                    tracing::warn!(host = %provider.host, port = provider.port, "seeds provider: {error:#}");
                }
                complained = true;
            }
        }
        // Poll faster while the peers are unknown, because the node cannot serve until then. Also
        // poll faster during a rescale, because each step of a key migration waits for the next
        // poll.
        let usual = every.max(SEEDS_INTERVAL_MIN);
        let has_task = |it: &ProvidedRing| it.rescale.as_ref().is_some_and(|it| it.task.is_some());
        let interval = if last.as_ref().is_none_or(has_task) {
            SEEDS_INTERVAL_MIN
        } else {
            usual
        };
        tokio::time::sleep_until(next_poll(interval)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(answer: &str, ended: bool) -> Result<Option<String>, String> {
        body(answer.as_bytes(), ended).map_err(|error| error.to_string())
    }

    #[test]
    fn a_body_ends_with_its_length_or_with_the_connection() {
        let plain = "HTTP/1.0 200 OK\r\nServer: x\r\n\r\na:1:r:d:1";
        assert_eq!(parsed(plain, false), Ok(None));
        assert_eq!(parsed(plain, true), Ok(Some("a:1:r:d:1".to_owned())));
        let measured = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nabcd";
        assert_eq!(parsed(measured, false), Ok(Some("abc".to_owned())));
        for end in 0..measured.len() - 1 {
            assert_eq!(parsed(&measured[..end], false), Ok(None), "{end}");
        }
    }

    #[test]
    fn the_head_names_the_racks_that_count() {
        let named =
            |head: &str| quorum_racks(format!("HTTP/1.1 200 OK\r\n{head}\r\nx: y").as_bytes());
        assert_eq!(named("dynomite-quorum-racks: a|b\r\n"), ["a", "b"]);
        assert!(named("Content-Length: 4\r\n").is_empty());
        assert!(
            named("\r\nDynomite-Quorum-Racks: a\r\n").is_empty(),
            "it is the body"
        );
    }

    #[test]
    fn a_bad_answer_of_the_provider_is_refused() {
        assert!(parsed("HTTP/1.1 503 Service Unavailable\r\n\r\nx", true).is_err());
        assert!(parsed("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx", true).is_err());
        assert!(parsed("hello", true).is_err());
        assert!(parsed(&"x".repeat(MAX_SEEDS_HEAD + 1), false).is_err());
    }
}
