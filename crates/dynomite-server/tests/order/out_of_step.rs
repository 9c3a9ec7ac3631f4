//! Tests that no client gets another client's answer when a proxy in front of Redis or Kvrocks
//! drops or duplicates one reply.

use dynomite_rig::{Connection, Reply, Ring, Shape, eventually, stores};

use crate::order::{closed_connections, start_ring_with};

const CLIENTS: usize = 6;

/// All clients send a request for their own key at the same time. Returns the answers that are not
/// errors.
fn ask_all(clients: &mut [Connection], words: &[&str]) -> Vec<(usize, String)> {
    for (index, client) in clients.iter_mut().enumerate() {
        let key = format!("key{index}");
        client.send(&[&[words, &[&key]].concat()]).unwrap();
    }
    let replies = clients.iter_mut().map(|it| it.reply().unwrap()).enumerate();
    let values = replies.filter(|(_, reply)| !matches!(reply, Reply::Error(_)));
    values.map(|(index, it)| (index, it.text())).collect()
}

/// The value of a client's key after this many increments.
fn value(client: usize, increments: usize) -> String {
    (7_000_000 + 1000 * client + increments).to_string()
}

fn are_own(answers: &[(usize, String)], increments: usize) -> bool {
    let is_own = |(client, answer): &(usize, String)| *answer == value(*client, increments);
    answers.iter().all(is_own)
}

fn clients(ring: &Ring, rack: usize) -> Vec<Connection> {
    (0..CLIENTS).map(|_| ring.client(rack)).collect()
}

/// Checks reads at `DC_ONE` while one of the store's replies is delivered `copies` times. These
/// reads use the store connection that all clients share. There, the engine sends a *marker* only
/// after scripts. A marker is a request that checks that replies still match their requests.
fn spoil_reads(ring: &Ring, rack: usize, copies: usize) {
    let mut clients = clients(ring, rack);
    let script = ["EVAL_RO", "return redis.call('GET', KEYS[1])", "1"];
    let answer = format!("$7\r\n{}\r\n", value(0, 0));
    for (closed, words, count) in [(1, &script[..], CLIENTS), (2, &["GET"], 1)] {
        ring.store_relay(rack).spoil(&answer, copies);
        let answers = ask_all(&mut clients[..count], words);
        assert!(are_own(&answers, 0), "{words:?}: {answers:?}");
        eventually("the connection is closed", || {
            closed_connections(ring.node(rack)) == closed
        });
        eventually("the node heals", || {
            ring.node(rack).info()["store_connected"] == true
        });
        let answers = ask_all(&mut clients, &["GET"]);
        assert!(answers.len() == CLIENTS && are_own(&answers, 0));
    }
}

/// Checks writes while one reply of the leader's store is delivered `copies` times. The engine adds
/// a *marker* to every batch for that store: a request that checks that replies still match their
/// requests.
fn spoil_writes(ring: &Ring, leader: usize, copies: usize) {
    let (other, closed) = ((leader + 1) % 3, closed_connections(ring.node(leader)));
    let mut clients = clients(ring, other);
    let answer = format!(":{}\r\n", value(0, 1));
    ring.store_relay(leader).spoil(&answer, copies);
    let answers = ask_all(&mut clients, &["INCR"]);
    assert!(
        answers.len() == CLIENTS && are_own(&answers, 1),
        "{answers:?}"
    );
    assert_eq!(closed_connections(ring.node(leader)), closed + 1);
    // Check the increments under the next leader, because the former leader stops replicating after
    // it has detected the mismatch.
    assert_ne!(ring.leader_among(&ring.racks_without(leader)), leader);
    let answers = ask_all(&mut clients, &["INCR"]);
    assert!(
        answers.len() == CLIENTS && are_own(&answers, 2),
        "{answers:?}"
    );
}

#[test]
fn a_request_with_a_marker_gets_no_foreign_answer_and_no_write_counts_twice() {
    for program in stores::first().into_iter().chain(stores::kvrocks()) {
        for copies in [0, 2] {
            let ring = start_ring_with(&program, Shape::THREE_AT_ONE.with_store_relays());
            let leader = ring.leader();
            for index in 0..CLIENTS {
                let (key, value) = (format!("key{index}"), value(index, 0));
                assert_eq!(ring.client(leader).ask(&["SET", &key, &value]).text(), "OK");
            }
            ring.wait_until_in_sync();
            spoil_reads(&ring, leader, copies);
            spoil_writes(&ring, leader, copies);
        }
    }
}
