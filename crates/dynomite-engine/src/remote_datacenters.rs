//! Writes between datacenters: which node gets the copy, when it is dropped, and how it is applied.

use dynomite_protocol::dnode::Kind;
use dynomite_protocol::resp::Request;
use smallvec::SmallVec;

use crate::command::{Access, Class, Command};
use crate::deterministic_writes;
use crate::engine::Engine;
use crate::fan_out::Message;
use crate::job_and_merge::JobPart;
use crate::link::Purpose;
use crate::now::Now;
use crate::output::LinkId;
use crate::request_plan::{Reach, RequestPlan};

impl Engine {
    /// Sends one copy to each other datacenter, to the owner in one rack. That node distributes it.
    pub(crate) fn send_abroad(
        &mut self,
        now: Now,
        parts: &[JobPart],
        segments: &SmallVec<[usize; 1]>,
    ) {
        for (part, &segment) in parts.iter().zip(segments) {
            let places = 0..self.topology.segment(segment).remote.len();
            let has_relative_times =
                self.switch.agreed && self.settings.deterministic_writes && !places.is_empty();
            let absolute = has_relative_times.then(|| {
                deterministic_writes::with_absolute_times(&part.payload, &self.peer_limits, now)
            });
            let absolute = absolute.flatten().filter(|request| self.may_send(request));
            for place in places {
                let racks = self.topology.segment(segment).remote[place].clone();
                let usable = |id: &LinkId, trusted: bool| {
                    self.link(*id).is_some_and(|link| {
                        link.takes_requests()
                            && !link.is_congested()
                            && (link.is_trusted() || !trusted)
                    })
                };
                let found = racks
                    .iter()
                    .position(|id| usable(id, true))
                    .or_else(|| racks.iter().position(|id| usable(id, false)));
                let Some(rack) = found else {
                    self.counters.remote_peer_dropped_requests += 1;
                    self.count_missed_write(racks[0]);
                    continue;
                };
                self.counters.remote_peer_failover_requests += u64::from(rack > 0);
                let message = Message {
                    purpose: Purpose::Copy,
                    access: Access::Write,
                    kind: Kind::Forward,
                    payload: absolute.as_ref().map_or(&part.payload, Request::raw),
                    tag: None,
                };
                self.transmit(now, racks[rack], message);
            }
        }
    }

    /// Plans a request that another datacenter forwarded, for all racks of this datacenter.
    pub(crate) fn plan_for_forward(&mut self, now: Now, request: &Request) -> RequestPlan {
        let planned = self
            .command_to_pass_on(request)
            .and_then(|command| match command.class {
                Class::Store | Class::Own | Class::WholeRing(_) | Class::Scan(_) => {
                    self.plan_own_store(command, request)
                }
                _ => self.plan_by_keys(now, command, request, Reach::LOCAL),
            });
        planned.into()
    }
}

pub(crate) fn copies(command: &Command, reach: Reach, segments: &[usize]) -> SmallVec<[usize; 1]> {
    if reach.client.is_some() && command.access == Access::Write {
        SmallVec::from_slice(segments)
    } else {
        SmallVec::new()
    }
}
