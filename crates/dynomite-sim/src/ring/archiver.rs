//! Simulates how a sidecar uploads the log of writes to the archive, for point-in-time recovery. As
//! in the sidecar, the real [`ArchiveDuty`] decides when to upload, and the real [`Head`] tracks
//! the end of the archive.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{ArchiveReport, ChainEnd, ClusterRef, NodeReport};
use dynomite_engine::Files as _;
use dynomite_lifecycle::{ArchiveDuty, ArchiveOutcome, ArchiveRole, ArchiveStep};
use dynomite_order::{BacklogReader, Continuation};
use dynomite_protocol::token::Token;
use dynomite_snapshot::log::{Chain, ChainName, Head, sample};

use super::bucket::{STORE_RELEASE, place};
use super::{Disk, Ring};
use crate::time::shown;

pub(super) struct Archiver {
    cluster: ClusterRef,
    group: Token,
    role: ArchiveRole,
    duty: ArchiveDuty,
    began: Duration,
    due: Duration,
    /// The token's current chain (a gapless series of archived log files) and its head (where it
    /// ends), as this node has last read or written them.
    head: Option<(Chain, Head)>,
    is_drained: bool,
}

impl Archiver {
    pub(super) fn report(&self) -> ArchiveReport {
        let end = |(chain, head): &(Chain, Head)| ChainEnd {
            name: chain.name.to_string(),
            last: head.last,
            until: head.until,
            idle_until: None,
        };
        ArchiveReport {
            chain: self.head.as_ref().map(end),
            is_drained: self.is_drained,
            ..ArchiveReport::default()
        }
    }
}

impl Disk {
    pub fn backlog_reader(&self) -> BacklogReader<impl Fn(&str) -> Result<Bytes, Infallible>> {
        BacklogReader::new(self.backlog.list(), |name: &str| {
            Ok(self.backlog.read(name))
        })
    }
}

impl Ring {
    /// Uploads the node's new log entries to the archive, if that is due. `is_last` is true when
    /// the sidecar shuts down.
    pub(super) fn archive(&mut self, node: usize, is_last: bool) {
        let (now, pod) = (self.now, &mut self.nodes[node]);
        let (Some(sidecar), Some(desired)) = (&mut pod.sidecar, &pod.disk.desired) else {
            return;
        };
        let order = desired.archive.as_ref().filter(|_| !is_last);
        let Some(order) = order else {
            if let Some(mut last) = sidecar.archiver.take() {
                last.role = ArchiveRole::Resting;
                self.extend_chain(node, &mut last);
            }
            return;
        };
        let report = NodeReport {
            phase: sidecar.outline.phase,
            engine: sidecar.outline.engine.clone(),
            ..NodeReport::new("", "", "", shown(now, 0))
        };
        let role = ArchiveRole::of(&report, desired.hold.is_some());
        let mut archiver = match sidecar.archiver.take() {
            Some(same) if same.role == role && same.cluster == desired.cluster => same,
            other => Archiver {
                cluster: desired.cluster.clone(),
                group: Token(desired.node.token.0),
                role,
                duty: ArchiveDuty::new(role, Duration::from_secs(order.interval_seconds.into())),
                began: now,
                due: now,
                head: other
                    .filter(|it| it.cluster == desired.cluster)
                    .and_then(|it| it.head),
                is_drained: false,
            },
        };
        if archiver.due <= now {
            self.take_round(node, &mut archiver);
        }
        if let Some(sidecar) = self.sidecar(node) {
            sidecar.archiver = Some(archiver);
        }
    }

    fn take_round(&mut self, node: usize, archiver: &mut Archiver) {
        let elapsed = self.now.saturating_sub(archiver.began);
        if self.read_head(archiver) {
            archiver.duty.note_moved_head(elapsed);
        }
        let outcome = if archiver.duty.uploads(elapsed) {
            self.extend_chain(node, archiver)
        } else {
            ArchiveOutcome::Watched
        };
        let step = archiver.duty.next(outcome, elapsed, elapsed);
        archiver.is_drained = matches!(step, ArchiveStep::Drained(_));
        archiver.due = self.now
            + match step {
                ArchiveStep::Wait(pause) | ArchiveStep::Drained(pause) => pause,
                ArchiveStep::BeginChain => {
                    self.begin_chain(node, archiver);
                    Duration::from_secs(1)
                }
            };
    }

    /// Reads from the bucket where the token's archived log ends. Returns whether another replica
    /// has extended it since this node's last read or write.
    fn read_head(&self, archiver: &mut Archiver) -> bool {
        let chain = self.bucket.newest_chain(&archiver.cluster, archiver.group);
        let stored = chain.and_then(|it| self.bucket.head(&it).map(|head| (it, head)));
        std::mem::replace(&mut archiver.head, stored) != archiver.head
    }

    fn extend_chain(&mut self, node: usize, archiver: &mut Archiver) -> ArchiveOutcome {
        self.read_head(archiver);
        let position = self.nodes[node].facts().position;
        let Some((chain, stored)) = archiver.head.clone() else {
            return ArchiveOutcome::Broken;
        };
        if archiver.role == ArchiveRole::Leader
            && position.is_some_and(|it| !chain.name.fits(it.base))
        {
            return ArchiveOutcome::Broken;
        }
        let (mut head, mut entries, mut needs_segment) = (stored, Vec::new(), false);
        let backlog = self.nodes[node].disk.backlog_reader();
        let outcome = 'reading: loop {
            let Ok(next) = backlog.after(head.last);
            let read = match next {
                Continuation::Entries(read) => read,
                Continuation::End => break ArchiveOutcome::Complete,
                Continuation::Behind => break ArchiveOutcome::Behind,
                Continuation::Broken => break ArchiveOutcome::Gap,
            };
            for entry in read {
                let Ok(needs_record) = head.extend(&entry) else {
                    break 'reading ArchiveOutcome::Broken;
                };
                needs_segment |= needs_record;
                entries.push(entry);
            }
        };
        drop(backlog);
        let now = shown(self.now, 0);
        if needs_segment {
            head = stored;
            let (key, bytes) = sample::segment(&chain, &mut head, &entries, STORE_RELEASE)
                .expect("entries in order");
            self.bucket.put(key, bytes, now);
        }
        self.bucket
            .put(chain.head_key(), head.write(&chain).into(), now);
        archiver.head = Some((chain, head));
        match position {
            Some(at) if at.history != 0 && at.history != head.last.history => {
                ArchiveOutcome::Broken
            }
            Some(at)
                if archiver.role == ArchiveRole::Resting
                    && outcome != ArchiveOutcome::Broken
                    && at.committed > head.last.entry.number =>
            {
                ArchiveOutcome::Gap
            }
            _ => outcome,
        }
    }

    fn begin_chain(&mut self, node: usize, archiver: &mut Archiver) {
        let pod = &self.nodes[node];
        let Ok(start) = pod.disk.backlog_reader().newest_stamp();
        let start = start.zip(pod.facts().position);
        let start = start
            .filter(|((first, _), at)| (at.history, at.term) == (first.history, first.entry.term));
        let Some(((first, stamp), position)) = start else {
            return;
        };
        let name = ChainName::on_base(archiver.head.as_ref().map(|it| it.0.name), position.base, 0);
        let chain = Chain {
            place: place(&archiver.cluster),
            group: archiver.group,
            name,
        };
        self.say(format!(
            "{} begins the chain {name} after {first}",
            self.nodes[node].name
        ));
        let head = Head::begin(first, stamp);
        self.bucket.put(
            chain.head_key(),
            head.write(&chain).into(),
            shown(self.now, 0),
        );
        archiver.head = Some((chain, head));
    }
}
