//! Sends writes to other datacenters, in a ring that has no home datacenter.
//!
//! The node that has received a write sends one copy to each other datacenter, and never retries.
//! Under leader-based replication, the copy waits until the write is committed, and stays behind
//! this node's earlier writes to the same token. A counter records each write that another
//! datacenter may have missed.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | the writes that wait for their commit |
//! | `copy` | the commands that repeat a write |
//! | `delivery` | which node gets a copy, and when it counts as missed |

mod copy;
mod delivery;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use dynomite_protocol::resp::Request;
use dynomite_protocol::token::Token;

use self::copy::Original;
use self::delivery::{count_missed_everywhere, is_congested, send_everywhere};
use super::context::Context;
use crate::budget::{Budget, Charge};
use crate::interface::LinkId;
use crate::job::JobPart;
use crate::limits::{BOOKKEEPING_BYTES, MAX_UNCOMMITTED_COPY_BYTES};
use crate::link::{CommitProgress, PartId};

pub(super) use self::delivery::note_outcome;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The write has been sent towards the leader, and this part of the client's request waits for
    /// the answer.
    Submitted(PartId),
    /// This replica has acknowledged the write at `DC_ONE`, possibly before its commit. The write
    /// is in the log entry with this index, or in an earlier entry.
    Tentative(LinkId, u64),
    Committed,
    /// Leader-based replication was switched off, so the write went straight to the stores.
    Distributed,
    /// The write may or may not have taken effect in this datacenter.
    Unknown,
}

#[derive(Debug)]
struct Waiting {
    /// The id under which the write was submitted to the leader.
    id: u64,
    stage: Stage,
    original: Original,
    copies: Vec<Request>,
    charge: Charge,
}

#[derive(Debug)]
pub(super) struct Remote {
    by_token: BTreeMap<Token, VecDeque<Waiting>>,
    /// The last commit report of each replica. If a replica has sent no report, the writes that it
    /// has answered are committed.
    progress: BTreeMap<LinkId, CommitProgress>,
    bytes: Budget,
}

impl Default for Remote {
    fn default() -> Self {
        Self {
            by_token: BTreeMap::new(),
            progress: BTreeMap::new(),
            bytes: Budget::new(MAX_UNCOMMITTED_COPY_BYTES),
        }
    }
}

impl Remote {
    /// Queues a write for the other datacenters until the token's leader has committed it. Call it
    /// before the write is submitted to the leader as the operation `id`.
    pub(super) fn hold(&mut self, cx: &mut Context<'_>, token: Token, id: u64, part: PartId) {
        let original = self.original_of(cx, part);
        if original.as_ref().is_some_and(Original::needs_effects) {
            cx.jobs.ask_for_effects(part);
        }
        self.push(cx, token, id, Stage::Submitted(part), original);
    }

    /// Sends a leaderless write to the other datacenters. It has no commit to wait for, but stays
    /// behind earlier queued writes of its token.
    pub(super) fn send(&mut self, cx: &mut Context<'_>, part: PartId, segment: usize) {
        let token = cx.ring.topology().segment(segment).group;
        if let Some(last) = self.by_token.get(&token).and_then(VecDeque::back) {
            let original = self.original_of(cx, part);
            self.push(cx, token, last.id, Stage::Distributed, original);
        } else if let Some(payload) = cx.jobs.part(part).map(|part| part.payload.clone()) {
            send_everywhere(cx, segment, &payload, false);
        }
    }

    fn original_of(&self, cx: &Context<'_>, part: PartId) -> Option<Original> {
        let part = cx.jobs.part(part).filter(|_| !self.bytes.is_exceeded())?;
        Original::of(cx, part)
    }

    fn push(
        &mut self,
        cx: &mut Context<'_>,
        token: Token,
        id: u64,
        stage: Stage,
        original: Option<Original>,
    ) {
        let Some(original) = original else {
            return count_missed_everywhere(cx);
        };
        self.by_token.entry(token).or_default().push_back(Waiting {
            id,
            stage,
            charge: self
                .bytes
                .charge(original.payload().len() + 2 * BOOKKEEPING_BYTES),
            original,
            copies: Vec::new(),
        });
    }

    /// Updates the writes that are queued for other datacenters from a replica's answers. Removes
    /// the attached effects (replicated commands) from those answers.
    pub(super) fn take_answers(
        &mut self,
        cx: &Context<'_>,
        from: LinkId,
        answers: &mut [(u64, Bytes)],
    ) {
        let Some(queue) = cx
            .links
            .token_of(from)
            .and_then(|token| self.by_token.get_mut(&token))
        else {
            return;
        };
        for (id, answer) in answers {
            let at = queue.partition_point(|it| it.id < *id);
            let Some(write) = queue.get_mut(at).filter(|it| it.id == *id) else {
                continue;
            };
            let Stage::Submitted(part) = write.stage else {
                continue;
            };
            let Some(copies) = write.original.copies(cx.settings, answer) else {
                write.stage = Stage::Unknown;
                continue;
            };
            let is_final = cx.jobs.part(part).is_some_and(JobPart::needs_quorum);
            write.stage = match self.progress.get(&from).filter(|_| !is_final) {
                Some(progress) => Stage::Tentative(from, progress.executed),
                None => Stage::Committed,
            };
            if write.original.needs_effects() {
                let bytes: usize = copies.iter().map(|it| it.raw().len()).sum();
                write.charge.set(write.charge.bytes() + bytes);
            }
            write.copies = copies;
        }
    }

    pub(super) fn take_progress(&mut self, replica: LinkId, progress: CommitProgress) {
        if self
            .progress
            .get(&replica)
            .is_some_and(|last| !progress.continues(last))
        {
            self.forget_replica(replica);
        }
        self.progress.insert(replica, progress);
    }

    /// Called when a replica will never report the commit of the writes that it has answered so
    /// far.
    pub(super) fn forget_replica(&mut self, replica: LinkId) {
        let Some(last) = self.progress.remove(&replica) else {
            return;
        };
        for write in self.by_token.values_mut().flatten() {
            if let Stage::Tentative(from, entry) = write.stage
                && from == replica
            {
                let is_known = entry <= last.committed || write.copies.is_empty();
                write.stage = if is_known {
                    Stage::Committed
                } else {
                    Stage::Unknown
                };
            }
        }
    }

    /// Records that a replica has handed these writes back, because it has switched off
    /// leader-based replication.
    pub(super) fn note_returned(&mut self, parts: &[PartId]) {
        let parts: BTreeSet<_> = parts.iter().collect();
        for write in self.by_token.values_mut().flatten() {
            if matches!(write.stage, Stage::Submitted(part) if parts.contains(&part)) {
                write.stage = Stage::Distributed;
            }
        }
    }

    /// Sends the queued writes that need not wait any longer to the other datacenters.
    pub(super) fn release(&mut self, cx: &mut Context<'_>) {
        self.by_token.retain(|_, queue| {
            while let Some(write) = queue.front() {
                let segment = write.original.segment(cx.ring);
                match write.stage {
                    Stage::Submitted(part) if cx.jobs.part(part).is_some_and(JobPart::is_open) => {
                        break;
                    }
                    Stage::Submitted(..) | Stage::Unknown => count_missed_everywhere(cx),
                    Stage::Tentative(from, entry)
                        if self
                            .progress
                            .get(&from)
                            .is_some_and(|it| it.committed < entry) =>
                    {
                        break;
                    }
                    // Pause while the connection's queue is full. After a long wait for a majority,
                    // more writes may be ready than fit into that queue.
                    _ if is_congested(cx, segment) => break,
                    Stage::Distributed => {
                        send_everywhere(cx, segment, write.original.payload(), false);
                    }
                    Stage::Tentative(..) | Stage::Committed => {
                        for copy in &write.copies {
                            send_everywhere(cx, segment, copy.raw(), true);
                        }
                    }
                }
                queue.pop_front();
            }
            !queue.is_empty()
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_token.is_empty()
    }
}
