//! Tests approximate trims of streams, which the engine turns into exact trims for Kvrocks.

use dynomite_rig::{Connection, strings};

use crate::clients::grid::Grid;

const SCRIPT: &str = "return redis.call(unpack(ARGV))";
/// The SHA1 of [`SCRIPT`], as a client computes it.
const DIGEST: &str = "3c44b7a40779a5c68a6e3920550ff76660a813aa";
const FILL: &str = "DEL s; EVAL for~i=1,40~do~redis.call('XADD','s',i..'-0','f','v')~end 1 s";

/// Test cases for a stream with the ids 1 to 40. Each has a request, a part of the expected answer,
/// and the stream's expected length afterwards.
const TRIMS: &[(&str, &str, usize)] = &[
    ("XTRIM s MAXLEN ~ 10", ":30", 10),
    ("xtrim s minid ~ 11", ":10", 30),
    ("XTRIM s MAXLEN ~ 10 LIMIT 0", ":30", 10),
    ("XTRIM s MAXLEN ~ 10 LIMIT 31", ":30", 10),
    ("XTRIM s LIMIT 3 MAXLEN ~ 10", ":3", 37),
    ("XTRIM s MINID ~ 35 LIMIT 33", ":33", 7),
    ("XTRIM s MINID ~ 35 LIMIT 35", ":34", 6),
    ("XTRIM s MINID ~ 35-1 LIMIT 36", ":35", 5),
    ("XTRIM s MINID ~ 0 LIMIT 1", ":0", 40),
    ("XADD s MAXLEN ~ 10 41-0 limit 1", "41-0", 10),
    ("XADD s NOMKSTREAM MINID ~ 11 41-0 f v", "41-0", 31),
    ("XADD s MAXLEN ~ 0 NOMKSTREAM LIMIT 40 41-0 f v", "41-0", 1),
    ("XADD s MINID ~ 11 LIMIT 3 41-0 f v", "41-0", 38),
    ("XADD s 41-0 maxlen ~ 1 v", "41-0", 41),
    ("XADD s MAXLEN ~ 1 LIMIT 3 7-0 f v", "ERR", 40),
    ("XADD s MAXLEN ~ 1 MINID 9 * f v", "ERR", 40),
    ("XTRIM s MAXLEN ~", "ERR", 40),
    ("XTRIM s MAXLEN ~ x LIMIT 3", "ERR", 40),
    ("XTRIM s MINID ~ + LIMIT 3", "ERR", 40),
    ("XTRIM s MAXLEN ~ 1 LIMIT -1", "ERR", 40),
    ("XTRIM s MAXLEN ~ 1 LIMIT", "ERR", 40),
    ("XTRIM s MAXLEN ~ 1 ACKED", "ERR", 40),
    ("XTRIM s MAXLEN 1 ACKED", "ERR", 40),
    ("XTRIM s MINID = 9 delref", "ERR", 40),
    ("XTRIM s MAXLEN = 1", ":39", 1),
    ("XTRIM s MAXLEN 1 LIMIT 3", "ERR", 40),
];

/// Unlike [`Connection::ask_text`], this sends `~` literally.
fn ask(client: &mut Connection, requests: &str) -> String {
    let requests = requests.split("; ").map(|it| it.split(' ').collect());
    let requests: Vec<Vec<&str>> = requests.collect();
    client.send_words(&requests).unwrap();
    client.answers(requests.len())
}

pub(super) fn trims_keep_to_their_threshold_and_limit(grid: &Grid) {
    let mut client = grid.client(1);
    assert_eq!(client.ask(&["SCRIPT", "LOAD", SCRIPT]).text(), DIGEST);
    for (trim, expected, length) in TRIMS {
        for request in [
            (*trim).to_owned(),
            format!("MULTI; {trim}; EXEC"),
            format!("EVALSHA {DIGEST} 1 s {trim}"),
        ] {
            client.ask_text(FILL);
            let answer = ask(&mut client, &format!("{request}; XLEN s"));
            let (answer, left) = answer.rsplit_once("; :").unwrap();
            let answer = answer.replace("EXECABORT", "ERR");
            assert!(answer.contains(expected), "{request}: {answer}");
            assert_eq!(left, length.to_string(), "{request}");
        }
    }
}

/// Checks that a trim with `LIMIT` behaves like a plain command for clients, although the engine
/// sends it to the store as a script.
pub(super) fn limited_trims_act_like_plain_commands(grid: &Grid) {
    let (mut client, mut watcher) = (grid.client(1), grid.client(0));
    let add = "XADD s MAXLEN ~ 2 LIMIT 1";
    client.expect("SET s text", "+OK");
    assert!(ask(&mut client, &format!("{add} * f v")).contains("WRONGTYPE"));
    client.expect("DEL s", ":1");
    assert_eq!(
        ask(&mut client, &format!("{add} NOMKSTREAM * f v")),
        client.ask_text("XADD s NOMKSTREAM * f v")
    );

    watcher.expect("WATCH s", "+OK");
    let adds = [1, 2, 3, 4].map(|id| format!("{add} {id}-0 f v"));
    ask(&mut client, &format!("MULTI; {}; EXEC", adds.join("; ")));
    watcher.ask_text("MULTI; DEL s; EXEC");
    assert_eq!(
        strings(&client.ask_text("XRANGE s - +")),
        ["3-0", "f", "v", "4-0", "f", "v"]
    );
}
