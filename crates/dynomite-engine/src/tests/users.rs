//! Tests passwords and ACL rules, and how changes to them affect connected clients.

use std::time::Duration;

use dynomite_protocol::acl::{AclCommand, parse_users};

use super::world::{World, ring};
use crate::command;
use crate::limits::{FULL_NODE_LOGIN_TIMEOUT, LOGIN_CHECK_INTERVAL, LOGIN_TIMEOUT};

const OK: &str = "+OK\r\n";
const NIL: &str = "$-1\r\n";
const NO_LOGIN: &str = "-NOAUTH Authentication required.\r\n";
const CLOSED: &str = "user default on >pw ~* &* +@all";

fn set_users(world: &mut World, text: &str, allow_anonymous: bool) {
    let (now, users) = (world.now(), parse_users(text).unwrap());
    world.nodes[0].engine.set_users(now, users, allow_anonymous);
    world.run();
}

/// Creates a ring of one node with the users in `text`. Its store answers each request with a nil.
fn node_with(text: &str) -> World {
    let mut world = ring(1, 1);
    world.nodes[0].store.answers_with = Some(NIL.into());
    set_users(&mut world, text, false);
    world
}

fn app(rules: &str) -> String {
    format!("{CLOSED}\nuser app on >app {rules}")
}

/// Connects a new client, and sends these requests, which must succeed.
fn client_after(world: &mut World, requests: &str) -> usize {
    let client = world.connect(0);
    for request in requests.split("; ") {
        let answer = world.ask(client, request);
        assert!(!answer.starts_with('-'), "{request}: {answer}");
    }
    client
}

/// Sends each request in `table`, and asserts that its answer begins with the given text.
#[track_caller]
fn expect(world: &mut World, client: usize, table: &[(&str, &str)]) {
    for (request, start) in table {
        let answer = world.ask(client, request);
        assert!(answer.starts_with(start), "{request}: {answer}");
    }
}

#[test]
fn rules_can_name_every_command() {
    for command in command::all() {
        let named = AclCommand::named(command.name.as_bytes()).expect(command.name);
        // Skip `CLIENT MAINT_NOTIFICATIONS`. No store has this subcommand, so the ACL rule for
        // `CLIENT` applies to it.
        for word in command
            .subcommands
            .iter()
            .filter(|it| **it != "maint_notifications")
        {
            assert!(named.subcommand(word.as_bytes()).is_some(), "{word}");
        }
    }
}

#[test]
fn without_a_password_no_command_runs() {
    let mut world = node_with(CLOSED);
    let client = world.connect(0);
    let is_free = |name| ["auth", "hello", "quit", "reset"].contains(&name);
    for command in command::all().filter(|it| !is_free(it.name)) {
        let mut words = vec![command.name, command.subcommands.first().unwrap_or(&"1")];
        words.resize(command.arity.unsigned_abs().max(2).into(), "1");
        words.truncate(words.len() - usize::from(command.arity == 1));
        assert_eq!(world.ask(client, &words.join(" ")), NO_LOGIN, "{words:?}");
    }
    assert_eq!(world.nodes[0].store.log, [""; 0]);
}

#[test]
fn a_wrong_password_costs_an_error_and_changes_nothing() {
    let mut world = node_with(&format!("{}\nuser old off >old +@all", app("~* +@all")));
    let client = world.connect(0);
    #[rustfmt::skip]
    expect(&mut world, client, &[
        ("AUTH app", "-WRONGPASS"), ("AUTH nobody pw", "-WRONGPASS"), ("AUTH old old", "-WRONGPASS"),
        ("HELLO 3 AUTH app pw", "-WRONGPASS"), ("HELLO 3", "-NOAUTH HELLO"), ("GET k", NO_LOGIN),
        ("AUTH pw", OK), ("GET k", NIL), ("AUTH app pw", "-WRONGPASS"), ("ACL WHOAMI", "$7\r\ndefault"),
        ("HELLO 3 AUTH app app", "%7"), ("ACL WHOAMI", "$3\r\napp"), ("ACL SETUSER a", "-ERR Dynomite"),
        ("RESET", "+RESET"), ("GET k", NO_LOGIN),
    ]);
    let counters = world.nodes[0].engine.report().counters;
    assert_eq!(
        (counters.refused_logins, counters.refused_anonymous),
        (5, 3)
    );
}

#[test]
fn a_stranger_may_send_little() {
    let mut world = node_with(CLOSED);
    let long = "x".repeat(17_000);
    for (bytes, error) in [
        ("*11\r\n".to_owned(), "multibulk"),
        ("a b c d e f g h i j k\r\n".to_owned(), "multibulk"),
        (format!("*2\r\n$4\r\nAUTH\r\n$17000\r\n{long}\r\n"), "bulk"),
        (long.clone(), "bulk"),
    ] {
        let client = world.connect(0);
        world.send(client, bytes.as_bytes());
        world.run();
        let expected = format!("-ERR Protocol error: unauthenticated {error} length\r\n");
        assert_eq!(world.received(client), expected);
        assert!(world.is_closed(client));
    }
    let client = world.connect(0);
    world.send(client, format!("AUTH pw\r\nSET k {long}\r\n").as_bytes());
    world.run();
    assert_eq!(world.received(client), [OK, NIL].concat());
}

#[test]
fn a_stranger_that_does_not_read_holds_little_and_not_for_ever() {
    let mut world = node_with(CLOSED);
    let (known, stranger) = (client_after(&mut world, "AUTH pw"), world.connect(0));
    world.stop_reading(stranger);
    world.send(stranger, "PING\r\n".repeat(10_000).as_bytes());
    world.pass(LOGIN_TIMEOUT / 2);
    assert!((1..20_000).contains(&world.nodes[0].engine.sessions().unread_bytes()));
    world.pass(LOGIN_TIMEOUT / 2 + LOGIN_CHECK_INTERVAL * 2);
    assert!(world.is_closed(stranger) && !world.is_closed(known));

    world.nodes[0].engine.settings_mut().max_clients = 2;
    let stranger = world.connect(0);
    world.pass(FULL_NODE_LOGIN_TIMEOUT + LOGIN_CHECK_INTERVAL * 2);
    assert!(world.is_closed(stranger) && !world.is_closed(known));
}

#[test]
fn a_ring_closes_without_an_error_for_clients_with_the_password() {
    let mut world = node_with("");
    let early = client_after(&mut world, "AUTH default pw");
    let guessing = client_after(&mut world, "AUTH default guess");
    let anonymous = client_after(&mut world, "PING");
    let waiting = [
        "SUBSCRIBE c",
        "BRPOPLPUSH q r 0",
        "MULTI",
        "CLIENT TRACKING ON",
    ];
    let waiting = waiting.map(|request| client_after(&mut world, request));
    set_users(&mut world, CLOSED, true);
    let known = client_after(&mut world, "AUTH pw");
    assert_eq!(world.ask(anonymous, "GET k"), NIL);
    assert_eq!(waiting.map(|it| world.is_closed(it)), [false; 4]);

    set_users(&mut world, "user default on >next ~* &* +@all", false);
    world.pass(Duration::from_secs(2));
    let answers = [early, known, guessing, anonymous].map(|it| world.ask(it, "GET k"));
    assert_eq!(answers, [NIL, NIL, NO_LOGIN, NO_LOGIN]);
    assert_eq!(waiting.map(|it| world.is_closed(it)), [true; 4]);
}

#[test]
fn changed_rules_reach_connected_clients_at_once() {
    let mut world = node_with(&app("~* &* +@all"));
    let mut after = |requests| client_after(&mut world, &format!("AUTH app app; {requests}"));
    let allowed = ["PING", "SUBSCRIBE a", "BRPOPLPUSH a a 0", "MULTI; SET a 1"].map(&mut after);
    let forbidden = ["SUBSCRIBE b", "PSUBSCRIBE *", "BRPOPLPUSH a b 0"].map(&mut after);
    let queued = ["MULTI; SET b 1", "MULTI; PUBLISH b 1", "MULTI; EVAL x 1 a"].map(&mut after);
    set_users(&mut world, &app("~a &a +@all"), false);
    assert_eq!(allowed.map(|it| world.is_closed(it)), [false; 4]);
    assert_eq!(forbidden.map(|it| world.is_closed(it)), [true; 3]);
    expect(
        &mut world,
        allowed[0],
        &[("GET a", NIL), ("GET b", "-NOPERM")],
    );
    for client in queued {
        expect(&mut world, client, &[("EXEC", "-EXECABORT")]);
    }
    assert!(!world.ask(allowed[3], "EXEC").starts_with("-EXECABORT"));

    for users in [CLOSED, &app("off")] {
        set_users(&mut world, &app("+@all"), false);
        let client = client_after(&mut world, "AUTH app app");
        set_users(&mut world, users, false);
        assert!(world.is_closed(client));
    }
}

#[test]
fn a_removed_user_loses_every_kind_of_connection() {
    for users in [CLOSED, &app("off ~* &* +@all")] {
        let mut world = node_with(&app("~* &* +@all"));
        let clients = [
            "SUBSCRIBE c",
            "PSUBSCRIBE *",
            "BRPOPLPUSH q r 0",
            "MULTI; SET a 1",
            "HELLO 3; CLIENT TRACKING ON BCAST",
        ]
        .map(|requests| client_after(&mut world, &format!("AUTH app app; {requests}")));
        world.pass(Duration::from_secs(2));
        set_users(&mut world, users, false);
        assert_eq!(clients.map(|it| world.is_closed(it)), [true; 5]);
        assert!(!world.nodes[0].store.log.contains(&"SET a 1".to_owned()));
    }
}

#[test]
fn commands_behind_a_forbidden_multi_watch_or_select_do_not_run() {
    for (rule, table) in [
        (
            "-multi -exec",
            &[
                ("MULTI", "-NOPERM"),
                ("SET a 1", "-ERR"),
                ("EXEC", "-EXECABORT"),
            ][..],
        ),
        (
            "",
            &[
                ("MULTI", OK),
                ("SET a 1", "+Q"),
                ("SET b 1", "-NOPERM"),
                ("EXEC", "-EXECABORT"),
            ],
        ),
        (
            "",
            &[
                ("WATCH b", "-NOPERM"),
                ("MULTI", OK),
                ("SET a 1", "+Q"),
                ("EXEC", "-EXECABORT"),
            ],
        ),
        (
            "-select +select|0",
            &[
                ("SELECT 1", "-NOPERM"),
                ("SET a 1", "-ERR"),
                ("SELECT 0", OK),
            ],
        ),
    ] {
        let mut world = node_with(&app(&format!("~a +@all {rule}")));
        let client = client_after(&mut world, "AUTH app app");
        expect(&mut world, client, table);
        expect(&mut world, client, &[("GET a", NIL)]);
        assert_eq!(world.nodes[0].store.log, ["GET a"]);
    }
}

#[test]
fn commands_that_stores_lack_or_name_otherwise_have_rules_too() {
    let mut world = node_with(&app("~a +@all -@connection -@write"));
    let described = |name: &str, flag: &str| {
        format!("*6\r\n$7\r\n{name}\r\n:2\r\n*1\r\n+{flag}\r\n:1\r\n:1\r\n:1\r\n").into()
    };
    let learned = [
        described("new.get", "readonly"),
        described("new.set", "write"),
    ];
    world.nodes[0].engine.catalog_mut().learn(&learned);
    let client = client_after(&mut world, "AUTH app app");
    #[rustfmt::skip]
    expect(&mut world, client, &[
        ("ACL DRYRUN app new.get a", OK), ("new.get b", "-NOPERM"), ("new.set a", "-NOPERM"),
        ("JSON.MGET a b $", "-NOPERM"), ("JSON.DEL a", "-NOPERM"), ("FCALL f 1 a", "-NOPERM"),
        ("DYNO_CONFIG:CONN_CONSISTENCY dc_one", "-NOPERM"), ("SORT_RO a get\0x b*", "-ERR GET option"),
    ]);
    assert_eq!(
        world.nodes[0].engine.report().counters.refused_permissions,
        7
    );
}

#[test]
fn only_a_user_who_may_read_all_keys_learns_the_obstacles_of_a_rescale() {
    for (rules, answer) in [
        ("~a* +@all", "-NOPERM"),
        ("%W~* +@all", "-NOPERM"),
        ("~* +@all -@dangerous", "-NOPERM"),
        ("%R~* +dyno_rescale:obstacles", "*0"),
    ] {
        let mut world = node_with(&app(rules));
        let client = client_after(&mut world, "AUTH app app");
        expect(&mut world, client, &[("DYNO_RESCALE:OBSTACLES", answer)]);
    }
}

#[test]
fn a_restricted_user_cannot_change_the_functions_that_others_call() {
    let mut world = node_with(&app("~a* +@all"));
    let client = client_after(&mut world, "AUTH app app");
    for words in ["LOAD REPLACE x", "RESTORE x", "DELETE x", "FLUSH"] {
        let answer = world.ask(client, &format!("FUNCTION {words}"));
        assert!(answer.starts_with("-NOPERM Dynomite"), "{words}: {answer}");
    }
    assert_eq!(world.ask(client, "FUNCTION LIST"), NIL);
}

#[test]
fn a_tracking_client_hears_only_of_its_own_keys() {
    let mut world = node_with(&app("~a* +@all"));
    let client = client_after(&mut world, "HELLO 3 AUTH app app; CLIENT TRACKING ON BCAST");
    world.pass(Duration::from_secs(2));
    world.received(client);
    for keys in [&["b1".into()][..], &["a1".into(), "b2".into()]] {
        world.nodes[0].engine.take_changed(keys);
    }
    world.run();
    assert_eq!(
        world.received(client),
        ">2\r\n$10\r\ninvalidate\r\n*1\r\n$2\r\na1\r\n"
    );
}

#[test]
fn a_certificate_or_the_local_socket_replaces_the_password() {
    let mut world = node_with(&format!("{}\nuser old off ~* +@all", app("~a +@all")));
    let clients = ["app", "old", "nobody", ""].map(|name| {
        let (client, now) = (world.connect(0), world.now());
        let (_, id) = world.session_of(client).unwrap();
        match name {
            "" => world.nodes[0].engine.trust_session(id),
            _ => world.nodes[0]
                .engine
                .authenticate_by_certificate(now, id, name),
        }
        world.ask(client, "RESET");
        client
    });
    assert_eq!(
        clients.map(|it| world.ask(it, "GET a")),
        [NIL, NO_LOGIN, NO_LOGIN, NIL]
    );
    expect(&mut world, clients[0], &[("GET b", "-NOPERM")]);
    set_users(&mut world, "user default off", false);
    assert!(world.is_closed(clients[0]));
    expect(&mut world, clients[3], &[("GET b", NIL)]);
    assert_eq!(world.nodes[0].engine.sessions().outside_clients(), 2);
}

#[test]
fn a_monitor_needs_and_must_keep_the_right_to_see_everything() {
    for rules in [
        "~app:* &* +@all",
        "%W~* &* +@all",
        "~* &app:* +@all",
        "~* &* db=0 +@all",
        "~* &* +@all -@dangerous",
        "+monitor (~* &* +exists)",
    ] {
        let mut world = node_with(&app("~* &* +@all"));
        let monitor = client_after(&mut world, "AUTH app app; MONITOR");
        set_users(&mut world, &app("%R~* &* +monitor"), false);
        assert_eq!(world.once(0, "GET forbidden"), NO_LOGIN);
        expect(&mut world, monitor, &[("AUTH pw", "-ERR Dynomite")]);
        set_users(&mut world, &app(rules), false);
        assert!(world.is_closed(monitor), "{rules}");
        let client = client_after(&mut world, "AUTH app app");
        expect(&mut world, client, &[("MONITOR", "-NOPERM")]);
    }
}

#[test]
fn a_monitor_ends_with_its_login() {
    let mut world = node_with("user app on >app ~* &* +@all");
    let monitors = ["MONITOR", "AUTH app app; MONITOR"].map(|it| client_after(&mut world, it));
    set_users(&mut world, CLOSED, false);
    assert_eq!(monitors.map(|it| world.is_closed(it)), [true; 2]);
}

#[test]
fn only_a_user_with_that_right_kills_clients() {
    let mut world = node_with(&app("~* +@all -@dangerous"));
    let [admin, client] = ["AUTH pw", "AUTH app app"].map(|it| client_after(&mut world, it));
    expect(
        &mut world,
        client,
        &[("CLIENT KILL USER default", "-NOPERM")],
    );
    expect(&mut world, admin, &[("CLIENT KILL USER app", ":1")]);
    assert!(world.is_closed(client));
}
