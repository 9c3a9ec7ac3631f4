//! A fake store that holds lists, and makes progress only when the test lets it.
//!
//! A request consists of a key and, for a write, the byte to append. An *effect* (a replicated
//! command) consists of a key and that byte, and the byte 0 empties the list. A faulty leader adds
//! [`LOST`] to the key of an effect, and every store rejects such an effect.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::order::{LogIndex, OrderPosition};

use crate::{
    CutId, Dialect, DumpLimit, EffectFormat, Failure, Marking, Now, Operation, ReadTicket,
    Requester, Store, StoreEvent, StoreHealth, StorePhase, Unit,
};

pub(super) type Lists = [Vec<u8>; 2];
pub(super) const ERROR: &[u8] = &[0];

pub(super) const LOST: u8 = 2;

pub(super) struct Pairs;

impl EffectFormat for Pairs {
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
        Box::new(
            effects
                .chunks(2)
                .map(Bytes::copy_from_slice)
                .map(|pair| Unit {
                    keys: vec![pair.slice(..1)],
                    commands: vec![pair],
                    ..Unit::default()
                }),
        )
    }

    fn is_repairable(&self, _: &[u8]) -> bool {
        true
    }

    fn is_infallible(&self, effects: &[u8]) -> bool {
        effects.chunks(2).all(|it| it[0] < LOST)
    }

    fn may_lose_keys(&self, _: &[u8]) -> bool {
        true
    }

    fn survives_flush(&self, _: &Unit, _: &[u8]) -> bool {
        false
    }

    fn shifted(&self, effects: &Bytes, _: i64) -> Bytes {
        effects.clone()
    }
}

impl Dialect for Pairs {
    fn is_heavy(_: &[u8]) -> bool {
        false
    }

    fn keys(payload: &Bytes) -> Vec<Bytes> {
        vec![payload.slice(..1)]
    }

    fn no_home(_: &crate::AbsentHome, _: bool) -> Bytes {
        ERROR.into()
    }

    fn error(_: Failure) -> Bytes {
        ERROR.into()
    }
}

#[derive(Clone)]
enum Job {
    Attach(LogIndex),
    Enter(StorePhase),
    Feed(Vec<u8>, LogIndex, Marking),
    Batch(Vec<(Bytes, Option<Requester>)>),
    Dump(u64, Vec<Bytes>),
    Read(ReadTicket, u8),
}

#[derive(Clone, Default)]
pub(super) struct ListStore {
    pub(super) lists: Lists,
    applied_position: Option<Bytes>,
    phase: StorePhase,
    applied: LogIndex,
    batch: Vec<(Bytes, Option<Requester>)>,
    batch_is_quorum: bool,
    /// Makes the store corrupt the key of the next command that it replicates, so that the
    /// followers' stores reject the command.
    pub(super) loses_key: bool,
    /// Makes the store reject all appends in the next batch of replicated commands, like a real
    /// store that aborts a transaction.
    pub(super) aborts: bool,
    /// How many more times the store rejects a batch that overwrites a whole key. Replicas send
    /// such batches to repair damaged keys.
    pub(super) rejects_values: u32,
    pub rank: u64,
    jobs: Vec<Job>,
    events: VecDeque<StoreEvent>,
}

impl ListStore {
    /// Whether the store has no pending work, so that its lists match the replica's log position.
    pub(super) fn is_settled(&self) -> bool {
        self.is_idle()
            && !self.has_events()
            && matches!(self.phase, StorePhase::Following | StorePhase::Leading)
    }

    /// A new store that has loaded this store's current data.
    pub(super) fn saved(&self) -> Self {
        Self {
            lists: self.lists.clone(),
            applied_position: self.applied_position.clone(),
            ..Self::default()
        }
    }

    /// Loads a full copy. The copy replaces all data, including the log position that is stored
    /// with the data.
    pub(super) fn load(&mut self, copy: Self) {
        (self.lists, self.applied_position) = (copy.lists, copy.applied_position);
    }

    pub(super) fn crash(&mut self) {
        self.reset();
        self.events.push_back(StoreEvent::Lost {
            why: String::new(),
            overrun: false,
        });
    }

    fn apply(&mut self, effects: &[u8]) {
        for pair in effects.chunks(2) {
            let Some(list) = self.lists.get_mut(usize::from(pair[0])) else {
                self.events.push_back(StoreEvent::Rejected);
                continue;
            };
            if pair[1] == 0 {
                list.clear();
            } else {
                list.push(pair[1]);
            }
        }
    }

    pub(super) fn work(&mut self) {
        for job in std::mem::take(&mut self.jobs) {
            match job {
                Job::Attach(applied) => {
                    (self.phase, self.applied) = (StorePhase::Following, applied);
                    self.events
                        .push_back(StoreEvent::Attached { keys: Some(0) });
                }
                Job::Enter(phase) => self.phase = phase,
                Job::Feed(effects, number, _)
                    if self.aborts
                        && !effects.is_empty()
                        && effects.chunks(2).all(|it| it[1] != 0) =>
                {
                    (self.aborts, self.applied) = (false, number);
                    self.events.push_back(StoreEvent::Rejected);
                }
                Job::Feed(effects, number, _)
                    if self.rejects_values > 0 && effects.chunks(2).any(|it| it[1] == 0) =>
                {
                    (self.rejects_values, self.applied) = (self.rejects_values - 1, number);
                    self.events.push_back(StoreEvent::Rejected);
                }
                Job::Feed(effects, number, marking) => {
                    match marking {
                        Marking::Keep => {}
                        Marking::Set { text, .. } => self.applied_position = Some(text),
                        Marking::Remove => self.applied_position = None,
                    }
                    self.apply(&effects);
                    self.applied = number;
                }
                Job::Batch(requests) => {
                    let (mut effects, mut answers) = (Vec::new(), Vec::new());
                    for (request, requester) in requests {
                        if request[0] >= LOST {
                            self.events
                                .push_back(StoreEvent::NotRepeated(String::new()));
                            continue;
                        }
                        if let [key, item] = request[..] {
                            self.apply(&request);
                            let is_lost =
                                requester.is_some() && std::mem::take(&mut self.loses_key);
                            effects.extend([key + LOST * u8::from(is_lost), item]);
                        }
                        let list = self.lists[usize::from(request[0])].clone();
                        answers.extend(requester.map(|it| (it, list.into())));
                    }
                    self.events
                        .push_back(StoreEvent::Executed(effects.into(), answers));
                }
                Job::Read(ticket, key) => {
                    let list = self.lists[usize::from(key)].clone();
                    let answer = (!list.is_empty()).then(|| list.into());
                    self.events.push_back(StoreEvent::Read(ticket, answer));
                }
                Job::Dump(ticket, keys) => {
                    let values = keys.iter().filter(|key| key[0] < LOST).flat_map(|key| {
                        [0].iter()
                            .chain(&self.lists[usize::from(key[0])])
                            .flat_map(|item| [key[0], *item])
                    });
                    self.events
                        .push_back(StoreEvent::Dumped(ticket, Some(values.collect())));
                }
            }
        }
    }
}

impl Store for ListStore {
    type Dialect = Pairs;

    fn effect_format(&self) -> &'static dyn EffectFormat {
        &Pairs
    }

    fn phase(&self) -> StorePhase {
        self.phase
    }

    fn health(&self) -> StoreHealth {
        StoreHealth {
            rank: self.rank,
            ..StoreHealth::default()
        }
    }

    fn awaited_answer(&self) -> Option<u64> {
        None
    }

    fn is_idle(&self) -> bool {
        self.jobs.is_empty() && self.batch.is_empty()
    }

    fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    fn poll_event(&mut self) -> Option<StoreEvent> {
        self.events.pop_front()
    }

    fn tick(&mut self, _: bool) {}

    fn attach(&mut self, applied: LogIndex) {
        (self.phase, self.jobs) = (StorePhase::Attaching, vec![Job::Attach(applied)]);
    }

    fn promote(&mut self) {
        self.phase = StorePhase::Promoting;
        self.jobs.push(Job::Enter(StorePhase::Leading));
    }

    fn demote(&mut self) {
        self.phase = StorePhase::Demoting;
    }

    fn finish_demotion(&mut self, _: Now, last: LogIndex) {
        if self.is_idle() && !self.has_events() {
            self.attach(last);
        }
    }

    fn release(&mut self) {
        self.phase = StorePhase::Releasing;
        self.jobs.push(Job::Enter(StorePhase::Detached));
    }

    fn reset(&mut self) {
        (self.phase, self.jobs) = (StorePhase::Detached, Vec::new());
    }

    fn feed(&mut self, effects: Vec<Bytes>, number: LogIndex, marking: Marking) {
        self.jobs.push(Job::Feed(effects.concat(), number, marking));
    }

    fn read_applied_position(&mut self) {
        self.events
            .push_back(StoreEvent::AppliedPosition(self.applied_position.clone()));
    }

    fn applied(&self) -> Option<LogIndex> {
        (self.phase == StorePhase::Following).then_some(self.applied)
    }

    fn rewind_to(&mut self, number: LogIndex) {
        self.applied = self.applied.min(number);
    }

    fn may_read(&self, _: &[u8]) -> bool {
        true
    }

    fn read(&mut self, ticket: ReadTicket, payload: &Bytes) -> bool {
        self.jobs.push(Job::Read(ticket, payload[0]));
        true
    }

    fn take_uses(&mut self) -> Bytes {
        Bytes::new()
    }

    fn has_capacity(&self) -> bool {
        self.phase == StorePhase::Leading
    }

    fn execute(&mut self, operation: &Operation, requester: Requester) {
        if std::mem::replace(&mut self.batch_is_quorum, operation.quorum) != operation.quorum {
            self.end_batch();
        }
        self.batch
            .push((operation.payload.clone(), Some(requester)));
    }

    fn repeat(&mut self, units: &[Unit]) {
        let commands = units.iter().flat_map(|it| &it.commands);
        let batch = commands.map(|it| (it.clone(), None));
        self.jobs.push(Job::Batch(batch.collect()));
    }

    fn end_batch(&mut self) {
        if !self.batch.is_empty() {
            self.jobs.push(Job::Batch(std::mem::take(&mut self.batch)));
        }
    }

    fn dump(&mut self, ticket: u64, keys: impl Iterator<Item = Bytes>, _: DumpLimit) {
        self.jobs.push(Job::Dump(ticket, keys.collect()));
    }

    fn set_substitute(&mut self, _: bool) {}

    fn refuse_growth(&mut self, _: bool) {}

    /// Reports that no cutover point for a full copy is available. The tests need none, because
    /// they clone the lists of an idle store directly.
    fn cut(&mut self, id: CutId, _: OrderPosition) {
        self.events.push_back(StoreEvent::Cut(id, None));
    }
}
