//! Tests that either every rack or no rack executes a script, whichever scripts the stores have
//! cached.

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::Request;

use super::world::{World, ring};

/// The digest of the text `INCR`, which the simulated stores accept as a script.
const INCR: &str = "70aab9650acd50b2b8e1776f69b86b88bbbe99e5";
const NO_SCRIPT: &str = "-NOSCRIPT No matching script. Please use EVAL.\r\n";

fn call(world: &mut World, node: usize) -> String {
    world.once(node, &format!("EVALSHA {INCR} 1 k"))
}

#[test]
fn a_script_called_by_its_digest_is_executed_by_every_rack_or_by_none() {
    for level in [Consistency::DcOne, Consistency::DcQuorum] {
        let mut world = ring(3, 1);
        world.set_consistency(level);
        world.nodes[1].store.knows_scripts = true;
        let answer = call(&mut world, 0);
        assert_eq!(world.holders("k"), [0_usize; 0]);
        assert_eq!(answer, NO_SCRIPT);
        assert_eq!(world.once(0, "EVAL INCR 1 k"), ":1\r\n");
        assert_eq!(call(&mut world, 0), ":2\r\n");
        for node in &world.nodes {
            assert_eq!(node.store.data[&b"k"[..]], b"2");
            assert_eq!(node.engine.report().missing_writes, 0);
        }
    }
}

#[test]
fn a_script_that_was_loaded_is_known_to_every_node_until_it_is_flushed() {
    let mut world = ring(2, 2);
    let exists = format!("SCRIPT EXISTS {INCR} {}", INCR.replace('7', "8"));
    assert_eq!(world.once(3, &exists), "*2\r\n:0\r\n:0\r\n");
    assert_eq!(world.once(0, "SCRIPT LOAD INCR"), "+OK\r\n");
    for node in 0..4 {
        assert_eq!(world.once(node, &exists), "*2\r\n:1\r\n:0\r\n");
        assert_eq!(call(&mut world, node), format!(":{}\r\n", node + 1));
    }
    assert_eq!(world.once(1, "SCRIPT FLUSH"), "+OK\r\n");
    assert_eq!(call(&mut world, 3), NO_SCRIPT);
    let long = "x".repeat(crate::limits::MAX_SCRIPT_BYTES + 1);
    let answer = world.once(0, &format!("SCRIPT LOAD {long}"));
    assert!(
        answer.starts_with("-ERR Dynomite: Scripts above"),
        "{answer}"
    );
}

#[test]
fn another_datacenter_gets_the_script_itself() {
    let mut world = World::new(&[("dc1", 1), ("dc2", 2)], 1);
    world.once(0, "EVAL INCR 1 k");
    assert_eq!(call(&mut world, 0), ":2\r\n");
    for node in &world.nodes {
        assert_eq!(node.store.data[&b"k"[..]], b"2");
    }
}

#[test]
fn a_digest_from_an_engine_that_passes_it_on_is_spelled_out_when_it_is_known() {
    let request = Request::from_args(&["EVALSHA", INCR, "1", "k"]);
    let words = String::from_utf8(request.raw().to_vec()).unwrap();
    for (kind, same_datacenter) in [(3, 1), (4, 0)] {
        let mut world = ring(1, 1);
        let message = format!("$2014$ 1 {kind} 0 1 {same_datacenter} *1 d *1\r\n{words}");
        let say = |world: &mut World| super::sessions::peer_says(world, message.as_bytes()).0;
        let answer = say(&mut world);
        assert!(
            answer.ends_with("-NOSCRIPT no\r\n"),
            "by the store: {answer}"
        );
        world.once(0, "SCRIPT LOAD INCR");
        let answer = say(&mut world);
        assert!(answer.ends_with("\r\n:1\r\n"), "{answer}");
    }
}
