//! Tests that a ring and a standalone store with the same ACL users give the same answers.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use dynomite_protocol::acl::parse_users;
use dynomite_rig::{Connection, eventually, stores, strings};

use crate::clients::grid::Grid;

const USERS: &str = "user default on >pw ~* &* +@all\n\
    user app on >old >new ~app:* %R~shared:* &app:* +@all -@dangerous +sort (%W~log:* +rpush)\n\
    user open on nopass +ping\n\
    user gone off >pw ~* +@all";

/// Calls `check` for each store from Redis 7 on, with a ring and a standalone store that have these
/// users. `check` also gets the standalone store's address, and a client of its default user.
pub fn with_same_users(users: &str, check: impl Fn(&Grid, SocketAddr, Connection)) {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 1));
        let (store, mut bare) = grid.bare_store(&program, "bare");
        if bare.ask_text("INFO server").contains("redis_version:6.") {
            continue;
        }
        grid.set_users(users);
        for line in users.lines() {
            let words = line.replacen("user", "ACL SETUSER", 1);
            bare.send_bytes(&words.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            assert_eq!(bare.answer(), "+OK", "{line}");
        }
        check(&grid, store.address(), bare);
    }
}

/// Test cases for logins and permissions. Each line has the requests of a new client connection.
const CONVERSATIONS: &[&str] = &[
    "GET a; PING; HELLO; HELLO 3; MULTI; ACL WHOAMI; RESET; QUIT",
    "AUTH x; AUTH app pw; AUTH gone pw; AUTH nobody pw; AUTH a b c; HELLO 2 AUTH app x; GET a",
    "AUTH pw; ACL WHOAMI; AUTH app old; AUTH app x; ACL WHOAMI; AUTH app new; RESET; GET a",
    "AUTH open any; PING; ECHO a; ACL WHOAMI; CLIENT ID",
    "AUTH app new; SET app:a 1; GET app:a; GET b; MGET app:a b; GET shared:a; SET shared:a 1; TYPE shared:a",
    "AUTH app new; RPUSH log:a 1; LPOP log:a; KEYS *; CONFIG GET save; FLUSHALL; ACL LIST; BLPOP b 0",
    "AUTH app new; PUBLISH app:c m; PUBLISH c m; SUBSCRIBE app:c c; PSUBSCRIBE app:c*; PSUBSCRIBE app:*",
    "AUTH app new; MULTI; SET app:m 1; SET m 1; EXEC; GET app:m; EVAL return~1 1 b",
    "AUTH app new; SORT app:l BY b*; SORT app:l GET app:*; SORT app:l STORE b; SORT app:l BY nosort",
    "AUTH pw; ACL GETUSER nobody; ACL CAT nosuch; ACL WHOAMI x; ACL DRYRUN nobody GET a; ACL USERS",
    "AUTH pw; ACL DRYRUN app GET b; ACL DRYRUN app PUBLISH c m; ACL DRYRUN app KEYS a; ACL DRYRUN app x",
    "AUTH pw; ACL GETUSER app; ACL GETUSER open; ACL GETUSER gone",
];

/// An answer without the flags and fields that only some stores have.
fn common(answer: &str) -> String {
    let answer = answer.replace(" \"sanitize-payload\"", "");
    answer.replace(" \"databases\" \"alldbs\"", "")
}

#[test]
fn clients_get_the_answers_of_a_store_with_the_same_users() {
    with_same_users(USERS, |grid, bare, mut admin| {
        // Compare only the error codes with Redis 7.0, because the ring uses the error texts of
        // Redis 7.2 and later.
        let has_old_words = admin.ask_text("INFO server").contains("redis_version:7.0.");
        let compared = |answers: String| -> Vec<String> {
            let code = |it: &str| it.split([' ', '"']).next().unwrap().to_owned();
            let form = if has_old_words { code } else { common };
            answers.split("; ").map(form).collect()
        };
        // Send the requests one by one, because Redis 8.8 loses the answer to a wrong password
        // within a pipeline.
        let converse = |mut client: Connection, requests: &str| {
            let answers: Vec<String> = requests.split("; ").map(|it| client.ask_text(it)).collect();
            answers.join("; ")
        };
        for requests in CONVERSATIONS {
            let [ours, theirs] =
                [grid.client(0), Connection::to(bare).unwrap()].map(|it| converse(it, requests));
            assert_eq!(compared(ours), compared(theirs), "{requests}");
        }
        let [ours, theirs] = [grid.client(0), Connection::to(bare).unwrap()].map(|mut client| {
            client.ask_text("HELLO 3 AUTH default pw");
            client.ask_text("ACL GETUSER open")
        });
        assert_eq!(compared(ours), compared(theirs));
    });
}

const USERS_OF_DATABASES: [&str; 3] = [
    "some on >pw ~* &* db=2,1 +@all",
    "none on >pw ~* &* resetdbs +@all",
    "mixed on >pw ~a db=1 +@all (~* db=3,99 +get +select)",
];

const IN_DATABASES: &[&str] = &[
    "AUTH some pw; PING; PUBLISH c m; GET a; DBSIZE; SCAN 0; WATCH a; FLUSHDB; EVAL return~1 0; SELECT 0",
    "AUTH some pw; SELECT 3; SELECT 99; SELECT x; SELECT 1; SET a 1; FLUSHALL; MOVE a 0; COPY a b DB 3",
    "AUTH some pw; SELECT 1; COPY a b; COPY a c DB 2; MOVE b 2; MULTI; MOVE a 3; EXEC; SELECT 2; DBSIZE",
    "AUTH none pw; PING; GET a; SELECT 1",
    "AUTH mixed pw; SELECT 1; GET a; GET b; MOVE a 2; SELECT 3; GET b; SELECT 2",
    "ACL GETUSER some; ACL GETUSER none; ACL GETUSER mixed",
    "ACL DRYRUN some GET a; ACL DRYRUN some SELECT 3; ACL DRYRUN some MOVE a 3",
];

#[test]
fn rights_by_database_are_those_of_valkey() {
    let Some(program) = stores::first() else {
        return;
    };
    let grid = Grid::start(&program, (2, 1));
    grid.set_users(&USERS_OF_DATABASES.map(|it| format!("user {it}")).join("\n"));
    for (number, program) in stores::releases().iter().enumerate() {
        let (store, mut bare) = grid.bare_store(program, &format!("bare{number}"));
        let takes = |rules: &str| {
            let request = format!("ACL SETUSER {rules}");
            bare.send_bytes(&request.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            bare.answer() == "+OK"
        };
        if USERS_OF_DATABASES.into_iter().all(takes) {
            for requests in IN_DATABASES {
                let clients = [grid.client(0), Connection::to(store.address()).unwrap()];
                let [ours, theirs] = clients.map(|mut it| common(&it.ask_text(requests)));
                assert_eq!(ours, theirs, "{requests}");
            }
            break;
        }
    }
    let mut client = grid.client(0);
    client.expect("AUTH some pw", "+OK");
    // Check these only in the ring, because Valkey 9.1 does not check the permission for the source
    // database.
    for request in ["MOVE a 1", "COPY a a DB 1"] {
        client.expect_error(request, "NOPERM");
    }
    if !client.ask_text("INFO server").contains("redis_version:6.") {
        scripts_have_rights_by_database(&mut client);
    }
    let [mut blocked, mut queued] = [0, 1].map(|node| grid.client(node));
    blocked.expect("AUTH some pw; SELECT 2", "+OK; +OK");
    blocked.send_text("BLPOP q 0");
    queued.expect(
        "AUTH some pw; SELECT 2; MULTI; GET a",
        "+OK; +OK; +OK; +QUEUED",
    );
    eventually("the client is blocked", || {
        grid.client(0)
            .ask_text("INFO clients")
            .contains("blocked_clients:1")
    });
    grid.set_users("user some on >pw ~* &* db=0,1 +@all");
    assert_eq!(blocked.answer(), "closed");
    queued.expect_error("EXEC", "EXECABORT");
    grid.client(0).expect(
        "ACL DRYRUN some GET a; SELECT 2; ACL DRYRUN some GET a",
        "+OK; +OK; \"User some has no permissions to access database GET\"",
    );
}

fn scripts_have_rights_by_database(client: &mut Connection) {
    let eval = |calls: &str| format!("EVAL local~r=redis.pcall~{calls} 0");
    client.expect("SELECT 2; SET s 1; SELECT 1", "+OK; +OK; +OK");
    client.expect(&eval("r('SELECT',2)~return~r('MOVE','s',1)"), ":1");
    client.expect("GET s", "\"1\"");
    for call in [
        "'SELECT',0",
        "'SELECT',16",
        "'MOVE','s',3",
        "'COPY','s','s','DB',2,'DB',0",
    ] {
        client.expect_error(
            &eval(&format!("return~r({call})")),
            "No permissions to access database",
        );
    }
    client.expect("AUTH mixed pw", "+OK");
    client.expect(&eval("r('SELECT',3)~return~r('GET','s')==false"), ":1");
    for calls in [
        "r('SELECT',3)~return~r('SET','a',1)",
        "r('SELECT',3,3)~return~r('GET','s')",
        "redis.acl_check_cmd('SELECT',3)~return~r('GET','s')",
    ] {
        client.expect_error(&eval(calls), "ACL failure in script");
    }
}

#[test]
fn commands_are_in_the_categories_that_stores_have_them_in() {
    with_same_users("", |grid, _, mut bare| {
        let mut client = grid.client(0);
        let categories = strings(&bare.ask_text("ACL CAT"));
        let names = |client: &mut Connection, category: &str| -> BTreeSet<String> {
            let names = strings(&client.ask_text(&format!("ACL CAT {category}")));
            names.into_iter().collect()
        };
        let [ours, theirs] =
            [&mut client, &mut bare].map(|it| &names(it, "fast") | &names(it, "slow"));
        // Leave out `WAIT` and `WAITAOF`, because stores differ in whether those commands count as
        // blocking.
        let mut known = &ours & &theirs;
        known.retain(|it| !it.starts_with("wait"));
        assert!(known.len() > 350, "{known:?}");
        for category in categories {
            let [ours, theirs] = [&mut client, &mut bare].map(|it| &names(it, &category) & &known);
            assert_eq!(&ours ^ &theirs, BTreeSet::new(), "{category}");
        }
    });
}

#[test]
fn users_are_read_as_each_store_writes_them() {
    for program in stores::releases() {
        let grid = Grid::start(&program, (1, 1));
        let mut store = grid.store(0);
        let categories = store.ask(&["ACL", "CAT"]).texts();
        let mut rules: Vec<String> = categories
            .iter()
            .map(|it| format!("+@all -@{it}"))
            .collect();
        for command in store.ask(&["COMMAND"]).list() {
            rules.push(format!("+{}", command.list()[0].text()));
        }
        // Also try rules that only newer stores know. An older store refuses them.
        let others = [
            "on >pw ~a* +config|get",
            "%R~a (~b +get)",
            "db=0,1 (db=2)",
            "resetdbs",
        ];
        rules.extend(others.map(str::to_owned));
        for (number, rule) in rules.iter().enumerate() {
            let request = format!("ACL SETUSER u{number} {rule}");
            store.ask(&request.split(' ').collect::<Vec<_>>());
        }
        let lines = store.ask(&["ACL", "LIST"]).texts();
        assert!(lines.len() > 200);
        for line in &lines {
            assert_eq!(parse_users(line).err(), None, "{line}");
        }
        grid.set_users(&lines.join("\n"));
    }
}
