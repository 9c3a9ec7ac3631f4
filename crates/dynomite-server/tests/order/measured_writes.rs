//! The measurements of `cargo xtask bench writes`. Without its parameters, only small loads run.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{Engine, Ring, Shape, stores, usage};
use rustix::process::Pid;
use rustix::thread::gettid;
use serde_json::{Value, json};

use crate::order::candidate::Candidate;
use crate::order::measured::BETWEEN_RACKS;
use crate::order::steady_load::{percentiles, write_through_pool};
use crate::order::tls::Credentials;
use crate::order::uniform_load::{UniformLoad, Workload};

/// The variable with the parameters: `engine` and optionally `earlier` (paths), `workloads` (each with
/// the fields of [`Workload`]), `steady_rate`, `far_rate`, `millis` and `rounds`.
const WANTED: &str = "DYNOMITE_BENCH_WRITES";

#[test]
fn the_baseline_waits_once_for_each_pipeline_of_writes() {
    let Some(store) = stores::first() else {
        return;
    };
    if let Ok(wanted) = std::env::var(WANTED) {
        let wanted = serde_json::from_str(&wanted).unwrap();
        return WritesBench {
            store: &store,
            wanted,
        }
        .measure();
    }
    let primary = Candidate::primary(&store, None);
    primary.client().ask(&["CONFIG", "RESETSTAT"]);
    let (pipelined, _) = UniformLoad::connect(&primary, Workload::typical("SET", 16)).run(20);
    let latencies = write_through_pool(&primary, 1000, Duration::from_millis(100));
    assert_eq!(latencies.len(), 100);
    let counted = primary.client().ask(&["INFO", "commandstats"]).text();
    for (command, calls) in [("set", pipelined + 100), ("wait", pipelined / 16 + 100)] {
        let line = format!("cmdstat_{command}:calls={calls},");
        assert!(counted.contains(&line), "no {line} in {counted}");
    }
}

const SHAPE: Shape = Shape::THREE_AT_QUORUM.polling_every(Duration::from_secs(1));

/// A primary with replicas, and a ring for each engine.
struct Contest {
    primary: Candidate,
    rings: Vec<(&'static str, Rc<Ring>)>,
    credentials: Option<Rc<Credentials>>,
}

impl Contest {
    /// Looks for the followers each time, because a starved leader is replaced.
    fn candidates(&self) -> Vec<Candidate> {
        let rings = self.rings.iter().map(|(name, ring)| {
            Candidate::at_follower(name, ring).with_credentials(self.credentials.clone())
        });
        rings.chain([self.primary.clone()]).collect()
    }
}

struct WritesBench<'a> {
    store: &'a Path,
    wanted: Value,
}

impl WritesBench<'_> {
    fn measure(&self) {
        let plain = self.start(None);
        let (idle, plain_latencies) = (self.idle(&plain), self.steady(&plain));
        let turns = self.throughput(&plain);
        drop(plain);
        let secured = self.steady(&self.start(Some(Rc::new(Credentials::new()))));
        let figures = json!({
            "turns": turns,
            "idle": idle,
            "plain": plain_latencies,
            "secured": secured,
            "far": self.far(),
        });
        println!("\nmeasured {figures}");
    }

    fn rounds(&self) -> u32 {
        number(&self.wanted["rounds"])
    }

    fn millis(&self) -> u64 {
        number(&self.wanted["millis"])
    }

    fn engine(&self, name: &str) -> Option<Engine> {
        self.wanted[name].as_str().map(Engine::new)
    }

    fn start(&self, credentials: Option<Rc<Credentials>>) -> Contest {
        let start = |engine| match &credentials {
            None => Ring::start(&engine, self.store, SHAPE),
            Some(credentials) => {
                let ring = Ring::start(&engine, self.store, SHAPE.on_volumes());
                credentials.require_at(&ring);
                ring
            }
        };
        let rings = [("ring", "engine"), ("earlier", "earlier")]
            .into_iter()
            .filter_map(|(name, engine)| Some((name, Rc::new(start(self.engine(engine)?)))));
        Contest {
            primary: Candidate::primary(self.store, credentials.clone()),
            rings: rings.collect(),
            credentials,
        }
    }

    /// The share of a processor that each candidate uses without clients.
    fn idle(&self, contest: &Contest) -> Value {
        let candidates = contest.candidates();
        let used = |it: &Candidate| seconds(&it.proxies) + seconds(&it.stores);
        let before: Vec<_> = candidates.iter().map(used).collect();
        let began = Instant::now();
        thread::sleep(Duration::from_millis(3 * self.millis()) * self.rounds());
        let time = began.elapsed().as_secs_f64();
        let both = candidates.iter().zip(before);
        both.map(|(it, before)| (it.name, (used(it) - before) / time))
            .collect()
    }

    fn throughput(&self, contest: &Contest) -> Vec<Value> {
        let mut turns = Vec::new();
        for round in 0..self.rounds() {
            for (row, wanted) in self.wanted["workloads"]
                .as_array()
                .unwrap()
                .iter()
                .enumerate()
            {
                let workload = Workload {
                    command: wanted["command"].as_str().unwrap(),
                    connections: number(&wanted["connections"]),
                    pipeline: number(&wanted["pipeline"]),
                    bytes: number(&wanted["bytes"]),
                };
                let candidates = rotated(contest.candidates(), round);
                turns.extend(candidates.iter().map(|it| self.turn(it, row, workload)));
            }
        }
        turns
    }

    fn turn(&self, candidate: &Candidate, row: usize, workload: Workload) -> Value {
        // A `GET` needs its keys.
        UniformLoad::connect(
            candidate,
            Workload {
                command: "SET",
                ..workload
            },
        )
        .run(0);
        let mut load = UniformLoad::connect(candidate, workload);
        load.run(self.millis() / 5);
        let used = || {
            let client = usage::seconds_of_thread(gettid()).unwrap();
            [
                seconds(&candidate.proxies),
                seconds(&candidate.stores),
                client,
            ]
        };
        let before = used();
        let (requests, time) = load.run(self.millis());
        let after = used();
        let [engines, stores, client] = [0, 1, 2].map(|it| after[it] - before[it]);
        json!({
            "candidate": candidate.name,
            "row": row,
            "rate": f64::from(requests) / time.as_secs_f64(),
            "processor": (engines + stores) * 1e6 / f64::from(requests),
            "stores": stores * 1e6 / f64::from(requests),
            "client": client / time.as_secs_f64(),
        })
    }

    /// Its turns are longer, because the 99.9th percentile needs many writes.
    fn steady(&self, contest: &Contest) -> Value {
        let rate = number(&self.wanted["steady_rate"]);
        self.latencies(rate, 3 * self.millis(), || contest.candidates())
    }

    fn far(&self) -> Value {
        let start = |engine: &Engine, it: Shape| {
            Rc::new(Ring::start(engine, self.store, it.delayed(BETWEEN_RACKS)))
        };
        let own = self.engine("engine").unwrap();
        let (ring, classical) = (start(&own, SHAPE), start(&own, SHAPE.classical()));
        let earlier = self.engine("earlier").map(|it| start(&it, SHAPE));
        self.latencies(number(&self.wanted["far_rate"]), self.millis(), || {
            let leader = ring.leader();
            let followers = ring.racks_without(leader);
            let mut all = vec![
                Candidate::at_rack("classical ring", &classical, 0),
                Candidate::at_rack("ring, at the leader", &ring, leader),
                Candidate::at_rack("ring, at follower 1", &ring, followers[0]),
                Candidate::at_rack("ring, at follower 2", &ring, followers[1]),
            ];
            all.extend(
                earlier
                    .iter()
                    .map(|it| Candidate::at_follower("earlier", it)),
            );
            all
        })
    }

    /// The percentiles of each candidate, over all rounds.
    fn latencies(&self, rate: u32, millis: u64, candidates: impl Fn() -> Vec<Candidate>) -> Value {
        let write = |it: &Candidate| write_through_pool(it, rate, Duration::from_millis(millis));
        // The first writes load code and take memory.
        for candidate in candidates() {
            write(&candidate);
        }
        let mut times = BTreeMap::<_, Vec<_>>::new();
        for round in 0..self.rounds() {
            for it in rotated(candidates(), round) {
                times.entry(it.name).or_default().extend(write(&it));
            }
        }
        times
            .into_iter()
            .map(|(name, times)| (name, percentiles(times)))
            .collect()
    }
}

/// Each round begins with another candidate, because a load can leave work for the next turn.
fn rotated(mut candidates: Vec<Candidate>, round: u32) -> Vec<Candidate> {
    let first = round as usize % candidates.len();
    candidates.rotate_left(first);
    candidates
}

fn seconds(processes: &[Pid]) -> f64 {
    processes
        .iter()
        .copied()
        .map(usage::processor_seconds)
        .sum()
}

fn number<N: TryFrom<u64>>(value: &Value) -> N {
    value.as_u64().and_then(|it| it.try_into().ok()).unwrap()
}
