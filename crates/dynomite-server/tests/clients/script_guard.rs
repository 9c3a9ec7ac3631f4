//! Scripts and functions must not take one node for the ring, or leave database 0.

use crate::client::Client;
use crate::grid::Grid;
use crate::server::programs;

const SCRIPT: &str = "EVAL return~redis.call(unpack(ARGV))";
const LIBRARY: &str = "#!lua~name=lib\n\
    redis.register_function('run',function(keys,args)~return~redis.call(unpack(args))~end)";

/// Checks a script and a function that execute their arguments, with the declared key `{t}:list`.
fn with_each_caller(check: impl Fn(&mut Client, &str)) {
    for program in programs() {
        let grid = Grid::start(&program, (1, 2));
        let mut client = grid.client(0);
        client.expect("RPUSH {t}:list 1 2; MSET {t}:w1 9 {t}:w2 8", ":2; +OK");
        check(&mut client, &format!("{SCRIPT} 1 {{t}}:list"));
        if client.ask(&format!("FUNCTION LOAD {LIBRARY}")) == "\"lib\"" {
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
                .ask(&format!("{caller} INFO server"))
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

/// Calls that would reach another database, with the key `{t}k`.
const LEAVING: &[&str] = &[
    "'SELECT',1",
    "'sElEcT','1'",
    "'sel'..'ect',1.0",
    "'\\115elect',0x1",
    "'select','01'",
    "'MOVE','{t}k',1",
    "'COPY','{t}k','{t}k','DB',1",
    "'copy','{t}k','{t}k','DB',0,'REPLACE','db\\0x','1'",
    "'SWAPDB',0,1",
    "'MIGRATE','127.0.0.1',0,'{t}k',1,1",
];

/// Expressions for `redis.call` that could miss a guard.
const WAYS_TO_CALL: &[&str] = &[
    "server.call",
    "redis.pcall",
    "redis['call']",
    "_G.redis.call",
    "getfenv(0).redis.call",
    "loadstring('return~redis')().call",
    "loadstring(setmetatable({},{__concat=function(a,b)~return~b=='\\nend'~and~a~or~\
     'return~function()~return~redis~end'~end}))().call",
    "(function()~redis.call=nil~return~redis.call~end)()",
    "(function()~_G.redis=nil~return~_G.redis.call~end)()",
    "(function()~_G.getfenv=nil~return~getfenv(0).redis.call~end)()",
    "setfenv(redis.call,{})",
    "dynomite_api().call",
];

/// Sends code as a script, within a transaction, and as a function. Returns the answers.
fn in_each_form(client: &mut Client, code: &str) -> Vec<String> {
    let script = format!("EVAL {code} 1 {{t}}k");
    let mut answers = vec![
        client.ask(&script),
        client.ask(&format!("MULTI; {script}; EXEC")),
    ];
    let library = format!("#!lua~name=l\nredis.register_function('f',function()~{code}~end)");
    if client.ask(&format!("FUNCTION LOAD REPLACE {library}")) == "\"l\"" {
        answers.push(client.ask("FCALL f 1 {t}k"));
    }
    answers
}

fn stays_in_database_0(client: &mut Client) {
    for call in LEAVING {
        for answer in in_each_form(client, &format!("return~redis.call({call})")) {
            let refusals = ["one database", "one node of the ring", "ACL failure"];
            assert!(
                refusals.iter().any(|it| answer.contains(it)),
                "{call}: {answer}"
            );
        }
    }
    for way in WAYS_TO_CALL {
        in_each_form(
            client,
            &format!("return~{way}('COPY','{{t}}k','{{t}}k','DB',1)"),
        );
    }
    for (call, answer) in [
        ("'SELECT',0", "+OK"),
        ("'COPY','{t}k','{t}l'", ":0"),
        ("'COPY','{t}k','{t}l','DB','0'", ":0"),
    ] {
        client.expect(&format!("EVAL return~redis.call({call}) 1 {{t}}k"), answer);
    }
    for request in ["MOVE {t}k 1", "copy {t}k {t}k db\0x 1", "SWAPDB 0 1"] {
        client.expect_error(request, "one database");
        client.ask(&format!("MULTI; {request}; EXEC"));
    }
    client.ask("MULTI; SELECT 1; SET {t}k 1; EXEC");
    client.expect("SELECT 0", "+OK");
}

#[test]
fn no_user_leaves_database_0() {
    for (program, nodes) in programs().iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let grid = Grid::start(program, (1, nodes));
        grid.set_users("user all on >pw ~* &* +@all db=0\nuser some on >pw ~* +@all db=0,1");
        let mut client = grid.client(0);
        client.expect("MSET {t}k 1 {t}l 1", "+OK");
        stays_in_database_0(&mut client);
        client.expect("AUTH all pw", "+OK");
        stays_in_database_0(&mut client);
        if !client.ask("INFO server").contains("redis_version:6.") {
            client.expect("AUTH some pw", "+OK");
            stays_in_database_0(&mut client);
        }
        for node in grid.all() {
            let mut store = grid.store(node);
            store.ask(&["SELECT", "1"]);
            assert_eq!(store.ask(&["KEYS", "{t}*"]).texts(), [""; 0]);
        }
    }
}

#[test]
fn a_flush_in_a_script_leaves_the_other_databases() {
    for program in programs() {
        let grid = Grid::start(&program, (1, 1));
        let (mut client, mut store) = (grid.client(0), grid.store(0));
        client.expect("SET k 1", "+OK");
        store.ask(&["SELECT", "1"]);
        store.ask(&["SET", "record", "1"]);
        client.expect("EVAL return~redis.call('FlushAll') 0; DBSIZE", "+OK; :0");
        assert_eq!(store.ask(&["KEYS", "rec*"]).texts(), ["record"]);
    }
}

/// Expressions for `redis.set_repl`.
const WAYS_TO_SET_REPL: &[&str] = &[
    "redis.set_repl",
    "server.set_repl",
    "redis['set_'..'repl']",
    "_G['re'..'dis'].set_repl",
    "rawget(_G._G,'redis').set_repl",
    "getfenv(0).redis.set_repl",
    "(getmetatable(redis)~or~{__index=redis}).__index.set_repl",
    "loadstring('return~re'..'dis')().set_repl",
    "load(('return~_G.redis'):gmatch('.'))().set_repl",
];

/// Increments `n` after each way to `set_repl`. Returns how often.
fn write_after_set_repl(client: &mut Client, is_spread: bool) -> usize {
    let has_functions = client.ask("FUNCTION LIST") == "*[]";
    let mut count = 0;
    for way in WAYS_TO_SET_REPL {
        let code = format!("{way}(redis.REPL_NONE)~return~redis.call('INCR','n')");
        let digest = client.ask(&format!("SCRIPT LOAD {code}")).replace('"', "");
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
            let answer = client.ask(&call);
            let has_counted = answer.trim_end_matches(']').ends_with(&format!(":{count}"));
            assert!(has_counted && !answer.contains("guard"), "{call}: {answer}");
        }
    }
    count
}

#[test]
fn every_write_of_a_script_is_replicated_in_spite_of_set_repl() {
    for (program, nodes) in programs().iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let grid = Grid::start(program, (2, nodes));
        let mut client = grid.client(0);
        let count = write_after_set_repl(&mut client, nodes > 1);
        if !client.ask("INFO server").contains("redis_version:6.") {
            let dump = client.ask_for_bytes("FUNCTION DUMP");
            client.send_words(&[b"FUNCTION", b"RESTORE", &dump, b"FLUSH"]);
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
