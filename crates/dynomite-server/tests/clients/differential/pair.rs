//! A ring and a standalone store that get the same cases.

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

/// Redis before 7.2 accepts an empty or negative cursor.
const INVALID_CURSOR: &str = "invalid cursor";

/// One of the two servers.
struct Side {
    address: SocketAddr,
    wire: Connection,
    /// The stores that execute the writes, beginning with that of the first group.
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
    /// Each RESP version connects to a different node of the ring.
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

    /// Runs a case on both servers, and describes the difference.
    pub(super) fn compare(&mut self, group: &Group, case: &Case) -> Result<(), String> {
        let result = self.compare_answers(group, case);
        for side in [&mut self.ring, &mut self.bare] {
            side.clean_up(group, case);
            side.take_events();
        }
        result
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
        // The engine serves some commands and subcommands that an old store does not have.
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
        // Where the store refuses to queue a command, a ring gives that error to `EXEC`.
        let is_aborted = !group.own_connection && bare.iter().any(|it| says(it, "EXECABORT"));
        let skipped = if is_aborted { bare.len() - 1 } else { 0 };
        // The engine has its own error text for a request that it cannot route.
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
        // Read the keys first, because a digest includes an expired key until a read removes it.
        // Then wait until the replicas are equal, because the leader may have changed.
        for side in [&mut self.ring, &mut self.bare] {
            side.ask_in(database, &[[&["exists".to_owned()], keys].concat()]);
        }
        self.grid.wait_until_equal();
        self.ring.digests(database, keys) == self.bare.digests(database, keys)
    }
}

/// The part of an answer that must be equal.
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
    /// Fills the keys of a case, and returns the answers to its requests.
    fn run(&mut self, group: &Group, case: &Case, protocol: u8) -> Vec<Answer> {
        if group.own_connection {
            self.ask_in(case.database, &case.setup);
            let mut wire = open(self.address, protocol);
            // Send `SELECT` separately: Redis drops the error of an `AUTH` that follows another
            // request in a pipeline.
            if case.database > 0 {
                wire.expect(&format!("select {}", case.database), "+OK");
            }
            return ask_and_quit(wire, &case.requests);
        }
        let mut requests = case.requests.clone();
        // No transaction for unordered answers: `EXEC` nests the answer, and the comparison sorts
        // only the outermost elements.
        if case.is_queued && group.likeness != Likeness::AnyOrder {
            requests.insert(0, vec!["multi".to_owned()]);
            requests.push(vec!["exec".to_owned()]);
        }
        let mut answers = self.ask_in(case.database, &[&case.setup[..], &requests].concat());
        answers.split_off(case.setup.len())
    }

    /// The events since the last call, each with its channel.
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
            // Take the highest digest, which is that of the store that has the key.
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

/// One answer for each request.
pub(super) fn ask_all(wire: &mut Connection, requests: &[Vec<String>]) -> Vec<Answer> {
    send_all(wire, requests);
    let answers: Option<_> = requests.iter().map(|_| next(wire)).collect();
    answers.unwrap_or_else(|| panic!("closed after {requests:?}"))
}

/// Every answer until `QUIT`, for requests that get several answers or no answer.
fn ask_and_quit(mut wire: Connection, requests: &[Vec<String>]) -> Vec<Answer> {
    send_all(&mut wire, &[requests, &[vec!["quit".to_owned()]]].concat());
    std::iter::from_fn(|| next(&mut wire)).collect()
}
