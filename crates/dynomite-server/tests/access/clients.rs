//! TLS on the port for clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use dynomite_protocol::access::{AccessFile, ClientTls};
use rcgen::{BasicConstraints, ExtendedKeyUsagePurpose, IsCa};
use rustls::version::TLS12;

use crate::authority::Authority;
use crate::client::Caller;
use crate::member::Member;
use crate::rig::{PATIENCE, eventually};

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
    let at = member.node.clients;
    let refused = Caller::tls(at, &ca, None).ask(&["PING"]);
    assert!(refused.contains("HandshakeFailure"), "{refused}");
    let mut clear = Caller::clear(at);
    assert_eq!(clear.ask(&["SET", "k", "v"]), "+OK");

    member.put(&serving(ca.issue("ring").for_clients(false)));
    let mut secure = Caller::tls(at, &ca, None);
    assert_eq!(secure.ask(&["GET", "k"]), "v");
    assert_eq!(clear.ask(&["GET", "k"]), "v");
    assert_eq!(member.connections("clients", "tls"), 1);
    assert_eq!(member.connections("clients", "clear"), 1);
    assert_eq!(
        Caller::tls_of(&TLS12, at, &ca, None).ask(&["GET", "k"]),
        "v"
    );
    let mut not_begun = Caller::tls(at, &ca, None);

    member.put(&serving(ca.issue("ring").for_clients(true)));
    assert_eq!(not_begun.ask(&["GET", "k"]), "v");
    assert!(clear.is_closed());
    assert_eq!(secure.ask(&["GET", "k"]), "v");
    let mut late = Caller::clear(at);
    let refused = late.ask(&["SET", "k", "in clear"]);
    assert!(
        refused.starts_with("-ERR this ring requires TLS"),
        "{refused}"
    );
    assert!(late.is_closed());
    let refusals = member.metric("clear_connections_refused_total{with=\"clients\"}");
    assert_eq!(refusals, Some(1));
    let expiry = member.metric("certificate_expiry_timestamp_seconds{with=\"clients\"}");
    assert_eq!(expiry, Some(4_102_444_800));

    member.put(&AccessFile::default());
    assert_eq!(secure.ask(&["GET", "k"]), "v");
    assert_eq!(Caller::clear(at).ask(&["GET", "k"]), "v");
    assert_eq!(secure.ask(&["QUIT"]), "+OK");
    assert!(secure.is_closed());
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
    let at = member.node.clients;
    let mut shop = Caller::tls(at, &ca, Some(&ca.issue("shop")));
    assert_eq!(shop.ask(&["ACL", "WHOAMI"]), "shop");
    let mut stranger = Caller::tls(at, &ca, Some(&ca.issue("stranger")));
    assert!(stranger.ask(&["GET", "k"]).starts_with("-NOAUTH"));
    let mut without = Caller::tls(at, &ca, None);
    assert_eq!(without.ask(&["AUTH", "secret"]), "+OK");
    for (own, alert) in [
        (ca.issue_expired("shop"), "CertificateExpired"),
        (foreign.issue("shop"), "UnknownCA"),
    ] {
        let refused = Caller::tls(at, &ca, Some(&own)).ask(&["SET", "k", "v"]);
        assert!(refused.contains(alert), "{refused}");
    }
    eventually("both handshakes are counted", || {
        member.metric("tls_handshakes_failed_total{with=\"clients\"}") == Some(2)
    });

    member.put(&file(true));
    assert!(without.is_closed());
    let refused = Caller::tls(at, &ca, None).ask(&["AUTH", "secret"]);
    assert!(refused.contains("CertificateRequired"), "{refused}");
    let refused = Caller::clear(at).ask(&["AUTH", "secret"]);
    assert!(refused.contains("requires TLS"), "{refused}");
    assert_eq!(shop.ask(&["GET", "k"]), "$-1");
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
        // OpenSSL sends no certificate if its key is P-521.
        (None, "such as P-521"),
    ] {
        let member = Member::alone(Some(&file));
        let mut caller = Caller::tls(member.node.clients, &ca, own.as_ref());
        assert_ne!(caller.ask(&["PING"]), "+PONG");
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
    let caller = || Caller::tls(member.node.clients, &ca, None);
    let numbers: Vec<String> = (0..400_000).map(|number| number.to_string()).collect();
    let value = numbers.join(",");
    let (mut slow, mut other) = (caller(), caller());
    assert_eq!(slow.ask(&["SET", "large", &value]), "+OK");
    // More than the buffers of the system hold.
    let count = 8;
    slow.write(&"GET large\r\n".repeat(count)).unwrap();
    slow.write("QUIT\r\n").unwrap();
    eventually("the store has answered", || {
        let read = member.metric("client_requests_total{access=\"read\"}");
        read >= Some(count as u64) && member.metric("client_requests_in_flight") == Some(0)
    });
    assert_eq!(other.ask(&["PING"]), "+PONG");
    for _ in 0..count {
        assert!(slow.answer().unwrap() == value);
    }
    assert_eq!(slow.answer().unwrap(), "+OK");
    assert!(slow.is_closed());
}

#[test]
fn stalled_handshakes_delay_nobody_and_are_ended() {
    let ca = Authority::new("ca");
    let member = Member::alone(Some(&serving(ca.issue("ring").for_clients(true))));
    let begin = |first: &[u8]| {
        let mut stream = TcpStream::connect(member.node.clients).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(first).unwrap();
        stream
    };
    let start = Instant::now();
    let mut stalled: Vec<TcpStream> = (0..520).map(|_| begin(&[0x16, 3, 1])).collect();
    stalled.push(begin(&[]));
    let mut served = Caller::tls(member.node.clients, &ca, None);
    assert_eq!(served.ask(&["PING"]), "+PONG");
    let connected = member.metric("clients ");
    // On a busy machine, the first handshakes may have been ended by now.
    let is_late = start.elapsed() >= Duration::from_secs(9);
    assert!(connected == Some(522) || is_late, "{connected:?}");
    for stream in &mut stalled {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    eventually("only the served client is left", || {
        member.metric("clients ") == Some(1)
    });
    assert_eq!(served.ask(&["PING"]), "+PONG");
}
