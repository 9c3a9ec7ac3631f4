//! Measures the memory that a proxy needs for idle clients.

use anyhow::{Result, ensure};
use dynomite_rig::{Connection, Shape, usage};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::EngineBench;
use crate::candidate::{Candidate, ONE_NODE};
use crate::page::table;
use crate::samples::median;

pub fn measure(bench: &EngineBench) -> String {
    let clients = bench.options.clients;
    // Start new processes for each round, because a proxy may keep the buffers of earlier loads.
    let round = |_| {
        let nutcracker = with_idle_clients(bench.nutcracker(), clients, Candidate::client);
        [
            nutcracker,
            with_idle_clients(
                bench.ring(ONE_NODE, Shape::ONE_NODE),
                clients,
                Candidate::client,
            ),
        ]
    };
    let rounds: Vec<_> = (0..bench.rounds).map(round).collect();
    let names = ["no clients".to_owned(), format!("{clients} idle clients")];
    let rows = names.iter().enumerate().map(|(row, name)| {
        let [theirs, ours] =
            [0, 1].map(|proxy| median(rounds.iter().map(|it| it[proxy][row])) / 1024.0);
        format!("{name} | {theirs:.1} | {ours:.1} | {:.2}", ours / theirs)
    });
    table(
        "resident MiB | nutcracker | one node | one node to nutcracker",
        rows,
    )
}

/// Returns the resident KiB of the process that clients connect to, twice: first without clients,
/// and then with `clients` connections that are idle after one request.
pub fn with_idle_clients(
    candidate: Candidate,
    clients: u32,
    connect: impl Fn(&Candidate) -> Connection,
) -> [f64; 2] {
    let process = *candidate.proxies.first().unwrap_or(&candidate.stores[0]);
    let resident = || f64::from(u32::try_from(usage::kibibytes(process, "VmRSS")).unwrap());
    let (before, mut idle) = (resident(), Vec::new());
    while idle.len() < clients as usize {
        // Connect 100 clients at a time. That saves round trips, and still fits into the proxy's
        // TCP listen backlog.
        let first = idle.len();
        idle.resize_with((clients as usize).min(first + 100), || connect(&candidate));
        for client in &mut idle[first..] {
            client.send_text("GET absent");
        }
        for client in &mut idle[first..] {
            assert_eq!(client.answer(), "$-1");
        }
    }
    let after = resident();
    // Stop the proxy before the clients close. Otherwise each client's port stays in TIME_WAIT, and
    // ports run out.
    drop(candidate);
    [before, after]
}

/// Raises the limit of open files, which the proxies inherit.
pub fn allow_open_files(clients: u32) -> Result<()> {
    let needed = u64::from(clients) + 256;
    let mut limit = getrlimit(Resource::Nofile);
    ensure!(
        limit.maximum.is_none_or(|files| files >= needed),
        "{clients} clients need {needed} open files: raise `ulimit -Hn`, or lower --clients"
    );
    limit.current = limit.current.map(|files| files.max(needed));
    Ok(setrlimit(Resource::Nofile, limit)?)
}
