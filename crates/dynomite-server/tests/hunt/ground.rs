//! Runs the cases of the fuzz test against a real ring, and compares the replicas afterwards. A
//! *round* runs many cases at once under one disturbance, such as a restart or a failover.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use dynomite_rig::{Connection, Engine, Reply, Ring, Shape, eventually, stores};
use rustix::process::Signal;

use super::case::{BEATS, Case, SHORT_TTL};
use super::view::View;
use crate::order::closed_connections;
use crate::order::restarts::{resume_alone, wait_for_file};

pub(super) const REJECTION: &str = "a rejected effect";
const CRASH: &str = "the leader's store has crashed or hangs";
/// Errors with which a follower's store is known to reject replicated commands. The manual
/// documents them.
const REPEATED_ID: &str = "IID already exists";
const FULL_FILTER: &str = "non scaling filter is full";
const EMPTY_SCORE: &str = "scores can't be converted";
/// How many test cases have their requests sent in one pipeline.
const PIPELINED: usize = 25;

/// The fault that the ring suffers while a batch of test cases runs. With every fault, one follower
/// also lags: it gets the writes only after all short TTLs have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disturbance {
    Lag,
    /// The leader's store also deletes expired data in the background.
    Expiry,
    /// The follower that does not lag is killed, and restarts from its files.
    Restart,
    /// Like `Restart`, but the store first takes a snapshot between two pipelines of requests.
    Snapshot,
    /// A follower becomes the leader, and the former leader restarts from its files.
    Takeover,
}

#[derive(Debug)]
pub(crate) struct Symptom {
    /// The index of the test case that has failed, if it is known.
    pub(super) case: Option<usize>,
    /// The kind of failure: the read command whose answers differ between replicas, or
    /// [`REJECTION`], or [`CRASH`].
    pub(super) kind: &'static str,
    pub(super) details: String,
}

pub(crate) struct Ground {
    engine: Engine,
    program: PathBuf,
    followers: Option<PathBuf>,
    ring: Option<Ring>,
}

impl Ground {
    pub(crate) fn new(engine: Engine, program: &Path) -> Self {
        Self {
            engine,
            program: program.to_owned(),
            followers: None,
            ring: None,
        }
    }

    /// Makes the followers run `program`, a newer release of the store.
    pub(super) fn with_followers(mut self, program: &Path) -> Self {
        self.followers = Some(program.to_owned());
        self
    }

    pub(crate) fn ring(&mut self) -> &mut Ring {
        let shape = Shape::THREE_AT_ONE.on_volumes().with_settings(crate::FLUSH);
        self.ring.get_or_insert_with(|| {
            println!("store: {}", self.program.display());
            let mut ring = Ring::start(&self.engine, &self.program, shape);
            if let Some(newer) = &self.followers {
                let leader = ring.leader();
                for rack in ring.racks_without(leader) {
                    ring.restart(rack, newer, |it| {
                        fs::remove_dir_all(it.join("appendonlydir")).unwrap();
                    });
                    ring.copy(rack, &ring, leader);
                    eventually("the older store leads", || ring.leader() == leader);
                }
            }
            ring
        })
    }

    /// Empties the ring, runs the test cases, and returns the failures. At most four of the cases
    /// may have the same key name.
    ///
    /// If the replicas never get in sync, there is nothing to compare, and the test fails with the
    /// ring's logs.
    pub(crate) fn run(&mut self, cases: &[Case], disturbance: Disturbance) -> Vec<Symptom> {
        let keys = keys_of(cases);
        let program = self.followers.as_ref().unwrap_or(&self.program).clone();
        let known_rejections: &[_] = match self.followers {
            Some(_) => &[REPEATED_ID, EMPTY_SCORE],
            None => &[REPEATED_ID, FULL_FILTER],
        };
        let mut round = Round {
            ring: self.ring(),
            program: &program,
            known_rejections,
            cases,
            keys: &keys,
            symptoms: Vec::new(),
        };
        let outcome = round.run(disturbance);
        let mut symptoms = round.symptoms;
        // Ignore `XINFO STREAM` if the stores have different releases, because each release has
        // different fields in that answer.
        symptoms.retain(|it| self.followers.is_none() || it.kind != "xinfo stream @");
        if let Err(why) = outcome {
            println!("the round has ended early: {why}");
            let ring = self.ring();
            let facts = || [0, 1, 2].map(|rack| ring.facts(rack));
            assert!(!symptoms.is_empty(), "{why}: {:#?}", facts());
            // Discard the ring, because it is broken. The search for the case that has caused the
            // failure needs a new ring.
            self.ring = None;
        }
        symptoms
    }
}

/// The key names for each test case. Cases that ask for the same name get different capitalisations
/// of it.
fn keys_of(cases: &[Case]) -> Vec<[String; 3]> {
    let mut uses = BTreeMap::<String, usize>::new();
    let keys = |(index, case): (usize, &Case)| {
        let mut keys = ["a", "b", "c"].map(|it| format!("{index}{it}"));
        if let Some(name) = &case.name {
            let count = uses.entry(name.clone()).or_default();
            keys[0].clone_from(name);
            keys[0][[0..0, 0..2, 0..1, 1..2][*count].clone()].make_ascii_uppercase();
            *count += 1;
        }
        keys
    };
    cases.iter().enumerate().map(keys).collect()
}

struct Round<'a> {
    ring: &'a mut Ring,
    program: &'a Path,
    known_rejections: &'a [&'a str],
    cases: &'a [Case],
    keys: &'a [[String; 3]],
    symptoms: Vec<Symptom>,
}

impl Round<'_> {
    fn run(&mut self, disturbance: Disturbance) -> Result<(), String> {
        let leader = self.empty(disturbance)?;
        let followers = self.ring.racks_without(leader);
        let before = self.rejections();
        let term = |ring: &Ring| ring.facts(leader).position.map(|it| it.term);
        let first_term = term(self.ring);
        self.ring.node(followers[0]).signal(Signal::STOP);
        for beat in 0..BEATS {
            self.send(leader, beat)?;
            std::thread::sleep(SHORT_TTL + SHORT_TTL / 10);
            if beat == 0 && disturbance == Disturbance::Snapshot {
                self.rewrite_files(followers[1]);
            }
        }
        // Turn off background expiry, so that the data does not change while it is read.
        self.set_expiry(false);
        self.ring.node(followers[0]).signal(Signal::CONT);
        let settled = self.settle();
        if self.rejections() != before {
            // Do not blame a test case after an unplanned election. The deposed leader's keys are
            // then overwritten with the new leader's values, and a store may have rejected one of
            // those writes.
            if term(self.ring) != first_term {
                return Err("a rejection came with an unplanned election".to_owned());
            }
            let log: String = self
                .ring
                .members()
                .iter()
                .map(|it| it.store.log())
                .collect();
            let line = log
                .lines()
                .filter(|it| it.contains("error to its"))
                .max_by_key(|it| it.split_once(' ').map(|it| it.1));
            // Do not report a rejection that the manual documents. The stores must still be equal
            // after the engine has repaired the affected keys.
            if !line.is_some_and(|it| self.known_rejections.iter().any(|known| it.contains(known)))
            {
                self.symptoms.push(Symptom {
                    case: None,
                    kind: REJECTION,
                    details: line.unwrap_or_default().to_owned(),
                });
            }
        }
        let is_out_of_step = |rack| closed_connections(self.ring.node(rack)) > 0;
        if self.ring.racks().into_iter().any(is_out_of_step) {
            self.symptoms.push(Symptom {
                case: None,
                kind: CRASH,
                details: "a store has sent a malformed answer".to_owned(),
            });
            return Err("a store was out of step".to_owned());
        }
        let leader = settled?;
        let expected = View::of(&mut self.ring.store(leader));
        for rack in self.ring.racks_without(leader) {
            self.compare(&expected, rack, "a follower");
        }
        let (rack, who) = match disturbance {
            Disturbance::Lag | Disturbance::Expiry => return Ok(()),
            Disturbance::Restart | Disturbance::Snapshot => (followers[1], "a restarted follower"),
            Disturbance::Takeover => (leader, "the restarted former leader"),
        };
        let successor = self.restart(rack, rack == leader)?;
        self.compare(&expected, rack, who);
        if successor != leader {
            self.compare(&expected, successor, "the next leader");
        }
        Ok(())
    }

    /// Empties the ring, and returns the leader.
    fn empty(&self, disturbance: Disturbance) -> Result<usize, String> {
        let flushed = self.ring.client(self.settle()?).ask(&["FLUSHALL"]);
        if flushed != Reply::of("OK") {
            return Err(format!("the flush got {flushed:?}"));
        }
        for rack in self.ring.racks() {
            let mut store = self.ring.store(rack);
            // Use small stream nodes, because trimming with `~` drops only whole nodes.
            store.ask(&["CONFIG", "SET", "stream-node-max-entries", "2"]);
            if store
                .info("aof_current_size")
                .parse()
                .is_ok_and(|it: u64| it > 1 << 20)
            {
                self.rewrite_files(rack);
            }
        }
        self.set_expiry(disturbance == Disturbance::Expiry);
        self.settle()
    }

    /// Turns the stores' background expiry on or off. While it is off, requests find expired keys
    /// still in the store, however slow the machine is.
    fn set_expiry(&self, is_on: bool) {
        self.ring
            .ask_stores(&["DEBUG", "SET-ACTIVE-EXPIRE", if is_on { "1" } else { "0" }]);
    }

    fn rejections(&self) -> Vec<String> {
        let count = |rack| self.ring.store(rack).info("unexpected_error_replies");
        self.ring.racks().into_iter().map(count).collect()
    }

    fn send(&mut self, rack: usize, beat: usize) -> Result<(), String> {
        let mut client = self.ring.client(rack);
        for (cases, keys) in self
            .cases
            .chunks(PIPELINED)
            .zip(self.keys.chunks(PIPELINED))
        {
            let requests = cases
                .iter()
                .zip(keys)
                .flat_map(|(case, keys)| case.requests(beat, keys));
            let requests: Vec<_> = requests.collect();
            client.send_words(&requests).unwrap();
            for request in &requests {
                let answer = client.next_answer().unwrap().unwrap();
                // Fail if a `SELECT` is refused. The ring would then refuse all later requests, and
                // the replicas would be equal without anything being tested.
                assert!(
                    request[0] != b"SELECT" || answer.error().is_none(),
                    "{answer}"
                );
                let is_suspect = answer.error().is_some_and(|it| it.contains("Dynomite"));
                if is_suspect && !self.answers(rack) {
                    self.symptoms.push(Symptom {
                        case: None,
                        kind: CRASH,
                        details: CRASH.to_owned(),
                    });
                    return Err(CRASH.to_owned());
                }
            }
        }
        Ok(())
    }

    fn answers(&self, rack: usize) -> bool {
        let store = Connection::to_socket(&self.ring.members()[rack].store.socket);
        store.and_then(|mut it| it.try_ask_text("PING")).is_ok()
    }

    /// Waits until all stores have executed the same log entries, and returns the leader.
    fn settle(&self) -> Result<usize, String> {
        let mut needs_copy = false;
        eventually("all racks have the same last entry", || {
            let facts = [0, 1, 2].map(|rack| self.ring.facts(rack));
            needs_copy = facts.iter().any(|it| it.needs_copy);
            let last = facts.map(|it| it.position.filter(|it| it.in_sync).map(|it| it.entry()));
            needs_copy || last.iter().all(|it| it.is_some() && *it == last[0])
        });
        if needs_copy {
            return Err("a node needs a copy".to_owned());
        }
        let leader = self.ring.leader();
        // Send a dummy write through each node, to wait for its store. A node answers a write only
        // after its store has executed all earlier log entries.
        for rack in self.ring.racks() {
            self.ring.client(rack).ask(&["DEL", "-"]);
        }
        Ok(leader)
    }

    fn rewrite_files(&self, rack: usize) {
        let mut store = self.ring.store(rack);
        let command = if stores::is_kvrocks(self.program) {
            "FLUSHMEMTABLE"
        } else {
            "BGREWRITEAOF"
        };
        store.ask(&[command]);
        eventually("the files are written", || {
            store.info("aof_rewrite_in_progress") != "1"
        });
    }

    /// Restarts a rack, and returns the leader afterwards.
    fn restart(&mut self, rack: usize, leads: bool) -> Result<usize, String> {
        if !self.ring.store(rack).info("valkey_version").is_empty() {
            wait_for_file(self.ring, rack);
            eventually("no command in the files has lost its key", || {
                !has_lost_key(&self.ring.volume(rack))
            });
        }
        if leads {
            self.ring.node(rack).get("/state/standby").unwrap();
            self.ring.leader_among(&self.ring.racks_without(rack));
            // Wait until the former leader's store has become a replica. On an overloaded machine,
            // its engine could otherwise be killed before that.
            eventually("the store follows", || {
                stores::is_kvrocks(self.program)
                    || self.ring.store(rack).info("master_link_status") == "up"
            });
        }
        eventually("the hard state is saved", || {
            self.ring.facts(rack).resumable
        });
        if leads {
            self.ring.end(rack, Signal::TERM);
            self.ring.wait_for_exit(rack);
        }
        self.ring.restart(rack, self.program, |_| ());
        self.set_expiry(false);
        // Reset the store's error counters. Otherwise a command that failed while the files were
        // loaded would trigger a full copy, which would hide any differences.
        self.ring.store(rack).ask(&["CONFIG", "RESETSTAT"]);
        resume_alone(self.ring, rack)?;
        self.settle()
    }

    fn compare(&mut self, expected: &View, rack: usize, who: &str) {
        for difference in expected.differences(&View::of(&mut self.ring.store(rack))) {
            let (key, [ours, theirs]) = (difference.key, difference.answers);
            let case = self.keys.iter().position(|it| it.contains(&key));
            if self.symptoms.iter().all(|it| it.case != case) {
                let read = difference.read.replace('@', &key);
                let database = difference.database;
                let details =
                    format!("[{database}] {read}\n    the leader: {ours}\n    {who}: {theirs}");
                self.symptoms.push(Symptom {
                    case,
                    kind: difference.read,
                    details,
                });
            }
        }
    }
}

/// Whether an append-only file has an `HSETEX` that the store has logged without its key, which is
/// a bug of the store. The engine must make the store rewrite such a file.
fn has_lost_key(volume: &Path) -> bool {
    let mut files = fs::read_dir(volume.join("appendonlydir"))
        .unwrap()
        .flatten();
    files.any(|file| {
        let bytes = fs::read(file.path()).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes).to_ascii_lowercase();
        let starts = [
            "$6\r\nfields",
            "$4\r\npxat\r\n$13",
            "$7\r\nkeepttl\r\n$6\r\nfields",
        ];
        text.split("hsetex\r\n")
            .any(|rest| starts.iter().any(|it| rest.starts_with(it)))
    })
}
