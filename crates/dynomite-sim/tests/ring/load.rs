//! Generates a test load: a client at every node sends concurrent requests for shared keys.

use std::time::Duration;

use dynomite_sim::history::{Mix, Sequences, check, send_pipeline};
use dynomite_sim::ring::Operation;
use dynomite_sim::time::ms;

use crate::testbed::Testbed;

/// A client that has waited this long for a reply continues on a second connection.
const REPLY_TIMEOUT: Duration = ms(400);

struct Worker {
    node: usize,
    client: usize,
    last: Option<usize>,
    next: Duration,
}

pub(super) struct Load {
    workers: Vec<Worker>,
    mix: Mix,
    sequences: Option<Sequences>,
    has_private_keys: bool,
}

impl Load {
    pub(super) fn new(world: &mut Testbed) -> Self {
        let nodes = world.all();
        let worker = |node| Worker {
            node,
            client: world.client(node),
            last: None,
            next: Duration::ZERO,
        };
        Self {
            workers: nodes.map(worker).collect(),
            mix: Mix::default(),
            sequences: None,
            has_private_keys: false,
        }
    }

    /// A load with keys of all tokens, commands with several keys, and transactions.
    pub(super) fn wide(world: &mut Testbed) -> Self {
        Self {
            mix: Mix::wide(),
            has_private_keys: true,
            ..Self::new(world)
        }
    }

    pub(super) fn add_sequences(&mut self) {
        self.sequences = Some(Sequences::default());
    }

    pub(super) fn set_mix(&mut self, mix: Mix) {
        self.mix = mix;
    }

    pub(super) fn run(&mut self, world: &mut Testbed, time: Duration) {
        let end = world.now + time;
        while world.now < end {
            self.poll_all(world, 25 * world.nodes.len() as u64);
            world.run(ms(5));
        }
    }

    /// Lets each client whose pause has ended send a request, and then pause for up to `longest`
    /// milliseconds.
    pub(super) fn poll_all(&mut self, world: &mut Testbed, longest: u64) {
        for worker in 0..self.workers.len() {
            self.poll(world, worker, longest);
        }
    }

    fn poll(&mut self, world: &mut Testbed, index: usize, longest: u64) {
        let worker = &mut self.workers[index];
        worker.next = worker.next.min(world.now + ms(longest));
        if world.now < worker.next {
            return;
        }
        if let Some(last) = worker.last.map(|it| &world.operations[it]) {
            if !last.is_acknowledged() && world.now < last.called + REPLY_TIMEOUT {
                return;
            }
            if last.reply.is_none() {
                worker.client = world.client(worker.node);
            }
        }
        worker.next = world.now + world.random.millis(longest);
        let client = worker.client;
        if self.has_private_keys && world.random.one_in(3) {
            send_pipeline(world, client);
        }
        if let Some(sequences) = &mut self.sequences
            && let Some((_, request)) = sequences.request(world, &[worker.node])
        {
            world.call(client, &request);
        }
        // One time in ten, send three requests as a pipeline.
        for _ in 0..if world.random.one_in(10) { 3 } else { 1 } {
            let request = self.mix.request(world);
            self.workers[index].last = Some(world.call(client, &request));
        }
    }

    /// Reads every counter and register once more, so that the linearizability check notices a lost
    /// write.
    pub(super) fn read_all(&self, world: &mut Testbed) -> Result<(), String> {
        let client = world.client(0);
        let first = world.operations.len();
        for request in self.mix.last_reads() {
            world.call(client, &request);
        }
        let done = |it: &Testbed| {
            it.operations[first..]
                .iter()
                .all(Operation::is_acknowledged)
        };
        let is_done = world.reaches(ms(3000), done);
        check(is_done, || {
            format!("the last reads fail: {:?}", world.operations.last())
        })
    }
}
