//! Turns a command into a plan: which nodes get which part of it. A [`Router`] changes no state.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | requests for the replicas of one token, or for the local store |
//! | `split` | requests with keys of several nodes |
//! | `databases` | which databases a client may use |
//! | `decider` | requests that a single store must execute for all replicas |
//! | `whole_ring`, `scan`, `search` | requests without keys |
//! | `memcached` | the commands of memcached |

mod databases;
mod decider;
mod memcached;
mod scan;
mod search;
mod split;
mod whole_ring;

use bytes::Bytes;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;
use smallvec::SmallVec;

use crate::answer::{Merge, StoreQuestion};
use crate::command::{Access, Catalog, Class, Command, Keys, sort_pattern};
use crate::error_text::wrong_arity;
use crate::interface::{LinkId, SessionId, Settings};
use crate::job::{JobOrAnswer, JobPart, JobPlan, Numbering, Question, Rule};
use crate::link::Links;
use crate::replicate::Replication;
use crate::ring::{Place, Ring};
use crate::session::{Client, Sessions};
use crate::{command, error_text};

pub(crate) use self::memcached::own_memcached;

/// Whether a request may go to other datacenters, and its consistency level.
#[derive(Clone, Copy)]
pub(crate) struct Reach {
    pub level: Consistency,
    /// The client that has sent the request. Only a client's write goes to other datacenters too.
    pub client: Option<SessionId>,
}

impl Reach {
    /// One replica of this datacenter answers.
    pub(crate) const LOCAL: Self = Self {
        level: Consistency::DcOne,
        client: None,
    };
}

/// Everything that the routing of a request depends on.
#[derive(Clone, Copy)]
pub(crate) struct Router<'a> {
    pub database: Database,
    pub settings: &'a Settings,
    pub catalog: &'a Catalog,
    pub ring: &'a Ring,
    pub links: &'a Links,
    pub sessions: &'a Sessions,
    pub replication: &'a Replication,
}

impl Router<'_> {
    pub(crate) fn reach_of(&self, id: SessionId, access: Access) -> Reach {
        let own_level = self.sessions.client(id).and_then(Client::consistency);
        let ring_level = match access {
            Access::Read => self.settings.read_consistency,
            Access::Write => self.settings.write_consistency,
        };
        Reach {
            level: own_level.unwrap_or(ring_level),
            client: Some(id),
        }
    }

    pub(crate) fn plan_keyed(
        &self,
        command: &'static Command,
        keys: Keys,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        let found =
            command::keys_of(keys, request).ok_or_else(|| command::key_error(command, request))?;
        if keys == Keys::Pairs && request.len().is_multiple_of(2) {
            return Err(wrong_arity(command.name));
        }
        let segment = self.common_segment(request, &found)?;
        let segment = segment.ok_or_else(|| self.cross_slot("this command"))?;
        self.check_sort_patterns(command, request)?;
        let renumbered = self.with_store_target(command, request)?;
        let plan = self.plan_one(
            command,
            renumbered.as_ref().unwrap_or(request),
            segment,
            reach,
        );
        self.with_deciders(command, plan, &[segment])
    }

    pub(crate) fn plan_one(
        &self,
        command: &Command,
        request: &Request,
        segment: usize,
        reach: Reach,
    ) -> JobPlan {
        let parts = vec![self.part(command, request.raw().clone(), segment, reach)];
        JobPlan {
            copies: copies(command, reach, &[segment]),
            ..JobPlan::new(command, parts, Merge::Only)
        }
    }

    pub(crate) fn part(
        &self,
        command: &Command,
        payload: Bytes,
        segment: usize,
        reach: Reach,
    ) -> JobPart {
        let voters = self.ring.voters();
        let question = Question {
            rule: Rule::Level(reach.level),
            access: command.access,
            own: voters.own,
            compare: command.compare,
            voters: voters.count,
            needed: voters.needed,
        };
        let segment = self.ring.topology().segment(segment);
        let mut part = JobPart::new(payload, question, voters.arrange(&segment.local));
        (part.group, part.reads_keys) = (Some(segment.group), true);
        if command.access == Access::Write {
            part.numbering = Numbering::Group(segment.group);
        }
        part
    }

    pub(crate) fn place_of(&self, key: &[u8]) -> Result<Place, Bytes> {
        if !self.database.is_zero() {
            return Ok(Place::FirstGroup);
        }
        if key.is_empty() {
            return Err(error_text::reply(error_text::EMPTY_KEY));
        }
        Ok(Place::Token(self.settings.placement.token(key)))
    }

    pub(crate) fn segment_of(&self, key: &[u8]) -> Result<usize, Bytes> {
        self.ring.segment_at(self.place_of(key)?)
    }

    /// Refuses a `SORT` with patterns that may match keys on other nodes.
    pub(crate) fn check_sort_patterns(
        &self,
        command: &Command,
        request: &Request,
    ) -> Result<(), Bytes> {
        let is_sort = command.name.starts_with("sort");
        if is_sort && self.is_spread() && sort_pattern(request).is_some() {
            return Err(error_text::reply(error_text::SORT_SPANS));
        }
        Ok(())
    }

    fn is_trusted(&self, node: LinkId) -> bool {
        self.replication.is_trusted(self.links, node)
    }
}

pub(crate) fn plan_question(
    command: &Command,
    request: &Request,
    question: StoreQuestion,
) -> JobPlan {
    let mut plan = store_only(command, &question.for_store(request));
    plan.parts[0].if_silent = Some(error_text::STORE_REFUSED);
    plan.merge = Merge::Question(Box::new(question));
    plan
}

pub(crate) fn copies(command: &Command, reach: Reach, segments: &[usize]) -> SmallVec<usize, 1> {
    if reach.client.is_some() && command.access == Access::Write {
        SmallVec::from(segments)
    } else {
        SmallVec::new()
    }
}

pub(crate) fn store_question(command: &Command) -> Question {
    Question {
        rule: Rule::Level(Consistency::DcOne),
        access: command.access,
        own: 0,
        compare: command.compare,
        voters: 1,
        needed: 1,
    }
}

pub(crate) fn store_only(command: &Command, request: &Request) -> JobPlan {
    let targets = SmallVec::from([LinkId::STORE]);
    let mut part = JobPart::new(request.raw().clone(), store_question(command), targets);
    part.reads_keys = matches!(
        command.class,
        Class::Keyed(_) | Class::Split(_) | Class::Script
    );
    JobPlan::new(command, vec![part], Merge::Only)
}
