//! Routes the requests that a single store must execute for all replicas: transactions, blocking
//! commands and the commands of stream consumer groups. That store *decides* the request's result.
//!
//! The deciding store is the leader's store, or the only replica in a ring with one rack. In other
//! rings, two stores could come to different results, so the request is refused.

use bytes::Bytes;
use dynomite_protocol::resp::write;
use dynomite_protocol::store::Ability;

use super::Router;
use crate::answer::Merge;
use crate::command::Command;
use crate::error_text;
use crate::interface::SessionId;
use crate::job::{JobOrAnswer, JobPlan};
use crate::replicate::View;

impl Router<'_> {
    /// Fails with the error for the client unless a single store decides the writes to the key
    /// range `segment`.
    pub(crate) fn check_decider(&self, name: &str, segment: usize) -> Result<(), Bytes> {
        self.ring.check_known()?;
        let segment = self.ring.topology().segment(segment);
        let mut owners = segment.local.iter().filter_map(|id| self.links.get(*id));
        let why = if self.ring.topology().datacenters().len() > 1 {
            "ERR Dynomite: COMMAND is not supported in a ring of several datacenters: spec.consistency.order holds in \
             one datacenter only; set spec.home, so that all datacenters share one order"
                .to_owned()
        } else if self
            .replication
            .is_ordered(self.ring, self.links, segment.group)
        {
            return Ok(());
        } else if segment.local.len() > 1 {
            let facts = self.replication.order_facts(View {
                settings: self.settings,
                catalog: self.catalog,
                ring: self.ring,
                links: self.links,
                sessions: self.sessions,
            });
            // Executed: no. Set `spec.consistency.order` to `One`. If it is set, the rest of the
            // error says why the ring has no leaders yet.
            let why = "ERR Dynomite: COMMAND needs one order of writes between the racks";
            match (facts.wanted, facts.obstacle.as_str()) {
                (false, _) => format!("{why}: set spec.consistency.order to One"),
                (true, "") => format!("{why} (spec.consistency.order), which has not begun"),
                (true, obstacle) => format!("{why} (spec.consistency.order), but {obstacle}"),
            }
        } else if let Some(link) = owners.find(|link| link.is_earlier_engine()) {
            format!(
                "ERR Dynomite: COMMAND is not understood by the engine at {}: upgrade that engine",
                link.endpoint()
            )
        } else {
            return Ok(());
        };
        let (name, detail) = name.split_at(name.find(' ').unwrap_or(name.len()));
        let why = why.replacen("COMMAND", &format!("COMMAND{detail}"), 1);
        Err(error_text::about(name, &why))
    }

    /// If one store must execute the command for all replicas, routes each part of the request to
    /// that store. It is the leader's store, or the only replica.
    #[inline]
    pub(super) fn with_deciders(
        &self,
        command: &Command,
        mut plan: JobPlan,
        segments: &[usize],
    ) -> JobOrAnswer {
        if command.needs_decider {
            for (part, segment) in plan.parts.iter_mut().zip(segments) {
                self.check_decider(command.name, *segment)?;
                part.needs_decider = true;
            }
        }
        Ok(plan)
    }

    /// Fails with the error for the client if there are several datacenters without a home, and
    /// this kind of store does not support leaderless replication between them.
    pub(crate) fn check_datacenters(&self) -> Result<(), Bytes> {
        if self.ring.topology().datacenters().len() == 1 {
            return Ok(());
        }
        self.settings
            .store_kind
            .require(Ability::ClassicalRing)
            .map_err(|missing| {
                write::error_reply(&format!(
                    "ERR Dynomite: Several datacenters need a home, since {missing}: set spec.home"
                ))
            })
    }

    /// Plans a client's request for the one store that executes it for all replicas of the key
    /// range `segment`. That is the leader's store, or the only replica.
    pub(crate) fn plan_decided(
        &self,
        id: SessionId,
        command: &Command,
        payload: Bytes,
        segment: usize,
        merge: Merge,
    ) -> JobPlan {
        let mut part = self.part(command, payload, segment, self.reach_of(id, command.access));
        part.needs_decider = true;
        JobPlan::new(command, vec![part], merge)
    }
}
