//! Measures the overhead that a ring adds to a small `RediSearch` query, and how much such queries
//! delay other clients' writes.

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use dynomite_protocol::store::Module;
use dynomite_rig::{Ring, Shape, StopOnDrop, TestModule, stores};
use workshop::stage::Stages;

use crate::candidate::{Candidate, rotated};
use crate::machine::circumstances;
use crate::page::table;
use crate::samples::{Samples, median};
use crate::{Common, programs};

const DOCUMENTS: u32 = 10_000;
/// The number of documents that share a tag.
const HITS: u32 = 10;
const SEARCHERS: usize = 8;

#[derive(clap::Args)]
pub struct SearchOptions {
    /// The path of the Search module, built for Redis 8.8.
    #[arg(long, value_name = "FILE")]
    module: PathBuf,
}

pub fn run(SearchOptions { module }: &SearchOptions, common: &Common) -> Result<()> {
    let engine = programs::engine(common)?;
    let releases = workshop::stores::servers(false, &mut Stages::new())?.releases;
    let store = releases.iter().find(|it| stores::is_release(it, "8.8"));
    let module = TestModule::from_file(Module::Search, module)
        .with_context(|| format!("{} cannot be read", module.display()))?;
    let store = module.within(store.context("the stores of the tests have Redis 8.8")?);
    let ring = Rc::new(Ring::start(&engine, &store, Shape::THREE_AT_QUORUM));
    let mut candidates = vec![
        Candidate::bare(&store),
        Candidate::at_follower("ring", &ring),
    ];
    candidates.iter().for_each(add_documents);
    let (rounds, mut samples) = (common.rounds_or(9), Samples::new());
    for _ in 0..rounds {
        candidates = rotated(candidates, 1);
        for candidate in &candidates {
            let [(_, alone), (rate, beside)] = [0, SEARCHERS].map(|it| measure(candidate, it));
            samples.add(0, candidate.name, [rate, alone, beside]);
        }
    }
    let rows = candidates.iter().map(|it| {
        let [rate, alone, beside] =
            [0, 1, 2].map(|at| samples.median(0, it.name, |it| it[at]).unwrap());
        format!("{} | {rate:.0} | {alone:.2} | {beside:.2}", it.name)
    });
    println!(
        "\n{}\n{SEARCHERS} clients find {HITS} of {DOCUMENTS} hashes by a tag. The ring has three racks at quorum. \
         Medians of {rounds} rounds.\n\n{}",
        circumstances(),
        table(
            "server | queries/s | median SET alone, ms | beside the queries",
            rows.collect::<Vec<_>>()
        ),
    );
    Ok(())
}

fn add_documents(candidate: &Candidate) {
    let mut client = candidate.client();
    client.expect("FT.CREATE i PREFIX 1 d: SCHEMA tag TAG", "+OK");
    for tag in 0..DOCUMENTS / HITS {
        let writes = (0..HITS).map(|it| format!("HSET d:{tag}:{it} tag t{tag}"));
        let answers = client.ask_text(&writes.collect::<Vec<_>>().join("; "));
        assert!(!answers.contains('-'), "{answers}");
    }
}

/// Returns the queries per second of `searchers` clients, and the median latency of a concurrent
/// `SET` in milliseconds.
fn measure(candidate: &Candidate, searchers: usize) -> (f64, f64) {
    let (stop, queries, began) = (AtomicBool::new(false), AtomicU32::new(0), Instant::now());
    let latency = thread::scope(|scope| {
        let _guard = StopOnDrop(&stop);
        for mut client in candidate.clients().take(searchers) {
            let (stop, queries) = (&stop, &queries);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let tag = queries.fetch_add(1, Ordering::Relaxed) % (DOCUMENTS / HITS);
                    let answer = client.ask_text(&format!("FT.SEARCH i @tag:{{t{tag}}}"));
                    assert!(answer.starts_with(&format!("*[:{HITS} ")), "{answer}");
                }
            });
        }
        let mut client = candidate.client();
        let write = |_| {
            thread::sleep(Duration::from_millis(10));
            let start = Instant::now();
            client.expect("SET key value", "+OK");
            start.elapsed().as_secs_f64() * 1e3
        };
        median((0..100).map(write).collect::<Vec<_>>())
    });
    let rate = f64::from(queries.into_inner()) / began.elapsed().as_secs_f64();
    (rate, latency)
}
