//! Checks the invariants that hold inside one replica after every call of `advance`. Test harnesses
//! run the checks, so that a violation shows at once, and not only when it reaches a client.
//!
//! Production code does not check them. Replicas have the same inputs, so a failed check would stop
//! all of them.

use dynomite_protocol::order::Term;

use super::Replica;
use crate::extension::Extension;
use crate::interface::Protections;
use crate::log::Log;
use crate::state::Role;
use crate::store::Store;

type Verdict = Result<(), &'static str>;

fn require(holds: bool, otherwise: &'static str) -> Verdict {
    holds.then_some(()).ok_or(otherwise)
}

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Checks the invariants after [`advance`](Self::advance). `Err` describes the violation. A
    /// replica always passes if a test has disabled one of its safety rules, so that the test shows
    /// the failure that clients would see.
    pub fn check_invariants(&mut self) -> Verdict {
        if self.protections != Protections::default() || self.is_due() {
            return Ok(());
        }
        let promised = self.election.promised();
        let before = std::mem::replace(&mut self.checked_promise, promised);
        require(before <= promised, "the promise has fallen")?;
        require(
            !self.election.is_candidate() || promised.leader == self.id(),
            "a candidate asks for the votes of another replica",
        )?;
        require(
            !self.election.has_shut_down() || self.role.is_waiting(),
            "a replica has a role after its clean shutdown",
        )?;
        let Some(log) = self.life.log() else {
            return require(self.role.is_waiting(), "a replica without a log has a role");
        };
        check_log(log)?;
        let (applied, confirmed) = (self.driver.applied(), self.driver.confirmed());
        require(
            applied <= confirmed && confirmed <= log.last(),
            "the store or the confirmations are ahead of the log",
        )?;
        require(
            log.last_elected().term <= promised,
            "the log has an entry of a term above the promise",
        )?;
        self.check_role(log, promised)
    }

    fn check_role(&self, log: &Log, promised: Term) -> Verdict {
        let term = match &self.role {
            Role::Leader(leader) => {
                let followers = self.group.peers();
                let confirmed = followers.filter_map(|it| leader.progress(it.id())?.confirmed());
                require(
                    confirmed.max() <= Some(log.last()),
                    "a follower has confirmed an entry that its leader lacks",
                )?;
                require(
                    !leader.term().is_elected()
                        || log.has_ended()
                        || log.term_at(log.last()) == leader.term(),
                    "the log of an elected leader ends in another term",
                )?;
                leader.term()
            }
            Role::Follower(follower) if follower.has_joined() => follower.term(),
            Role::Follower(_) | Role::Reader(_) | Role::Waiting => return Ok(()),
        };
        if !term.is_elected() {
            return Ok(());
        }
        require(
            term == promised,
            "a replica leads or follows in another term than it has promised",
        )?;
        let saved = self.volume.as_ref().map(|it| it.hard_state().saved());
        require(
            saved.is_none_or(|it| it.promised >= term),
            "a replica leads or follows before its promise is saved",
        )
    }
}

fn check_log(log: &Log) -> Verdict {
    let terms = log.terms();
    require(
        terms.is_sorted_by(|a, b| a.number < b.number)
            && terms.last().map(|it| it.number) == Some(log.last()),
        "the terms do not describe the log",
    )?;
    let elected = terms.iter().filter(|it| it.term.is_elected());
    require(
        elected.is_sorted_by_key(|it| it.term),
        "an entry follows an entry of a later term",
    )?;
    require(
        log.committed() <= log.last(),
        "an entry is committed that the log lacks",
    )
}
