//! Counts the replicas that have a connection's writes, for `WAIT` and `WAITAOF`.
//!
//! ```text
//!   coordinator ◀─ answers, "up to entry 42 of term 3" ── one replica       with each reply
//!               ── AskHolding ──────────────────────────▶ all replicas      each tick, while a client waits
//!               ◀─ Holding: "entry 50 of term 4, which began after 45 of 3"
//! ```
//!
//! A replica counts only if it has reported its own progress, and only if the terms in the report
//! prove that its log contains the write's entry. Engines of older releases ignore `AskHolding`, so
//! they never count.
//!
//! | files | contents |
//! |---|---|
//! | `writes`, `group` | the coordinator's side: each connection's log entries, and each token's reports |
//! | `reports` | the replica's side |

mod group;
mod reports;
mod writes;

use std::collections::BTreeMap;

use dynomite_order::{Holding, Operation, Waiter};
use dynomite_protocol::token::Token;
use slotmap::SecondaryMap;

use self::group::Group;
use self::reports::Reports;
use self::writes::Writes;
use super::Replica;
use crate::command::Access;
use crate::interface::{LinkId, Now, SessionId};
use crate::link::{OrderMessage, PartId};
use crate::replicate::context::Context;

pub(crate) use self::group::Reached;
pub(crate) use self::writes::Uncounted;

#[derive(Debug, Default)]
pub(crate) struct Holders {
    by_client: SecondaryMap<SessionId, Writes>,
    groups: BTreeMap<Token, Group>,
    reports: Reports,
}

impl Holders {
    pub(crate) fn open(&mut self, client: SessionId) {
        self.by_client.insert(client, Writes::default());
    }

    pub(crate) fn close(&mut self, client: SessionId) {
        self.by_client.remove(client);
        for group in self.groups.values_mut() {
            group.forget_client(client);
        }
    }

    /// Returns a function that records the log entry of each write that a reply answers. `holding`
    /// is the log position that came with the reply.
    pub(super) fn recorder(
        &mut self,
        token: Token,
        holding: Option<&Holding>,
    ) -> impl FnMut(&Context<'_>, PartId, &Operation) {
        let (group, by_client) = (self.groups.entry(token).or_default(), &mut self.by_client);
        if let Some(holding) = holding {
            group.learn(holding);
        }
        move |cx, part, operation| {
            let job = cx.jobs.get(part.job).filter(|_| operation.write);
            let Some(writes) = job.and_then(|it| by_client.get_mut(it.session())) else {
                return;
            };
            let entry = match holding {
                _ if operation.local => return writes.give_up(Uncounted::Local),
                None => return writes.give_up(Uncounted::Untraced),
                Some(holding) if operation.quorum => holding.committed,
                Some(holding) => holding.executed,
            };
            writes.note(cx.ring.changed_at(), token, entry, group.ancestry());
        }
    }

    /// Called when a part of a request goes straight to the stores. If it is a write, records that
    /// `WAIT` cannot count its replicas, because a write without a leader has no log entry.
    pub(crate) fn note_distributed(&mut self, cx: &Context<'_>, id: PartId) {
        if let Some(job) = cx.jobs.get(id.job)
            && let Some(part) = job.parts().get(id.index)
            && part.question.access == Access::Write
            && part.group.is_some()
            && let Some(writes) = self.by_client.get_mut(job.session())
        {
            writes.give_up(Uncounted::Untraced);
        }
    }

    /// Records that `WAIT` has told the client that the replicas of its writes cannot be counted.
    pub(crate) fn note_told(&mut self, client: SessionId) {
        if let Some(writes) = self.by_client.get_mut(client) {
            writes.note_told();
        }
    }

    /// Counts the replicas that have a client's writes, from the log positions that they have
    /// reported so far. Also asks them for new reports. If `listens` is true, the next report wakes
    /// the client.
    pub(super) fn count(
        &mut self,
        cx: &mut Context<'_>,
        client: SessionId,
        listens: bool,
    ) -> Result<Reached, Uncounted> {
        let writes = self.by_client.get_mut(client).ok_or(Uncounted::Untraced)?;
        writes.follow_moves(cx.ring, |token, entry| {
            self.groups
                .get(&token)
                .is_some_and(|it| it.has_committed(entry))
        });
        let mut tokens = writes.tokens();
        // If the connection has not written anything, Redis' `WAIT` counts the connected replicas.
        // Do the same for this node's token.
        if tokens.is_empty() {
            tokens.push(cx.settings.token);
        }
        let counts = tokens.into_iter().map(|token| {
            let group = self.groups.entry(token).or_default();
            if group.renew(cx.now, cx.ring.changed_at(), listens.then_some(client)) {
                ask(cx, token, &mut self.reports);
            }
            writes.count(cx.now, cx.ring, token, group)
        });
        let least = counts.reduce(Reached::least).unwrap_or_default();
        writes.uncounted().map_or(Ok(least), Err)
    }

    pub(crate) fn take_report(
        &mut self,
        cx: &mut Context<'_>,
        from: LinkId,
        epoch: u64,
        holding: Option<Holding>,
    ) {
        // Ignore a report from before a rescale last moved keys, because the replica may not have
        // had the moved keys yet.
        let token = cx
            .links
            .token_of(from)
            .filter(|_| epoch == cx.ring.changed_at());
        if let Some(group) = token.and_then(|it| self.groups.get_mut(&it)) {
            for client in group.take_report(cx.now, from, holding) {
                cx.sessions.wake(client);
            }
        }
    }

    pub(super) fn forget_replica(&mut self, replica: LinkId) {
        for group in self.groups.values_mut() {
            group.forget_replica(replica);
        }
    }

    pub(crate) fn take_question(&mut self, now: Now, from: SessionId, epoch: u64) {
        self.reports
            .take_question(now, Waiter::Caller(from.into()), epoch);
    }

    /// Whether any node has recently asked for this replica's log position, because a client of
    /// that node is in `WAIT`.
    pub(super) fn is_asked(&self) -> bool {
        self.reports.is_asked()
    }

    pub(super) fn has_new_question(&self) -> bool {
        self.reports.has_new_question()
    }

    pub(super) fn send_reports(&mut self, cx: &mut Context<'_>, replica: &Replica) {
        for (to, epoch, holding) in self.reports.take_due(cx.now, replica) {
            match to {
                Waiter::Own => self.take_report(cx, LinkId::STORE, epoch, holding),
                Waiter::Caller(id) => cx
                    .sessions
                    .send_order(id.into(), &OrderMessage::Holding(epoch, holding)),
            }
        }
    }
}

fn ask(cx: &mut Context<'_>, token: Token, own: &mut Reports) {
    let epoch = cx.ring.changed_at();
    let nodes = cx
        .ring
        .topology()
        .racks()
        .iter()
        .flat_map(|rack| &rack.nodes);
    for &(_, node) in nodes.filter(|(its, _)| *its == token) {
        if node == LinkId::STORE {
            own.take_question(cx.now, Waiter::Own, epoch);
        } else {
            cx.links
                .send_order(cx.now, node, &OrderMessage::AskHolding(epoch));
        }
    }
}
