//! Runs the task that polls the engine's REST and client ports, and sends commands to the engine.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BytesMut;
use dynomite_api::contract::{EngineFacts, EngineState, ReadWriteConsistency, Received};
use dynomite_lifecycle::{EngineInfo, EngineObservation, Event, PingAnswer, ProcessName};
use dynomite_protocol::dnode::{self, Header, Kind, Tag};
use dynomite_protocol::hidden::{Gist, Hidden};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;

use super::check_timer::{CheckTimer, Timeout};
use super::tasks::{COMMAND_TIMEOUT, Inbox, Pace, TaskAction};
use crate::engine_rest::{EngineError, InfoReader, get, post};
use crate::site::Site;
use crate::store::answer;

#[derive(Clone, Debug)]
pub(super) enum EngineCommand {
    State(EngineState),
    Consistency(ReadWriteConsistency),
    /// Set the request timeout, in milliseconds.
    Timeout(u32),
    /// During a warm-up, the engine buffers (captures) live writes. Check that these follow without
    /// a gap on the given writes, which the donor had received.
    CheckCapture(Box<Received>),
    /// Count the donor's writes as received, and apply the buffered live writes that come after
    /// them.
    CommitCapture(Box<Received>),
    Resume,
}

/// Polls the engine and carries out commands, until the sidecar's main loop exits.
pub async fn attend(site: Arc<Site>, mut inbox: Inbox<EngineCommand>, events: mpsc::Sender<Event>) {
    let mut reader = InfoReader::default();
    let mut timer = CheckTimer::new(&site, ProcessName::Engine);
    loop {
        let event = match inbox.turn().await {
            TaskAction::Command(id, command) => {
                match tokio::time::timeout(COMMAND_TIMEOUT, obey(&site, command)).await {
                    Ok(outcome) => answer(id, outcome),
                    Err(_) => Event::Failed(id, "the engine's REST port did not answer".to_owned()),
                }
            }
            TaskAction::Look(pace) => look(&site, &mut reader, &mut timer, pace).await,
            TaskAction::End => return,
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

async fn look(site: &Site, reader: &mut InfoReader, timer: &mut CheckTimer, pace: Pace) -> Event {
    // Keep the two results in separate variables, because one port may answer while the other port
    // times out.
    let (mut seen, mut answer) = (None, PingAnswer::Slow);
    let both = async {
        let rest = async { seen = Some(see(reader, site.admin()).await) };
        let client = async { answer = ping(site, pace).await };
        tokio::join!(rest, client);
    };
    let outcome = timer.wait(pace.timeout, both).await;
    let observation = match seen {
        Some(Ok(mut sight)) => {
            sight.ping = answer;
            EngineObservation::Facts(Box::new(sight))
        }
        Some(Err(error)) => EngineObservation::Unreachable {
            why: error.to_string(),
        },
        None => EngineObservation::Slow,
    };
    match outcome {
        Err(Timeout::Busy(used)) => Event::BusyEngine(observation, used),
        Ok(()) | Err(Timeout::Idle) => Event::Engine(observation),
    }
}

async fn see(reader: &mut InfoReader, admin: SocketAddr) -> Result<EngineInfo, EngineError> {
    let info = reader.read(admin).await?;
    let state = match info.get("state").and_then(Value::as_str) {
        Some(state) => parse_state(state),
        // Ask for the state separately, because Netflix's engine does not report it in `/info`.
        None => parse_state(&String::from_utf8_lossy(
            &get(admin, "/state/get_state").await?,
        )),
    };
    Ok(read_info(&info, state))
}

/// Parses a state such as `State: NORMAL`.
fn parse_state(text: &str) -> EngineState {
    let word = text.rsplit(':').next().unwrap_or_default().trim();
    match word.to_ascii_uppercase().as_str() {
        "STANDBY" => EngineState::Standby,
        "WRITES_ONLY" => EngineState::WritesOnly,
        "RESUMING" => EngineState::Resuming,
        "NORMAL" => EngineState::Normal,
        _ => EngineState::Other,
    }
}

/// Parses `/info`. Missing fields get defaults, because Netflix's engine reports fewer fields than
/// ours. If you read a new field here, also add it to our engine's `health_fields`.
fn read_info(info: &Value, state: EngineState) -> EngineInfo {
    let text = |name: &str| {
        let value = info.get(name).and_then(Value::as_str);
        value.unwrap_or_default().to_owned()
    };
    let pool = pool(info);
    let count = |name: &str| {
        let value = pool.and_then(|pool| pool.get(name)).and_then(Value::as_u64);
        value.unwrap_or_default()
    };
    let either = |name: &str| {
        info.get(name)
            .or_else(|| pool.and_then(|pool| pool.get(name)))
            .and_then(Value::as_u64)
    };
    EngineInfo {
        facts: EngineFacts {
            state,
            incarnation: text("incarnation"),
            version: text("version"),
            uptime_seconds: either("uptime").unwrap_or_default(),
            peers_connected: either("peers_connected").and_then(|n| u32::try_from(n).ok()),
            received: field(info, "received"),
            quorum_racks: field(info, "quorum_racks"),
            order: field(info, "order"),
            store_connected: info.get("store_connected").and_then(Value::as_bool),
            unreached: field(info, "unreached").unwrap_or_default(),
            forwarding: field(info, "forwarding"),
            refused: field(info, "refused").unwrap_or_default(),
            access: field(info, "access"),
        },
        ping: PingAnswer::NotAsked,
        client_requests: count("client_read_requests") + count("client_write_requests"),
        in_flight: either("client_in_flight"),
    }
}

fn field<T: DeserializeOwned>(info: &Value, name: &str) -> Option<T> {
    T::deserialize(info.get(name)?).ok()
}

/// The part of `/info` that describes the engine's only server pool, whatever that pool is called.
fn pool(info: &Value) -> Option<&Map<String, Value>> {
    info.as_object()?
        .values()
        .filter_map(Value::as_object)
        .find(|part| part.contains_key("client_read_requests"))
}

async fn obey(site: &Site, command: EngineCommand) -> Result<(), EngineError> {
    let admin = site.admin();
    match command {
        EngineCommand::State(state) => {
            let word = match state {
                EngineState::Standby => "standby",
                EngineState::WritesOnly => "writes_only",
                EngineState::Resuming => "resuming",
                EngineState::Normal => "normal",
                EngineState::Other => return Err(EngineError::NoSuchState),
            };
            get(admin, &format!("/state/{word}")).await?;
            // Send a no-op write to Netflix's engine, which otherwise does not release its buffered
            // writes. That engine is recognised by the missing `incarnation` in its `/info`.
            if state == EngineState::Resuming
                && InfoReader::default().read(admin).await?["incarnation"].is_null()
            {
                push(site.peer()).await.map_err(EngineError::Release)?;
            }
        }
        EngineCommand::Consistency(consistency) => {
            for (what, level) in [("read", consistency.read), ("write", consistency.write)] {
                let level = level.name().to_ascii_lowercase();
                get(admin, &format!("/set_consistency/{what}/{level}")).await?;
            }
        }
        EngineCommand::Timeout(timeout_ms) => {
            get(admin, &format!("/set_timeout/{timeout_ms}")).await?;
        }
        EngineCommand::Resume => {
            post(admin, "/resume", Vec::new()).await?;
        }
        EngineCommand::CheckCapture(received) => {
            post(admin, "/capture/check", serde_json::to_vec(&received)?).await?;
        }
        EngineCommand::CommitCapture(received) => {
            let answer = post(admin, "/capture/commit", serde_json::to_vec(&received)?).await?;
            let answer = String::from_utf8_lossy(&answer);
            tracing::info!(
                answer = answer.trim(),
                "the engine has taken over from the donor"
            );
        }
    }
    Ok(())
}

/// Sends a no-op write to the engine as a peer would, and waits for the reply. Netflix's engine
/// buffers writes during a warm-up, and releases them only when another write arrives in the state
/// `RESUMING`. Without this write, the buffered writes and all later ones would stay queued until
/// they time out.
async fn push(peer: SocketAddr) -> io::Result<()> {
    /// The longest possible reply, including the header.
    const ANSWER_LIMIT: usize = 512;
    let header = Header {
        id: 1,
        kind: Kind::Request,
        encrypted: false,
        same_dc: true,
        tag: Tag::None,
    };
    let request = dynomite_protocol::resp::Request::from_args(&["DEL", "dynomite.io/resuming"]);
    let mut message = BytesMut::new();
    dnode::write_header(&mut message, &header, request.raw().len());
    message.extend_from_slice(request.raw());
    let mut stream = TcpStream::connect(peer).await?;
    stream.write_all(&message).await?;
    let mut answer = BytesMut::new();
    while !answer.ends_with(b"\r\n:0\r\n") {
        let is_over = stream.read_buf(&mut answer).await? == 0 || answer.len() > ANSWER_LIMIT;
        if is_over {
            // Skip the header of the peer protocol, which ends with the first line.
            let start = answer
                .iter()
                .position(|it| *it == b'\n')
                .map_or(0, |at| at + 1);
            let words = Gist::of_answer(&answer[start..]);
            return Err(io::Error::other(format!(
                "it answers a write with: {words}"
            )));
        }
    }
    Ok(())
}

/// Sends PING as a client would, over a new connection.
async fn ping(site: &Site, pace: Pace) -> PingAnswer {
    let Some(ping) = pace.client_port else {
        return PingAnswer::NotAsked;
    };
    match ping_once(site, ping.request).await {
        Ok(line)
            if ping
                .healthy
                .iter()
                .any(|it| line.reveal().starts_with(it.as_bytes())) =>
        {
            PingAnswer::Pong
        }
        Ok(line) => PingAnswer::Refused {
            why: format!(
                "answers PING at its client port with: {}",
                Gist::of_answer(line.reveal())
            ),
        },
        Err(error) => PingAnswer::Refused {
            why: format!("does not answer PING at its client port: {error}"),
        },
    }
}

/// Sends one PING. An engine that requires a password or TLS has a Unix socket for its own node's
/// processes, so try that first.
async fn ping_once(site: &Site, request: &[u8]) -> io::Result<Hidden<Vec<u8>>> {
    match UnixStream::connect(site.engine_socket()).await {
        Ok(stream) => ping_over(stream, request).await,
        Err(_) => ping_over(TcpStream::connect(site.client()).await?, request).await,
    }
}

async fn ping_over(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &[u8],
) -> io::Result<Hidden<Vec<u8>>> {
    /// The size of the read buffer, which is large enough for any reply. Closing with unread bytes
    /// would reset the connection, which the engine counts as an error.
    const ANSWER_LIMIT: usize = 4096;
    stream.write_all(request).await?;
    let mut line = Vec::new();
    let mut buffer = vec![0; ANSWER_LIMIT];
    while !line.ends_with(b"\n") && line.len() < ANSWER_LIMIT {
        match stream.read(&mut buffer).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => line.extend_from_slice(&buffer[..count]),
        }
    }
    Ok(Hidden::new(line))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn states_are_read_as_the_engine_words_them() {
        let table = [
            ("State: NORMAL\n", EngineState::Normal),
            ("State: WRITES_ONLY\n", EngineState::WritesOnly),
            ("standby", EngineState::Standby),
            ("State: RESUMING\n", EngineState::Resuming),
            ("State: JOINING\n", EngineState::Other),
            ("", EngineState::Other),
        ];
        for (text, expected) in table {
            assert_eq!(parse_state(text), expected, "{text:?}");
        }
    }

    /// Starts a fake server that answers one request per connection. It replies with the first
    /// `table` entry whose key occurs in the request.
    async fn answering(table: &'static [(&'static str, &'static str)]) -> (SocketAddr, Requests) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("has an address");
        let asked = Requests::default();
        let log = Arc::clone(&asked);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut question = vec![0; 1024];
                let count = stream.read(&mut question).await.unwrap_or(0);
                let question = String::from_utf8_lossy(&question[..count]).into_owned();
                let found = table.iter().find(|(word, _)| question.contains(word));
                let answer = found.map_or("", |(_, answer)| answer);
                log.lock().expect("is whole").push(question);
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        (address, asked)
    }

    type Requests = Arc<Mutex<Vec<String>>>;

    #[tokio::test]
    async fn an_engine_that_resumes_is_pushed_if_it_is_netflixs() {
        const NETFLIX: &[(&str, &str)] = &[
            ("/info", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}"),
            ("", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nOK"),
        ];
        const OURS: &[(&str, &str)] = &[
            (
                "/info",
                "HTTP/1.1 200 OK\r\ncontent-length: 19\r\n\r\n{\"incarnation\":\"i\"}",
            ),
            ("", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nOK"),
        ];
        const TAKEN: &[(&str, &str)] = &[("DEL", "   $2014$ 1 5 0 1 1 *1 d *0\r\n:0\r\n")];
        const REFUSED: &[(&str, &str)] = &[("DEL", "   $2014$ 1 5 0 1 1 *1 d *0\r\n-ERR no\r\n")];
        for (engine, peers, state, expected) in [
            (NETFLIX, TAKEN, EngineState::Resuming, (true, 1)),
            (NETFLIX, REFUSED, EngineState::Resuming, (false, 1)),
            (NETFLIX, TAKEN, EngineState::Normal, (true, 0)),
            (OURS, TAKEN, EngineState::Resuming, (true, 0)),
        ] {
            let (admin, _) = answering(engine).await;
            let (peer, pushed) = answering(peers).await;
            let mut site = crate::fixture::site();
            (site.ports.admin, site.ports.peer) = (admin.port(), peer.port());
            let obeyed = obey(&site, EngineCommand::State(state)).await;
            let pushed = pushed.lock().expect("is whole").len();
            assert_eq!((obeyed.is_ok(), pushed), expected, "{state:?}: {obeyed:?}");
        }
    }

    #[tokio::test]
    async fn an_engine_that_has_all_the_clients_it_may_have_is_healthy() {
        let (address, _) = answering(&[("", "-ERR max number of clients reached\r\n")]).await;
        let mut site = crate::fixture::site();
        site.ports.client = address.port();
        let second = std::time::Duration::from_secs(1);
        let pace = Pace {
            interval: second,
            timeout: 30 * second,
            client_port: Some(crate::store::of_node(None).ping()),
        };
        assert!(matches!(ping(&site, pace).await, PingAnswer::Pong));
    }

    #[test]
    fn netflix_info_is_understood() {
        let info = json!({
            "service": "dynomite", "version": "", "uptime": 271,
            "dyn_o_mite": {
                "client_read_requests": 604, "client_write_requests": 272,
                "127.0.0.1:22122": { "server_eof": 0 }
            }
        });
        let sight = read_info(&info, EngineState::Normal);
        assert_eq!(sight.client_requests, 876);
        assert_eq!(sight.in_flight, None);
        assert_eq!(sight.facts.order, None);
        assert_eq!(sight.facts.uptime_seconds, 271);
        assert_eq!(sight.facts.incarnation, "");
    }

    #[test]
    fn our_own_info_says_more() {
        let info = json!({
            "incarnation": "i-1", "version": "0.1.0", "uptime": 1,
            "client_in_flight": 3, "peers_connected": 5,
            "received": { "i-2": { "last": 9 } },
            "quorum_racks": ["a", "b"], "store_connected": false,
            "order": {"role": "Follower", "leader": "b", "needsCopy": true},
            "forwarding": {"incarnation": "a", "missed": {"dc2": 3}},
            "refused": [{"command": "EVAL", "spansNodes": true, "count": 2}],
            "unreached": [{"datacenter": "dc2", "rack": "far", "token": 7, "why": "it is down"}],
            "dyn_o_mite": { "client_read_requests": 1 }
        });
        let sight = read_info(&info, EngineState::Standby);
        assert_eq!(sight.in_flight, Some(3));
        assert_eq!(sight.facts.peers_connected, Some(5));
        assert_eq!(sight.facts.incarnation, "i-1");
        let received = sight.facts.received.expect("it numbers");
        assert!(received.is_past("i-2", 9));
        let racks = ["a".to_owned(), "b".to_owned()];
        assert_eq!(sight.facts.quorum_racks.as_deref(), Some(&racks[..]));
        assert_eq!(sight.facts.store_connected, Some(false));
        assert!(sight.facts.refused[0].spans_nodes);
        assert_eq!(
            sight.facts.forwarding.as_ref().map(|it| it.missed["dc2"]),
            Some(3)
        );
        assert_eq!(sight.facts.unreached[0].token.0, 7);
        let order = sight.facts.order.expect("it can order writes");
        assert_eq!((order.leader.as_str(), order.needs_copy), ("b", true));
        let silent = json!({ "received": null });
        let sight = read_info(&silent, EngineState::Standby);
        assert_eq!(sight.facts.received, None, "a foreign engine is near");
    }
}
