//! Measures the cost of TLS for a plain Redis server, for one node, and for three racks that also
//! use TLS between nodes.

use std::net::SocketAddr;
use std::rc::Rc;

use dynomite_rig::{Dir, Ring, Shape, free_port};

use super::memory::with_idle_clients;
use super::{EngineBench, TYPICAL_BYTES};
use crate::candidate::{BARE, Candidate, ONE_NODE, THREE_RACKS};
use crate::credentials::Credentials;
use crate::page::{cells, table};
use crate::samples::Samples;
use crate::uniform_load::Workload;

const LOADS: [Workload; 2] = [
    Workload::new("GET", TYPICAL_BYTES, 16),
    Workload::new("SET", TYPICAL_BYTES, 16),
];
/// The most idle clients for the measurement of memory. It is lower than without TLS, because each
/// client needs a handshake.
const MAX_IDLE: u32 = 1000;

pub fn measure(bench: &EngineBench) -> String {
    let (credentials, clients) = (Credentials::new(), bench.options.clients.min(MAX_IDLE));
    // Send so many requests that the TLS handshakes of the 48 connections hardly count.
    let requests = bench.options.requests * 20;
    let (mut times, mut idle) = (Samples::new(), Samples::new());
    let mut compare =
        |candidate: &Candidate, loads: &[Workload], turn_on_tls: &dyn Fn() -> SocketAddr| {
            let run = |benchmark: &super::RedisBenchmark, address| {
                let time = |load: &Workload| {
                    candidate
                        .cost_of(|| benchmark.run(address, *load, requests))
                        .of_front()
                };
                loads.iter().map(time).collect::<Vec<_>>()
            };
            bench.benchmark.fill(candidate, TYPICAL_BYTES);
            // Run the loads once without measuring, because the replicated log allocates its memory
            // during the first writes.
            run(&bench.benchmark, candidate.address);
            let clear = run(&bench.benchmark, candidate.address);
            let tls = run(&bench.benchmark.with_tls(), turn_on_tls());
            for (row, pair) in clear.into_iter().zip(tls).enumerate() {
                times.add(row, candidate.name, pair);
            }
        };
    let start_store = || {
        let (dir, port) = (Dir::fresh(), free_port());
        let settings = credentials.offering_store(&dir, port);
        (
            Candidate::bare_with(&bench.store, dir, &settings),
            SocketAddr::from(([127, 0, 0, 1], port)),
        )
    };
    let start_ring = |name, shape| {
        let ring = Rc::new(Ring::start(&bench.engine, &bench.store, shape));
        let candidate = Candidate::at_follower(name, &ring);
        let address = candidate.address;
        let credentials = &credentials;
        (candidate, move || {
            credentials.offer_at(&ring);
            address
        })
    };
    let mut add_idle = |(candidate, address): (Candidate, SocketAddr)| {
        let name = candidate.name;
        let [before, after] =
            with_idle_clients(candidate, clients, |_| credentials.connect(address));
        idle.add(0, name, (after - before) / f64::from(clients));
    };
    for _ in 0..bench.rounds {
        let (bare, address) = start_store();
        compare(&bare, &LOADS, &|| address);
        // Measure only `GET` with three racks, because `bench writes` covers a quorum `SET`.
        for (name, shape, loads) in [
            (ONE_NODE, Shape::ONE_NODE, &LOADS[..]),
            (THREE_RACKS, Shape::THREE_AT_QUORUM, &LOADS[..1]),
        ] {
            let (candidate, turn_on_tls) = start_ring(name, shape);
            compare(&candidate, loads, &turn_on_tls);
        }
        // Start new processes to measure memory, because a process would reuse the buffers of
        // earlier loads.
        add_idle(start_store());
        let (node, turn_on_tls) = start_ring(ONE_NODE, Shape::ONE_NODE);
        add_idle((node, turn_on_tls()));
    }

    let row = |what: String, cell: &dyn Fn(&'static str) -> Option<String>| {
        let figures = [BARE, ONE_NODE, THREE_RACKS].map(|it| cell(it).unwrap_or_default());
        format!("{what} | {}", cells(figures))
    };
    let of_loads = LOADS.iter().enumerate().map(|(at, load)| {
        row(
            format!("{load}: µs of CPU time, plaintext / TLS"),
            &|name| {
                let (clear, tls) = (
                    times.median(at, name, |it| it.0)?,
                    times.median(at, name, |it| it.1)?,
                );
                Some(format!("{clear:.2} / {tls:.2}: {:.2}x", tls / clear))
            },
        )
    });
    let of_idle = row("KiB for an idle client".to_owned(), &|name| {
        Some(format!("{:.1}", idle.median(0, name, |it| *it)?))
    });
    table(
        "TLS | bare store | one node | three racks",
        of_loads.chain([of_idle]),
    )
}
