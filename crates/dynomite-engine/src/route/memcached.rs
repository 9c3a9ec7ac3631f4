//! Routes the commands of memcached to the nodes that own their keys.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::memcached::{Change, Inspection, words};
use dynomite_protocol::resp::write;
use dynomite_protocol::store::Ability;
use smallvec::SmallVec;

use super::{Reach, Router, store_question};
use crate::answer::Merge;
use crate::command::{Access, Class, Command, Compare, row};
use crate::interface::{LinkId, SessionId};
use crate::job::{JobOrAnswer, JobPart, JobPlan};
use crate::store::memcached::{Decision, HitOrder};

static READ: Command = Command {
    compare: Compare::ByHit,
    ..row("get", -2, Access::Read, Class::Store)
};
static WRITE: Command = row("set", -2, Access::Write, Class::Store);
static FLUSH: Command = row("flush_all", 1, Access::Write, Class::Flush);

impl Router<'_> {
    pub(crate) fn plan_get(&self, id: SessionId, line: Bytes) -> JobOrAnswer {
        let mut reach = self.reach_of(id, Access::Read);
        // Treat `DC_SAFE_QUORUM` as `DC_QUORUM`, because replicas that differ result in a cache
        // miss at either level.
        if reach.level == Consistency::DcSafeQuorum {
            reach.level = Consistency::DcQuorum;
        }
        self.plan_retrieval(line, |line, segment| {
            self.cache_part(&READ, line, segment, reach)
        })
    }

    pub(crate) fn plan_gets(&self, id: SessionId, line: Bytes) -> JobOrAnswer {
        self.plan_retrieval(line, |line, segment| {
            self.decided_part(id, &READ, Decision::of_read(line), segment)
        })
    }

    pub(crate) fn plan_inspection(&self, id: SessionId, inspection: Inspection) -> JobOrAnswer {
        self.ring.check_known()?;
        let segment = self.segment_of(&inspection.key)?;
        let part = self.decided_part(id, &READ, Decision::of_read(inspection.line), segment);
        Ok(JobPlan::new(&READ, vec![part], Merge::Only))
    }

    /// Splits a `get` or `gets` into one request for each key range (segment), unless all its keys
    /// are in the same range.
    fn plan_retrieval(&self, line: Bytes, part: impl Fn(Bytes, usize) -> JobPart) -> JobOrAnswer {
        self.ring.check_known()?;
        if let Some(segment) = self.only_segment(&line) {
            return Ok(JobPlan::new(&READ, vec![part(line, segment)], Merge::Only));
        }
        let name = words(&line).next().unwrap_or_default();
        let mut place_of_segment = vec![None; self.ring.topology().segments()];
        let (mut lines, mut places) = (Vec::new(), Vec::new());
        for key in words(&line).skip(1) {
            let segment = self.segment_of(key)?;
            let place = *place_of_segment[segment].get_or_insert_with(|| {
                lines.push((segment, BytesMut::from(name)));
                lines.len() - 1
            });
            lines[place].1.extend_from_slice(b" ");
            lines[place].1.extend_from_slice(key);
            places.push(place);
        }
        let parts = lines.into_iter().map(|(segment, mut line)| {
            line.extend_from_slice(b"\r\n");
            part(line.freeze(), segment)
        });
        let merge = Merge::Hits(Box::new(HitOrder::OfLine(line, places)));
        Ok(JobPlan::fragmented(&READ, parts.collect(), merge))
    }

    fn only_segment(&self, line: &[u8]) -> Option<usize> {
        if self.ring.topology().segments() == 1 {
            return Some(0);
        }
        let mut segments = words(line).skip(1).map(|key| self.segment_of(key).ok());
        let first = segments.next()?;
        first.filter(|_| segments.all(|other| other == first))
    }

    pub(crate) fn plan_change(&self, id: SessionId, decision: Decision) -> JobOrAnswer {
        let part = self.changing_part(id, decision)?;
        Ok(JobPlan::new(&WRITE, vec![part], Merge::Only))
    }

    pub(crate) fn plan_touches(&self, id: SessionId, changes: Vec<Change>) -> JobOrAnswer {
        let parts = changes
            .into_iter()
            .map(|it| self.changing_part(id, Decision::of(it)));
        let merge = Merge::Hits(Box::new(HitOrder::OfParts));
        Ok(JobPlan::new(
            &WRITE,
            parts.collect::<Result<_, _>>()?,
            merge,
        ))
    }

    pub(crate) fn plan_flush_all(&self, id: SessionId) -> JobOrAnswer {
        self.check_flush(&FLUSH)?;
        self.check_writable()?;
        let mut parts: Vec<JobPart> = Vec::new();
        for segment in 0..self.ring.topology().segments() {
            let part = self.decided_part(id, &FLUSH, Decision::of(Change::flush()), segment);
            if parts.iter().all(|earlier| earlier.targets != part.targets) {
                parts.push(part);
            }
        }
        Ok(JobPlan::fragmented(&FLUSH, parts, Merge::AllOk))
    }

    /// Plans a request that any replica of this node's token may answer.
    pub(crate) fn plan_any_replica(&self, line: Bytes) -> JobPlan {
        let part = self.cache_part(&READ, line, self.ring.own_segment(), Reach::LOCAL);
        JobPlan::new(&READ, vec![part], Merge::Only)
    }

    fn check_writable(&self) -> Result<(), Bytes> {
        if self.ring.topology().datacenters().len() > 1
            && let Err(missing) = self.settings.store_kind.require(Ability::Datacenters)
        {
            return Err(write::error_reply(&format!(
                "ERR Dynomite: {missing}: remove the other datacenters' seeds"
            )));
        }
        self.ring.check_known()
    }

    fn changing_part(&self, id: SessionId, decision: Decision) -> Result<JobPart, Bytes> {
        self.check_writable()?;
        let segment = self.segment_of(decision.key())?;
        Ok(self.decided_part(id, &WRITE, decision, segment))
    }

    fn decided_part(
        &self,
        id: SessionId,
        command: &Command,
        decision: Decision,
        segment: usize,
    ) -> JobPart {
        let reach = self.reach_of(id, command.access);
        self.cache_part(command, Bytes::new(), segment, reach)
            .decided_first(decision)
    }

    /// Builds the part of a memcached request for one key range. The part has no leader, and its
    /// payload is not RESP.
    fn cache_part(
        &self,
        command: &Command,
        payload: Bytes,
        segment: usize,
        reach: Reach,
    ) -> JobPart {
        let mut part = self.part(command, payload, segment, reach);
        (part.group, part.reads_keys) = (None, false);
        part
    }
}

pub(crate) fn own_memcached(access: Access, payload: Bytes) -> JobPlan {
    let command = if access == Access::Read {
        &READ
    } else {
        &WRITE
    };
    let part = JobPart::new(
        payload,
        store_question(command),
        SmallVec::from([LinkId::STORE]),
    );
    JobPlan::new(command, vec![part], Merge::Only)
}
