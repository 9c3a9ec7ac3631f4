//! Tests that a script may do what its ACL user may do, and nothing else.

use dynomite_rig::{Connection, stores};

use crate::clients::grid::Grid;

const USERS: &str = "user app on >pw ~{t}app:* ~STREAMS %R~{t}shared:* %W~{t}log:* ~{t}[a-c]?[^0-9].\\* \
    &app:* +@all -@dangerous -lpop +sort +sort_ro +flushdb (~{t}other -@all +incr +get|{t}other)";

fn eval(client: &mut Connection, script: &str, arguments: &str) -> String {
    let head = ["EVAL", script, "1", "{t}app:k"].into_iter();
    let words = head.chain(arguments.split_terminator(' '));
    client.send_bytes(&words.map(str::as_bytes).collect::<Vec<_>>());
    client.answer()
}

/// Calls `check` with a client that is logged in as the user `app`, and asserts that the key
/// `{t}secret` stays unchanged. It runs a ring of one node for each store. For the default store it
/// also runs a ring of two nodes, where the engine adds a further check to scripts.
fn as_app(check: impl Fn(&mut Connection, bool)) {
    for (index, program) in stores::each().iter().enumerate() {
        for nodes in 1..=if index == 0 { 2 } else { 1 } {
            let grid = Grid::start(program, (1, nodes));
            grid.set_users(USERS);
            let (mut admin, mut client) = (grid.client(0), grid.client(1));
            admin.expect("SET {t}secret canary", "+OK");
            client.expect("AUTH app pw", "+OK");
            check(
                &mut client,
                admin.ask_text("INFO server").contains("redis_version:6."),
            );
            admin.expect("GET {t}secret", "\"canary\"");
        }
    }
}

#[rustfmt::skip]
const ALLOWED: &[&str] = &[
    "SET {t}app:a 1", "get {t}shared:a", "RPUSH {t}log:a 1", "LLEN {t}log:a", "PUBLISH app:c m", "PING",
    "COPY {t}shared:a {t}log:b", "INCR {t}other", "GET {t}other", "GET {t}b\0x.*", "OBJECT ENCODING {t}app:a",
    "SORT {t}app:l BY nosort STORE {t}app:m", "XREAD COUNT 1 STREAMS {t}app:x 0",
];

#[rustfmt::skip]
const FORBIDDEN: &[&str] = &[
    "GET {t}secret", "DEL {t}app:a {t}secret", "SET {t}shared:a 1", "LRANGE {t}log:a 0 -1", "LPOP {t}app:l",
    "SET {t}log:a 1 GET", "DEL {t}other", "PUBLISH c m", "SPUBLISH c m", "KEYS {t}*", "FLUSHALL", "INFO",
    "GET {t}bx1.*", "GET {t}dxx.*", "GET {t}bxxx*", "GET {t}bxx.x", "GET x{t}app:a",
    "SORT {t}app:l GET {t}*", "SORT {t}app:l by\0x {t}*", "SORT {t}app:l STORE {t}secret",
    "GEORADIUS {t}app:g 0 0 1 km STORE {t}app:h STORE {t}secret", "GET\0x {t}secret", "get,set {t}app:a",
    "SORT_RO {t}secret", "PFMERGE {t}secret", "ZUNION 3 {t}secret", "FLUSHDB",
    "XREADGROUP COUNT 1 GROUP streams {t}app:c STREAMS {t}secret >",
];

#[test]
fn a_script_has_the_rights_of_its_user() {
    as_app(|client, is_old| {
        if is_old {
            return assert!(eval(client, "return 1", "").contains("use a newer store"));
        }
        for script in [
            "return redis.call(unpack(ARGV))",
            "#!lua\nredis.setresp(3) return server.pcall(unpack(ARGV))",
        ] {
            for call in ALLOWED {
                let answer = eval(client, script, call);
                assert!(!answer.starts_with('-'), "{call}: {answer}");
            }
            for call in FORBIDDEN {
                let answer = eval(client, script, call);
                assert!(answer.contains("ACL failure in script"), "{call}: {answer}");
            }
        }
        let library = "return {cjson.decode('[1]')[1],cmsgpack.unpack(cmsgpack.pack(2)),\
            #redis.sha1hex(''),redis.LOG_NOTICE,redis.acl_check_cmd('get','{t}secret') or ('a'):len()}";
        assert_eq!(eval(client, library, ""), "*[:1 :2 :40 :2 :1]");
        let digest = client.ask_text("SCRIPT LOAD return~redis.call('GET','{t}secret')");
        let call = format!("EVALSHA {} 1 {{t}}app:k", digest.trim_matches('"'));
        client.expect_error(&call, "ACL failure");
        assert!(
            client
                .ask_text(&format!("MULTI; {call}; EXEC"))
                .contains("ACL failure")
        );
    });
}

/// Arguments for `redis.call` with which a script would reach another database.
const LEAVING: &[&str] = &[
    "'SELECT',1",
    "'sElEcT','3'",
    "'sel'..'ect',1.0",
    "'select','01'",
    "'MOVE',KEYS[1],1",
    "'COPY',KEYS[1],KEYS[1],'DB',1",
    "'copy',KEYS[1],KEYS[1],'DB',0,'REPLACE','db\\0x','1'",
    "'SWAPDB',0,1",
    "'FLUSHALL'",
];

#[test]
fn in_a_ring_with_one_database_only_a_script_with_all_rights_leaves_it() {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 1));
        grid.set_users("user zero on >pw ~* &* +@all db=0\nuser some on >pw ~{t}* +@all db=0,1");
        let mut client = grid.client(0);
        client.expect(
            "SET {t}app:k 1; EVAL return~redis.call('SELECT',3) 0",
            "+OK; +OK",
        );
        let is_old = client.ask_text("INFO server").contains("redis_version:6.");
        for user in ["zero", "some"] {
            client.expect(&format!("AUTH {user} pw; SELECT 0"), "+OK; +OK");
            let refusal = if is_old {
                "use a newer store"
            } else {
                "ACL failure in script"
            };
            for (call, way) in LEAVING.iter().flat_map(|it| [(it, "call"), (it, "pcall")]) {
                let answer = eval(&mut client, &format!("return redis.{way}({call})"), "");
                assert!(answer.contains(refusal), "{call}: {answer}");
            }
            client.expect_error("FCALL f 0", "NOPERM");
            if !is_old {
                let staying = "redis.call('SELECT',0) return redis.call('COPY',KEYS[1],'{t}l','DB','0','REPLACE')";
                assert_eq!(eval(&mut client, staying, ""), ":1");
            }
        }
    }
}

/// Lua expressions that try to get the store's original `redis.call`, without the engine's
/// permission checks, or that try to weaken those checks.
const WAYS_AROUND: &[&str] = &[
    "_G.redis.call",
    "getfenv(0).redis.call",
    "getfenv(redis.call).redis.call",
    "loadstring('return redis.call')()",
    "load(coroutine.wrap(function() coroutine.yield('return redis.call') end))()",
    "getmetatable(redis).__index.call",
    "(function() redis.call=nil return redis.call end)()",
    "(function() setfenv(1,{}) return redis.call end)()",
    "(function() string.find=function() return 1 end return redis.call end)()",
    "(function() getmetatable('').__index=function() return type end return redis.call end)()",
    "(function() rawset(string,'find',type) KEYS[1]='{t}secret' return redis.call end)()",
];

#[test]
fn a_script_finds_no_way_around_the_rules() {
    as_app(|client, _| {
        let direct = WAYS_AROUND
            .iter()
            .map(|way| format!("return {way}('DEL','{{t}}secret')"));
        let others = [
            "end redis.call('DEL','{t}secret') function later()",
            "#!lua\rredis.call('DEL','{t}secret')",
            "#!lua\r_G.redis.call('DEL','{t}secret')\nreturn 1",
        ];
        for script in direct.chain(others.map(str::to_owned)) {
            let answer = eval(client, &script, "");
            assert!(answer.starts_with('-'), "{script}: {answer}");
        }
    });
}
