//! Implements an HTTP proxy that injects faults into the operator's requests to the API server.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::{Trouble, TroubleKind};
use crate::chaos::ChaosRandom;

/// With `TroubleKind::Storm`, one request in this many fails.
const ONE_IN: u64 = 10;
/// One watch event in this many is lost.
const LOST_IN: u64 = 5;
/// How long an unanswered request hangs before its connection is closed.
const HANG_DURATION: Duration = Duration::from_secs(2);
/// How long a watch with an injected fault lasts before it expires.
const WATCH_DURATION: Duration = Duration::from_secs(5);
/// How long the proxy shows a restarted operator a stale spec, counted from that operator's first
/// list request.
const STALE_SPEC_DURATION: Duration = Duration::from_secs(3);
/// How long the restarted operator may take to send that first list request.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum size of an HTTP request line with its headers, in bytes.
const HEAD_LIMIT: usize = 64 * 1024;
/// The `410 Gone` event, which tells a watcher to list everything again.
const GONE: &str = r#"{"type":"ERROR","object":{"kind":"Status","apiVersion":"v1","status":"Failure","code":410,"reason":"Expired","message":"too old resource version"}}"#;

/// A fault-injecting proxy between operators and an API server that speaks plain HTTP.
pub struct Proxy {
    kind: TroubleKind,
    upstream: String,
    signal: Box<dyn Fn(usize, Signal) + Send + Sync>,
    state: Mutex<ProxyState>,
}

struct ProxyState {
    random: ChaosRandom,
    seen: Trouble,
    /// For each list request: how often it was sent, and its first non-empty response.
    lists: BTreeMap<String, (u64, Option<Vec<u8>>)>,
    /// The number of the operator that last acquired or renewed the leader election Lease.
    leader: Option<usize>,
    /// The operator that was frozen with SIGSTOP, and whether it still is.
    halted: Option<(usize, bool)>,
    /// The time until which the proxy shows the operator a stale spec.
    older_until: Option<Instant>,
}

/// What the proxy does with one request.
#[derive(Debug)]
enum Fate {
    Pass,
    /// The request is rejected with this HTTP status, and never reaches the server.
    Refuse(u16),
    /// The request hangs for a while, and then its connection is closed.
    Hang,
    /// The server executes the request, but the response is lost.
    LoseAnswer,
    /// The server executes the request, and the operator is killed before it gets the response.
    Kill,
    /// The watch gets a `410 Gone` event, which says that its resource version is too old.
    Gone,
    /// The proxy drops some events of the watch, and then lets the watch expire.
    Lossy,
    /// The request gets this stale response.
    Older(Vec<u8>),
    /// The request is forwarded after this delay.
    Late(Duration),
    /// The proxy first sends this signal to the operator with this number, to freeze or resume it.
    /// Then it forwards the request.
    After(usize, Signal),
}

struct Request {
    head: String,
    body: Vec<u8>,
}

impl Request {
    fn read(client: &mut BufReader<TcpStream>) -> Result<Option<Self>> {
        let Some(head) = read_head(client)? else {
            return Ok(None);
        };
        let length = head
            .lines()
            .filter_map(|line| line.split_once(':'))
            .find(|(name, _)| name.eq_ignore_ascii_case("content-length"))
            .and_then(|(_, value)| value.trim().parse().ok())
            .unwrap_or(0);
        let mut body = vec![0; length];
        client.read_exact(&mut body)?;
        Ok(Some(Self { head, body }))
    }

    /// The HTTP request line, with the method and the path.
    fn line(&self) -> &str {
        self.head.lines().next().unwrap_or_default()
    }

    fn is_about(&self, resource: &str) -> bool {
        let mut parts = self.line().split(['/', '?', ' ']);
        parts.any(|part| part == resource)
    }

    fn writes(&self) -> bool {
        // Events and dry runs do not count as writes, because nothing depends on them.
        !self.line().starts_with("GET")
            && !self.is_about("events")
            && !self.line().contains("dryRun=All")
    }

    fn watches(&self) -> bool {
        self.line().contains("watch=true")
    }

    fn lists(&self) -> bool {
        self.line().starts_with("GET") && self.line().contains("limit=") && !self.watches()
    }

    fn deletes_a_pod(&self) -> bool {
        let deletes = self.line().starts_with("DELETE") && self.is_about("pods");
        deletes || self.is_about("eviction")
    }

    /// The request line and headers, rewritten so that the server sends an unchunked response and
    /// then closes the connection.
    fn closing_head(&self) -> String {
        let mut lines = self.head.trim_end().lines();
        let first = lines.next().unwrap_or_default();
        let rest = lines.filter(|line| {
            let name = line.split(':').next().unwrap_or_default();
            !name.eq_ignore_ascii_case("connection")
        });
        let rest: Vec<&str> = rest.collect();
        format!(
            "{}\r\n{}\r\nConnection: close\r\n\r\n",
            first.replace("HTTP/1.1", "HTTP/1.0"),
            rest.join("\r\n")
        )
    }
}

/// Reads the first line and the headers of an HTTP message, including the empty line after them.
fn read_head(from: &mut BufReader<TcpStream>) -> Result<Option<String>> {
    let mut head = String::new();
    loop {
        let before = head.len();
        if from.read_line(&mut head)? == 0 {
            return Ok(None);
        }
        ensure!(head.len() < HEAD_LIMIT, "a head without an end");
        if &head[before..] == "\r\n" {
            return Ok(Some(head));
        }
    }
}

impl Proxy {
    /// Creates a proxy in front of `upstream`. `signal` sends a signal to the operator with the
    /// given number.
    pub fn new(
        kind: TroubleKind,
        upstream: String,
        seed: u64,
        signal: impl Fn(usize, Signal) + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            kind,
            upstream,
            signal: Box::new(signal),
            state: Mutex::new(ProxyState {
                random: ChaosRandom::new(seed),
                seen: Trouble::default(),
                lists: BTreeMap::new(),
                leader: None,
                halted: None,
                older_until: None,
            }),
        })
    }

    /// Starts listening for the operator with this number, and returns the address.
    ///
    /// # Errors
    /// If no port can be bound.
    pub fn listen(self: &Arc<Self>, operator: usize) -> Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let proxy = Arc::clone(self);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let proxy = Arc::clone(&proxy);
                thread::spawn(move || {
                    // Ignore errors, because the operator may have disconnected or been killed.
                    let _ = proxy.exchange(operator, client);
                });
            }
        });
        Ok(address)
    }

    /// Counts a restart of an operator.
    pub fn note_new_life(&self) {
        self.state().seen.lives += 1;
    }

    /// The counts so far.
    pub fn seen(&self) -> Trouble {
        self.state().seen.clone()
    }

    fn state(&self) -> MutexGuard<'_, ProxyState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn exchange(&self, operator: usize, mut client: TcpStream) -> Result<()> {
        let mut reader = BufReader::new(client.try_clone()?);
        let Some(request) = Request::read(&mut reader)? else {
            return Ok(());
        };
        let fate = self.state().fate(self.kind, operator, &request);
        match fate {
            Fate::Pass => self.pass(operator, &request, client),
            Fate::Refuse(status) => refuse(client, status),
            Fate::Hang => {
                thread::sleep(HANG_DURATION);
                Ok(client.shutdown(Shutdown::Both)?)
            }
            Fate::LoseAnswer => {
                self.fetch(operator, &request)?;
                Ok(client.shutdown(Shutdown::Both)?)
            }
            Fate::Kill => {
                self.fetch(operator, &request)?;
                (self.signal)(operator, Signal::KILL);
                Ok(())
            }
            Fate::Gone => {
                let ended = client.try_clone()?;
                thread::spawn(move || {
                    thread::sleep(WATCH_DURATION);
                    let _ = ended.shutdown(Shutdown::Both);
                });
                answer(client, 200, GONE)
            }
            Fate::Lossy => self.pass_some(&request, client),
            Fate::Older(answer) => {
                client.write_all(&answer)?;
                Ok(client.shutdown(Shutdown::Both)?)
            }
            Fate::Late(delay) => {
                thread::sleep(delay);
                self.pass(operator, &request, client)
            }
            Fate::After(other, signal) => {
                (self.signal)(other, signal);
                self.pass(operator, &request, client)
            }
        }
    }

    /// Forwards a request to the server, and its response to the client.
    fn pass(&self, operator: usize, request: &Request, mut client: TcpStream) -> Result<()> {
        if request.watches() {
            std::io::copy(&mut self.send(request)?, &mut client)?;
        } else {
            client.write_all(&self.fetch(operator, request)?)?;
        }
        Ok(client.shutdown(Shutdown::Both)?)
    }

    /// Forwards a watch, and drops some of its events. Events of the rings' own resources are never
    /// dropped, because they carry the user's changes. The proxy lets the watch expire soon,
    /// because the operator learns of the dropped changes only from a new list.
    fn pass_some(&self, request: &Request, mut client: TcpStream) -> Result<()> {
        let begun = Instant::now();
        let upstream = self.send(request)?;
        upstream.set_read_timeout(Some(WATCH_DURATION))?;
        let mut upstream = BufReader::new(upstream);
        let head = read_head(&mut upstream)?.unwrap_or_default();
        client.write_all(head.as_bytes())?;
        let mut event = Vec::new();
        while begun.elapsed() < WATCH_DURATION
            && upstream
                .read_until(b'\n', &mut event)
                .is_ok_and(|count| count > 0)
        {
            let is_bookmark = event.starts_with(br#"{"type":"BOOKMARK""#);
            if is_bookmark || request.is_about("dynomiteclusters") || !self.state().loses() {
                client.write_all(&event)?;
            }
            event.clear();
        }
        client.write_all(GONE.as_bytes())?;
        client.write_all(b"\n")?;
        Ok(client.shutdown(Shutdown::Both)?)
    }

    fn send(&self, request: &Request) -> Result<TcpStream> {
        let mut upstream = TcpStream::connect(&self.upstream)?;
        upstream.write_all(request.closing_head().as_bytes())?;
        upstream.write_all(&request.body)?;
        Ok(upstream)
    }

    /// Forwards a request, and returns the complete response.
    fn fetch(&self, operator: usize, request: &Request) -> Result<Vec<u8>> {
        let mut answer = Vec::new();
        self.send(request)?.read_to_end(&mut answer)?;
        self.state().learn(operator, request, &answer);
        Ok(answer)
    }
}

impl ProxyState {
    /// Learns from a response: records which operator holds the lease, and saves lists to replay as
    /// stale responses later.
    fn learn(&mut self, operator: usize, request: &Request, answer: &[u8]) {
        let succeeded = answer.get(b"HTTP/1.0 ".len()) == Some(&b'2');
        if succeeded && request.is_about("leases") && request.writes() {
            self.leader = Some(operator);
        }
        let has = |text: &[u8]| answer.windows(text.len()).any(|part| part == text);
        if succeeded
            && request.lists()
            && let (_, first @ None) = self.lists.entry(request.line().to_owned()).or_default()
            && !has(br#""items":[]"#)
        {
            *first = Some(answer.to_owned());
        }
    }

    fn loses(&mut self) -> bool {
        let loses = self.random.below(LOST_IN) == 0;
        self.seen.lost_events += u64::from(loses);
        loses
    }

    fn fate(&mut self, kind: TroubleKind, operator: usize, request: &Request) -> Fate {
        self.seen.requests += 1;
        self.seen.writes += u64::from(request.writes());
        let fate = match kind {
            TroubleKind::Calm => Fate::Pass,
            TroubleKind::Kill => self.fate_of_the_killed(request),
            TroubleKind::Storm => self.fate_in_a_storm(request),
            TroubleKind::Lag => self.fate_of_the_late(operator, request),
        };
        self.seen.troubled += u64::from(!matches!(fate, Fate::Pass));
        fate
    }

    fn fate_of_the_killed(&mut self, request: &Request) -> Fate {
        let now = Instant::now();
        let of_the_ring = request.is_about("dynomiteclusters");
        let left = self
            .older_until
            .map(|until| until.saturating_duration_since(now));
        match left {
            Some(left) if !left.is_zero() => {
                if request.writes() && !of_the_ring {
                    self.seen.astray.push(request.line().to_owned());
                }
                if of_the_ring && request.lists() {
                    if self.seen.older_lists == 0 {
                        self.older_until = Some(now + STALE_SPEC_DURATION);
                    }
                    return self.older(request);
                }
                if of_the_ring && request.watches() {
                    return Fate::Late(left);
                }
                Fate::Pass
            }
            None if request.deletes_a_pod() => {
                // The first pod deletion shows that the rolling restart has begun, and that the
                // ring's other nodes have the new spec. So from here on, show the restarted
                // operator the old spec.
                self.older_until = Some(now + FIRST_LIST_TIMEOUT);
                Fate::Kill
            }
            _ if request.writes() => Fate::Kill,
            _ => Fate::Pass,
        }
    }

    fn fate_in_a_storm(&mut self, request: &Request) -> Fate {
        if self.random.below(ONE_IN) != 0 {
            return Fate::Pass;
        }
        if request.watches() {
            return Fate::Gone;
        }
        match self.random.below(5) {
            0 => Fate::Refuse(if request.writes() { 409 } else { 503 }),
            1 => Fate::Refuse(429),
            2 => Fate::Refuse(500),
            3 => Fate::Hang,
            _ => Fate::LoseAnswer,
        }
    }

    fn fate_of_the_late(&mut self, operator: usize, request: &Request) -> Fate {
        if request.watches() {
            return Fate::Lossy;
        }
        if request.lists() {
            let (count, _) = self.lists.entry(request.line().to_owned()).or_default();
            *count += 1;
            return if count.is_multiple_of(2) {
                self.older(request)
            } else {
                Fate::Pass
            };
        }
        if !request.writes() || request.is_about("leases") {
            return Fate::Pass;
        }
        if self.leader != Some(operator) {
            self.seen.astray.push(request.line().to_owned());
        }
        match self.halted {
            None if request.deletes_a_pod() => {
                self.halted = Some((operator, true));
                Fate::After(operator, Signal::STOP)
            }
            Some((other, true)) if other != operator => {
                self.halted = Some((other, false));
                self.seen.takeovers += 1;
                Fate::After(other, Signal::CONT)
            }
            _ => Fate::Pass,
        }
    }

    /// Answers a list request with its first non-empty response, which is stale by now. Forwards
    /// the request if there is no such response.
    fn older(&mut self, request: &Request) -> Fate {
        let listed = self.lists.get(request.line());
        let Some(answer) = listed.and_then(|(_, first)| first.clone()) else {
            return Fate::Pass;
        };
        self.seen.older_lists += 1;
        Fate::Older(answer)
    }
}

fn refuse(client: TcpStream, status: u16) -> Result<()> {
    let reason = match status {
        409 => "Conflict",
        429 => "TooManyRequests",
        503 => "ServiceUnavailable",
        _ => "InternalError",
    };
    let body = format!(
        r#"{{"kind":"Status","apiVersion":"v1","status":"Failure","message":"made trouble","reason":"{reason}","code":{status}}}"#
    );
    answer(client, status, &body)
}

fn answer(mut client: TcpStream, status: u16, body: &str) -> Result<()> {
    write!(
        client,
        "HTTP/1.1 {status} Trouble\r\nContent-Type: application/json\r\nRetry-After: 1\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )?;
    Ok(client.shutdown(Shutdown::Write)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PODS: &str = "GET /api/v1/namespaces/n/pods?&limit=200";
    const RINGS: &str = "GET /apis/dynomite.io/v1alpha1/namespaces/n/dynomiteclusters?&limit=200";
    const LEASE: &str = "PUT /apis/coordination.k8s.io/v1/namespaces/n/leases/dynomite-operator?";
    const DELETE: &str = "DELETE /api/v1/namespaces/n/pods/ring-a-0?";
    const CHANGE: &str = "PATCH /apis/apps/v1/namespaces/n/statefulsets/ring-a?&force=true";

    /// Starts a fake server that responds to its nth request with `answer(n)`.
    fn server(answer: impl Fn(usize) -> String + Send + 'static) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?.to_string();
        thread::spawn(move || -> Result<()> {
            for (number, client) in listener.incoming().enumerate() {
                let client = client?;
                Request::read(&mut BufReader::new(client.try_clone()?))?;
                (&client).write_all(answer(number).as_bytes())?;
            }
            Ok(())
        });
        Ok(address)
    }

    fn ok(body: &str) -> String {
        format!("HTTP/1.0 200 OK\r\n\r\n{body}")
    }

    struct Tried {
        proxy: Arc<Proxy>,
        operators: Vec<SocketAddr>,
        signals: Arc<Mutex<Vec<(usize, Signal)>>>,
    }

    impl Tried {
        fn new(
            kind: TroubleKind,
            answer: impl Fn(usize) -> String + Send + 'static,
        ) -> Result<Self> {
            let signals = Arc::new(Mutex::new(Vec::new()));
            let noted = Arc::clone(&signals);
            let proxy = Proxy::new(kind, server(answer)?, 1, move |operator, signal| {
                noted.lock().expect("a lock").push((operator, signal));
            });
            let operators = (0..kind.operators()).map(|number| proxy.listen(number));
            Ok(Self {
                operators: operators.collect::<Result<_>>()?,
                proxy,
                signals,
            })
        }

        fn ask(&self, operator: usize, line: &str) -> Result<String> {
            let mut client = TcpStream::connect(self.operators[operator])?;
            write!(client, "{line} HTTP/1.1\r\nhost: localhost\r\n\r\n")?;
            let mut answer = String::new();
            client.read_to_string(&mut answer)?;
            Ok(answer)
        }

        fn signals(&self) -> Vec<(usize, Signal)> {
            self.signals.lock().expect("a lock").clone()
        }
    }

    #[test]
    fn every_other_list_is_the_first_that_had_anything_in_it() -> Result<()> {
        let tried = Tried::new(TroubleKind::Lag, |number| match number {
            0 => ok(r#"{"items":[]}"#),
            _ => ok(&format!(r#"{{"items":[{number}]}}"#)),
        })?;
        let items = (0..6).map(|_| tried.ask(0, PODS));
        let items: Vec<String> = items.collect::<Result<_>>()?;
        let ends = ["[]}", "[1]}", "[2]}", "[1]}", "[3]}", "[1]}"];
        for (answer, end) in items.iter().zip(ends) {
            assert!(answer.ends_with(end), "{items:?}");
        }
        assert_eq!(tried.proxy.seen().older_lists, 2);
        Ok(())
    }

    #[test]
    fn a_watch_loses_events_and_then_expires() -> Result<()> {
        let event = "{\"type\":\"ADDED\"}\n{\"type\":\"BOOKMARK\"}\n";
        let tried = Tried::new(TroubleKind::Lag, move |_| ok(&event.repeat(50)))?;
        let watch = |list: &str| tried.ask(0, &list.replace("limit=200", "watch=true"));
        let (pods, rings) = (watch(PODS)?, watch(RINGS)?);
        let lost = usize::try_from(tried.proxy.seen().lost_events)?;
        assert!((3..25).contains(&lost), "{lost}");
        assert_eq!(pods.matches("ADDED").count(), 50 - lost);
        assert_eq!(pods.matches("BOOKMARK").count(), 50);
        assert_eq!(rings.matches("ADDED").count(), 50);
        assert!(pods.ends_with(&format!("{GONE}\n")));
        Ok(())
    }

    #[test]
    fn a_leader_is_halted_until_the_other_writes_and_is_to_write_no_more() -> Result<()> {
        let tried = Tried::new(TroubleKind::Lag, |number| match number {
            1 => "HTTP/1.0 409 Conflict\r\n\r\n".to_owned(),
            _ => ok("{}"),
        })?;
        tried.ask(0, LEASE)?;
        tried.ask(1, LEASE)?;
        tried.ask(0, CHANGE)?;
        assert_eq!(tried.signals(), []);
        assert!(tried.ask(0, DELETE)?.ends_with("{}"));
        assert_eq!(tried.signals(), [(0, Signal::STOP)]);
        tried.ask(1, LEASE)?;
        tried.ask(1, DELETE)?;
        assert_eq!(tried.signals()[1..], [(0, Signal::CONT)]);
        let seen = tried.proxy.seen();
        assert_eq!((seen.takeovers, seen.astray.len()), (1, 0));
        tried.ask(0, CHANGE)?;
        assert_eq!(tried.proxy.seen().astray.len(), 1);
        Ok(())
    }

    #[test]
    fn an_operator_dies_by_its_writes_and_its_successor_sees_an_older_ring() -> Result<()> {
        let tried = Tried::new(TroubleKind::Kill, |number| ok(&number.to_string()))?;
        assert!(tried.ask(0, RINGS)?.ends_with('0'));
        assert_eq!(tried.ask(0, CHANGE)?, "");
        assert_eq!(tried.signals(), [(0, Signal::KILL)]);
        assert!(tried.ask(0, RINGS)?.ends_with('2'));
        assert_eq!(tried.ask(0, DELETE)?, "");
        assert!(tried.ask(0, RINGS)?.ends_with('0'));
        assert!(tried.ask(0, PODS)?.ends_with('4'));
        assert_eq!(tried.proxy.seen().astray.len(), 0);
        assert!(tried.ask(0, CHANGE)?.ends_with('5'));
        assert_eq!(tried.proxy.seen().astray.len(), 1);
        let begun = Instant::now();
        tried.ask(0, &RINGS.replace("limit=200", "watch=true"))?;
        assert!(begun.elapsed() > STALE_SPEC_DURATION / 2);
        assert_eq!(tried.ask(0, CHANGE)?, "");
        Ok(())
    }
}
