//! Defines a state of the consensus model, and checks the safety properties that must hold in it.

use std::hash::{Hash, Hasher};
use std::ops::Deref;

use super::rack_reads::RackRead;

pub(super) const KEYS: usize = 2;
const TERMS: usize = 5;
const REQUESTS: usize = 4;

/// A safety rule that a test can disable, to show the failure that the rule prevents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// A replica that has voted accepts no entry from the leader of an earlier term.
    Promise,
    /// A write is answered only when a majority has it.
    Majority,
    /// Raft's election restriction: a replica votes only for a candidate whose log is at least as
    /// up to date as its own.
    Replay,
    /// Entries that a leader wrote without being elected do not make a log more up to date.
    ElectedPosition,
    /// Entries of earlier terms commit only with the first entry of the current term.
    Start,
    /// A candidate withdraws when it appends an entry from an elected leader.
    Withdrawal,
    /// If a replica has entries that the new leader does not have, their keys get the leader's
    /// values.
    Repair,
    /// The keys of `Repair` get the leader's values in the same step in which the log is replaced.
    AtomicRepair,
    /// A restarted replica counts towards a majority only after enough other replicas have admitted
    /// it.
    Admission,
    /// A read is answered only when a later entry commits.
    ReadEntry,
    /// A follower's read index is the leader's last entry, and not its commit index.
    ReadIndex,
    /// The read index is a new entry, unless the leader and that follower are a majority.
    IndexMajority,
    /// A follower answers from its own store only when its read index is committed.
    ReadCommit,
    /// A follower answers from its own store only if no entry since its read has written the key.
    ReadConflict,
    /// A leader looks for a retried write in its log before it executes the write.
    Duplicates,
    /// A vote is saved on the volume before it takes effect.
    SavedVote,
    /// A restarted replica counts only when it has all entries that it may have confirmed.
    Debt,
    /// After a restarted replica has voted, it counts again only when it has an entry of that term
    /// or a later term.
    VoteRaisesDebt,
    /// The store's files and the log position that they record change in one step.
    AppliedPosition,
    /// Peers detect a stale volume by the version number (serial) of its saved Raft state.
    Serial,
    /// A clean shutdown lets the restarted replica count sooner only in the term in which it shut
    /// down.
    ShutdownTerm,
    /// A clean shutdown helps only the first restarted process that the leader sees.
    OneHeir,
    /// After a clean shutdown, a restarted replica counts only once a majority has confirmed a new
    /// entry.
    HeirMajority,
    /// In an election, the files of a former leader outrank the files of its followers.
    LeaderRank,
    /// A stale snapshot of a leader's volume does not outrank the followers.
    ExposedRank,
    /// A new leader syncs its term to the store's files before it executes requests.
    MarkBeforeWrites,
    /// A new leader syncs its term to the store's files before it accepts a follower.
    MarkBeforeFollowers,
    /// A term's first entry advances the log position in a follower's files, although it changes no
    /// data.
    MarkedStart,
    /// During a large write or a repair of keys, the store's files keep a lower bound of their log
    /// position.
    Floor,
    /// After a full copy, a replica counts towards a majority only once the copy is in the store's
    /// files.
    WrittenCopy,
    /// The log position in a donor's files is not trusted in a copy of those files.
    DataId,
    /// Files with all confirmed entries are never replaced by a copy of a donor that is behind
    /// them.
    DonorPosition,
    /// If a restarted replica's files already have all its confirmed entries, voting does not delay
    /// when it counts towards a majority.
    PaidVote,
    /// A replica whose store dies must recover all entries that it has received, not only those
    /// that the store had executed.
    ReceivedDebt,
    /// After its store has rejected a command, a replica never drops an entry that it has already
    /// confirmed.
    ConfirmedEntries,
    /// A store executes all received entries before it leads.
    ApplyBeforeLead,
}

/// What a replica may keep through a restart. It may always lose everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Memory {
    Nothing,
    Volume,
    CleanShutdown,
    /// The replica has a volume. Followers confirm entries before their stores execute them, and
    /// engine and store die separately.
    Receipts,
    /// The files of a ring that syncs each write to disk.
    Disk,
}

/// A client request in the model, with the index of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Write(usize),
    WriteAtOne(usize),
    Read(usize),
    /// A read that a follower may answer too.
    ReadInRack(usize),
}

/// The limits of one search of the model, such as the number of terms and restarts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) requests: &'static [Request],
    pub(super) terms: u8,
    pub(super) restarts: u8,
    pub(super) memory: Memory,
    pub(super) without: Option<Rule>,
}

impl Bounds {
    pub(super) fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    pub(super) fn is_durable(&self) -> bool {
        self.memory == Memory::Disk
    }

    pub(super) fn request(&self, id: u8) -> Request {
        self.requests[usize::from(id)]
    }

    pub(super) fn key(&self, id: u8) -> usize {
        let (Request::Write(key)
        | Request::WriteAtOne(key)
        | Request::Read(key)
        | Request::ReadInRack(key)) = self.request(id);
        key
    }

    pub(super) fn is_at_one(&self, id: u8) -> bool {
        matches!(self.request(id), Request::WriteAtOne(_))
    }

    /// Returns the contents of `store` after it has executed these entries.
    pub(super) fn apply(&self, mut store: Store, entries: &[Entry]) -> Store {
        for id in writes(entries) {
            store[self.key(id)].push(id);
        }
        store
    }
}

/// A list that needs no heap allocation, because a search copies millions of states.
#[derive(Clone, Copy, Default)]
pub(super) struct List<T> {
    length: u8,
    items: [T; 11],
}

impl<T> List<T> {
    pub(super) fn push(&mut self, item: T) {
        self.items[usize::from(self.length)] = item;
        self.length += 1;
    }

    pub(super) fn length(&self) -> u8 {
        self.length
    }

    pub(super) fn prefix(self, length: u8) -> Self {
        Self { length, ..self }
    }
}

impl<T> Deref for List<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.items[..usize::from(self.length)]
    }
}

impl<T: PartialEq> PartialEq for List<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Hash> Hash for List<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (**self).hash(hasher);
    }
}

pub(super) type Value = List<u8>;
pub(super) type Store = [Value; KEYS];

#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(super) enum Content {
    /// An entry without a request. It begins a term, or lets a restarted replica count again.
    #[default]
    Empty,
    Write(u8),
    Read(u8),
    /// Marks the end of a log that was loaded from files without an exact position. In an elected
    /// term, it outranks all other entries of that term.
    Unknown,
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(super) struct Entry {
    /// The entry's term, or 0 if its leader was not elected.
    pub(super) term: u8,
    pub(super) content: Content,
}

pub(super) fn writes(entries: &[Entry]) -> impl Iterator<Item = u8> {
    entries.iter().filter_map(|entry| match entry.content {
        Content::Write(id) => Some(id),
        Content::Empty | Content::Read(_) | Content::Unknown => None,
    })
}

/// How many entries two logs have in common.
pub(super) fn common(one: &[Entry], other: &[Entry]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(super) enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(super) enum Admission {
    Awaited,
    /// The leader of this term has written the entry with this index. Once enough replicas confirm
    /// that entry, the restarted replica counts again.
    Proposed(u8, u8),
    /// The replica remembers its votes, and counts again once it has reached this position.
    Owes((u8, u8)),
    #[default]
    Granted,
}

/// Which log position the store's files record, in a ring that syncs each write to disk.
#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(super) enum StoredPosition {
    #[default]
    Position,
    /// The replica has won an election, and its files still have the position from before its term.
    BeforeTerm,
    /// The files record that the replica was the leader of the last term in its log.
    Term,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Replica {
    pub(super) promised: u8,
    pub(super) role: Role,
    pub(super) admission: Admission,
    /// The replica's log. It is empty after a restart, until the replica has made a full copy.
    pub(super) log: List<Entry>,
    pub(super) store: Store,
    /// How many entries the store has executed. `None` unless the replica has confirmed entries
    /// that the store has not executed yet.
    pub(super) applied: Option<u8>,
    /// The keys whose values the replica has yet to fetch. Only used without
    /// [`Rule::AtomicRepair`].
    pub(super) damaged: [bool; KEYS],
    /// What the replica has sent in each term. `votes` says whether it counted towards a majority
    /// when it voted. `confirmed` is the last entry that it has confirmed while it counted. Sent
    /// messages survive its restart.
    pub(super) votes: [Option<bool>; TERMS],
    pub(super) confirmed: [u8; TERMS],
    /// The term of the replica's last clean shutdown, and whether that term's leader has seen the
    /// replica start again since.
    pub(super) clean_shutdown: Option<(u8, bool)>,
    pub(super) applied_position: StoredPosition,
    /// The writes in the replica's files. Set only while its last full copy is in memory but not
    /// yet in the files.
    pub(super) before_copy: Option<List<u8>>,
    pub(super) rack_read: Option<RackRead>,
}

impl Replica {
    pub(super) fn is_admitted(&self) -> bool {
        self.admission == Admission::Granted
    }

    /// Raft's `lastLogTerm` and `lastLogIndex`, counting only entries of elected terms.
    pub(super) fn position(&self, bounds: &Bounds) -> (u8, u8) {
        let entries = self
            .log
            .iter()
            .zip(1..)
            .map(|(it, number)| match it.content {
                Content::Unknown => (it.term, u8::MAX),
                _ => (it.term, number),
            });
        let (term, number) = entries.max().unwrap_or_default();
        if bounds.has(Rule::ElectedPosition) {
            (term, number)
        } else {
            (term, self.log.length())
        }
    }
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Term {
    /// The log position of the term's candidate.
    pub(super) candidate: Option<(u8, u8)>,
    /// How many replicas have won this term.
    pub(super) leaders: u8,
    pub(super) log: List<Entry>,
    /// The length of the leader's log at the election, and the leader's store at that time.
    pub(super) start: u8,
    pub(super) base: Store,
    /// Set while the term's leader accepts no follower yet.
    pub(super) is_closed: bool,
}

impl Term {
    /// The leader's store when its log had this length.
    pub(super) fn store_at(&self, bounds: &Bounds, length: u8) -> Store {
        match self.log.get(usize::from(self.start)..usize::from(length)) {
            Some(own) => bounds.apply(self.base, own),
            None => bounds.apply(Store::default(), &self.log.prefix(length)),
        }
    }
}

/// The state of one client request.
#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Call {
    /// The last term in which the request was sent, or the term that has answered it.
    pub(super) term: Option<u8>,
    /// The requests that were answered before this request began.
    pub(super) follows: [bool; REQUESTS],
    pub(super) answer: Option<Value>,
}

#[derive(Clone, Copy)]
pub(super) struct State<const N: usize> {
    pub(super) replicas: [Replica; N],
    pub(super) terms: [Term; TERMS],
    pub(super) calls: [Call; REQUESTS],
    pub(super) restarts: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Violation {
    TwoLeadersInOneTerm,
    /// Clients have seen a result that a single server could not give, such as two holders of a
    /// lock, the same counter value twice, or a stale read.
    NotLinearizable,
    ExecutedTwice,
    /// A majority does not have the value of an acknowledged write.
    ValueOnMinority,
    /// The disks with an acknowledged write are not a majority, even if the lost volumes are
    /// counted as having it.
    OnTooFewDisks,
    StoreDiffersFromLog,
    LeaderLacksAcknowledgedWrite,
}

impl<const N: usize> State<N> {
    pub(super) const MAJORITY: usize = N / 2 + 1;
    /// A set of this many replicas intersects every majority.
    pub(super) const ENOUGH: usize = N - Self::MAJORITY + 1;

    /// Creates the initial state, in which replica 0 leads in term 1, and all replicas know it.
    pub(super) fn new(bounds: &Bounds) -> Self {
        let mut replica = Replica {
            promised: 1,
            ..Replica::default()
        };
        replica.log.push(Entry {
            term: 1,
            content: Content::Empty,
        });
        replica.confirmed[1] = 1;
        let mut state = Self {
            replicas: [replica; N],
            terms: Default::default(),
            calls: Default::default(),
            restarts: 0,
        };
        state.replicas[0].role = Role::Leader;
        if bounds.is_durable() {
            state.replicas[0].applied_position = StoredPosition::Term;
        }
        state.terms[1] = Term {
            leaders: 1,
            log: replica.log,
            ..Term::default()
        };
        state
    }

    pub(super) fn count(&self, holds: impl Fn(&Replica) -> bool) -> usize {
        self.replicas.iter().filter(|it| holds(it)).count()
    }

    pub(super) fn violation(&self, bounds: &Bounds) -> Option<Violation> {
        if self.terms.iter().any(|term| term.leaders > 1) {
            return Some(Violation::TwoLeadersInOneTerm);
        }
        let repeats = |value: &Value| (1..value.len()).any(|at| value[..at].contains(&value[at]));
        if self.count(|it| it.store.iter().any(repeats)) > 0 {
            return Some(Violation::ExecutedTwice);
        }
        // With a safety rule disabled, skip the next two invariants, so that the search continues
        // until clients see the violation. They are still checked if `Start` or a rule for restarts
        // is disabled, because that search would take too many states.
        let is_strict = matches!(bounds.without, None | Some(Rule::Start))
            || bounds.memory != Memory::Nothing
                && bounds.has(Rule::AppliedPosition)
                && bounds.has(Rule::ApplyBeforeLead);
        if is_strict
            && self.count(|it| bounds.apply(Store::default(), &it.applied_log()) != it.store) > 0
        {
            return Some(Violation::StoreDiffersFromLog);
        }
        let answered = || {
            (0_u8..)
                .zip(&self.calls)
                .filter_map(|(id, call)| Some((id, call, call.answer?)))
        };
        for (id, call, answer) in answered() {
            for (_, other, later) in answered().filter(|it| bounds.key(it.0) == bounds.key(id)) {
                let is_later = answer.len() <= later.len() || other.follows[usize::from(id)];
                if is_later && !later.starts_with(&answer) {
                    return Some(Violation::NotLinearizable);
                }
            }
            let Request::Write(key) = bounds.request(id) else {
                continue;
            };
            if self.count(|it| it.damaged[key]) >= Self::MAJORITY {
                return Some(Violation::ValueOnMinority);
            }
            let lacks = |term: &Term| term.leaders > 0 && !writes(&term.log).any(|it| it == id);
            if is_strict
                && self.terms[call.term.map_or(0, usize::from)..]
                    .iter()
                    .any(lacks)
            {
                return Some(Violation::LeaderLacksAcknowledgedWrite);
            }
            let disks = || self.count(|it| it.has_on_disk(id)) + usize::from(self.restarts);
            if bounds.is_durable() && disks() < Self::MAJORITY {
                return Some(Violation::OnTooFewDisks);
            }
        }
        None
    }

    /// A hash that is equal for states that differ only in the order of their replicas.
    pub(super) fn fingerprint(&self) -> u64 {
        let rest = hash(&(&self.terms, &self.calls, self.restarts));
        self.replicas.iter().map(hash).fold(rest, u64::wrapping_add)
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = Mixer(0);
    value.hash(&mut hasher);
    hasher.finish()
}

/// A fast hasher. A state has hundreds of small fields, for which the standard hasher is slow.
struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u8(*byte);
        }
    }

    fn write_u8(&mut self, byte: u8) {
        self.write_usize(byte.into());
    }

    fn write_usize(&mut self, number: usize) {
        let product = self
            .0
            .wrapping_add(number as u64 + 1)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = product ^ (product >> 32);
    }

    fn finish(&self) -> u64 {
        crate::identify_bytes(&self.0.to_le_bytes())
    }
}
