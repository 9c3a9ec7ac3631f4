//! Reads of the whole ring, such as `KEYS` and `DBSIZE`. Each node of a rack has only some keys, so
//! a partial answer must never pass as complete.

use dynomite_protocol::resp::Request;
use smallvec::smallvec;

use crate::command::{Command, Gather};
use crate::engine::Engine;
use crate::error_text::not_for_netflix;
use crate::job_and_merge::{JobPart, Merge};
use crate::order::identify;
use crate::request_plan::{JobOrAnswer, JobPlan, Reach, store_question};

impl Engine {
    pub(crate) fn plan_whole_ring(
        &mut self,
        command: &'static Command,
        gather: Gather,
        request: &Request,
    ) -> JobOrAnswer {
        self.check_topology()?;
        let own = &self.topology.racks()[self.topology.local_rack()];
        if own.nodes.len() > 1 && !self.may_send(request) {
            return Err(not_for_netflix(command.name));
        }
        // If all racks have the same tokens, a replica in another rack can answer for a node.
        let are_alike = self.topology.has_equal_racks();
        let payload = request.raw();
        let parts: Vec<JobPart> = own
            .nodes
            .iter()
            .map(|&(token, node)| {
                if are_alike && self.may_send(request) {
                    let segment = self.topology.segment_of(token);
                    self.part(command, payload.clone(), segment, Reach::LOCAL)
                } else {
                    JobPart::new(payload.clone(), store_question(command), smallvec![node])
                }
            })
            .collect();
        self.counters.fragments += parts.len() as u64;
        let merge = match gather {
            _ if parts.len() == 1 => Merge::Only,
            Gather::Lists => Merge::Lists,
            Gather::Sum => Merge::Sum,
            // The counter itself rises by the number of parts, and would always choose the same part.
            Gather::Any => Merge::Any(
                usize::try_from(identify(&[self.next_message]) >> 32).unwrap_or_default(),
            ),
        };
        Ok(JobPlan::new(command, parts, merge))
    }
}
