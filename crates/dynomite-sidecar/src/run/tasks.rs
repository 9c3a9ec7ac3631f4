//! Shared by the tasks for store, engine and donor: their pace and their inbox.

use std::fmt::Display;
use std::time::Duration;

use dynomite_lifecycle::{Event, OrderId};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(super) const ORDER_LIMIT: Duration = Duration::from_secs(4);

/// How often a task polls, and how long it waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pace {
    pub(super) interval: Duration,
    /// Timeout for one answer.
    pub(super) timeout: Duration,
    /// Whether to ask the engine's client port too.
    pub(super) client_port: bool,
}

/// The answer to an order that has no result. The lifecycle takes an error as text.
pub(super) fn answer<T>(id: OrderId, outcome: Result<T, impl Display>) -> Event {
    match outcome {
        Ok(_) => Event::Done(id),
        Err(error) => Event::Failed(id, error.to_string()),
    }
}

/// The orders and the polling timer of one task.
#[derive(Debug)]
pub(super) struct Inbox<T> {
    orders: mpsc::Receiver<(OrderId, T)>,
    pace: watch::Receiver<Pace>,
    next: Instant,
}

#[derive(Debug)]
pub(super) enum TaskAction<T> {
    /// Carry out an order, then poll at once.
    Order(OrderId, T),
    Look(Pace),
    End,
}

impl<T> Inbox<T> {
    pub(super) fn new(orders: mpsc::Receiver<(OrderId, T)>, pace: watch::Receiver<Pace>) -> Self {
        let next = Instant::now();
        Self { orders, pace, next }
    }

    pub(super) async fn turn(&mut self) -> TaskAction<T> {
        loop {
            let interval = self.pace.borrow_and_update().interval;
            // A shorter interval takes effect at once.
            self.next = self.next.min(Instant::now() + interval);
            tokio::select! {
                biased;
                order = self.orders.recv() => {
                    self.next = Instant::now();
                    return order.map_or(TaskAction::End, |(id, order)| TaskAction::Order(id, order));
                }
                () = tokio::time::sleep_until(self.next) => {
                    self.next = Instant::now() + interval;
                    return TaskAction::Look(*self.pace.borrow());
                }
                changed = self.pace.changed() => if changed.is_err() {
                    return TaskAction::End;
                },
            }
        }
    }
}
