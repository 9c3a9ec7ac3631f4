//! Tests the limits that the engine puts on scripts and functions. They must not mistake one node's
//! keys for those of the whole ring, and must not access the engine's internal databases.

use dynomite_rig::{Connection, Ring, Shape, stores};

use crate::clients::grid::Grid;
use crate::engine;

const SCRIPT: &str = "EVAL return~redis.call(unpack(ARGV))";
const LIBRARY: &str = "#!lua~name=lib\n\
    redis.register_function('run',function(keys,args)~return~redis.call(unpack(args))~end)";

/// Calls `check` with the start of an `EVAL` request, and then of an `FCALL` request. Both declare
/// the key `{t}:list`, and execute their further arguments as a command.
fn with_each_caller(check: impl Fn(&mut Connection, &str)) {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 2));
        let mut client = grid.client(0);
        client.expect("RPUSH {t}:list 1 2; MSET {t}:w1 9 {t}:w2 8", ":2; +OK");
        check(&mut client, &format!("{SCRIPT} 1 {{t}}:list"));
        if client.ask_text(&format!("FUNCTION LOAD {LIBRARY}")) == "\"lib\"" {
            check(&mut client, "FCALL run 1 {t}:list");
        }
        client.expect("DBSIZE", ":3");
    }
}

#[test]
fn a_script_with_keys_does_not_take_its_node_for_the_ring() {
    with_each_caller(|client, caller| {
        for call in [
            "FLUSHALL",
            "flushdb ASYNC",
            "SWAPDB 0 1",
            "DBSIZE",
            "INFO keyspace",
            "RANDOMKEY",
            "KEYS *",
            "KEYS {other}*",
            "KEYS {t*",
            "KEYS *{t}*",
            "KEYS ?{t}*",
            "KEYS [{t}]*",
            "KEYS {}{t}*",
            "SCAN 0",
            "SCAN 0 TYPE {t}*",
            "SCAN 0 MATCH {t}* MATCH *",
        ] {
            client.expect_error(&format!("{caller} {call}"), "one node of the ring only");
        }
        assert!(
            client
                .ask_text(&format!("{caller} INFO server"))
                .contains("run_id")
        );
        for (call, answer) in [
            ("KEYS {t}:l*", "*[\"{t}:list\"]"),
            ("KEYS other:{t}*", "*[]"),
            ("scan 0 COUNT 99 match {t}:l*", "*[\"0\" *[\"{t}:list\"]]"),
        ] {
            client.expect(&format!("{caller} {call}"), answer);
        }
    });
}

#[test]
fn a_script_sorts_only_by_keys_with_a_declared_tag() {
    with_each_caller(|client, caller| {
        for call in [
            "SORT {t}:list BY w*",
            "SORT {t}:list BY {t}:w* get *{t}",
            "SORT_RO {t}:list GET # GET {other}:w*",
        ] {
            client.expect_error(&format!("{caller} {call}"), "may be on other nodes");
        }
        for (options, answer) in [
            ("BY {t}:w* GET {t}:w*", "*[\"8\" \"9\"]"),
            ("BY nosort GET #", "*[\"1\" \"2\"]"),
        ] {
            client.expect(&format!("{caller} SORT {{t}}:list {options}"), answer);
        }
    });
}

#[test]
fn a_script_stays_in_database_0() {
    with_each_caller(|client, caller| {
        for call in [
            "SELECT 1",
            "MOVE {t}:w1 1",
            "COPY {t}:w1 {t}:w2 REPLACE db 1",
        ] {
            client.expect_error(&format!("{caller} {call}"), "must stay in its database");
        }
        for (call, answer) in [
            ("SELECT 0", "+OK"),
            ("COPY {t}:w1 {t}:w2", ":0"),
            ("COPY {t}:w1 {t}:w2 DB 0", ":0"),
        ] {
            client.expect(&format!("{caller} {call}"), answer);
        }
        client.expect("EVAL return~redis.call('SELECT',0) 0", "+OK");
    });
}

/// Different Lua expressions with which a script could reach `redis.set_repl`.
const WAYS_TO_SET_REPL: &[&str] = &[
    "redis.set_repl",
    "server.set_repl",
    "redis['set_'..'repl']",
    "_G['re'..'dis'].set_repl",
    "rawget(_G._G,'redis').set_repl",
    "getfenv(0).redis.set_repl",
    "(function()~_G.redis=nil~return~(_G.redis~or~redis).set_repl~end)()",
    "(getmetatable(redis)~or~{__index=redis}).__index.set_repl",
    "loadstring('return~re'..'dis')().set_repl",
    "load(('return~_G.redis'):gmatch('.'))().set_repl",
];

/// For each Lua expression that reaches `set_repl`, runs code that tries to turn replication off
/// and then increments `n`. Returns the number of increments.
fn write_after_set_repl(client: &mut Connection, is_spread: bool) -> usize {
    let has_functions = client.ask_text("FUNCTION LIST") == "*[]";
    let mut count = 0;
    for way in WAYS_TO_SET_REPL {
        let code = format!("{way}(redis.REPL_NONE)~return~redis.call('INCR','n')");
        let digest = client
            .ask_text(&format!("SCRIPT LOAD {code}"))
            .replace('"', "");
        let mut calls = vec![
            format!("EVAL {code} 1 n"),
            format!("MULTI; EVALSHA {digest} 1 n; EXEC"),
        ];
        let library = format!("#!lua~name=l\nredis.register_function('f',function()~{code}~end)");
        let load = format!("FUNCTION LOAD REPLACE {library}");
        if has_functions {
            calls.push(format!("EVAL #!lua\n{code} 1 n"));
            calls.push(format!("{load}; FUNCTION LIST WITHCODE; FCALL f 1 n"));
        }
        if has_functions && !is_spread {
            calls.push(format!(
                "MULTI; {load}; FUNCTION LIST WITHCODE; FCALL f 1 n; EXEC"
            ));
        }
        for call in calls {
            count += 1;
            let answer = client.ask_text(&call);
            let has_counted = answer.trim_end_matches(']').ends_with(&format!(":{count}"));
            assert!(has_counted && !answer.contains("guard"), "{call}: {answer}");
        }
    }
    count
}

/// Checks how a script or function can use other databases, for a client in database 1. `caller` is
/// the start of a request that executes its further arguments as a command.
fn use_other_databases(client: &mut Connection, caller: &str, is_spread: bool) {
    client.expect(
&format!("{caller} SET a 1; {caller} COPY a b DB 3 db\0x 2; {caller} move a 15; {caller} SELECT 2"),
"+OK; :1; :1; +OK");
    client.expect(
        "DBSIZE; SELECT 2; DEL b; SELECT 15; DEL a; SELECT 1",
        ":0; +OK; :1; +OK; :1; +OK",
    );
    for (call, error) in [
        ("SELECT 16", "DB index is out of range"),
        ("MOVE a -1", "DB index is out of range"),
        ("SELECT 01", "not an integer"),
        ("SELECT", "number of args"),
        ("SWAPDB 3 4", "SWAPDB is refused"),
    ] {
        client.expect_error(&format!("{caller} {call}"), error);
    }
    if is_spread {
        for call in ["SELECT 0", "MOVE a 0", "COPY a b DB 0", "FLUSHALL"] {
            client.expect_error(&format!("{caller} {call}"), "Dynomite: ");
        }
    } else {
        client.expect(&format!("{caller} SELECT 0"), "+OK");
    }
}

fn write_in_other_databases(client: &mut Connection, is_spread: bool) {
    client.expect("SELECT 1", "+OK");
    for script in [
        SCRIPT,
        "EVAL redis.setresp(3)~return~server.pcall(unpack(ARGV))",
    ] {
        use_other_databases(client, &format!("{script} 0"), is_spread);
    }
    if client.ask_text(&format!("FUNCTION LOAD {LIBRARY}")) == "\"lib\"" {
        if is_spread {
            client.expect_error("FCALL run 0 GET a", "undeclared key");
            for call in ["SELECT 0", "SELECT 1", "COPY a a DB 0"] {
                client.expect_error(
                    &format!("FCALL run 1 a {call}"),
                    "must stay in its database",
                );
            }
        } else {
            use_other_databases(client, "FCALL run 0", false);
        }
    }
    client.expect(if is_spread { "SELECT 3" } else { "SELECT 0" }, "+OK");
    let ways = [
        "redis.call",
        "_G.redis.pcall",
        "loadstring('return~re'..'dis')()['call']",
        "redis.call=nil~redis.call",
    ];
    for (count, way) in (1..).zip(ways) {
        client.expect(
            &format!("EVAL {way}('SELECT',2)~return~redis.call('INCR','c') 0"),
            &format!(":{count}"),
        );
    }
    client.expect(
        "SELECT 2; EVAL return~redis.call('GET','c') 0",
        "+OK; \"4\"",
    );
}

#[test]
fn a_script_that_begins_in_another_database_flushes_only_as_the_settings_allow() {
    let Some(program) = stores::first() else {
        return;
    };
    let shape = Shape::new(2, &[1000]).with_settings("  allow_flushdb: \"1\"\n");
    let ring = Ring::start(&engine(), &program, shape);
    ring.wait_until_serving();
    let mut client = ring.node(0).client();
    let flush =
        |number: u8| format!("EVAL redis.pcall('SELECT',{number})~return~redis.call('FLUSHDB') 0");
    client.expect(&flush(0), "+OK");
    client.expect("SELECT 1; SET a 1; SELECT 2; SET a 1", "+OK; +OK; +OK; +OK");
    client.expect_error(&flush(0), "add 0 to allow_flushdb");
    client.expect_error(&flush(16), "add 2 to allow_flushdb");
    client.expect_error(&format!("{SCRIPT} 0 FLUSHALL"), "FLUSHALL is refused");
    client.expect(&flush(1), "+OK");
    client.expect("DBSIZE; SELECT 1; DBSIZE", ":1; +OK; :0");
}

#[test]
fn every_write_of_a_script_reaches_its_database_at_every_replica() {
    for (program, nodes) in stores::each().iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let grid = Grid::start(program, (2, nodes));
        let mut client = grid.client(0);
        let count = write_after_set_repl(&mut client, nodes > 1);
        if !client.ask_text("INFO server").contains("redis_version:6.") {
            let dump = client.ask_for_bytes("FUNCTION DUMP");
            client.send_bytes(&[b"FUNCTION", b"RESTORE", &dump, b"FLUSH"]);
            assert_eq!(client.answer(), "+OK");
            grid.set_users("user app on >pw ~n +@all");
            client.expect(
                "FCALL f 1 n; AUTH app pw; EVAL redis.set_repl(0)~return~redis.call('INCR','n') 1 n",
                &format!(":{}; +OK; :{}", count + 1, count + 2),
            );
        }
        write_in_other_databases(&mut grid.client(1), nodes > 1);
        grid.wait_until_equal();
    }
}
