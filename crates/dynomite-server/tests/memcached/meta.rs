//! Tests the behaviour of memcached's meta commands that the comparison with a standalone store
//! cannot check.

use dynomite_rig::eventually;

use super::client::{Client, hit};
use super::differential::answers;
use super::{await_stores, client_of, start, store_of};

fn cas_of(client: &mut Client, request: &str) -> String {
    let answer = client.ask(request);
    answer
        .trim()
        .strip_prefix("HD c")
        .expect(&answer)
        .to_owned()
}

#[test]
fn cas_numbers_and_the_right_to_recache_hold_at_every_node() {
    let Some(ring) = start(1, 2, "") else {
        return;
    };
    for (node, key) in [(0, "C1"), (1, "C1"), (0, "noreply")] {
        let (mut one, mut other) = (client_of(&ring, node), client_of(&ring, 1 - node));
        assert_eq!(one.ask(&format!("mg {key} v N900")), "VA 0 W\r\n\r\n");
        assert_eq!(other.ask(&format!("mg {key} v N900")), "VA 0 Z\r\n\r\n");
        let first = cas_of(&mut one, &format!("ms {key} 1 c T900\r\n1"));
        assert_eq!(cas_of(&mut other, &format!("mg {key} c")), first);
        assert_eq!(other.gets(key).1, first);
        assert_eq!(one.ask(&format!("mg {key} R9000")), "HD W\r\n");
        assert_eq!(other.ask(&format!("mg {key} R9000")), "HD Z\r\n");

        let second = cas_of(&mut one, &format!("ms {key} 1 c C{first}\r\n2"));
        assert_eq!(one.ask(&format!("ms {key} 1 C{first} q\r\n9")), "EX\r\n");
        // First send the request that the client library meta-memcache sends with
        // `mark_stale_on_cas_mismatch`. Then try the flags `P` and `L`, which are hints for a
        // proxy.
        assert_eq!(one.ask(&format!("ms {key} 1 C{first} I\r\n9")), "EX\r\n");
        assert_eq!(one.ask(&format!("mg {key} Ppath/ v Lx")), "VA 1\r\n2\r\n");
        assert_eq!(one.ask(&format!("md {key} C{first}")), "EX\r\n");
        assert_eq!(one.ask(&format!("ma {key} v C{second}")), "VA 1\r\n3\r\n");
        let third = other.gets(key).1;
        assert_eq!(one.ask(&format!("md {key} C{third} T30 I")), "HD\r\n");
    }
}

#[test]
fn a_base64_key_names_any_bytes() {
    let Some(ring) = start(1, 2, "") else {
        return;
    };
    let mut client = client_of(&ring, 0);
    // These Base64 keys decode to `é`, `a b`, a line end followed by `mn`, and 186 NUL bytes.
    for key in ["w6k=", "YSBi", "DQptbg==", &"A".repeat(248)] {
        let pipeline = "ms KEY 1 b q\r\n1\r\nma KEY b v q\r\nmg KEY v q\r\nmg KEY b v k q\r\nmn";
        assert_eq!(
            answers(&mut client, &pipeline.replace("KEY", key)).concat(),
            format!("VA 1 k{key} b\n2\nMN\n")
        );
    }
    assert_eq!(client.ask("get é"), hit("é", "2"));
}

#[test]
fn a_lifetime_beyond_2038_replaces_the_value() {
    let Some(ring) = start(1, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 0);
    for line in ["set k 0 4102444800 3 noreply", "ms k 3 T4102444800 q"] {
        client.set("k", "old");
        assert_eq!(
            client.ask(&format!("{line}\r\nnew\r\nget k")),
            hit("k", "new")
        );
    }
}

#[test]
fn every_kind_of_read_counts_as_a_use_in_all_racks() {
    let Some(ring) = start(3, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 1);
    for (key, read) in [
        ("a", "gets x a"),
        ("b", "get x b"),
        ("c", "mg c v"),
        ("d", "mg d v c"),
    ] {
        for node in ring.nodes() {
            store_of(&ring, node).set(key, "1");
        }
        let was_read = format!("mg {key} u h");
        await_stores(&ring, &was_read, "HD h0\r\n");
        eventually(&format!("all stores have seen {read}"), || {
            client.ask(read);
            (0..3).all(|node| store_of(&ring, node).ask(&was_read) == "HD h1\r\n")
        });
    }
}
