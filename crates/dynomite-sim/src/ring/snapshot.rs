//! Simulates a sidecar's part in a backup. The sidecar waits until its store has the writes that
//! the other replicas have committed. It then takes a snapshot, and records the snapshot's position
//! in the replicated log.

use std::time::Duration;

use dynomite_api::contract::{NodeDesired, SnapshotOrder, SnapshotReport, SnapshotState};
use dynomite_order::Continuation;
use dynomite_protocol::applied_position::Bound;
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::LogIndex;
use dynomite_protocol::rescale::RescaleTask;
use dynomite_protocol::token::Token;
use dynomite_snapshot::manifest::LogPosition;
use jiff::Timestamp;
use serde_json::json;

use super::{Node, Ring};
use crate::store::Keys;
use crate::time::shown;

const SNAPSHOT_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How many attempts at a snapshot insist on knowing its position in the replicated log. Later
/// attempts succeed without a position.
const INSISTS: u32 = 2;

pub(super) struct SnapshotJob {
    pub(super) report: SnapshotReport,
    deadline: Duration,
    /// The last log entry that any replica had committed when the snapshot was requested. The
    /// snapshot must include this entry.
    awaited: Option<LogIndex>,
    /// Once the snapshot is taken: its keys, the last log entry that they include, and the time at
    /// which the upload finishes.
    taken: Option<(Keys, Option<Cursor>, Duration)>,
}

fn failure(reason: &str) -> SnapshotState {
    SnapshotState::Failed {
        reason: reason.to_owned(),
        message: "see the transcript".to_owned(),
        retry: true,
    }
}

fn own_order(pod: &Node) -> Option<(&NodeDesired, &SnapshotOrder)> {
    let desired = pod.disk.desired.as_ref()?;
    Some((
        desired,
        desired
            .snapshot
            .as_ref()
            .filter(|it| it.pod_uid == pod.uid)?,
    ))
}

/// The token at which the node's range of key hashes ends; `None` while a rescale moves keys.
fn range_end(desired: &NodeDesired) -> Option<Token> {
    let group = Token(desired.node.token.0);
    desired.rescale.as_ref().map_or(Some(group), |rescale| {
        let is_settled = !matches!(rescale.task, Some(RescaleTask::HandOver(_)));
        rescale.map.owners.token_of(group).filter(|_| is_settled)
    })
}

impl Ring {
    /// Advances the snapshot that the operator has requested for a backup. `is_start` is true when
    /// the sidecar has just started. A request that already exists then was begun by an earlier
    /// sidecar, so this reports it as interrupted.
    pub(super) fn take_snapshot(&mut self, node: usize, is_start: bool) {
        let held = self.sidecar(node).and_then(|it| it.snapshot.take());
        let Some((desired, order)) =
            own_order(&self.nodes[node]).map(|it| (it.0.clone(), it.1.clone()))
        else {
            return;
        };
        let same = held
            .filter(|it| (&it.report.backup, it.report.attempt) == (&order.backup, order.attempt));
        let mut job = same.unwrap_or_else(|| {
            let replicas = self.nodes.iter().filter(|it| {
                it.token() == Some(desired.node.token)
                    && it.datacenter == self.nodes[node].datacenter
            });
            SnapshotJob {
                report: SnapshotReport {
                    backup: order.backup.clone(),
                    attempt: order.attempt,
                    started_at: shown(self.now, self.nodes[node].clock_ms),
                    bytes: 0,
                    stored_bytes: 0,
                    state: if is_start {
                        failure("Interrupted")
                    } else {
                        SnapshotState::Running
                    },
                },
                deadline: self.now + SNAPSHOT_WAIT_TIMEOUT,
                awaited: replicas
                    .filter_map(|it| Some(it.facts().position?.committed))
                    .max(),
                taken: None,
            }
        });
        if job.report.state == SnapshotState::Running
            && let Some(end) = self.advance_snapshot(node, &desired, &mut job)
        {
            job.report.state = end;
        }
        if let Some(sidecar) = self.sidecar(node) {
            sidecar.snapshot = Some(job);
        }
    }

    /// Returns the job's final state if the job has ended.
    fn advance_snapshot(
        &mut self,
        node: usize,
        desired: &NodeDesired,
        job: &mut SnapshotJob,
    ) -> Option<SnapshotState> {
        let (pod, is_late) = (&self.nodes[node], self.now > job.deadline);
        let Some(token) = range_end(desired) else {
            return Some(failure("RingMoving"));
        };
        if !pod.life()?.donates() {
            return (job.taken.is_some() || is_late).then(|| failure("ProofLost"));
        }
        let is_moving = desired.rescale.as_ref().is_some_and(|it| it.task.is_some());
        let needs_position =
            desired.archive.is_some() && !is_moving && job.report.attempt < INSISTS;
        let Some((keys, applied_position, uploaded_at)) = &job.taken else {
            let applied_position = self.position_in_chain(node, desired);
            if pod.facts().position.map(|it| it.last) < job.awaited {
                return is_late.then(|| failure("WritesMissing"));
            }
            if needs_position && applied_position.is_none() {
                return is_late.then(|| failure("NoLogPosition"));
            }
            let mut keys = pod.keys().clone();
            keys.retain(|key, _| {
                self.group_of(key) == pod.token()
                    && !key
                        .as_bytes()
                        .starts_with(dynomite_protocol::rescale::MOVE_KEY_PREFIX)
            });
            job.taken = Some((
                keys,
                applied_position.filter(|_| !is_moving),
                self.now + self.random.millis(4000),
            ));
            job.deadline = self.now + SNAPSHOT_WAIT_TIMEOUT;
            return None;
        };
        let group = Token(desired.node.token.0);
        let position = applied_position.and_then(|cursor| {
            Some(LogPosition {
                group,
                cursor,
                time: time_after(pod, cursor)?,
            })
        });
        if self.now < *uploaded_at || applied_position.is_some() && position.is_none() && !is_late {
            return None;
        }
        if needs_position && position.is_none() {
            return Some(failure("NoLogPosition"));
        }
        let (backup, name) = (
            (&desired.cluster, job.report.backup.as_str()),
            (token, job.report.attempt),
        );
        let mut entry =
            self.bucket
                .put_snapshot(backup, name, keys.clone(), shown(self.now, pod.clock_ms));
        entry["log"] = json!(position);
        Some(SnapshotState::Done { entry })
    }

    /// The exact log position that the store has applied. `None` unless the newest archived log of
    /// this token can be replayed from that position.
    fn position_in_chain(&self, node: usize, desired: &NodeDesired) -> Option<Cursor> {
        let applied_position = self.nodes[node]
            .store
            .as_ref()?
            .data
            .applied_position()
            .filter(|it| it.bound() == Bound::Exact)?;
        let chain = self
            .bucket
            .newest_chain(&desired.cluster, Token(desired.node.token.0))?;
        let (first, at) = (
            self.bucket.head(&chain)?.first,
            Cursor::from(applied_position.position),
        );
        (first.history == at.history
            && first.entry.number <= at.entry.number
            && chain.name.fits(applied_position.position.base))
        .then_some(at)
    }
}

/// The first timestamp that the engine's replication backlog has after the log position `cursor`.
/// Such a timestamp shows that the entry at `cursor` is committed.
fn time_after(pod: &Node, cursor: Cursor) -> Option<Timestamp> {
    let Ok(Continuation::Entries(entries)) = pod.disk.backlog_reader().after(cursor) else {
        return None;
    };
    let stamp = entries.iter().find_map(|it| it.stamp)?;
    Timestamp::from_millisecond(stamp.unix_millis.try_into().ok()?).ok()
}
