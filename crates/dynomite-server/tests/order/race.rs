//! Lets clients at different nodes race for locks, counters and queued jobs. It then checks that a
//! single store could have given the same answers.
//!
//! A client draws a *ticket* (a sequence number), and sends one request of each command for it.
//! Clients with consecutive tickets compete for the same lock. So clients race without a barrier,
//! and a client at a stopped node blocks nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use dynomite_rig::{Connection, Reply, Ring, eventually};

/// A script that increments a version if it has the expected value. The script returns whether it
/// did so, and the version.
const CHECK_AND_SET: &str = "local version = tonumber(redis.call('GET', KEYS[1]) or '0') \
    if version ~= tonumber(ARGV[1]) then return {0, version} end \
    redis.call('SET', KEYS[1], version + 1) return {1, version + 1}";

/// The commands that a client sends in each iteration (for each ticket that it draws), in order.
const COMMANDS: [&str; 9] = [
    "SET NX",
    "INCR",
    "GETSET",
    "LPOP",
    "RPOPLPUSH",
    "ZPOPMIN",
    "SPOP",
    "XADD",
    "EVAL",
];

/// A fault or other event that the test injects into the ring in the middle of a race.
pub type Step<'a> = &'a dyn Fn();

pub struct Race<'a> {
    ring: &'a Ring,
    /// The prefix of every key, so that one ring can have several races.
    name: &'a str,
    /// The rack of each client.
    clients: Vec<usize>,
    tickets: usize,
}

/// One iteration of a racing client: its ticket (a sequence number), the client's rack, and the
/// replies that it got.
struct Turn {
    ticket: usize,
    rack: usize,
    /// One reply for each of [`COMMANDS`]. If a reply is an error, the request may still have been
    /// executed.
    replies: Vec<Reply>,
}

pub struct Outcome {
    /// For each command, the number of answers that a single store could not have given. Commands
    /// without such answers are left out.
    pub faults: BTreeMap<&'static str, usize>,
    /// The errors that clients got, each with the client's rack.
    pub errors: BTreeSet<(usize, String)>,
}

impl<'a> Race<'a> {
    /// Spreads the clients over these racks.
    pub fn new(ring: &'a Ring, name: &'a str, racks: &[usize], clients: usize) -> Self {
        Self {
            ring,
            name,
            clients: racks.iter().copied().cycle().take(clients).collect(),
            tickets: 300,
        }
    }

    /// Runs the race between the clients. Asserts that a single store could have given their
    /// answers, that all stores are equal afterwards, and that only clients in the `troubled` racks
    /// got errors.
    #[track_caller]
    pub fn assert_fair(&self, steps: &[Step], troubled: &[usize]) {
        let turns = self.play(steps);
        self.ring.wait_until_in_sync();
        self.ring.wait_until_equal();
        let mut outcome = self.judge(&turns);
        assert_eq!(outcome.faults, BTreeMap::new(), "faults of {}", self.name);
        outcome.errors.retain(|(rack, _)| !troubled.contains(rack));
        assert_eq!(outcome.errors, BTreeSet::new(), "errors of {}", self.name);
    }

    /// Runs the race and returns its outcome, without requiring the stores to be equal afterwards.
    pub fn run(&self) -> Outcome {
        self.judge(&self.play(&[]))
    }

    fn key(&self, what: &str) -> String {
        format!("{}:{what}", self.name)
    }

    fn lock(&self, ticket: usize) -> String {
        self.key(&format!("lock:{}", ticket / self.clients.len()))
    }

    /// The jobs with which the queues are filled. There are more jobs than the clients will pop, so
    /// that every pop finds a job.
    fn jobs(&self) -> Vec<String> {
        (0..self.tickets + 10).map(|job| job.to_string()).collect()
    }

    fn fill(&self) {
        let jobs = self.jobs();
        let mut client = self.ring.client(self.clients[0]);
        // The number says how often each job is repeated in the request. `ZADD` needs it twice, as
        // the score and as the member.
        let collections = [
            ("RPUSH", "list", 1),
            ("RPUSH", "from", 1),
            ("SADD", "set", 1),
            ("ZADD", "sorted", 2),
        ];
        for (command, what, times) in collections {
            let key = self.key(what);
            let mut words = vec![command, &key];
            words.extend(jobs.iter().flat_map(|job| vec![job.as_str(); times]));
            assert_eq!(client.ask(&words).text(), jobs.len().to_string());
        }
        self.ring.wait_until_equal();
    }

    /// Runs the clients, and injects the `steps` at equal intervals. The clients keep sending
    /// during a step. But they may draw only a limited number of tickets (iterations), so that some
    /// remain for after the step.
    fn play(&self, steps: &[Step]) -> Vec<Turn> {
        self.fill();
        let part = self.tickets / (steps.len() + 1);
        let (drawn, allowed) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let tickets = self.tickets;
        let draw = || {
            let ticket = drawn.fetch_add(1, Ordering::Relaxed);
            (ticket < tickets).then(|| {
                eventually("the step ends", || ticket < allowed.load(Ordering::Relaxed));
                ticket
            })
        };
        let keys = [
            "number", "register", "list", "from", "to", "sorted", "set", "events", "version",
        ];
        let keys = keys.map(|what| self.key(what));
        let locks: Vec<String> = (0..self.tickets).map(|it| self.lock(it)).collect();
        thread::scope(|scope| {
            let start = |&rack: &usize| {
                let client = self.ring.client(rack);
                let (keys, locks, draw) = (&keys, &locks, &draw);
                scope.spawn(move || take_turns(client, rack, keys, locks, draw))
            };
            let threads: Vec<_> = self.clients.iter().map(start).collect();
            for (step, number) in steps.iter().zip(1..) {
                allowed.store(part * number + part * 2 / 3, Ordering::Relaxed);
                eventually("the race goes on", || {
                    drawn.load(Ordering::Relaxed) >= part * number
                });
                step();
            }
            allowed.store(self.tickets, Ordering::Relaxed);
            let turns = threads.into_iter().map(|thread| thread.join().unwrap());
            turns.flatten().collect()
        })
    }

    fn judge(&self, turns: &[Turn]) -> Outcome {
        assert_eq!(turns.len(), self.tickets);
        let mut outcome = Outcome {
            faults: BTreeMap::new(),
            errors: BTreeSet::new(),
        };
        for (at, command) in COMMANDS.into_iter().enumerate() {
            let mut answers = Answers::default();
            for turn in turns {
                if let Reply::Error(error) = &turn.replies[at] {
                    outcome.errors.insert((turn.rack, error.clone()));
                    answers.unknown.push(turn.ticket);
                } else {
                    answers.known.push((turn.ticket, &turn.replies[at]));
                }
            }
            let faults = self.faults(command, &answers);
            if faults > 0 {
                outcome.faults.insert(command, faults);
            }
        }
        outcome
    }

    /// Counts the answers to one command that a single store could not have given. It compares the
    /// answers with each other, and with the data in a store.
    fn faults(&self, command: &str, answers: &Answers) -> usize {
        let mut store = self.ring.store(self.ring.racks()[0]);
        let mut read = |command: &str, what: &str, rest: &[&str]| {
            store.ask(&[&[command, &self.key(what)], rest].concat())
        };
        let replies = || answers.known.iter().map(|(_, reply)| *reply);
        let texts = || -> Vec<String> { replies().map(Reply::text).collect() };
        let unknown = answers.unknown.len();
        let taken = |got: Vec<String>, left: Reply| {
            mismatches(&self.jobs(), &[got, left.texts()].concat(), unknown, 0)
        };
        let counted = |got: &[String], last: Reply| {
            let last: usize = last.text().parse().unwrap_or(0);
            let all: Vec<String> = (1..=last).map(|it| it.to_string()).collect();
            mismatches(&all, got, unknown, 0)
        };
        let whole = ["0", "-1"];
        match command {
            "SET NX" => self.lock_faults(answers),
            "INCR" => counted(&texts(), read("GET", "number", &[])),
            "GETSET" => {
                // Each written value must be returned by exactly one `GETSET`, or be the final
                // value. The initial value is nil.
                let written = answers.known.iter().map(|(ticket, _)| ticket.to_string());
                let written: Vec<String> = written.chain([String::new()]).collect();
                let seen = [texts(), vec![read("GET", "register", &[]).text()]].concat();
                mismatches(&written, &seen, unknown, unknown)
            }
            "LPOP" => taken(texts(), read("LRANGE", "list", &whole)),
            "RPOPLPUSH" => {
                let moved = read("LRANGE", "to", &whole).texts();
                let left = read("LRANGE", "from", &whole).texts();
                mismatches(&moved, &texts(), unknown, 0)
                    + mismatches(&self.jobs(), &[moved, left].concat(), 0, 0)
            }
            "ZPOPMIN" => {
                let got = replies().map(|reply| reply.list()[0].text()).collect();
                taken(got, read("ZRANGE", "sorted", &whole))
            }
            "SPOP" => taken(texts(), read("SMEMBERS", "set", &[])),
            "XADD" => {
                let events = read("XRANGE", "events", &["-", "+"]);
                let events = events.list().iter().map(Reply::list);
                let stored = events.map(|it| format!("{} {}", it[0].text(), it[1].texts()[1]));
                let added = answers.known.iter();
                let added = added.map(|(ticket, id)| format!("{} {ticket}", id.text()));
                let (stored, added): (Vec<_>, Vec<_>) = (stored.collect(), added.collect());
                mismatches(&stored, &added, unknown, 0)
            }
            "EVAL" => {
                let won = replies().map(Reply::texts).filter(|it| it[0] == "1");
                let versions: Vec<String> = won.map(|it| it[1].clone()).collect();
                assert!(!versions.is_empty(), "no script has changed the version");
                counted(&versions, read("GET", "version", &[]))
            }
            other => unreachable!("{other}"),
        }
    }

    /// Counts clients that were granted a lock that another client holds, and refusals of a lock
    /// that nobody holds.
    fn lock_faults(&self, answers: &Answers) -> usize {
        let mut store = self.ring.store(self.ring.racks()[0]);
        let is_fault = |(ticket, reply): &&(usize, &Reply)| {
            let holder = store.ask(&["GET", &self.lock(*ticket)]).text();
            let is_holder = holder == ticket.to_string();
            holder.is_empty() || is_holder != (**reply == Reply::of("OK"))
        };
        answers.known.iter().filter(is_fault).count()
    }
}

/// The answers to one command, each with the ticket (sequence number) of its request. `unknown`
/// lists the tickets whose requests have an unknown outcome.
#[derive(Default)]
struct Answers<'a> {
    known: Vec<(usize, &'a Reply)>,
    unknown: Vec<usize>,
}

/// Runs one racing client, until `draw` gives it no more tickets or its connection breaks.
fn take_turns(
    mut client: Connection,
    rack: usize,
    keys: &[String; 9],
    locks: &[String],
    draw: impl Fn() -> Option<usize>,
) -> Vec<Turn> {
    let [
        number,
        register,
        list,
        from,
        to,
        sorted,
        set,
        events,
        version,
    ] = keys;
    let mut expected = "0".to_owned();
    let mut turns = Vec::new();
    while let Some(ticket) = draw() {
        let own = ticket.to_string();
        let answered = client.pipeline(&[
            &["SET", &locks[ticket], &own, "NX"],
            &["INCR", number],
            &["GETSET", register, &own],
            &["LPOP", list],
            &["RPOPLPUSH", from, to],
            &["ZPOPMIN", sorted],
            &["SPOP", set],
            &["XADD", events, "*", "ticket", &own],
            &["EVAL", CHECK_AND_SET, "1", version, &expected],
        ]);
        let is_broken = answered.is_err();
        let replies =
            answered.unwrap_or_else(|error| vec![Reply::Error(error.to_string()); COMMANDS.len()]);
        if let Some(Reply::List(script)) = replies.last() {
            expected = script[1].text();
        }
        turns.push(Turn {
            ticket,
            rack,
            replies,
        });
        if is_broken {
            break;
        }
    }
    turns
}

/// Counts how far `found` is from having each value of `wanted` exactly once. Up to `may_miss`
/// missing values and `may_add` unexpected values are excused, because some requests have an
/// unknown outcome. A duplicate is never excused.
fn mismatches(wanted: &[String], found: &[String], may_miss: usize, may_add: usize) -> usize {
    let all = wanted.len() + found.len();
    let wanted: BTreeSet<&String> = wanted.iter().collect();
    let found: BTreeSet<&String> = found.iter().collect();
    let duplicates = all - wanted.len() - found.len();
    duplicates
        + wanted.difference(&found).count().saturating_sub(may_miss)
        + found.difference(&wanted).count().saturating_sub(may_add)
}
