//! A ring and a store on its own have the same users: they must give the same answers.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use dynomite_protocol::acl::parse_users;
use dynomite_rig::{Connection, stores, strings};

use crate::clients::grid::Grid;

const USERS: &str = "user default on >pw ~* &* +@all\n\
    user app on >old >new ~app:* %R~shared:* &app:* +@all -@dangerous +sort (%W~log:* +rpush)\n\
    user open on nopass +ping\n\
    user gone off >pw ~* +@all";

/// Calls `check` for each store from Redis 7 on, with a ring and a bare store that have these users.
/// It also gets the bare store's address, and a client that is its default user.
pub fn with_same_users(users: &str, check: impl Fn(&Grid, SocketAddr, Connection)) {
    for program in stores::all() {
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

/// Each line has the requests of a new client.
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

/// An answer without the flags and fields of only some stores.
fn common(answer: &str) -> String {
    let answer = answer.replace(" \"sanitize-payload\"", "");
    answer.replace(" \"databases\" \"alldbs\"", "")
}

#[test]
fn clients_get_the_answers_of_a_store_with_the_same_users() {
    with_same_users(USERS, |grid, bare, mut admin| {
        // The ring has the words of Redis 7.2 and later.
        let has_old_words = admin.ask_text("INFO server").contains("redis_version:7.0.");
        let compared = |answers: String| -> Vec<String> {
            let code = |it: &str| it.split([' ', '"']).next().unwrap().to_owned();
            let form = if has_old_words { code } else { common };
            answers.split("; ").map(form).collect()
        };
        // One by one, because Redis 8.8 loses answers to a wrong password within a pipeline.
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
        // Stores differ in whether `WAIT` blocks.
        let mut known = &ours & &theirs;
        known.remove("wait");
        assert!(known.len() > 350, "{known:?}");
        for category in categories {
            let [ours, theirs] = [&mut client, &mut bare].map(|it| &names(it, &category) & &known);
            assert_eq!(&ours ^ &theirs, BTreeSet::new(), "{category}");
        }
    });
}

#[test]
fn users_are_read_as_each_store_writes_them() {
    for program in stores::all() {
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
        // A store refuses the rules that it does not know.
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
