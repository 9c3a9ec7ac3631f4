//! Scripts and functions must not take one node for the ring, or leave database 0.

use dynomite_rig::{Connection, stores};

use crate::clients::grid::Grid;

const SCRIPT: &str = "EVAL return~redis.call(unpack(ARGV))";
const LIBRARY: &str = "#!lua~name=lib\n\
    redis.register_function('run',function(keys,args)~return~redis.call(unpack(args))~end)";

/// Checks a script and a function that execute their arguments, with the declared key `{t}:list`.
fn with_each_caller(check: impl Fn(&mut Connection, &str)) {
    for program in stores::all() {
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
            client.expect_error(&format!("{caller} {call}"), "a ring has one database");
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

/// Expressions for `redis.set_repl`.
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

/// Increments `n` after each way to `set_repl`. Returns how often.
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

#[test]
fn every_write_of_a_script_is_replicated_in_spite_of_set_repl() {
    for (program, nodes) in stores::all().iter().flat_map(|it| [(it, 1), (it, 2)]) {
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
        grid.wait_until_equal();
    }
}
