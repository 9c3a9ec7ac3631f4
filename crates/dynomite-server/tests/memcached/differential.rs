//! Tests that a ring of memcached answers as a standalone memcached does.

use dynomite_rig::stores;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::client::Client;
use super::{QUORUM, client_of, scaled, start};
use crate::FLUSH;

pub(super) fn requests() -> impl Strategy<Value = String> {
    // Use only three-digit numbers that stay the same length. Even two standalone stores may differ
    // in how they pad a number that gets shorter, and in whether they accept a number above 2^63.
    let value = "[5-8][0-9]{2}|(END\r\n|-|é){0,3}";
    let line = "(set|set|add|replace|append|prepend) k[0-7] (0|7|4294967295) (0|0|9000|-1|2592001|2147483000)";
    let storage = (line, value, "( noreply)?");
    let meta_set = ("k[0-7]", value, "( F7)?( T0| T9000| T-1)?( M[SERAP])?( q)?");
    prop_oneof![
        15 => meta_set.prop_map(|(key, value, flags)| format!("ms {key} {}{flags}\r\n{value}", value.len())),
        // Request the key and the opaque token only with `q`, which suppresses misses. Releases
        // differ in whether a miss repeats those two.
        15 => "mg k[0-7]( v)? f( u| T9000)?( k q s Oab)?|mn",
        8 => "md k[0-7]( C99999999999)?|ma k[0-7]( v)?( D5)?( J600 N9000)?( MI| MD)?",
        40 => storage.prop_map(|(line, value, end)| format!("{line} {}{end}\r\n{value}", value.len())),
        30 => "(get|get|gets|gat 9000|gats 0)( {1,2}k[0-7]){1,5}",
        20 => "((incr|decr) k[0-7] (1|5|x|-1)|delete k[0-7]( 0)?|touch k[0-7] (0|9000|-1|x))( noreply)?",
        3 => "cas k[0-7] 0 0 1 (0|99999999999)\r\nx",
        3 => "gat x k1|GET k1|verbosity 0|stats x|delete noreply 0|get noreply",
        1 => "flush_all( 0)?( noreply)?",
    ]
}

/// Tests unusual request lines that releases of memcached answer differently. A ring must answer
/// them as memcached 1.6.18 does, whichever release it runs.
#[test]
fn odd_lines_get_the_same_answer_with_every_release() {
    let Some(ring) = start(1, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 0);
    for (lines, answer) in [
        ("get|gat|incr k|delete|set k 0 0|", "ERROR\r\n"),
        ("gat 1| get k", "END\r\n"),
        ("delete noreply", "NOT_FOUND\r\n"),
        ("delete k 5", "CLIENT_ERROR bad command line format.  Usage"),
    ] {
        for line in lines.split('|') {
            assert!(client.ask(line).starts_with(answer), "{line}");
        }
    }
}

/// The answers to a pipeline, without CAS numbers.
pub(super) fn answers(client: &mut Client, pipeline: &str) -> Vec<String> {
    client.send(&format!("{pipeline}\r\nversion"));
    let answers =
        std::iter::repeat_with(|| client.answer()).take_while(|it| !it.starts_with("VERSION"));
    let plain = |line: &str| {
        let words = if line.starts_with("VALUE") {
            4
        } else {
            usize::MAX
        };
        line.split(' ').take(words).collect::<Vec<_>>().join(" ") + "\n"
    };
    answers
        .map(|answer| answer.lines().map(plain).collect())
        .collect()
}

fn compare(settings: &str, nodes: &[usize]) {
    let Some(ring) = start(3, 2, format!("{FLUSH}{settings}").leak()) else {
        return;
    };
    let bare = ring.bare_store(&stores::memcached().unwrap(), "bare");
    let (mut bare_client, mut runner) = (Client(bare.client()), TestRunner::deterministic());
    let pipelines = prop::collection::vec(requests(), 1..30);
    for &node in nodes.iter().cycle().take(scaled(40)) {
        let pipeline = pipelines
            .new_tree(&mut runner)
            .unwrap()
            .current()
            .join("\r\n");
        assert_eq!(
            answers(&mut client_of(&ring, node), &pipeline),
            answers(&mut bare_client, &pipeline),
            "{pipeline}"
        );
    }
}

#[test]
fn pipelines_in_one_rack_get_the_answers_of_a_bare_store() {
    compare("", &[2, 3]);
}

#[test]
fn pipelines_with_quorums_get_the_answers_of_a_bare_store() {
    compare(QUORUM, &[0, 1, 2, 3, 4, 5]);
}

#[test]
fn large_requests_get_the_answers_of_a_bare_store() {
    let Some(ring) = start(2, 2, "  max_request_bytes: 2000000\n") else {
        return;
    };
    let bare = ring.bare_store(&stores::memcached().unwrap(), "bare");
    let keys: Vec<String> = (0..scaled(1000)).map(|it| format!("key:{it}")).collect();
    let sets: Vec<String> = keys
        .iter()
        .step_by(2)
        .map(|it| format!("set {it} 0 0 1 noreply\r\nx"))
        .collect();
    let mut pipelines = vec![format!("{}\r\nget {}", sets.join("\r\n"), keys.join(" "))];
    // The first size is accepted. The store refuses the second size, and the engine itself refuses
    // the third.
    for size in [1_000_000, 1_500_000, 2_500_000] {
        for (name, end) in [("set", ""), ("set", " noreply"), ("append", "")] {
            let value = "v".repeat(size);
            pipelines.push(format!(
                "set k 0 0 1\r\nx\r\n{name} k 0 0 {size}{end}\r\n{value}\r\nget k"
            ));
        }
    }
    for pipeline in pipelines {
        let is_same = answers(&mut client_of(&ring, 3), &pipeline)
            == answers(&mut Client(bare.client()), &pipeline);
        assert!(is_same, "{}", &pipeline[..60]);
    }
}
