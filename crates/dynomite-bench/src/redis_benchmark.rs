//! Generates load with Redis' own `redis-benchmark`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Result;
use dynomite_rig::usage;
use rustix::process::Pid;
use workshop::filesystem;

use crate::candidate::{Candidate, Served};
use crate::uniform_load::Workload;

#[derive(Clone)]
pub struct RedisBenchmark {
    program: PathBuf,
    keys: u32,
    flags: &'static [&'static str],
}

impl RedisBenchmark {
    /// Uses the `redis-benchmark` from the same container image as the server `redis`. That server
    /// is a wrapper script which sets up the image's libraries, and this function writes a similar
    /// script for `redis-benchmark`.
    pub fn beside(redis: &Path, keys: u32) -> Result<Self> {
        let text = filesystem::read_text(redis)?.replace("/redis-server'", "/redis-benchmark'");
        let program = redis.with_file_name("redis-benchmark");
        filesystem::write_script(&program, &text)?;
        Ok(Self {
            program,
            keys,
            flags: &[],
        })
    }

    pub fn with_tls(&self) -> Self {
        Self {
            flags: &["--tls", "--insecure"],
            ..self.clone()
        }
    }

    /// The same benchmark in RESP3. It needs the `redis-benchmark` of Redis 7 or later.
    pub fn with_resp3(&self) -> Self {
        Self {
            flags: &["-3"],
            ..self.clone()
        }
    }

    /// Writes every key that the loads use, so that each `GET` returns a value of the size that is
    /// to be measured.
    pub fn fill(&self, candidate: &Candidate, bytes: usize) {
        let (mut client, value) = (candidate.client(), "x".repeat(bytes));
        let writes: Vec<_> = (0..self.keys)
            .map(|key| format!("SET key:{key:012} {value}"))
            .collect();
        for batch in writes.chunks(100) {
            client.expect(&batch.join("; "), &vec!["+OK"; batch.len()].join("; "));
        }
    }

    pub fn run(&self, address: SocketAddr, load: Workload, requests: u32) -> Served {
        self.run_with_latencies(address, load, requests).0
    }

    /// Runs a load, and also returns the 50th and the 99th percentile of its latency, in
    /// milliseconds.
    pub fn run_with_latencies(
        &self,
        address: SocketAddr,
        load: Workload,
        requests: u32,
    ) -> (Served, [f64; 2]) {
        let Workload {
            command,
            connections,
            pipeline,
            bytes,
        } = load;
        let requests = requests.max(1).next_multiple_of(connections * pipeline);
        let (host, port, keys) = (address.ip(), address.port(), self.keys);
        let arguments = format!(
            "-h {host} -p {port} -c {connections} -n {requests} -P {pipeline} -r {keys} -d {bytes} --csv"
        );
        let mut program = Command::new(&self.program);
        program.args(arguments.split(' ')).args(self.flags);
        // Pass a command without arguments with `-t`, which selects a built-in test of
        // `redis-benchmark`.
        let choice = (!command.contains(' ')).then_some("-t");
        program.args(choice).args(command.split(' '));
        // Hide stderr, where `redis-benchmark` warns about every proxy that refuses `CONFIG`.
        program.stderr(Stdio::piped());
        let child = program.stdout(Stdio::piped()).spawn().unwrap();
        let client = usage::processor_seconds_at_end(Pid::from_child(&child));
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success(),
            "redis-benchmark failed: {output:?}"
        );
        // The columns are name, rate, mean, minimum, p50, p95, p99 and maximum.
        let columns: Vec<_> = text.lines().last().unwrap().split(',').collect();
        let [rate, p50, p99] = [1, 4, 6].map(|at| columns[at].trim_matches('"').parse().unwrap());
        (
            Served {
                requests,
                rate,
                client,
            },
            [p50, p99],
        )
    }
}
