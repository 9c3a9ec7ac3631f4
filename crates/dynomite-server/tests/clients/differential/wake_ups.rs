//! Tests that each request that unblocks a client at a standalone store also unblocks it in a ring.
//! That must happen before the engine's periodic retry of blocked commands.

use std::collections::BTreeSet;
use std::time::Instant;

use dynomite_rig::{Answer, Connection, Store, eventually};

use super::commands::name_of;
use super::pair::{ask_all, open};
use super::syntax::{Case, Generator};
use super::{commands_of, newest_stores, newest_syntaxes};
use crate::clients::blocking::{WAKE_UP_TIMEOUT, calls};
use crate::clients::grid::Grid;

/// Pairs of a blocking command on the key `@`, and the command with which the engine checks whether
/// that key has data.
const WAITS: &[(&str, &str)] = &[
    ("blpop @ 0", "llen"),
    ("bzpopmin @ 0", "zcard"),
    ("xread block 0 streams @ $", "exists"),
    ("xreadgroup group g waiting block 0 streams @ >", "exists"),
    (
        "xreadgroup group g waiting block 0 claim 100000 streams @ >",
        "exists",
    ),
];

/// Extra request syntaxes that change a stream. The usual random requests seldom apply these
/// commands to a stream.
const FOR_STREAMS: &[&str] = &[
    "del $stream!",
    "set $stream! x",
    "rename $stream! $key",
    "flushall; type $stream!",
    "xgroup destroy $stream! g",
    "xgroup setid $stream! g 0",
    "xclaim $stream! g c 0 1-1 idle 200000",
    "xnack $stream! g fail ids 1 1-1",
];

/// One experiment for a test case: the requests that create its keys, and a blocking command that
/// waits for one of those keys.
struct Trial {
    setup: Vec<Vec<String>>,
    wait: String,
}

/// Combines every blocking command with every key of the test case. Each combination occurs twice:
/// with the key as the case creates it, and with the key missing.
fn trials(case: &Case) -> impl Iterator<Item = (usize, Trial)> {
    let variants = case.keys.iter().flat_map(|key| [(key, true), (key, false)]);
    variants.flat_map(move |(key, is_filled)| {
        WAITS.iter().enumerate().map(move |(kind, (wait, _))| {
            let mut setup = vec![vec!["flushall".to_owned()]];
            setup.extend(
                case.setup
                    .iter()
                    .filter(|it| is_filled || !it.contains(key))
                    .cloned(),
            );
            setup.push(
                ["xreadgroup", "group", "g", "c", "streams", key, ">"]
                    .map(String::from)
                    .into(),
            );
            let wait = wait.replace('@', key);
            (kind, Trial { setup, wait })
        })
    })
}

struct Bare {
    client: Connection,
    waiter: Connection,
    waiter_id: String,
}

impl Bare {
    fn new(store: &Store) -> Self {
        let mut waiter = open(store.address(), 3);
        let waiter_id = waiter.ask_text("client id").split_off(1);
        let client = open(store.address(), 3);
        Self {
            client,
            waiter,
            waiter_id,
        }
    }

    /// Runs the test case while a client is blocked. Returns that client's answer if the case wakes
    /// it.
    fn wakes(&mut self, case: &Case, trial: &Trial) -> Option<Answer> {
        ask_all(&mut self.client, &trial.setup);
        // Pipeline a `PING` with the blocking command, to know when the client is blocked. The
        // store executes both requests before it sends the first answer.
        self.waiter.send_text(&format!("ping; {}", trial.wait));
        self.waiter.answer();
        let line = self
            .client
            .ask_text(&format!("client list id {}", self.waiter_id));
        let is_woken = line.contains(" flags=b ") && {
            ask_all(&mut self.client, &case.requests);
            self.client
                .ask_text(&format!("client unblock {}", self.waiter_id))
                == ":0"
        };
        self.waiter.next_answer().unwrap().filter(|_| is_woken)
    }
}

fn answer_in_ring(
    grid: &Grid,
    case: &Case,
    trial: &Trial,
    question: &str,
) -> Result<Answer, String> {
    let [mut client, mut waiter] = [1, 2].map(|node| open(grid.node(node).clients, 3));
    ask_all(&mut client, &trial.setup);
    let (start, asked) = (Instant::now(), calls(grid, question));
    waiter.send_text(&trial.wait);
    eventually("the client stands in line", || {
        calls(grid, question) > asked
    });
    // Wait for the retry that the engine makes after a client has joined a stream's wait queue.
    // These two dummy writes are queued behind that retry, so they return only when it is done.
    client.ask_text("del none");
    client.ask_text("del none");
    ask_all(&mut client, &case.requests);
    let answer = waiter.next_answer().unwrap().unwrap();
    let time = start.elapsed();
    (time < WAKE_UP_TIMEOUT)
        .then_some(answer)
        .ok_or(format!("it comes after {time:?}"))
}

#[test]
fn a_request_ends_the_same_waits_as_at_a_bare_store() {
    for program in newest_stores() {
        let grid = Grid::start(&program, (3, 1));
        let (store, mut client) = grid.bare_store(&program, "bare");
        let (names, mut bare) = (commands_of(&mut client), Bare::new(&store));
        let on_data =
            newest_syntaxes().filter(|(it, _)| !it.own_connection && !it.crosses_databases);
        let syntaxes = on_data.map(|(_, it)| it).chain(FOR_STREAMS.iter().copied());
        let (mut woken, mut differences) = (BTreeSet::new(), Vec::new());
        for syntax in syntaxes.filter(|it| names.iter().any(|name| name == name_of(it))) {
            // Skip read-only commands, and also blocking commands, which would hang on a key that
            // the experiment leaves missing.
            let flags = client.ask_text(&format!("command info {}", name_of(syntax)));
            if flags.contains("+readonly") || flags.contains("+blocking") {
                continue;
            }
            let mut generator = Generator::new(0, syntax, &["{t}".to_owned()], &[0]);
            for case in (0..4).map(|_| generator.case(0, false)) {
                for (kind, trial) in trials(&case) {
                    let is_new = !woken.contains(&(syntax, kind));
                    let Some(expected) = is_new.then(|| bare.wakes(&case, &trial)).flatten() else {
                        continue;
                    };
                    woken.insert((syntax, kind));
                    // Compare only the RESP types and lengths, because ids, idle times and error
                    // texts differ.
                    let got =
                        answer_in_ring(&grid, &case, &trial, WAITS[kind].1).map(Answer::shape);
                    if got != Ok(expected.clone().shape()) {
                        differences.push(format!(
                            "{case}\n  ends {} with {expected}: {got:?}",
                            trial.wait
                        ));
                    }
                }
            }
        }
        assert!(
            differences.is_empty(),
            "{}\n{}",
            program.display(),
            differences.join("\n")
        );
        for known in ["rpush", "zadd", "xadd", "del", "xgroup"] {
            assert!(
                woken.iter().any(|(it, _)| name_of(it) == known),
                "{known} has woken nobody"
            );
        }
    }
}
