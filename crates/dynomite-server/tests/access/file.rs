//! Tests how the engine reads `access.json` (users and TLS keys): at its start, with the flag `-t`,
//! and when the file changes.

use std::os::unix::fs::PermissionsExt as _;

use dynomite_protocol::access::{ACCESS_FILE, AccessFacts, AccessFile, ClientTls};
use dynomite_rig::{Authority, Connection, Dir, Identity, NodeConfig, PEER, eventually};

use super::member::Member;
use crate::run_engine;

const SECRET: &str = "canary-secret";

fn with_password(password: &str) -> AccessFile {
    AccessFile {
        users: format!("user default on >{password} ~* &* +@all").into(),
        ..AccessFile::default()
    }
}

/// Invalid contents for `access.json`, each with one mistake, and the text that the resulting error
/// must contain.
fn invalid_files() -> Vec<(String, &'static str)> {
    let ca = Authority::new("ca");
    let good = ca.issue("ring").for_clients(false);
    let json = |file: AccessFile| serde_json::to_string(&file).unwrap();
    let clients = |clients: ClientTls| {
        json(AccessFile {
            clients: Some(clients),
            ..with_password(SECRET)
        })
    };
    let mixed = Identity {
        key: ca.issue("other").key,
        ..ca.issue("ring")
    };
    vec![
        ("{".to_owned(), "line 1"),
        (r#"{"user": ""}"#.to_owned(), "unknown field `user`"),
        (format!(r#"{{"allowAnonymous": "{SECRET}"}}"#), "wrong type"),
        (json(with_password(&format!("a {SECRET}"))), "users: line 1"),
        (
            clients(mixed.for_clients(false)),
            "clients.key does not belong",
        ),
        (
            clients(ClientTls {
                key: format!("-----BEGIN {SECRET}").into(),
                ..good.clone()
            }),
            "clients.key is not",
        ),
        (
            clients(ClientTls {
                certificate: SECRET.to_owned(),
                ..good.clone()
            }),
            "clients.certificate is not",
        ),
        (
            clients(ClientTls {
                certificate_required: true,
                ..good
            }),
            "clients.trusted",
        ),
        (
            json(AccessFile {
                peers: Some(ca.issue(PEER).for_peers(&[], false)),
                ..AccessFile::default()
            }),
            "peers.trusted",
        ),
    ]
}

#[test]
fn an_invalid_file_fails_the_check_and_the_start_and_is_not_quoted() {
    let dir = Dir::fresh();
    let path = NodeConfig::new(&dir, "node", "r1", "").write();
    let run = |flags: &[&str]| {
        let (code, said) = run_engine(&path, flags);
        (code == Some(0), said)
    };
    assert!(run(&["-t"]).0);
    let missing = dir.join("missing.json");
    let (passes, said) = run(&["--access-file", missing.to_str().unwrap()]);
    assert!(!passes && said.contains("does not exist"), "{said}");
    for (text, words) in invalid_files() {
        dir.write_access_text(&text);
        for flags in [&["-t"][..], &[]] {
            let (passes, said) = run(flags);
            assert!(!passes && said.contains(words), "{words}: {said}");
            assert!(!said.contains(SECRET), "{said}");
        }
    }
}

#[test]
fn a_refused_or_vanished_file_changes_nothing() {
    let member = Member::alone(None);
    assert_eq!(member.access(), AccessFacts::default());
    let caller = || member.client();
    caller().expect("PING", "+PONG");
    member.put(&with_password("first"));
    let id = member.access().id;
    let mut known = caller();
    known.expect("AUTH first", "+OK");

    let mut is_refused = |words: &str| {
        let says = || member.access().refused.is_some_and(|it| it.contains(words));
        eventually(words, says);
        assert_eq!(member.access().id, id);
        assert_eq!(member.metric("access_file_refused"), Some(1));
        known.expect("PING", "+PONG");
        assert!(caller().ask_text("GET k").starts_with("-NOAUTH"));
        assert!(
            caller()
                .ask_text(&format!("AUTH {SECRET}"))
                .starts_with("-WRONGPASS")
        );
    };
    let expired = AccessFile {
        clients: Some(Authority::new("ca").issue_expired("ring").for_clients(true)),
        ..with_password(SECRET)
    };
    let nowhere = AccessFile {
        local_socket: Some(member.dir.join("no/such.sock").display().to_string()),
        ..with_password(SECRET)
    };
    for (file, words) in [(expired, "has expired"), (nowhere, "localSocket")] {
        member.dir.write_access_file(&file);
        is_refused(words);
    }
    member.dir.write_access_text("{");
    is_refused("line 1");
    std::fs::remove_file(member.dir.join(ACCESS_FILE)).unwrap();
    is_refused("does not exist");

    member.put(&with_password("second"));
    assert_eq!(member.access().refused, None);
    caller().expect("AUTH second", "+OK");
    assert!(!member.log().contains(SECRET));
    member.wait_for_log("users_with_earlier_rights");
    for reason in ["wrong_password", "not_authenticated"] {
        let denied = format!("client_requests_denied_total{{reason=\"{reason}\"}}");
        assert_eq!(member.metric(&denied), Some(4));
    }
}

#[test]
fn the_local_socket_needs_neither_password_nor_tls_and_follows_the_file() {
    let closed = AccessFile {
        clients: Some(Authority::new("ca").issue("ring").for_clients(true)),
        ..with_password(SECRET)
    };
    let member = Member::alone(Some(&closed));
    let path = member.dir.join("local.sock");
    let with_socket = AccessFile {
        local_socket: Some(path.display().to_string()),
        ..closed.clone()
    };
    member.put(&with_socket);
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
    let mut local = Connection::to_socket(&path).unwrap();
    local.expect("SET k v", "+OK");
    member.put(&with_socket);
    local.expect("GET k", "\"v\"");
    Connection::to_socket(&path)
        .unwrap()
        .expect("GET k", "\"v\"");

    member.put(&closed);
    assert_eq!(local.answer(), "closed");
    assert!(!path.exists());
}
