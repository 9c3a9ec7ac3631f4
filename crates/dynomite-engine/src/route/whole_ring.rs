//! Routes the requests that concern all keys of the ring.
//!
//! Each node of a rack has only some keys, so a partial answer to a read such as `KEYS` or `DBSIZE`
//! must never pass as complete.
//!
//! Flushes and changes of Redis functions are executed by the leader or only replica of every
//! token. Each token replicates its part like any other write. The parts are not atomic as a whole,
//! so the command is refused beforehand if any part is known to fail.

use bytes::Bytes;
use dynomite_order::identify;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;
use dynomite_protocol::token::Token;
use dynomite_protocol::topology::Rack;
use smallvec::SmallVec;

use super::{Reach, Router, store_only, store_question};
use crate::answer::{KeyCounts, Merge};
use crate::command::{Command, Compare, Gather, may_send};
use crate::error_text;
use crate::error_text::not_for_netflix;
use crate::interface::{LinkId, RunState, SessionId};
use crate::job::{JobOrAnswer, JobPart, JobPlan, Question, Rule};
use crate::link::{Ability, Link};

impl Router<'_> {
    /// Plans a read over all keys whose answers cannot be merged, so that one node must have all
    /// keys. It uses the client's consistency level, like a read of one key.
    pub(crate) fn plan_for_one_node(
        &self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> JobOrAnswer {
        self.check_one_node(command)?;
        let segment = self.keyless_segment();
        self.check_decider(command.name, segment)?;
        Ok(self.plan_decided(id, command, request.raw().clone(), segment, Merge::Only))
    }

    pub(crate) fn check_one_node(&self, command: &Command) -> Result<(), Bytes> {
        let why = "ERR Dynomite: COMMAND needs all keys on one node, and each rack has several: read each key by its name, or keep \
            these keys in one of the databases 1 to 15";
        if self.is_spread() {
            return Err(error_text::about(command.name, why));
        }
        Ok(())
    }

    pub(crate) fn plan_whole_ring(
        &self,
        command: &'static Command,
        gather: Gather,
        request: &Request,
    ) -> JobOrAnswer {
        if let Some(segment) = self.database_segment() {
            return Ok(self.plan_one(command, request, segment, Reach::LOCAL));
        }
        self.ring.check_known()?;
        let own = &self.ring.topology().racks()[self.ring.topology().local_rack()];
        self.check_rack(own)?;
        if own.nodes.len() > 1 && !may_send(self.settings, request) {
            return Err(not_for_netflix(command.name));
        }
        // If all racks have the same tokens, a replica in another rack can answer for a node.
        let are_alike = self.ring.topology().has_equal_racks();
        let payload = request.raw();
        let parts: Vec<JobPart> = self
            .ring
            .owners_in(own)
            .map(|(group, node)| {
                if are_alike
                    && may_send(self.settings, request)
                    && let Some(segment) = self.ring.segment_of_group(group)
                {
                    self.part(command, payload.clone(), segment, Reach::LOCAL)
                } else {
                    JobPart::new(
                        payload.clone(),
                        store_question(command),
                        SmallVec::from([node]),
                    )
                }
            })
            .collect();
        let merge = match gather {
            _ if parts.len() == 1 && self.ring.owners().is_none() => Merge::Only,
            Gather::Lists | Gather::OneNode => Merge::Lists,
            Gather::Sum => Merge::Sum,
            // Choose the node whose answer is used by a hash of the message counter. The counter
            // itself would always choose the same node, because each request increases it by the
            // number of nodes.
            Gather::Any => Merge::Any(
                usize::try_from(identify(&[self.links.next_message()]) >> 32).unwrap_or_default(),
            ),
        };
        let groups = self.ring.owners_in(own).map(|(group, _)| group);
        Ok(JobPlan::fragmented(
            command,
            parts,
            self.without_foreign_keys(merge, groups),
        ))
    }

    /// Fails with the error for the client if the list of peers is missing a node of this rack that
    /// owns a key range.
    pub(super) fn check_rack(&self, rack: &Rack<LinkId>) -> Result<(), Bytes> {
        let is_whole = self
            .ring
            .owners()
            .is_none_or(|it| it.list().len() == self.ring.owners_in(rack).count());
        is_whole
            .then_some(())
            .ok_or_else(|| error_text::reply(error_text::PEER_NOT_CONNECTED))
    }

    /// Wraps `merge`, which combines the nodes' answers, so that it drops the keys that the
    /// answering node does not own. `groups` has the token of each answering node.
    pub(super) fn without_foreign_keys(
        &self,
        merge: Merge,
        groups: impl Iterator<Item = Token>,
    ) -> Merge {
        let ranges = groups.map(|group| self.ring.range_of(self.settings.placement, group));
        match ranges.collect() {
            Some(ranges) => Merge::Owned(Box::new((merge, ranges))),
            None => merge,
        }
    }

    pub(crate) fn plan_info(&self, command: &'static Command, request: &Request) -> JobPlan {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let with_counts = ["keyspace", "default", "all", "everything"];
        let has_counts = request.len() == 1
            || request
                .args_from(1)
                .any(|word| with_counts.iter().any(|name| is(word, name)));
        let counts = if !has_counts || !self.ring.is_spread() {
            KeyCounts::Own
        } else if request.len() == 2 && is(request.arg(1), "keyspace") {
            KeyCounts::RingOnly
        } else {
            KeyCounts::Ring
        };
        let mut plan = store_only(command, request);
        if self.asks_replica_for_info() {
            let mut part = self.part(
                command,
                request.raw().clone(),
                self.ring.own_segment(),
                Reach::LOCAL,
            );
            (part.group, part.reads_keys) = (None, false);
            plan.parts[0] = part;
        }
        let rack = &self.ring.topology().racks()[self.ring.topology().local_rack()];
        let first = self
            .ring
            .owners_in(rack)
            .position(|(group, _)| Some(group) == self.ring.first_group());
        plan.merge = Merge::Info(counts, first);
        if counts == KeyCounts::Own {
            return plan;
        }
        let question = Request::from_args(&["INFO", "keyspace"]);
        let all_nodes = Self {
            database: Database::ZERO,
            ..*self
        };
        let ring = all_nodes
            .plan_whole_ring(command, Gather::Sum, &question)
            .ok();
        plan.fragments = ring.as_ref().map_or(0, |ring| ring.fragments);
        if let Some(ring) = ring.filter(|ring| self.are_served(&ring.parts)) {
            // Clear each part's token, so that the part goes straight to a store, like the first
            // part. Do not wait for the key counts of an unresponsive node, because clients send
            // `INFO` when they connect.
            for mut part in ring.parts {
                part.group = None;
                part.if_silent = (counts == KeyCounts::Ring).then_some(error_text::NO_COUNTS);
                plan.parts.push(part);
            }
        }
        plan
    }

    /// Whether another replica must answer `INFO`, because the local store cannot. Some clients
    /// give up permanently if `INFO` fails when they connect.
    fn asks_replica_for_info(&self) -> bool {
        let has_store = self.links.get(LinkId::STORE).is_some_and(Link::is_up);
        let can_answer = has_store && self.replication.state() == RunState::Normal;
        !can_answer && self.ring.is_known() && !self.settings.netflix_peers
    }

    pub(crate) fn may_flush(&self, database: Database) -> bool {
        self.settings.may_flush(database)
    }

    /// Fails with the error for the client unless this engine's settings allow the flush.
    pub(crate) fn check_flush(&self, command: &Command) -> Result<(), Bytes> {
        let database = self.database;
        let text = match command.name {
            "flushdb" if self.may_flush(database) => return Ok(()),
            "flushdb" => &format!(
                "ERR Dynomite: COMMAND is refused: it deletes all keys of database {database}; to allow it, add {database} \
                 to allow_flushdb in spec.dynomite.settings"
            ),
            _ if self.settings.allow_flush => return Ok(()),
            _ => {
                "ERR Dynomite: COMMAND is refused: it deletes all keys of the ring; to allow it, set allow_flush to \
                 \"true\" in spec.dynomite.settings"
            }
        };
        Err(error_text::about(command.name, text))
    }

    pub(crate) fn plan_flush(
        &self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> JobOrAnswer {
        self.check_flush(command)?;
        if let Some(segment) = self
            .database_segment()
            .filter(|_| command.name == "flushdb")
        {
            return Ok(self.plan_decided(id, command, request.raw().clone(), segment, Merge::Only));
        }
        self.plan_every_token(id, command, request.raw(), Ability::Flush)
    }

    pub(crate) fn plan_every_token(
        &self,
        id: SessionId,
        command: &Command,
        payload: &Bytes,
        ability: Ability,
    ) -> JobOrAnswer {
        let reach = self.reach_of(id, command.access);
        let mut parts: Vec<JobPart> = Vec::new();
        for segment in 0..self.ring.topology().segments() {
            self.check_decider(command.name, segment)?;
            let mut part = self.part(command, payload.clone(), segment, reach);
            part.needs_decider = true;
            if parts.iter().all(|earlier| earlier.group != part.group) {
                parts.push(part);
            }
        }
        if !self.are_served(&parts) {
            let text = "ERR Dynomite: COMMAND was not executed, because a token has no replica in service: try again later";
            return Err(error_text::about(command.name, text));
        }
        self.check_ability(command.name, ability)?;
        Ok(JobPlan::fragmented(command, parts, Merge::AllOk))
    }

    pub(crate) fn plan_every_node(&self, command: &Command, request: &Request) -> JobPlan {
        let targets: SmallVec<LinkId, 3> = self.ring.topology().nodes().collect();
        let own = targets.iter().position(|&target| target == LinkId::STORE);
        let question = Question {
            rule: Rule::Everyone,
            access: command.access,
            own: own.unwrap_or(0),
            compare: Compare::Bytes,
            voters: targets.len(),
            needed: targets.len(),
        };
        let mut part = JobPart::new(request.raw().clone(), question, targets);
        part.is_urgent = self.links.is_urgent(command, request);
        JobPlan::new(command, vec![part], Merge::Only)
    }

    fn are_served(&self, parts: &[JobPart]) -> bool {
        let is_served = |part: &JobPart| part.targets.iter().any(|id| self.is_trusted(*id));
        parts.iter().all(is_served)
    }

    /// Fails with the error for the client if a connected engine of this datacenter does not
    /// support the feature `ability`.
    pub(crate) fn check_ability(&self, name: &str, ability: Ability) -> Result<(), Bytes> {
        let lacks = |link: &&Link| link.takes_requests() && !link.is_able(ability);
        let Some(link) = self.links.local_peers().find(lacks) else {
            return Ok(());
        };
        let advice = match ability {
            Ability::Flush => "upgrade that engine, or wait until it has allow_flush too",
            _ => "upgrade that engine",
        };
        // Executed: no. Upgrade that engine. For a flush, wait until it has the setting
        // `allow_flush` too.
        let text = format!(
            "ERR Dynomite: COMMAND is not taken by the engine at {}: {advice}",
            link.endpoint()
        );
        Err(error_text::about(name, &text))
    }
}
