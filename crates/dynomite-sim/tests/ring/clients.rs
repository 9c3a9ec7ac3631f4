//! Provides test clients that wait for their replies, and assertions about the replies.

use std::time::Duration;

use dynomite_sim::ring::{Operation, Reply};
use dynomite_sim::time::ms;

use crate::testbed::Testbed;

impl Testbed {
    pub(super) fn clients_at(&mut self, nodes: impl IntoIterator<Item = usize>) -> Vec<usize> {
        nodes.into_iter().map(|node| self.client(node)).collect()
    }

    /// Sends a request from a new client, and waits for the reply.
    #[track_caller]
    pub(super) fn ask(&mut self, node: usize, request: &str) -> Reply {
        let client = self.client(node);
        let operation = self.call(client, request);
        self.await_replies(&[client]);
        self.operations[operation].reply.clone().unwrap()
    }

    #[track_caller]
    pub(super) fn await_replies(&mut self, clients: &[usize]) {
        self.expect(ms(10_000), "every request has a reply", |world| {
            clients.iter().all(|it| world.is_idle(*it))
        });
    }

    /// Runs the clients for the time `time`. Each client sends its next request as soon as it has
    /// the reply to its last request. `next` builds that request from the client's index and its
    /// last operation.
    #[track_caller]
    pub(super) fn work(
        &mut self,
        clients: &[usize],
        time: Duration,
        mut next: impl FnMut(usize, Option<&Operation>) -> String,
    ) {
        let end = self.now + time;
        while self.now < end {
            for &client in clients {
                if self.is_idle(client) {
                    let last = self.last_operation(client);
                    let request = next(client, last);
                    self.call(client, &request);
                }
            }
            self.run(ms(1));
        }
    }

    /// Waits for all replies, and asserts that no reply is an error.
    #[track_caller]
    pub(super) fn expect_no_errors(&mut self, clients: &[usize]) {
        self.await_replies(clients);
        let failed = |it: &&Operation| clients.contains(&it.client) && !it.is_acknowledged();
        let first = self.operations.iter().find(failed);
        assert!(first.is_none(), "{first:?}\n{}", self.report());
    }

    /// Asserts that the counter has returned every number from 1 upwards exactly once, and that
    /// every node reads the last number.
    #[track_caller]
    pub(super) fn expect_exact_count(&mut self, key: &str) -> usize {
        let request = format!("INCR {key}");
        let mut numbers: Vec<usize> = self.sent(&request).filter_map(Operation::number).collect();
        numbers.sort_unstable();
        let wrong = numbers.iter().zip(1..).find(|(got, due)| *got != due);
        assert_eq!(wrong, None, "{}", self.report());
        for node in self.all() {
            let read = self.ask(node, &format!("GET {key}"));
            assert_eq!(read, Reply::of(numbers.len().to_string()), "at n{node}");
        }
        numbers.len()
    }
}
