//! Runs the same test case against a ring and a standalone store, and compares the results.

use std::io::ErrorKind;
use std::net::SocketAddr;

use dynomite_protocol::database::StoreDatabase;
use dynomite_rig::{Answer, Connection, Store, digest, strings};

use super::commands::{Group, Likeness};
use super::databases::DATABASES;
use super::differences::{has_other_events, is_refusal, is_store_fault, says};
use super::syntax::Case;
use super::words::GARBAGE;
use crate::clients::grid::Grid;

/// The error for a malformed scan cursor. Redis before 7.2 does not return it, and accepts an empty
/// or negative cursor.
const INVALID_CURSOR: &str = "invalid cursor";

/// One of the two servers that are compared: the ring, or the standalone store.
struct Side {
    address: SocketAddr,
    wire: Connection,
    /// Direct connections to the stores that execute the writes. The first of them holds databases
    /// 1 to 15.
    stores: Vec<Connection>,
    /// Maps a client's database number to the number in the stores.
    number_in_store: fn(u32) -> u32,
    /// The database that the connections in `stores` have selected.
    inspected: u8,
    /// A subscriber of all keyspace events, if they are compared.
    subscriber: Option<Connection>,
}

pub(super) struct Pair<'a> {
    grid: &'a Grid,
    ring: Side,
    bare: Side,
    protocol: u8,
}

impl<'a> Pair<'a> {
    /// Connects to the ring and to the standalone store `bare`. RESP2 and RESP3 use different nodes
    /// of the ring.
    pub(super) fn new(
        grid: &'a Grid,
        (racks, _): (usize, usize),
        bare: &Store,
        protocol: u8,
    ) -> Self {
        let side = |address, stores, number_in_store: fn(u32) -> u32| Side {
            address,
            wire: open(address, protocol),
            stores,
            number_in_store,
            inspected: 0,
            subscriber: None,
        };
        let first = if racks > 1 { grid.leader() } else { 0 };
        let executing = grid.all().filter(|node| racks == 1 || *node == first);
        let stores = executing.map(|node| grid.store(node)).collect();
        Self {
            grid,
            ring: side(
                grid.node(first + usize::from(protocol) - 2).clients,
                stores,
                |it| StoreDatabase::of_backup(it).0,
            ),
            bare: side(bare.address(), vec![bare.client()], std::convert::identity),
            protocol,
        }
    }

    /// Compares the keyspace events too. Their order is defined only in a ring with one token.
    pub(super) fn with_events(mut self) -> Self {
        self.grid.configure_stores("notify-keyspace-events", "KA");
        self.bare
            .wire
            .expect("config set notify-keyspace-events KA", "+OK");
        for side in [&mut self.ring, &mut self.bare] {
            let mut subscriber = open(side.address, 2);
            subscriber.ask_text("psubscribe __keyspace@*");
            side.subscriber = Some(subscriber);
        }
        self
    }

    /// Runs a test case on the ring and on the standalone store. The error describes how the
    /// results differ.
    pub(super) fn compare(&mut self, group: &Group, case: &Case) -> Result<(), String> {
        let is_restore = case.requests.iter().any(|it| it[0] == "restore");
        if is_restore {
            self.set_active_expiry(false);
        }
        let result = self.compare_answers(group, case);
        for side in [&mut self.ring, &mut self.bare] {
            side.clean_up(group, case);
            side.take_events();
        }
        if is_restore {
            self.set_active_expiry(true);
        }
        result
    }

    /// A key whose TTL has overflowed in `RESTORE` lives until a store's next active expiry cycle.
    /// That cycle would delete it on one side before the other, and it crashes Valkey 8.1.
    fn set_active_expiry(&mut self, is_on: bool) {
        let request = format!("debug set-active-expire {}", u8::from(is_on));
        for node in self.grid.all() {
            self.grid.store(node).ask_text(&request);
        }
        self.bare.stores[0].ask_text(&request);
    }

    fn compare_answers(&mut self, group: &Group, case: &Case) -> Result<(), String> {
        let ring = self.ring.run(group, case, self.protocol);
        let is_refused = |answer: &Answer| {
            says(answer, INVALID_CURSOR) || case.database == 0 && is_refusal(answer)
        };
        if case.is_damaged && ring.iter().any(is_refused) {
            return Ok(());
        }
        let bare = self.bare.run(group, case, self.protocol);
        // Skip the case if the store is too old to know the command or subcommand, because the
        // engine serves some of those itself.
        let is_unknown = |it: &Answer| says(it, "unknown command") || says(it, "nknown subcommand");
        let mut subcommands = case.requests.iter().filter_map(|request| request.get(1));
        let is_garbage = subcommands.any(|word| GARBAGE.contains(&word.as_str()));
        let lacks = |it: &Answer| says(it, "unknown command") || is_unknown(it) && !is_garbage;
        if group.own_connection && bare.iter().any(lacks) {
            return Ok(());
        }
        if bare.iter().any(is_store_fault) {
            return Ok(());
        }
        // If the transaction is aborted, compare only the answer to `EXEC`. A store rejects a bad
        // command while queueing it, but a ring reports that error at `EXEC`.
        let is_aborted = !group.own_connection && bare.iter().any(|it| says(it, "EXECABORT"));
        let skipped = if is_aborted { bare.len() - 1 } else { 0 };
        // Ignore the error's text if the command is unknown or has the wrong number of arguments,
        // because the engine then generates its own error.
        let is_unsupported = |it: &Answer| is_unknown(it) || says(it, "wrong number of arguments");
        let own_wording = case.is_damaged
            || group.own_connection
            || is_aborted
            || bare.iter().any(is_unsupported);
        let alike = |answers: &[Answer]| -> Vec<Answer> {
            let each = |answer: &Answer| essence(answer.clone(), group.likeness, own_wording);
            answers.iter().skip(skipped).map(each).collect()
        };
        if alike(&ring) != alike(&bare) {
            return Err(format!("  ring {ring:?}\n  bare {bare:?}"));
        }
        let events = [self.ring.take_events(), self.bare.take_events()];
        if events[0] != events[1] && !case.requests.iter().any(|it| has_other_events(it)) {
            return Err(format!(
                "  the ring's events {:?}\n  the store's {:?}",
                events[0], events[1]
            ));
        }
        for database in DATABASES {
            let is_used = database == case.database || group.crosses_databases;
            if group.same_data && is_used && !self.has_same_data(database, &case.keys) {
                return Err(format!(
                    "  both answer {ring:?}, but database {database} differs"
                ));
            }
        }
        Ok(())
    }

    fn has_same_data(&mut self, database: u8, keys: &[String]) -> bool {
        if keys.is_empty() || self.ring.digests(database, keys) == self.bare.digests(database, keys)
        {
            return true;
        }
        // Read the keys before comparing digests, because a digest includes an expired key until a
        // read removes it. Then wait until all replicas are equal, because the leader may have
        // changed.
        for side in [&mut self.ring, &mut self.bare] {
            side.ask_in(database, &[[&["exists".to_owned()], keys].concat()]);
        }
        self.grid.wait_until_equal();
        self.ring.digests(database, keys) == self.bare.digests(database, keys)
    }
}

/// Reduces an answer to the part that must be equal in the ring and the standalone store.
fn essence(answer: Answer, likeness: Likeness, own_wording: bool) -> Answer {
    let answer = if own_wording || likeness == Likeness::OwnWording {
        answer.without_wording()
    } else {
        answer
    };
    match likeness {
        _ if answer.error().is_some() => answer,
        Likeness::Equal | Likeness::OwnWording => answer,
        Likeness::AnyOrder => answer.sorted(),
        Likeness::Shape => answer.shape(),
        Likeness::Outline => answer.outline(),
    }
}

impl Side {
    /// Creates the keys of a test case, and returns the answers to the case's requests.
    fn run(&mut self, group: &Group, case: &Case, protocol: u8) -> Vec<Answer> {
        if group.own_connection {
            self.ask_in(case.database, &case.setup);
            let mut wire = open(self.address, protocol);
            // Send `SELECT` separately, because Redis drops the error of an `AUTH` that follows
            // another request in a pipeline.
            if case.database > 0 {
                wire.expect(&format!("select {}", case.database), "+OK");
            }
            return ask_and_quit(wire, &case.requests);
        }
        let mut requests = case.requests.clone();
        // Use no transaction if the answer's elements have no defined order. `EXEC` would nest the
        // answer, and the comparison sorts only the outermost elements.
        if case.is_queued && group.likeness != Likeness::AnyOrder {
            requests.insert(0, vec!["multi".to_owned()]);
            requests.push(vec!["exec".to_owned()]);
        }
        let mut answers = self.ask_in(case.database, &[&case.setup[..], &requests].concat());
        answers.split_off(case.setup.len())
    }

    /// The keyspace events since the last call, each with its pub/sub channel.
    fn take_events(&mut self) -> Vec<String> {
        let Some(subscriber) = &mut self.subscriber else {
            return Vec::new();
        };
        self.wire.expect("set end x; del end", "+OK; :1");
        let events = std::iter::repeat_with(|| strings(&subscriber.answer())[2..].join(" "));
        events
            .take_while(|it| it != "__keyspace@0__:end del")
            .collect()
    }

    /// Sends the requests in `database`. The connection is in database 0 before and afterwards.
    fn ask_in(&mut self, database: u8, requests: &[Vec<String>]) -> Vec<Answer> {
        if database == 0 {
            return ask_all(&mut self.wire, requests);
        }
        let mut answers = ask_all(
            &mut self.wire,
            &[&[select(database)], requests, &[select(0)]].concat(),
        );
        assert_eq!(answers.remove(0).to_string(), "+OK");
        answers.pop();
        answers
    }

    fn digests(&mut self, database: u8, keys: &[String]) -> Vec<String> {
        if std::mem::replace(&mut self.inspected, database) != database {
            let number = (self.number_in_store)(database.into());
            self.stores[0].expect(&format!("select {number}"), "+OK");
        }
        if database > 0 {
            return digest::of_keys(&mut self.stores[0], keys);
        }
        let mut digests = vec![String::new(); keys.len()];
        for store in &mut self.stores {
            // Keep the highest digest. It comes from the store that has the key, because the digest
            // of a missing key sorts first.
            for (digest, found) in digests.iter_mut().zip(digest::of_keys(store, keys)) {
                *digest = found.max(std::mem::take(digest));
            }
        }
        digests
    }

    fn clean_up(&mut self, group: &Group, case: &Case) {
        if group.crosses_databases {
            self.wire.expect("flushall", "+OK");
        } else if !case.keys.is_empty() {
            self.ask_in(
                case.database,
                &[[&["del".to_owned()], &case.keys[..]].concat()],
            );
        }
    }
}

fn select(database: u8) -> Vec<String> {
    vec!["select".to_owned(), database.to_string()]
}

pub(super) fn open(address: SocketAddr, protocol: u8) -> Connection {
    let mut wire = Connection::to(address).unwrap();
    assert!(protocol == 2 || wire.ask_text("hello 3").starts_with('%'));
    wire
}

/// Sends requests in one write. Each character is one byte, so that arguments can be binary.
fn send_all(wire: &mut Connection, requests: &[Vec<String>]) {
    let binary = |word: &String| word.chars().map(|it| u8::try_from(it).unwrap()).collect();
    let words = |request: &Vec<String>| request.iter().map(binary).collect();
    let requests: Vec<Vec<Vec<u8>>> = requests.iter().map(words).collect();
    wire.send_words(&requests).unwrap();
}

fn next(wire: &mut Connection) -> Option<Answer> {
    match wire.next_answer() {
        Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
        answer => answer.expect("an answer, or the end of the connection"),
    }
}

/// Sends the requests as a pipeline, and reads one answer for each.
pub(super) fn ask_all(wire: &mut Connection, requests: &[Vec<String>]) -> Vec<Answer> {
    send_all(wire, requests);
    let answers: Option<_> = requests.iter().map(|_| next(wire)).collect();
    answers.unwrap_or_else(|| panic!("closed after {requests:?}"))
}

/// Sends the requests and a `QUIT`, and reads all answers until the connection closes. This suits
/// requests that get several answers or none.
fn ask_and_quit(mut wire: Connection, requests: &[Vec<String>]) -> Vec<Answer> {
    send_all(&mut wire, &[requests, &[vec!["quit".to_owned()]]].concat());
    std::iter::from_fn(|| next(&mut wire)).collect()
}
