//! Models power cuts in a *durable* ring, which syncs each write to disk. It decides what a
//! replica's files hold after a power cut, and with which log the replica continues from them.
//!
//! A power cut is a step of one replica, and a run has any number of them. So in every state, any
//! subset of the replicas can lose power. A replica whose volume never returns takes no further
//! step. [`Bounds::restarts`] limits only the volumes that come back empty, stale or half-copied.

use super::restart::Restart;
use super::state::{
    Admission, Bounds, Content, Entry, List, Replica, Role, Rule, State, Store, StoredPosition,
    common, writes,
};
use super::step::{Step, take_log};

/// What the log position that is saved in the store's files says after a power cut.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Found {
    /// The files have exactly this many entries.
    Exact(u8),
    /// The store was in the middle of a large write or a repair of keys. The files have at least
    /// this many entries of its leader's log.
    AtLeast(u8),
    Term,
}

impl<const N: usize> State<N> {
    /// Calls `offer` with each saved log position that a power cut can leave in the files.
    pub(super) fn power_cuts(&self, bounds: &Bounds, own: &Replica, mut offer: impl FnMut(Found)) {
        // Skip a replica that is making a full copy, because `Restart::HalfCopied` covers a power
        // cut during a copy.
        if own.before_copy.is_some() {
            return;
        }
        let its = &self.terms[usize::from(own.promised)];
        match own.applied_position {
            StoredPosition::BeforeTerm => offer(Found::Exact(its.start)),
            StoredPosition::Term => offer(Found::Term),
            StoredPosition::Position => {}
        }
        if own.role == Role::Leader {
            return;
        }
        for length in marked(bounds, &own.log)..=own.log.length() {
            offer(Found::Exact(length));
        }
        if its.leaders > 0 && !its.is_closed && can_join(&own.log, &its.log) {
            let floor = common(&own.log, &its.log);
            let has_effects = |log: &[Entry]| writes(&log[floor..]).next().is_some();
            if has_effects(&own.log) || has_effects(&its.log) {
                (0..=its.log.length())
                    .skip(floor)
                    .for_each(|length| offer(Found::AtLeast(length)));
            }
        }
    }

    /// Calls `offer` with each step in which the replica fetches missed entries of a term before
    /// its current term. Entries of the current term and of later terms arrive by [`Step::Take`].
    pub(super) fn backfills(&self, bounds: &Bounds, own: &Replica, mut offer: impl FnMut(Step)) {
        if !bounds.is_durable() || own.role == Role::Leader {
            return;
        }
        for term in 1..own.promised {
            let its = &self.terms[usize::from(term)];
            let is_offered =
                |length: &u8| its.log.starts_with(&own.log) && self.is_committed(term, *length);
            (own.log.length() + 1..=its.log.length())
                .filter(is_offered)
                .for_each(|length| offer(Step::Backfill { term, length }));
        }
    }

    pub(super) fn backfill(&mut self, bounds: &Bounds, index: usize, term: u8, length: u8) {
        let (own, its) = (&mut self.replicas[index], &self.terms[usize::from(term)]);
        take_log(
            bounds,
            own,
            its.log.prefix(length),
            its.store_at(bounds, length),
        );
        own.role = Role::Follower;
    }

    pub(super) fn resumed(&self, bounds: &Bounds, own: &Replica, found: Found) -> Replica {
        let mut new = Replica {
            role: Role::Follower,
            applied_position: StoredPosition::Position,
            ..*own
        };
        match found {
            Found::Exact(length) => new.log = own.log.prefix(length),
            Found::Term if bounds.has(Rule::LeaderRank) => new.claim_term(bounds),
            Found::Term => {
                let led = &self.terms[usize::from(own.position(bounds).0)];
                new.log = above_floor(&own.log, usize::from(led.start) + 1);
            }
            Found::AtLeast(_) if !bounds.has(Rule::Floor) => {
                return self.restarted(bounds, own, Restart::Crash(0));
            }
            Found::AtLeast(length) => {
                let next = self.terms[usize::from(own.promised)].log.prefix(length);
                let floor = common(&own.log, &next);
                let data = if next.len() > floor { next } else { own.log };
                new.log = above_floor(&data, floor);
                new.store = bounds.apply(Store::default(), &data);
            }
        }
        if own.is_whole(bounds) {
            new.pay();
        } else if matches!(own.admission, Admission::Owes(_)) {
            new.admission = self.restarted(bounds, own, Restart::Crash(0)).admission;
        }
        new
    }

    /// Returns the replica after a power cut during a full copy. Its files have either the donor's
    /// data and log position, or the data from before the copy. Neither matches the data id in its
    /// saved Raft state, so the replica copies again.
    pub(super) fn half_copied(&self, bounds: &Bounds, own: &Replica, donor: &Replica) -> Replica {
        let mut new = self.restarted(bounds, own, Restart::Crash(0));
        if !bounds.has(Rule::DataId) && donor.applied_position == StoredPosition::Term {
            (new.log, new.store) = (donor.log, donor.store);
            new.claim_term(bounds);
        }
        new
    }
}

impl Replica {
    fn is_whole(&self, bounds: &Bounds) -> bool {
        self.is_admitted() || self.has_paid(bounds)
    }

    /// Appends a marker that makes this log outrank all other logs of its last term in an election,
    /// as a former leader's files do.
    pub(super) fn claim_term(&mut self, bounds: &Bounds) {
        self.log.push(Entry {
            term: self.position(bounds).0,
            content: Content::Unknown,
        });
    }

    pub(super) fn awaits_files(&self, bounds: &Bounds) -> bool {
        self.before_copy.is_some() && bounds.has(Rule::WrittenCopy)
    }

    /// Whether this replica may make a full copy of `donor`. It does so if it cannot catch up from
    /// the donor's log. A replica whose files have all its confirmed entries may be told to copy at
    /// any time.
    pub(super) fn may_copy(&self, bounds: &Bounds, donor: &Self) -> bool {
        let is_ahead = self.is_whole(bounds) && self.position(bounds) > donor.position(bounds);
        self.role == Role::Follower
            && self.before_copy.is_none()
            && self.log != donor.log
            && (self.is_whole(bounds) || !can_join(&self.log, &donor.log))
            && !(is_ahead && bounds.has(Rule::DonorPosition))
    }

    pub(super) fn begin_copy(&mut self, bounds: &Bounds) {
        let mut written = List::default();
        writes(&self.log).for_each(|id| written.push(id));
        self.before_copy = Some(written);
        if self.is_admitted() {
            self.admission = Admission::Owes(self.position(bounds));
        }
    }

    pub(super) fn write_copy(&mut self, bounds: &Bounds) {
        self.before_copy = None;
        if self.has_paid(bounds) {
            self.pay();
        }
    }

    pub(super) fn has_on_disk(&self, id: u8) -> bool {
        match self.before_copy {
            Some(written) => written.contains(&id),
            None => writes(&self.log).any(|it| it == id),
        }
    }
}

/// Whether a replica with one log can catch up with the other log by fetching entries and repairing
/// keys. Otherwise it needs a full copy.
pub(super) fn can_join(own: &[Entry], other: &[Entry]) -> bool {
    let common = common(own, other);
    let mut differing = own[common..].iter().chain(&other[common..]);
    differing.all(|it| it.content != Content::Unknown)
}

/// Returns the last entry that is certain to have advanced the log position in a follower's files.
fn marked(bounds: &Bounds, log: &[Entry]) -> u8 {
    let moves = |pair: &[Entry]| match pair[1].content {
        Content::Write(_) | Content::Unknown => true,
        Content::Empty => pair[0].term != pair[1].term && bounds.has(Rule::MarkedStart),
        Content::Read(_) => false,
    };
    let moving = log.windows(2).zip(2..).filter(|(pair, _)| moves(pair));
    moving.last().map_or(1, |(_, number)| number)
}

/// Returns a log that represents files with this data, whose saved position is only the lower bound
/// `floor`. The writes after `floor` do not raise the log's rank in an election.
fn above_floor(data: &[Entry], floor: usize) -> List<Entry> {
    let mut log = List::default();
    for entry in &data[..floor] {
        log.push(*entry);
    }
    let further = writes(&data[floor..]).map(Content::Write);
    for content in further.chain([Content::Unknown]) {
        log.push(Entry { term: 0, content });
    }
    log
}
