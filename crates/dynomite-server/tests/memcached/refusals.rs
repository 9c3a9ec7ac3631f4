//! Tests which clients and commands a ring of memcached refuses.

use std::io::Read as _;

use dynomite_protocol::access::{AccessFile, ClientTls};
use dynomite_rig::{Authority, Connection, Dir};

use super::client::{Client, hit};
use super::{client_of, start};
use crate::fake_store::FakeStore;
use crate::start_node;

#[test]
fn clients_of_other_protocols_get_an_error_that_they_can_read() {
    let Some(ring) = start(1, 1, "") else {
        return;
    };
    let error = ring.node(0).client().ask_text("GET k");
    assert!(
        error.starts_with("-DENIED Dynomite: this ring's store is memcached"),
        "{error}"
    );

    let (mut binary, mut answer) = (ring.node(0).client(), Vec::new());
    binary
        .write([&[0x80, 0x0b][..], &[0; 10], b"mine", &[0; 8]].concat())
        .unwrap();
    binary.reader().read_to_end(&mut answer).unwrap();
    let (header, text) = answer.split_at(24);
    assert_eq!(header[..8], [0x81, 0x0b, 0, 0, 0, 0, 0, 0x83]);
    assert_eq!(
        (usize::from(header[11]), &header[12..16]),
        (text.len(), &b"mine"[..])
    );
    assert!(text.ends_with(b"set the client to the text protocol"));
}

#[test]
fn a_refused_command_says_why_and_changes_nothing() {
    let Some(ring) = start(1, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 0);
    client.set("k", "1");
    for (request, why) in [
        ("md k x", "md does not support the flag x"),
        ("ms k 8 E1\r\ndelete k", "ms does not support the flag E"),
        ("flush_all noreply\r\nflush_all", "set allow_flush"),
        ("flush_all 10", "without a delay"),
        ("shutdown", "only one store"),
        ("set k x 0 8\r\ndelete k", "bad command line format"),
    ] {
        let error = client.ask(request);
        assert!(
            error.contains("_ERROR ") && error.contains(why),
            "{request}: {error}"
        );
        assert_eq!(client.ask("get k"), hit("k", "1"));
    }
}

#[test]
fn a_closed_ring_takes_only_clients_with_a_certificate() {
    let Some(ring) = start(1, 1, "") else {
        return;
    };
    let (node, authority) = (ring.node(0), Authority::new("ring"));
    let apply = |id: &str, users: &str| {
        let clients = ClientTls {
            trusted: authority.pem(),
            certificate_required: true,
            ..authority.issue("node").for_clients(true)
        };
        ring.set_access(&AccessFile {
            id: id.to_owned(),
            users: users.into(),
            clients: Some(clients),
            ..AccessFile::default()
        });
    };
    let get = |mut caller: Connection| caller.write("get k\r\n").and_then(|()| caller.line());
    let get_as = |name| {
        get(Connection::tls(
            node.clients,
            &authority,
            Some(&authority.issue(name)),
        ))
        .unwrap()
    };

    apply("1", "user default on nopass ~* &* +@all");
    assert_eq!(get_as("anyone"), "END");
    assert!(get(Connection::tls(node.clients, &authority, None)).is_err());
    assert!(
        get(node.client())
            .unwrap()
            .starts_with("SERVER_ERROR this ring requires TLS")
    );

    apply(
        "2",
        "user default off\nuser app on ~* &* +@all\nuser reader on ~a* +get",
    );
    assert_eq!(get_as("app"), "END");
    for name in ["anyone", "reader"] {
        assert!(
            get_as(name).contains("a user who has all permissions"),
            "{name}"
        );
    }
}

#[test]
fn the_log_names_a_store_of_another_kind() {
    let dir = Dir::fresh();
    let _redis = FakeStore::start(&dir.join("n.sock"));
    let node = start_node(&dir, "n", "r", "  data_store: 1\n");
    node.wait_for_log("is not memcached 1.6");
    assert!(
        Client(node.client())
            .ask("get k")
            .starts_with("SERVER_ERROR Storage")
    );
}
