//! Tests the commands for which the engine works around a limitation of Kvrocks.

use std::collections::BTreeSet;
use std::time::Instant;

use dynomite_engine::limits::TICK;
use dynomite_rig::{eventually, strings};

use crate::clients::blocking::calls;
use crate::clients::grid::Grid;

pub(super) const CALL: &str = "EVAL return~redis.call(unpack(ARGV)) 1 {t}app:k";

/// All elements of a scan. Each page is requested from a different node.
fn scan(grid: &Grid, command: &str) -> Vec<String> {
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    for page in 0..100 {
        let answer = grid
            .client(page)
            .ask_text(&format!("{command} {cursor} COUNT 30"));
        let mut words = strings(&answer).into_iter();
        cursor = words.next().expect(&answer);
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
        found.extend(words);
        if cursor == "0" {
            found.sort();
            return found;
        }
    }
    panic!("{command} does not end");
}

pub(super) fn scans_and_counts_find_every_key(grid: &Grid) {
    let mut client = grid.client(0);
    let keys: Vec<String> = (100..300).map(|it| format!("k{it}")).collect();
    client.expect(&format!("MSET {} v", keys.join(" v ")), "+OK");
    grid.wait_until_equal();
    assert_eq!(scan(grid, "SCAN"), keys);
    client.expect("DBSIZE SCAN", "+OK");
    eventually("all stores have counted", || {
        grid.all()
            .all(|it| grid.client(it).ask_text("DBSIZE") == ":200")
    });
    let info = client.ask_text("INFO");
    assert!(
        info.contains("db0:keys=200,") && info.matches("db0:").count() == 1,
        "{info}"
    );

    client.expect(&format!("SADD s {}", keys.join(" ")), ":200");
    grid.wait_until_equal();
    assert_eq!(scan(grid, "SSCAN s"), keys);
    let cursor: u64 = strings(&client.ask_text("SSCAN s 0 COUNT 1"))[0]
        .parse()
        .unwrap();
    client.expect_error(&format!("SSCAN s {}", cursor ^ (1 << 20)), "begin again");
}

pub(super) fn every_command_of_the_store_is_routed_or_refused(grid: &Grid) {
    let mut client = grid.client(1);
    let usable: BTreeSet<String> = strings(&client.ask_text("COMMAND LIST"))
        .into_iter()
        .collect();
    for command in grid.store(0).ask(&["COMMAND"]).list() {
        let (name, flags) = (command.list()[0].text(), command.list()[2].texts());
        if usable.contains(&name) {
            let is_write = client
                .ask_text(&format!("COMMAND INFO {name}"))
                .contains("+write");
            assert!(is_write || !flags.contains(&"write".to_owned()), "{name}");
            continue;
        }
        let refusal = match name.as_str() {
            "asking" | "cluster" => "cluster support disabled".to_owned(),
            _ => format!("Dynomite: {} is", name.to_uppercase()),
        };
        client.expect_error(&format!("{name} x"), &refusal);
        let queued = client.ask_text(&format!("MULTI; {name} x; EXEC"));
        assert!(
            queued.contains(&refusal) && queued.contains("EXECABORT"),
            "{queued}"
        );
        client.expect_error(
            &format!("{CALL} {name} x"),
            &format!(" {} ", name.to_uppercase()),
        );
    }
    for call in [
        "CONFIG GET port",
        "MULTI",
        "HELLO 3",
        "CLIENT REPLY off",
        "QUIT",
        "ZMPOP 1 {t}z MIN",
    ] {
        client.expect_error(&format!("{CALL} {call}"), "not supported in scripts");
    }
    client.expect_error("CLIENT TRACKING on", "does not report changed keys");
}

/// Checks that certain faulty requests only fail themselves. Each of them can crash a standalone
/// Kvrocks, block its connection, or desynchronise its replies.
pub(super) fn mistakes_harm_only_their_request(grid: &Grid) {
    let mut client = grid.client(1);
    client.ask_text("SET {t}text v; PFADD {t}hll a; XADD {t}x 1-1 f v; JSON.SET {t}j $ {}");
    client.expect("PFMERGE {t}all {t}hll; PFCOUNT {t}all", "\"OK\"; :1");
    for request in [
        "PFMERGE {t}text {t}hll",
        "XREVRANGE {t}x",
        "BLMPOP 1 1 {t}l LEFT COUNT 0",
        "ZDIFF 0 {t}z",
        "TDIGEST.MERGE {t}d 9223372036854775807 {t}e",
        "JSON.STRAPPEND {t}j $ text",
        "XREAD GROUP BLOCK 0 STREAMS {t}none 0",
        "XGROUP CREATECONSUMER {t}x a\r\n+b c",
        "JSON.OBJLEN {t}none a\r\n+b",
    ] {
        for request in [request, &format!("{CALL} {request}")] {
            client.expect_error(request, "");
            client.expect("GET {t}text", "\"v\"");
            client.ask_text(&format!("MULTI; {request}; EXEC"));
            client.expect("GET {t}text", "\"v\"");
        }
    }
    client.expect_error(
        &format!("{CALL} XREAD BLOCK 0 STREAMS {{t}}x $"),
        "BLOCK in a script",
    );
}

pub(super) fn a_reset_empties_a_digest_in_a_transaction_too(grid: &Grid) {
    let mut client = grid.client(1);
    client.expect(
        "TDIGEST.CREATE {t}q COMPRESSION 50; PEXPIREAT {t}q 4102444800123",
        "+OK; :1",
    );
    let empty = client.ask_text("TDIGEST.INFO {t}q");
    let plain = "TDIGEST.RESET {t}q";
    for request in [
        plain,
        &format!("EVAL return~redis.call(unpack(ARGV)) 1 {{t}}q {plain}"),
    ] {
        for request in [request, &format!("MULTI; {request}; EXEC")] {
            client.expect(
                "TDIGEST.ADD {t}q 7; TDIGEST.QUANTILE {t}q 0.5",
                r#"+OK; *["7"]"#,
            );
            let answer = client.ask_text(request);
            assert!(!answer.contains("ERR"), "{request}: {answer}");
            client.expect("TDIGEST.INFO {t}q", &empty);
            client.expect("PEXPIRETIME {t}q", ":4102444800123");
        }
    }
    client.expect_error(&format!("{CALL} TDIGEST.RESET {{t}}none"), "does not exist");
    client.expect("DEL {t}q", ":1");
}

pub(super) fn watches_notice_destinations(grid: &Grid) {
    let (mut client, mut other) = (grid.client(0), grid.client(1));
    other.expect("ZADD {t}from 1 a; RPUSH {t}list 1", ":1; :1");
    for write in ["ZDIFFSTORE {t}to 1 {t}from", "SORT {t}list STORE {t}to"] {
        client.expect("WATCH {t}to", "+OK");
        other.expect(write, ":1");
        client.expect("MULTI; PING; EXEC", "+OK; +QUEUED; $-1");
        other.expect("DEL {t}to", ":1");
    }
}

/// Checks that writes wake blocked clients. The clients time out before the engine's periodic
/// retry, so they are served only if a write wakes them.
pub(super) fn writes_wake_blocked_clients(grid: &Grid) {
    grid.client(0)
        .expect("XGROUP CREATE {t}g g $ MKSTREAM", "+OK");
    let waits = [
        ("BLPOP {t}none {t}l 4", "RPUSH {t}l job"),
        ("BRPOP {t}l 4", "SET {t}l v; DEL {t}l; RPUSH {t}l job"),
        ("BRPOPLPUSH {t}l {t}m 4", "MULTI; RPUSH {t}l job; EXEC"),
        ("BLMPOP 4 1 {t}l LEFT", "RENAME {t}m {t}l"),
        ("BZPOPMIN {t}z 4", &format!("{CALL} ZADD {{t}}z 1 job")),
        ("XREAD BLOCK 4000 STREAMS {t}x $", "XADD {t}x * f job"),
        (
            "XREADGROUP GROUP g c BLOCK 4000 STREAMS {t}g >",
            "XADD {t}g * f job",
        ),
    ];
    for (node, (wait, write)) in waits.iter().enumerate() {
        let mut client = grid.client(node);
        client.send_text(wait);
        eventually("the client waits", || {
            grid.client(node)
                .ask_text("INFO clients")
                .contains("blocked_clients:1")
        });
        grid.client(node + 1).ask_text(write);
        let answer = client.answer();
        assert!(answer.contains("\"job\""), "{wait}: {answer}");
    }
    // Check that a blocked `XREADGROUP` does not wake itself in a loop. Each attempt updates the
    // consumer's last-seen time, and that write must not trigger another attempt.
    let (before, start) = (calls(grid, "xreadgroup"), Instant::now());
    grid.client(0)
        .expect("XREADGROUP GROUP g c BLOCK 200 STREAMS {t}g >", "*-1");
    let attempts = calls(grid, "xreadgroup") - before;
    let ticks = start.elapsed().as_millis() / TICK.as_millis();
    assert!(
        attempts as u128 <= ticks + 4,
        "{attempts} attempts in {ticks} ticks"
    );
}

pub(super) fn answers_differ_from_redis_as_the_manual_says(grid: &Grid) {
    let mut client = grid.client(0);
    client.ask_text(
        "XGROUP CREATE past g 0 MKSTREAM; XADD past 1-1 f v; XADD past 2-1 f v; XREADGROUP GROUP g c STREAMS past >",
    );
    for (rest, ids) in [
        ("STREAMS past 0", "1-1"),
        ("COUNT 9 STREAMS past 1-1", "1-1 2-1"),
        ("COUNT 9 STREAMS past 1-2", "2-1"),
    ] {
        let mut found = strings(&client.ask_text(&format!("XREADGROUP GROUP g c {rest}")));
        found.retain(|it| it.contains('-'));
        assert_eq!(found.join(" "), ids, "{rest}");
    }
    client.expect(
        "ZADD flat 1 a 2 b; ZMPOP 1 flat MIN COUNT 2",
        r#":2; *["flat" *["a" "1" "b" "2"]]"#,
    );
}
