//! Routes the queries and index changes of the Redis module Search.

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::Request;

use super::{Reach, Router};
use crate::answer::Merge;
use crate::command::{Command, unsafe_option};
use crate::error_text;
use crate::interface::SessionId;
use crate::job::{JobOrAnswer, JobPlan};

/// Executed: no. Add the module Search to `spec.store.modules`.
const NOT_SET_UP: &str = "ERR Dynomite: COMMAND needs the module Search in spec.store.modules. Without the operator, start each store \
    with search-on-oom ignore, search-on-timeout fail and aof-use-rdb-preamble yes";

const SPREAD: &str = "ERR Dynomite: COMMAND needs all keys on one node, and each rack has several: use a ring with one node in each rack";

impl Router<'_> {
    /// Plans a Search command. The leader executes it at quorum, regardless of the client's
    /// consistency level. So an acknowledged index change is on a majority, and never has to be
    /// repeated after a failover or a partition.
    pub(crate) fn plan_search(
        &self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> JobOrAnswer {
        let objection = if self.ring.is_spread() {
            Some(SPREAD)
        } else if self.catalog.has_search() {
            unsafe_option(command, request)
        } else {
            Some(NOT_SET_UP)
        };
        if let Some(why) = objection {
            return Err(error_text::about(command.name, why));
        }
        let segment = self.keyless_segment();
        self.check_decider(command.name, segment)?;
        let reach = Reach {
            level: Consistency::DcQuorum,
            client: Some(id),
        };
        let mut part = self.part(command, request.raw().clone(), segment, reach);
        part.needs_decider = true;
        Ok(JobPlan::new(command, vec![part], Merge::Only))
    }
}
