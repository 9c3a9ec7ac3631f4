//! Tests TLS on the engine's port for clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use dynomite_protocol::access::{AccessFile, ClientTls};
use dynomite_rig::{Authority, Connection, WAIT_TIMEOUT, eventually};
use rcgen::{BasicConstraints, ExtendedKeyUsagePurpose, IsCa};
use rustls::version::TLS12;

use super::member::Member;

fn serving(clients: ClientTls) -> AccessFile {
    AccessFile {
        clients: Some(clients),
        ..AccessFile::default()
    }
}

#[test]
fn one_port_goes_from_clear_to_both_to_tls_and_back() {
    let ca = Authority::new("ca");
    let member = Member::alone(None);
    let at = member.clients;
    let refused = Connection::tls(at, &ca, None).try_ask_text("PING");
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("HandshakeFailure"), "{refused}");
    let mut clear = Connection::to(at).unwrap();
    clear.expect("SET k v", "+OK");

    member.put(&serving(ca.issue("ring").for_clients(false)));
    let mut secure = Connection::tls(at, &ca, None);
    secure.expect("GET k", "\"v\"");
    clear.expect("GET k", "\"v\"");
    assert_eq!(member.connections("clients", "tls"), 1);
    assert_eq!(member.connections("clients", "clear"), 1);
    Connection::tls_of(&TLS12, at, &ca, None).expect("GET k", "\"v\"");
    let mut not_begun = Connection::tls(at, &ca, None);

    member.put(&serving(ca.issue("ring").for_clients(true)));
    not_begun.expect("GET k", "\"v\"");
    assert_eq!(clear.answer(), "closed");
    secure.expect("GET k", "\"v\"");
    let mut late = Connection::to(at).unwrap();
    let refused = late.ask_text("SET k in~clear");
    assert!(
        refused.starts_with("-ERR this ring requires TLS"),
        "{refused}"
    );
    assert_eq!(late.answer(), "closed");
    let refusals = member.metric("clear_connections_refused_total{with=\"clients\"}");
    assert_eq!(refusals, Some(1));
    let expiry = member.metric("certificate_expiry_timestamp_seconds{with=\"clients\"}");
    assert_eq!(expiry, Some(4_102_444_800));

    member.put(&AccessFile::default());
    secure.expect("GET k", "\"v\"");
    Connection::to(at).unwrap().expect("GET k", "\"v\"");
    secure.expect("QUIT", "+OK");
    assert_eq!(secure.answer(), "closed");
}

#[test]
fn a_certificate_names_the_user_unless_it_is_expired_or_foreign() {
    let (ca, foreign) = (Authority::new("ca"), Authority::new("foreign"));
    let file = |certificate_required| AccessFile {
        users: "user default on >secret ~* +@all\nuser shop on ~* +@all".into(),
        ..serving(ClientTls {
            trusted: ca.pem(),
            certificate_required,
            ..ca.issue("ring").for_clients(false)
        })
    };
    let member = Member::alone(Some(&file(false)));
    let at = member.clients;
    let mut shop = Connection::tls(at, &ca, Some(&ca.issue("shop")));
    shop.expect("ACL WHOAMI", "\"shop\"");
    let mut stranger = Connection::tls(at, &ca, Some(&ca.issue("stranger")));
    assert!(stranger.ask_text("GET k").starts_with("-NOAUTH"));
    let mut without = Connection::tls(at, &ca, None);
    without.expect("AUTH secret", "+OK");
    for (own, alert) in [
        (ca.issue_expired("shop"), "CertificateExpired"),
        (foreign.issue("shop"), "UnknownCA"),
    ] {
        let refused = Connection::tls(at, &ca, Some(&own)).try_ask_text("SET k v");
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains(alert), "{refused}");
    }
    eventually("both handshakes are counted", || {
        member.metric("tls_handshakes_failed_total{with=\"clients\"}") == Some(2)
    });

    member.put(&file(true));
    assert_eq!(without.answer(), "closed");
    let refused = Connection::tls(at, &ca, None).try_ask_text("AUTH secret");
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("CertificateRequired"), "{refused}");
    let refused = Connection::to(at).unwrap().ask_text("AUTH secret");
    assert!(refused.contains("requires TLS"), "{refused}");
    shop.expect("GET k", "$-1");
}

#[test]
fn the_log_says_why_a_certificate_is_refused_and_how_to_make_another() {
    let ca = Authority::new("ca");
    let file = serving(ClientTls {
        trusted: ca.pem(),
        certificate_required: true,
        ..ca.issue("ring").for_clients(true)
    });
    let of_server = ca.issue_with("shop", |it| {
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let of_ca = ca.issue_with("shop", |it| {
        it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    });
    for (own, why) in [
        (
            Some(ca.issue(&"x".repeat(64)).into_version_1()),
            "is X.509 version 1",
        ),
        (Some(of_server), "lacks the extendedKeyUsage"),
        (Some(of_ca), "is the certificate of a CA"),
        // Simulate a client with a P-521 key, for which OpenSSL sends no certificate.
        (None, "such as P-521"),
    ] {
        let member = Member::alone(Some(&file));
        let mut caller = Connection::tls(member.clients, &ca, own.as_ref());
        assert_ne!(caller.try_ask_text("PING").unwrap_or_default(), "+PONG");
        drop(caller);
        member.wait_for_log("the TLS handshake failed");
        let log = member.log();
        assert!(log.contains(why) && log.contains("openssl x509 -req -extfile"));
    }
}

#[test]
fn large_values_reach_a_slow_reader_whole_while_others_are_served() {
    let ca = Authority::new("ca");
    let member = Member::alone(Some(&serving(ca.issue("ring").for_clients(true))));
    let caller = || Connection::tls(member.clients, &ca, None);
    let numbers: Vec<String> = (0..400_000).map(|number| number.to_string()).collect();
    let value = numbers.join(",");
    let (mut slow, mut other) = (caller(), caller());
    slow.expect(&format!("SET large {value}"), "+OK");
    // Request more data than the kernel's socket buffers hold, so that the engine must queue some
    // answers.
    let count = 8;
    slow.write("GET large\r\n".repeat(count)).unwrap();
    slow.write("QUIT\r\n").unwrap();
    eventually("the store has answered", || {
        let read = member.metric("client_requests_total{access=\"read\"}");
        read >= Some(count as u64) && member.metric("client_requests_in_flight") == Some(0)
    });
    other.expect("PING", "+PONG");
    for _ in 0..count {
        assert!(slow.next_answer().unwrap().unwrap().into_bytes() == value.as_bytes());
    }
    assert_eq!(slow.answer(), "+OK");
    assert_eq!(slow.answer(), "closed");
}

#[test]
fn stalled_handshakes_delay_nobody_and_are_ended() {
    let ca = Authority::new("ca");
    let member = Member::alone(Some(&serving(ca.issue("ring").for_clients(true))));
    let begin = |first: &[u8]| {
        let mut stream = TcpStream::connect(member.clients).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.write_all(first).unwrap();
        stream
    };
    let start = Instant::now();
    let mut stalled: Vec<TcpStream> = (0..520).map(|_| begin(&[0x16, 3, 1])).collect();
    stalled.push(begin(&[]));
    let mut served = Connection::tls(member.clients, &ca, None);
    served.expect("PING", "+PONG");
    let connected = member.metric("clients ");
    // Accept fewer connections if the test is late, because on a busy machine the first handshakes
    // may have timed out by now.
    let is_late = start.elapsed() >= Duration::from_secs(9);
    assert!(connected == Some(522) || is_late, "{connected:?}");
    for stream in &mut stalled {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    eventually("only the served client is left", || {
        member.metric("clients ") == Some(1)
    });
    served.expect("PING", "+PONG");
}
