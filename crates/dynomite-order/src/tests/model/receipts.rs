//! Models followers that confirm entries as soon as they arrive. Their stores execute those entries
//! later, or never.

use super::state::{Admission, Bounds, Entry, List, Memory, Replica, Role, Rule, State, Store};
use super::step::Step;

impl<const N: usize> State<N> {
    pub(super) fn may_receive(&self, bounds: &Bounds, own: &Replica) -> bool {
        let its = &self.terms[usize::from(own.promised)];
        bounds.memory == Memory::Receipts
            && own.is_admitted()
            && (its.start..its.log.length()).contains(&own.log.length())
            && its.log.starts_with(&own.log)
    }

    pub(super) fn receive(&mut self, bounds: &Bounds, index: usize) {
        let own = &mut self.replicas[index];
        let (term, length) = (own.promised, own.log.length());
        own.applied.get_or_insert(length);
        own.log = self.terms[usize::from(term)].log.prefix(length + 1);
        let confirmed = &mut own.confirmed[usize::from(term)];
        *confirmed = (length + 1).max(*confirmed);
        self.answer_committed(bounds, term);
    }
}

impl Replica {
    pub(super) fn applied_log(&self) -> List<Entry> {
        self.applied.map_or(self.log, |it| self.log.prefix(it))
    }

    /// Whether `step` must wait until the store has executed the received entries. A vote need not
    /// wait, because it depends only on the log.
    pub(super) fn awaits_store(&self, bounds: &Bounds, step: Step) -> bool {
        match step {
            Step::Stand(_) | Step::Vote(_) | Step::Restart(_) => false,
            Step::Win if !bounds.has(Rule::ApplyBeforeLead) => false,
            _ => self.applied.is_some(),
        }
    }

    pub(super) fn apply_next(&mut self, bounds: &Bounds) {
        let next = self.applied_log().length();
        self.store = bounds.apply(self.store, &[self.log[usize::from(next)]]);
        self.applied = Some(next + 1).filter(|it| *it < self.log.length());
    }

    pub(super) fn without_receipts(&self) -> Self {
        Self {
            log: self.applied_log(),
            applied: None,
            role: Role::Follower,
            ..*self
        }
    }

    /// Returns the replica after its store has died. The engine keeps its term and vote, and drops
    /// its log. The restarted store loads `length` entries from its files.
    pub(super) fn without_store(&self, bounds: &Bounds, length: u8) -> Self {
        let mut new = self.without_receipts();
        let owed = if bounds.has(Rule::ReceivedDebt) {
            self
        } else {
            &new
        }
        .position(bounds);
        new.admission = match self.admission {
            Admission::Granted => Admission::Owes(owed),
            Admission::Proposed(..) => Admission::Awaited,
            other => other,
        };
        new.log = self.log.prefix(length);
        new.store = bounds.apply(Store::default(), &new.log);
        new
    }
}
