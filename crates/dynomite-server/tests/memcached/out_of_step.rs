//! Tests that no client gets another client's answer. That must hold whatever clients send, and
//! even if a store's reply is lost or duplicated.

use dynomite_rig::{Ring, eventually};

use super::client::{Client, MISS, STORED, hit};
use super::{await_stores, client_of, shape, start, start_as, store_of};
use crate::order::closed_connections;

const OUT_OF_STEP: &str = "SERVER_ERROR Dynomite: The store's answers were out of step";

fn own_hit(reader: usize) -> String {
    hit(&format!("key{reader}"), &format!("secret{reader}"))
}

/// Connects clients to the nodes in turn, and gives each client its own key and value.
fn readers(ring: &Ring) -> Vec<Client> {
    let reader = |index| {
        let mut client = client_of(ring, index % ring.nodes().len());
        client.set(&format!("key{index}"), &format!("secret{index}"));
        await_stores(ring, &format!("get key{index}"), &own_hit(index));
        client
    };
    (0..6).map(reader).collect()
}

/// All readers ask at the same time. Returns how many got an error instead of their own value.
fn read_own_keys(readers: &mut [Client]) -> usize {
    for (index, client) in readers.iter_mut().enumerate() {
        client.send(&format!("get key{index}"));
    }
    let answers = readers.iter_mut().map(Client::answer).enumerate();
    let errors = answers.filter(|(index, answer)| *answer != own_hit(*index));
    errors
        .inspect(|(index, it)| assert!(it.starts_with("SERVER_ERROR"), "{index} got {it}"))
        .count()
}

#[test]
fn keys_and_values_that_look_like_options_or_replies_get_one_answer() {
    let Some(ring) = start(3, 1, "") else {
        return;
    };
    let (mut readers, mut client) = (readers(&ring), client_of(&ring, 1));
    let long = "k".repeat(250);
    let keys = "noreply 0 q k END MN VALUE HTTP/1.1 \tnoreply noreply\u{b} \u{1}\u{7f}é";
    let large = format!("0 0 {0}\r\n{1}", 2 << 20, "x".repeat(2 << 20));
    for key in keys.split(' ').chain([&*long]) {
        // Expect no particular answer for a key with white space, because the test's client splits
        // lines at any white space.
        let found = |value| (!key.contains(char::is_whitespace)).then(|| hit(key, value));
        let fixed = |answer: &str| Some(answer.to_owned());
        for (request, answer) in [
            ("delete KEY", fixed("NOT_FOUND\r\n")),
            ("get KEY", fixed(MISS)),
            ("touch KEY 0", fixed("NOT_FOUND\r\n")),
            ("add KEY 0 0 7\r\nnoreply", fixed(STORED)),
            ("append KEY 0 0 7\r\n\r\nEND\r\n", fixed(STORED)),
            (
                "cas KEY 0 0 1 18446744073709551615\r\n1",
                fixed("EXISTS\r\n"),
            ),
            ("set KEY 0 0 1\r\n1", fixed(STORED)),
            ("decr KEY 18446744073709551615", fixed("0\r\n")),
            ("gat 0 KEY", found("0")),
            ("get none KEY", found("0")),
            ("delete KEY", fixed("DELETED\r\n")),
            ("set KEY 4294967295 -2147483648 0\r\n", fixed(STORED)),
        ] {
            let Some(answer) = answer else { continue };
            client.send(&request.replace("KEY", key));
            assert_eq!(read_own_keys(&mut readers), 0, "{request} {key}");
            assert_eq!(client.answer(), answer, "{request} {key}");
        }
    }
    for command in ["set", "add", "append"] {
        let error = client.ask(&format!("{command} noreply {large}"));
        assert!(error.contains("too large"), "{error}");
        assert_eq!(read_own_keys(&mut readers), 0);
    }
    assert!(
        ring.members()
            .iter()
            .all(|it| closed_connections(&it.node) == 0)
    );
}

#[test]
fn a_dropped_or_doubled_answer_gives_no_client_a_foreign_value() {
    let Some(ring) = start_as(shape(1, 1).with_store_relays()) else {
        return;
    };
    let (mut readers, mut client) = (readers(&ring), client_of(&ring, 0));
    let mut closed = 0;
    for (request, own, spoiled) in [
        ("get key2", &*own_hit(2), &*own_hit(2)),
        ("get none", MISS, MISS),
        ("set other 0 0 1\r\nx", STORED, STORED),
        ("touch none 0", "NOT_FOUND\r\n", "EN"),
        ("get none", MISS, "MN\r\n"),
    ] {
        // Ask the store how it answers a miss of `mg`, because releases differ in whether that
        // answer repeats the key.
        let miss = store_of(&ring, 0).ask("mg none k");
        let spoiled = if spoiled == "EN" { &miss } else { spoiled };
        for (copies, is_alone) in [0, 2].into_iter().flat_map(|it| [(it, false), (it, true)]) {
            ring.store_relay(0).spoil(spoiled, copies);
            client.send(request);
            if !is_alone {
                read_own_keys(&mut readers);
            }
            let answer = client.answer();
            assert!(
                answer == own || answer.starts_with("SERVER_ERROR"),
                "{request}: {answer}"
            );
            assert!(
                !is_alone || copies > 0 || answer.starts_with(OUT_OF_STEP),
                "{answer}"
            );
            closed += 1;
            eventually("the connection is closed", || {
                closed_connections(ring.node(0)) == closed
            });
            eventually("the node heals", || read_own_keys(&mut readers) == 0);
            // Send one more request, so that the next injected fault hits the intended request.
            // Otherwise it could hit a pending *marker*, a request with which the engine checks
            // that replies match their requests.
            assert_eq!(client.ask("get none"), MISS);
        }
    }
    let log = ring.node(0).log();
    assert!(log.contains("out of step") && !log.contains("key2") && !log.contains("secret"));
}

#[test]
fn a_write_whose_answer_is_lost_is_not_executed_again() {
    for (request, answer) in [("incr n 1", "42\r\n"), ("set n 0 0 2\r\n42", STORED)] {
        let Some(ring) = start_as(shape(2, 1).with_store_relays()) else {
            return;
        };
        let mut client = client_of(&ring, 1);
        client.set("n", "41");
        ring.store_relay(0).spoil(answer, 0);
        let error = client.ask(request);
        assert!(error.starts_with(OUT_OF_STEP), "{error}");
        assert_eq!(store_of(&ring, 1).ask("get n"), hit("n", "41"));
    }
}
