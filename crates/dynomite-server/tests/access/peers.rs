//! Tests TLS between engines.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use dynomite_protocol::access::{AccessFile, PeerTls};
use dynomite_rig::{
    Addresses, Authority, Connection, Identity, PEER, Relay, StopOnDrop, eventually,
};

use super::member::Member;

/// A size in bytes that only the tests' own payloads exceed. The messages that engines exchange on
/// their own are shorter.
const LONG: usize = 2000;

/// A `SET` request in the peer protocol, as another engine would send it.
const WRITE: &str = "   $2014$ 1 3 0 1 0 *1 d *27\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

fn peering(peers: PeerTls) -> AccessFile {
    AccessFile {
        peers: Some(peers),
        ..AccessFile::default()
    }
}

fn of(ca: &Authority, required: bool) -> AccessFile {
    peering(ca.issue(PEER).for_peers(&[ca], required))
}

fn pair(a: Option<&AccessFile>, b: Option<&AccessFile>) -> [Member; 2] {
    let pair = [Member::in_rack("r1", a, ""), Member::in_rack("r2", b, "")];
    pair[0].meet(&pair[1]);
    pair[1].meet(&pair[0]);
    pair
}

fn wait_for_links(pair: &[Member; 2], transport: &str) {
    eventually(&format!("both links are {transport}"), || {
        pair.iter().all(|member| member.has_peer_by(transport))
    });
}

/// Runs `steps` while each caller writes and reads continuously. Every request must succeed.
fn under_load(callers: Vec<Connection>, steps: impl FnOnce()) {
    let (stop, rounds) = (&AtomicBool::new(false), &AtomicU64::new(0));
    thread::scope(|scope| {
        for (number, mut caller) in callers.into_iter().enumerate() {
            scope.spawn(move || {
                let key = format!("key-{number}");
                while !stop.load(Ordering::Relaxed) {
                    let value = rounds.fetch_add(1, Ordering::Relaxed).to_string();
                    caller.expect(&format!("SET {key} {value}"), "+OK");
                    caller.expect(&format!("GET {key}"), &format!("\"{value}\""));
                }
            });
        }
        let _stop = StopOnDrop(stop);
        let go_on = || {
            let before = rounds.load(Ordering::Relaxed);
            eventually("the load goes on", || {
                rounds.load(Ordering::Relaxed) > before + 10
            });
        };
        go_on();
        steps();
        go_on();
    });
}

#[test]
fn a_ring_moves_to_required_tls_and_back_without_a_failed_request() {
    let ca = Authority::new("ca");
    let pair = pair(None, None);
    let [a, b] = &pair;
    wait_for_links(&pair, "clear");
    assert_eq!(a.access().clear_peers, [b.peers.to_string()]);
    let callers = [a, a, b, b].map(|member| member.client());
    under_load(callers.into(), || {
        a.put(&of(&ca, false));
        b.put(&of(&ca, false));
        wait_for_links(&pair, "tls");
        eventually("no clear link is left", || {
            pair.iter()
                .all(|member| member.access().clear_peers.is_empty())
        });
        for file in [of(&ca, true), of(&ca, false), AccessFile::default()] {
            a.put(&file);
            b.put(&file);
        }
    });
    for member in &pair {
        assert_eq!(member.info()["missing_writes"], 0);
    }
}

#[test]
fn certificates_and_the_ca_are_replaced_without_closing_a_connection() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let file = |issuer: &Authority, trusted: &[&Authority]| AccessFile {
        clients: Some(issuer.issue("ring").for_clients(true)),
        ..peering(issuer.issue(PEER).for_peers(trusted, true))
    };
    let pair = pair(Some(&file(&old, &[&old])), Some(&file(&old, &[&old])));
    let [a, b] = &pair;
    wait_for_links(&pair, "tls");
    let mut callers = [a, b].map(|member| Connection::tls(member.clients, &old, None));
    for caller in &mut callers {
        caller.expect("PING", "+PONG");
    }
    under_load(callers.into(), || {
        let both = [&old, &new];
        for file in [file(&old, &both), file(&new, &both), file(&new, &[&new])] {
            a.put(&file);
            b.put(&file);
        }
    });
    assert!(!a.log().contains("link disconnected") && !b.log().contains("link disconnected"));
    let refused = Connection::tls(a.clients, &old, None).try_ask_text("PING");
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("UnknownIssuer"), "{refused}");
    Connection::tls(a.clients, &new, None).expect("PING", "+PONG");
    let newcomer = Member::in_rack("r3", Some(&of(&new, true)), "");
    newcomer.meet(a);
    eventually("the new CA connects", || newcomer.has_peer_by("tls"));
}

#[test]
fn a_link_is_clear_until_both_sides_trust_each_other() {
    let (east, west) = (Authority::new("east"), Authority::new("west"));
    let trusting = |own: &Authority| peering(own.issue(PEER).for_peers(&[&east, &west], false));
    let pair = pair(Some(&of(&east, false)), Some(&trusting(&west)));
    let [a, b] = &pair;
    wait_for_links(&pair, "clear");
    a.wait_for_log("its certificate is not from a CA that this engine trusts");
    b.wait_for_log("it does not trust the CA of this engine's certificate");
    a.client().expect("SET k v", "+OK");
    a.put(&trusting(&east));
    wait_for_links(&pair, "tls");
}

#[test]
fn required_tls_keeps_out_peers_without_the_right_certificate() {
    let (ca, foreign) = (Authority::new("ca"), Authority::new("foreign"));
    let closed = Member::in_rack("r1", Some(&of(&ca, true)), "");
    let with = |own: Identity| Some(peering(own.for_peers(&[&ca], false)));
    for (file, we_say, it_says) in [
        (None, "it has no TLS for peers", "requires TLS"),
        (
            with(foreign.issue(PEER)),
            "not from a CA that",
            "does not trust the CA",
        ),
        (
            with(ca.issue_expired(PEER)),
            "its certificate has expired",
            "has expired",
        ),
        (
            with(ca.issue("shop")),
            "has the common name",
            "another common name",
        ),
    ] {
        let other = Member::in_rack("r2", file.as_ref(), "");
        closed.meet(&other);
        other.meet(&closed);
        for (member, words) in [(&closed, we_say), (&other, it_says)] {
            let is_the_reason = |line: &str| line.contains("cannot be") && line.contains(words);
            eventually(words, || member.log().lines().any(is_the_reason));
            assert!(!member.has_peer());
        }
    }
    let write = |mut caller: Connection| caller.write(WRITE).and_then(|()| caller.line());
    let at = closed.peers;
    assert_eq!(
        write(Connection::to(at).unwrap()).unwrap(),
        "!TLS is required"
    );
    for own in [
        None,
        Some(foreign.issue(PEER)),
        Some(ca.issue_expired(PEER)),
        Some(ca.issue("shop")),
    ] {
        assert!(write(Connection::tls(at, &ca, own.as_ref())).is_err());
    }
    assert_eq!(closed.store.get("k"), None);
    write(Connection::tls(at, &ca, Some(&ca.issue(PEER)))).unwrap();
    eventually("a real peer writes", || closed.store.get("k").is_some());
}

#[test]
fn clear_links_end_in_both_directions_when_tls_becomes_required() {
    let pair = pair(None, None);
    let [a, b] = &pair;
    wait_for_links(&pair, "clear");
    a.put(&of(&Authority::new("ca"), true));
    eventually("no link is left", || !a.has_peer() && !b.has_peer());
    assert_eq!(a.access().clear_peers, [""; 0]);
}

#[test]
fn clear_links_get_time_to_move_when_tls_becomes_required() {
    let ca = Authority::new("ca");
    // With `netflix_peers`, the engines do not try TLS until it is required.
    let extra = "  netflix_peers: true\n";
    let pair = ["r1", "r2"].map(|rack| Member::in_rack(rack, Some(&of(&ca, false)), extra));
    let [a, b] = &pair;
    a.meet(b);
    b.meet(a);
    wait_for_links(&pair, "clear");
    let callers = [a, b].map(|member| member.client());
    under_load(callers.into(), || {
        let file = &of(&ca, true);
        thread::scope(|scope| {
            for member in &pair {
                scope.spawn(move || member.put(file));
            }
        });
        wait_for_links(&pair, "tls");
    });
}

#[test]
fn a_relay_sees_no_data_and_a_flipped_bit_changes_none() {
    let ca = Authority::new("ca");
    let long = "x".repeat(2 * LONG);
    // Also run without TLS, as a control. That shows that the test's proxy can see and change
    // plaintext data.
    for file in [None, Some(of(&ca, true))] {
        let is_clear = file.is_none();
        let [a, b] = ["r1", "r2"].map(|rack| Member::in_rack(rack, file.as_ref(), ""));
        let tap = Relay::tap(b.peers);
        a.meet_at(tap.address());
        b.meet(&a);
        eventually("the link is up", || a.has_peer());
        let mut caller = a.client();
        caller.expect("SET canary-key canary-value", "+OK");
        caller.expect("GET canary-key", "\"canary-value\"");
        assert_eq!(b.store.get("canary-key").unwrap(), "canary-value");
        assert_eq!(tap.has_seen("canary"), is_clear);

        tap.flip_a_bit(LONG);
        assert_eq!(
            caller.ask_text(&format!("SET long {long}")) == "+OK",
            is_clear
        );
        if is_clear {
            assert_ne!(b.store.get("long").unwrap(), long);
            continue;
        }
        b.wait_for_log("cannot decrypt a peer's bytes");
        assert_eq!(b.store.get("long"), None);
        eventually("the link is back", || {
            caller.ask_text(&format!("SET long {long}")) == "+OK"
        });
        assert_eq!(b.store.get("long").unwrap(), long);
    }
}

fn first_bytes(stream: &mut TcpStream) -> String {
    let mut bytes = [0; 256];
    let count = stream.read(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes[..count]).into_owned()
}

#[test]
fn only_an_answer_without_tls_leads_to_a_clear_link() {
    let member = Member::in_rack("r1", Some(&of(&Authority::new("ca"), false)), "");
    let peer = TcpListener::bind(Addresses::unused().peers).unwrap();
    member.meet_at(peer.local_addr().unwrap());
    let next = || peer.accept().unwrap().0;
    // Simulate a peer that dies before it answers whether it speaks TLS, and then a peer that dies
    // during the handshake.
    for answer in ["", "Y"] {
        let mut stream = next();
        assert!(first_bytes(&mut stream).starts_with("TLS?"));
        stream.write_all(answer.as_bytes()).unwrap();
    }
    let mut stream = next();
    assert!(first_bytes(&mut stream).starts_with("TLS?"));
    // Answer like a peer without TLS. Repeat that if needed, because the engine asks again if the
    // answer comes late.
    eventually("the engine connects in clear", || {
        let _ = stream.write_all(b"   $2014$ 1 5 0 1 0 *1 d *7\r\n+PONG\r\n");
        let _answered = std::mem::replace(&mut stream, next());
        first_bytes(&mut stream).starts_with("   $2014$")
    });
}

#[test]
fn a_ring_with_netflixs_engines_is_not_asked_for_tls() {
    let file = of(&Authority::new("ca"), false);
    let member = Member::in_rack("r1", Some(&file), "  netflix_peers: true\n");
    let peer = TcpListener::bind(Addresses::unused().peers).unwrap();
    member.meet_at(peer.local_addr().unwrap());
    assert!(first_bytes(&mut peer.accept().unwrap().0).starts_with("   $2014$"));
}

/// Tests that the manual lists the engine's metrics. It uses an engine with a peer and a
/// certificate, because only such an engine has every metric and every label.
#[test]
fn engine_metrics_are_documented() {
    let file = of(&Authority::new("ca"), true);
    let pair = pair(Some(&file), Some(&file));
    wait_for_links(&pair, "tls");
    dynomite_rig::metrics_page::check("Engine", &pair[0].get("/metrics").unwrap());
}
