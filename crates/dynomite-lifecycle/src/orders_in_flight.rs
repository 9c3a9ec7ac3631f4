//! Orders: one is in flight at a time, and each ends with an answer or a timeout.

use std::time::Duration;

use jiff::Timestamp;

use crate::effect::{Addressee, NodeEffect, Order};
use crate::event::OrderId;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::time::elapsed;

/// An order without an answer after this time has failed. The sidecar's own timeouts are shorter.
pub(crate) const ORDER_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
struct InFlight {
    id: OrderId,
    order: Order,
    since: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Orders {
    in_flight: Option<InFlight>,
    last_id: u64,
}

impl Orders {
    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight.is_some()
    }

    pub(crate) fn is_in_flight(&self, order: &Order) -> bool {
        self.in_flight.as_ref().is_some_and(|it| it.order == *order)
    }

    /// Whether no order to this addressee is in flight.
    pub(crate) fn is_settled(&self, addressee: Addressee) -> bool {
        let in_flight = self.in_flight.as_ref();
        in_flight.is_none_or(|it| it.order.addressee() != addressee)
    }

    /// Stops waiting for the order in flight. A late answer is ignored.
    pub(crate) fn abandon(&mut self) {
        self.in_flight = None;
    }
}

impl Lifecycle {
    /// Gives an order, unless another order is in flight.
    pub(crate) fn order(&mut self, now: Timestamp, order: Order) {
        if self.orders.is_busy() {
            return;
        }
        if order == Order::Expose {
            // The socket counts as exposed from now on, so a failure always withdraws it.
            self.exposed = true;
        }
        if order == Order::PauseStream {
            self.warm_ups.stream_held = true;
        }
        let id = self.issue(order.clone());
        self.orders.in_flight = Some(InFlight {
            id,
            order,
            since: now,
        });
    }

    /// Gives an order even while another order is in flight. The caller tracks the answer.
    pub(crate) fn issue(&mut self, order: Order) -> OrderId {
        self.orders.last_id += 1;
        let id = OrderId(self.orders.last_id);
        self.effects.push(NodeEffect::Order(id, order));
        id
    }

    /// Ends and returns the order in flight, if `id` names it.
    pub(crate) fn answered(&mut self, id: OrderId) -> Option<Order> {
        let flying = self.orders.in_flight.take_if(|flying| flying.id == id)?;
        match flying.order.addressee() {
            Addressee::Store => self.store.outdate(),
            Addressee::Engine => self.engine.outdate(),
            Addressee::Files | Addressee::Donor | Addressee::Tunnel => {}
        }
        Some(flying.order)
    }

    pub(crate) fn expire_order(&mut self, now: Timestamp) {
        let Some(flying) = &self.orders.in_flight else {
            return;
        };
        if elapsed(now, flying.since) < ORDER_LIMIT {
            return;
        }
        let id = flying.id;
        if let Some(order) = self.answered(id) {
            let why = format!("no answer within {} s", ORDER_LIMIT.as_secs());
            self.failed(now, &order, why);
        }
    }

    pub(crate) fn done(&mut self, now: Timestamp, order: &Order) {
        match order {
            Order::Record(record) => {
                self.grants_recorded(record);
                self.recorded();
                self.load_order_done(now, order);
            }
            Order::Consistency(set) => self.settings.consistency = Some(*set),
            Order::Timeout(set) => self.timeout_taken(*set),
            Order::StoreSetting { name, value } => self.setting_taken(name, value),
            Order::CopyDonor | Order::Detach | Order::FollowFeed => {
                self.warm_up_order_done(now, order);
                self.load_order_done(now, order);
            }
            Order::SavePrevious { .. } => self.load_order_done(now, order),
            Order::PauseStream | Order::CheckCapture(_) | Order::LetThrough { .. } => {
                self.cut_order_done(now, order);
            }
            Order::CommitCapture(_) => self.committed(),
            Order::KillScript => self.script_killed(now),
            Order::SetAside => self.files_set_aside(now),
            Order::KeepFiles => self.files_kept(now),
            Order::Expose
            | Order::EngineState(_)
            | Order::ReadDonor
            | Order::ReadCut
            | Order::Provide { .. }
            | Order::AskPeers => {}
        }
    }

    pub(crate) fn failed(&mut self, now: Timestamp, order: &Order, why: String) {
        match order {
            Order::KillScript => self.slow_request.kill_failed(&why),
            // A failed order for the engine's state does not end a load: it is repeated.
            _ if !matches!(order, Order::EngineState(_)) && self.load_order_failed(now, &why) => {}
            Order::Record(_) => self.record_failed(now, &why),
            Order::Expose => self.exposed_failed(now, &why),
            Order::SetAside => self.files_not_set_aside(now, &why),
            Order::KeepFiles => self.files_not_moved(now, &why),
            Order::StoreSetting { name, .. } => self.setting_unanswered(now, name, &why),
            Order::CopyDonor | Order::Detach | Order::FollowFeed | Order::ReadDonor => {
                self.warm_up_order_failed(now, order, &why);
            }
            Order::AskPeers
            | Order::PauseStream
            | Order::ReadCut
            | Order::CheckCapture(_)
            | Order::LetThrough { .. } => self.cut_order_failed(now, order, &why),
            Order::CommitCapture(_) => self.commit_failed(now, &why),
            // Both orders belong to a load. The first arm has handled a load that is still running.
            Order::SavePrevious { .. } | Order::Provide { .. } => {}
            // These orders are repeated until the engine has the wanted value.
            Order::EngineState(_) | Order::Consistency(_) | Order::Timeout(_) => {
                self.note(false, reason::ENGINE_UNRESPONSIVE, why);
            }
        }
    }
}
