//! Generates encrypted traffic between two nodes, by sending requests to the node `near` for keys
//! that the node `far` owns.

use dynomite_rig::Reply;

use super::member::Member;

/// How many plaintext bytes Netflix's Dynomite encrypts as one chunk, with the default `mbuf_size`.
const FULL_CHUNK: usize = 16_320;

/// A pseudo-random text that includes bytes which look like AES padding.
fn value(seed: usize, length: usize) -> String {
    let mut state = seed as u64;
    let next = |_| {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        char::from(state.to_be_bytes()[0] / 2)
    };
    (0..length).map(next).collect()
}

/// Like `assert_eq!`, but prints only the start of a value, which may have megabytes.
#[track_caller]
fn assert_same(found: &Reply, expected: &Reply, what: &str) {
    let start = || format!("{found:?}").chars().take(80).collect::<String>();
    assert!(found == expected, "{what}: {}", start());
}

/// Checks values of many sizes, so that messages end at every offset of an AES block, and around
/// the end of an encrypted chunk.
pub fn values_of_many_sizes(near: &Member, far: &Member) {
    let (mut client, mut store) = (near.node.client(), far.store.client());
    let sizes = (0..17).chain(FULL_CHUNK - 34..FULL_CHUNK + 2);
    for size in sizes.chain([5 * FULL_CHUNK, 2 << 20]) {
        let (value, what) = (value(size, size), format!("{size} bytes"));
        assert_same(&client.ask(&["SET", "k", &value]), &Reply::of("OK"), &what);
        assert_same(&store.ask(&["GET", "k"]), &Reply::of(&value), &what);
        assert_same(&client.ask(&["GET", "k"]), &Reply::of(&value), &what);
    }
}

pub fn pipelines(near: &Member) {
    let size = |at: usize| at * 37 % 600 + usize::from(at.is_multiple_of(50)) * 40_000;
    let pairs: Vec<[String; 2]> = (0..1000)
        .map(|at| [format!("key{at}"), value(at, size(at))])
        .collect();
    let sets: Vec<[&str; 3]> = pairs.iter().map(|[k, v]| ["SET", k, v]).collect();
    let gets: Vec<[&str; 2]> = pairs.iter().map(|[k, _]| ["GET", k]).collect();
    let sets: Vec<&[&str]> = sets.iter().map(|words| &words[..]).collect();
    let gets: Vec<&[&str]> = gets.iter().map(|words| &words[..]).collect();
    let mut client = near.node.client();
    for reply in client.pipeline(&sets).unwrap() {
        assert_eq!(reply, Reply::of("OK"));
    }
    for (reply, [key, value]) in client.pipeline(&gets).unwrap().iter().zip(&pairs) {
        assert_same(reply, &Reply::of(value), key);
    }
}

pub fn several_keys(near: &Member) {
    let mut client = near.node.client();
    assert_eq!(client.ask(&["MSET", "x", "1", "y", "2"]), Reply::of("OK"));
    assert_eq!(client.ask(&["MGET", "x", "y"]).texts(), ["1", "2"]);
    assert_eq!(client.ask(&["DEL", "x", "y"]), Reply::Number(2));
}

/// Short strings that fill several encrypted chunks, so that RESP length lines cross the ends of
/// chunks.
fn many_strings(round: usize) -> Vec<String> {
    let string = |at: usize| value(round + at, (round + at * at) % 29);
    (0..3000).map(string).collect()
}

fn push<'a>(key: &'a str, strings: &'a [String]) -> Vec<&'a str> {
    let strings = strings.iter().map(String::as_str);
    ["RPUSH", key].into_iter().chain(strings).collect()
}

/// Checks requests with thousands of short arguments. Netflix's Dynomite can send such requests,
/// but cannot decrypt them.
pub fn requests_of_many_strings(near: &Member, far: &Member) {
    for round in 0..8 {
        let (key, strings) = (format!("pushed{round}"), many_strings(round));
        let pushed = near.node.client().ask(&push(&key, &strings));
        assert_eq!(pushed, Reply::Number(3000));
        let stored = far.store.client().ask(&["LRANGE", &key, "0", "-1"]);
        assert!(stored.texts() == strings, "{key}");
    }
}

/// Checks answers with thousands of short strings. Netflix's Dynomite can send such answers, but
/// cannot decrypt them.
pub fn answers_of_many_strings(near: &Member, far: &Member) {
    for round in 0..8 {
        let (key, strings) = (format!("read{round}"), many_strings(round));
        far.store.client().ask(&push(&key, &strings));
        let read = near.node.client().ask(&["LRANGE", &key, "0", "-1"]);
        assert!(read.texts() == strings, "{key}");
    }
}
