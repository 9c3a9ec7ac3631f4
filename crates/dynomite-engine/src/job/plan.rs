//! Defines *plans*, which say what the engine will do for a request. A plan is a plain value, and
//! has no effect until the engine starts it.

use bytes::Bytes;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::Database;
use dynomite_protocol::dnode::ExecutionHints;
use dynomite_protocol::resp::reply::is_error;
use dynomite_protocol::token::Token;
use smallvec::SmallVec;

use super::decision::Stage;
use super::quorum::{Question, Rule, Verdict, Vote, verdict};
use crate::answer::Merge;
use crate::command::{Access, Class, Command, Compare, in_database};
use crate::error_text;
use crate::interface::{CommandKind, LinkId};
use crate::link::WriteNumber;
use crate::store::memcached::agreed_hits;

pub(crate) enum RequestPlan {
    Answer(Bytes),
    AnswerAndClose(Bytes),
    /// Send the request to stores or peers, and answer when they have replied.
    Ask(JobPlan),
    /// The engine has kept the request, and answers it later.
    Later,
}

impl From<JobOrAnswer> for RequestPlan {
    fn from(planned: JobOrAnswer) -> Self {
        planned.map_or_else(Self::Answer, Self::Ask)
    }
}

pub(crate) type JobOrAnswer = Result<JobPlan, Bytes>;

#[derive(Debug)]
pub(crate) struct JobPlan {
    pub access: Access,
    pub kind: CommandKind,
    /// The sub-requests, one for each node or set of replicas. They are on the heap because each is
    /// large, and a plan is moved many times.
    pub parts: Vec<JobPart>,
    pub merge: Merge,
    /// If other datacenters must get a copy of the write, the index of the hash range of each
    /// part's keys. Otherwise empty.
    pub copies: SmallVec<usize, 1>,
    /// How much this request adds to the metric `fragments`, which counts the parts of split
    /// requests.
    pub fragments: usize,
    /// Whether a datacenter other than the home may acknowledge the request itself, without waiting
    /// for the home.
    pub may_be_local: bool,
}

impl JobPlan {
    /// Creates a plan for a request that is not copied to other datacenters.
    pub(crate) fn new(command: &Command, parts: Vec<JobPart>, merge: Merge) -> Self {
        Self {
            access: command.access,
            kind: kind_of(command, &merge),
            parts,
            merge,
            copies: SmallVec::new(),
            fragments: 0,
            may_be_local: false,
        }
    }

    /// Like [`Self::new`], for a request that is split among the nodes of a rack.
    pub(crate) fn fragmented(command: &Command, parts: Vec<JobPart>, merge: Merge) -> Self {
        Self {
            fragments: parts.len(),
            ..Self::new(command, parts, merge)
        }
    }

    pub(crate) fn in_database(mut self, database: Database) -> Self {
        for part in &mut self.parts {
            part.payload = in_database(database, std::mem::take(&mut part.payload));
        }
        self
    }

    pub(crate) fn runs_aside(&self) -> bool {
        matches!(&self.parts[..], [only] if only.hints.runs_aside)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(JobPart::bytes).sum()
    }
}

fn kind_of(command: &Command, merge: &Merge) -> CommandKind {
    match (command.class, command.access) {
        _ if matches!(merge, Merge::Transaction(_)) => CommandKind::Transaction,
        (Class::Script, _) => CommandKind::Script,
        (_, Access::Read) => CommandKind::Read,
        (_, Access::Write) => CommandKind::Write,
    }
}

/// The part of a request that goes to one node, or to the replicas of one hash range.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct JobPart {
    pub payload: Bytes,
    pub question: Question,
    pub targets: SmallVec<LinkId, 3>,
    pub(super) votes: SmallVec<Vote, 3>,
    pub(super) answer: Option<Bytes>,
    /// Set only for a memcached write that one replica executes first, to decide its result.
    pub(super) stage: Option<Box<Stage>>,
    pub numbering: Numbering,
    /// The token whose replicas own the part's keys, if the part may go through that token's
    /// leader.
    pub group: Option<Token>,
    /// Whether the part has been submitted to its token's leader.
    pub(super) is_submitted: bool,
    /// Whether the leader must return, together with the answer, the commands that its store has
    /// replicated for this write.
    pub(super) needs_effects: bool,
    /// Whether the part reads data. A store that lags behind must not answer such a part.
    pub reads_keys: bool,
    /// Whether a single store must execute the part. That is the leader's store, or the store of
    /// the token's only replica.
    pub needs_decider: bool,
    /// Whether the part must reach the store even while the store is busy with a script, as `SCRIPT
    /// KILL` must.
    pub is_urgent: bool,
    pub hints: ExecutionHints,
    /// If set, the part fails with this error as soon as all nodes that were asked are
    /// unresponsive.
    pub if_silent: Option<&'static [u8]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbering {
    /// The part gets no sequence number for detecting missed writes. It is a read, or a write from
    /// an engine that does not number its writes.
    None,
    /// The part gets this node's next write sequence number for the replicas of this token.
    Group(Token),
    Given(WriteNumber),
}

impl JobPart {
    pub(crate) fn new(payload: Bytes, question: Question, targets: SmallVec<LinkId, 3>) -> Self {
        let votes = targets.iter().map(|_| Vote::Unsent).collect();
        Self {
            payload,
            question,
            targets,
            votes,
            answer: None,
            stage: None,
            numbering: Numbering::None,
            group: None,
            is_submitted: false,
            needs_effects: false,
            reads_keys: false,
            needs_decider: false,
            is_urgent: false,
            hints: ExecutionHints::NONE,
            if_silent: None,
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        match (verdict(&self.question, &self.votes), self.if_silent) {
            (Verdict::Wait, Some(error)) if !self.votes.contains(&Vote::Pending) => {
                Verdict::Done(error_text::reply(error))
            }
            (Verdict::Done(reply), _) => Verdict::Done(self.answer_for(reply)),
            (verdict, _) => verdict,
        }
    }

    /// The client's answer, given that `reply` was chosen from the replicas' replies.
    fn answer_for(&self, reply: Bytes) -> Bytes {
        match self.stage.as_deref() {
            Some(Stage::Replicating(_)) if is_error(&reply) => {
                error_text::reply(error_text::UNKNOWN_OUTCOME)
            }
            Some(Stage::Replicating(answer)) => answer.clone(),
            None if self.question.compare == Compare::ByHit
                && self.needs_quorum()
                && !is_error(&reply) =>
            {
                let replies: SmallVec<&Bytes, 3> =
                    self.votes.iter().filter_map(Vote::good).collect();
                agreed_hits(&self.payload, &replies, self.question.needed)
            }
            _ => reply,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.payload.len() + self.deciding().map_or(0, |it| it.decision.bytes())
    }

    pub(crate) fn votes(&self) -> &[Vote] {
        &self.votes
    }

    pub(crate) fn is_open(&self) -> bool {
        self.answer.is_none()
    }

    pub(crate) fn is_submitted(&self) -> bool {
        self.is_submitted
    }

    pub(crate) fn needs_effects(&self) -> bool {
        self.needs_effects
    }

    pub(crate) fn needs_quorum(&self) -> bool {
        !matches!(
            self.question.rule,
            Rule::Level(Consistency::DcOne) | Rule::Everyone
        )
    }

    /// Whether the part's answer is the reply of a single store. No replies are then compared, even
    /// in a leaderless ring.
    pub(crate) fn has_one_reply(&self) -> bool {
        self.targets.len() == 1 || self.question.access == Access::Read && !self.needs_quorum()
    }

    /// How many racks the part is sent to. Racks that do not count for the quorum get every write,
    /// but no read.
    pub(crate) fn racks_asked(&self) -> usize {
        match self.question.access {
            Access::Read => self.question.voters,
            Access::Write => self.votes.len(),
        }
    }
}
