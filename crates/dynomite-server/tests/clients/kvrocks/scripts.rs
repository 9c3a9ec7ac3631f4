//! Tests the sandbox in which the engine wraps scripts for Kvrocks. Without it, a script could
//! change the Lua state of Kvrocks, and call any command.

use dynomite_rig::strings;

use super::commands::CALL;
use crate::clients::grid::Grid;

/// Checks that a read-only script cannot write. Any replica may execute such a script, so a write
/// would make the replicas diverge.
pub(super) fn reads_write_nothing(grid: &Grid) {
    let mut client = grid.client(1);
    for call in [
        "ZDIFFSTORE {t}a 1 {t}b",
        "TDIGEST.QUANTILE {t}a 0.5",
        "PUBLISH c m",
    ] {
        for head in ["EVAL_RO ", "EVAL #!lua~flags=no-writes\n"] {
            client.expect_error(
                &format!("{} {call}", CALL.replace("EVAL ", head)),
                "read-only scripts",
            );
        }
    }
    let digest = strings(&client.ask_text("SCRIPT LOAD return~7")).remove(0);
    for node in grid.all() {
        grid.client(node)
            .expect(&format!("EVALSHA {digest} 0"), ":7");
        assert_eq!(
            grid.store(node).ask(&["SCRIPT", "EXISTS", &digest]).texts(),
            ["0"]
        );
    }
}

pub(super) fn scripts_do_not_affect_each_other(grid: &Grid) {
    let mut client = grid.client(1);
    for (script, expected) in [
        ("redis.call=nil~string.lower=nil~return~1", ":1"),
        ("rawset(_G,'unpack',1)~return~1", ":1"),
        ("unpack=nil", "readonly table"),
        ("getmetatable('').__index=nil", "attempt to index"),
        ("return~setfenv", "nonexistent global"),
        ("return~dynomite_cursors", "nonexistent global"),
        (
            "return~getfenv(0).redis.call('COMPACT')",
            "not supported in scripts",
        ),
        (
            "return~loadstring('return~redis')().call('COMPACT')",
            "not supported in scripts",
        ),
        ("local~t={}~t[1]=t~return~t", "stack limit"),
        ("return~setmetatable({1},{__index=error})", "*[:1]"),
        ("\n\nerror('mine')", "user_script:3: mine"),
        (
            "return~cjson.encode({#KEYS,#ARGV,cmsgpack.unpack(cmsgpack.pack(2))})",
            "[1,0,2]",
        ),
    ] {
        let answer = client.ask_text(&format!("EVAL {script} 1 {{t}}k"));
        assert!(answer.contains(expected), "{script}: {answer}");
        client.expect(&format!("{CALL} ECHO e"), "\"e\"");
    }
}

pub(super) fn messages_reach_subscribers(grid: &Grid) {
    let (mut subscriber, mut client) = (grid.client(0), grid.client(1));
    subscriber.ask_text("SUBSCRIBE c");
    for (request, text) in [(&*format!("{CALL} PUBLISH c 1"), 1), ("PUBLISH c 2", 2)] {
        client.ask_text(request);
        assert_eq!(
            subscriber.answer(),
            format!("*[\"message\" \"c\" \"{text}\"]")
        );
    }
}

/// Commands with the key `@` in each kind of argument position. Kvrocks' own `COMMAND GETKEYS`
/// misses some of these keys.
const CALLS: &[&str] = &[
    "GET @",
    "MSET {t}app:a 1 @ 1",
    "BF.ADD @ x",
    "JSON.MSET {t}app:j $ 1 @ $ 1",
    "JSON.MGET {t}app:j @ $",
    "ZRANGESTORE {t}app:z @ 0 -1",
    "ZUNIONSTORE {t}app:z 2 {t}app:y @",
    "SORT {t}app:l STORE @",
    "XINFO STREAM @",
    "XREAD COUNT 1 STREAMS {t}app:x @ 0 0",
    "XREADGROUP GROUP g c NOACK STREAMS @ >",
];

pub(super) fn scripts_have_the_rights_of_their_user(grid: &Grid) {
    grid.set_users("user app on >pw ~{t}app:* %R~{t}shared +@all -lpop");
    let mut client = grid.client(1);
    client.expect("AUTH app pw", "+OK");
    for call in CALLS {
        let forbidden = call.replace('@', "{t}secret");
        client.expect_error(&forbidden, "NOPERM");
        client.expect_error(&format!("{CALL} {forbidden}"), "ACL failure");
        let allowed = client.ask_text(&format!("{CALL} {}", call.replace('@', "{t}app:b")));
        assert!(!allowed.contains("ACL failure"), "{call}: {allowed}");
    }
    client.expect(&format!("{CALL} GET {{t}}shared"), "$-1");
    for call in ["SET {t}shared 1", "LPOP {t}app:l"] {
        client.expect_error(&format!("{CALL} {call}"), "ACL failure");
    }
    client.expect_error("EVAL ipairs=next 0", "readonly table");
}

pub(super) fn scripts_keep_to_their_node(grid: &Grid) {
    for call in CALLS {
        let request = format!("{CALL} {}", call.replace('@', "other"));
        grid.client(0).expect_error(&request, "undeclared key");
    }
}
