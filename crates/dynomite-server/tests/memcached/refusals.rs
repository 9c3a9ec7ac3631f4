//! Clients and commands that a ring of memcached does not take.

use std::io::{Read as _, Write as _};

use dynomite_protocol::access::ClientTls;

use crate::authority::Authority;
use crate::caller::Caller;
use crate::client::{Client, hit};
use crate::rig::{Node, Store, eventually, socket_dir};
use crate::ring::Ring;

#[test]
fn clients_of_other_protocols_get_an_error_that_they_can_read() {
    let Some(ring) = Ring::start("protocols", 1, 1, "") else {
        return;
    };
    let error = ring.nodes[0].client().ask(&["GET", "k"]);
    assert!(
        error.starts_with("-DENIED Dynomite: this ring's store is memcached"),
        "{error}"
    );

    let (mut binary, mut answer) = (ring.nodes[0].client().stream, Vec::new());
    binary
        .write_all(&[&[0x80, 0x0b][..], &[0; 10], b"mine", &[0; 8]].concat())
        .unwrap();
    binary.read_to_end(&mut answer).unwrap();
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
    let Some(ring) = Ring::start("refused", 1, 1, "") else {
        return;
    };
    let mut client = ring.client(0);
    client.set("k", "1");
    for (request, why) in [
        ("mg k v", "meta commands are not supported"),
        ("ms k 8\r\ndelete k", "meta commands are not supported"),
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
    let Some(ring) = Ring::start("closed", 1, 1, "") else {
        return;
    };
    let (node, authority) = (&ring.nodes[0], Authority::new("ring"));
    let apply = |id: &str, users: &str| {
        let clients = ClientTls {
            trusted: authority.pem(),
            certificate_required: true,
            ..authority.issue("node").for_clients(true)
        };
        let file = serde_json::json!({"id": id, "users": users, "clients": clients});
        std::fs::write(ring.dir.join("next.json"), file.to_string()).unwrap();
        std::fs::rename(ring.dir.join("next.json"), ring.dir.join("access.json")).unwrap();
        eventually("the file is in force", || node.info()["access"]["id"] == id);
    };
    let get = |mut caller: Caller| caller.write("get k\r\n").and_then(|()| caller.answer());
    let get_as = |name| {
        get(Caller::tls(
            node.clients,
            &authority,
            Some(&authority.issue(name)),
        ))
        .unwrap()
    };

    apply("1", "user default on nopass ~* &* +@all");
    assert_eq!(get_as("anyone"), "END");
    assert!(get(Caller::tls(node.clients, &authority, None)).is_err());
    assert!(
        get(Caller::clear(node.clients))
            .unwrap()
            .starts_with("SERVER_ERROR this ring requires TLS")
    );

    apply(
        "2",
        "user default off\nuser app on ~* &* +@all\nuser reader on ~a* +get",
    );
    assert_eq!(get_as("app"), "END");
    for name in ["anyone", "reader"] {
        assert!(get_as(name).contains("a user who has all rights"), "{name}");
    }
}

#[test]
fn the_log_names_a_store_of_another_kind() {
    let dir = socket_dir("other-kind");
    let _redis = Store::start(&dir.join("n.sock"));
    let node = Node::start(&dir, "n", "r", 1, "  data_store: 1\n", None);
    eventually("the log says why", || {
        std::fs::read_to_string(dir.join("n.log"))
            .unwrap()
            .contains("is not memcached 1.6")
    });
    assert!(
        Client::new(node.client().stream)
            .ask("get k")
            .starts_with("SERVER_ERROR Storage")
    );
}
