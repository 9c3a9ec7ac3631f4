//! A fake store whose keys are like Redis streams. The result of a write depends on the store's
//! clock, and the store rejects a new element unless its id is the highest.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf as _, BufMut as _, Bytes};
use dynomite_protocol::order::{LogIndex, OrderPosition};

use crate::{
    CutId, Dialect, DumpLimit, EffectFormat, Failure, Marking, Now, Operation, ReadTicket,
    Requester, Store, StoreEvent, StoreHealth, StorePhase, Unit,
};

/// The items of each key, by their ids.
pub(super) type Streams = BTreeMap<u8, BTreeMap<u32, u32>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    /// Like `RPUSH`: appends an element with the next id.
    Push,
    /// Like `XADD *`: appends an element whose id is the current time.
    Add,
    /// Like a script with `TIME`: whether it adds an element depends on the time.
    Gamble,
    /// Like `SPOP`: removes an element, which is chosen by the current time.
    Take,
}

pub(super) const VERBS: [Verb; 4] = [Verb::Push, Verb::Add, Verb::Gamble, Verb::Take];

/// Encodes a request that atomically applies `verb` to each of its keys.
pub(super) fn request(verb: Verb, item: u32, keys: &[u8]) -> Bytes {
    [&[verb as u8][..], &item.to_be_bytes(), keys]
        .concat()
        .into()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Insert,
    Remove,
    Clear,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    pub action: Action,
    pub key: u8,
    pub id: u32,
    pub item: u32,
}

/// Encodes the changes of one request (a *unit*): their number, followed by the changes. The same
/// bytes serve as the answer to the request.
fn encode(changes: &[Change]) -> Vec<u8> {
    let mut unit = vec![changes.len().try_into().unwrap()];
    for change in changes {
        unit.extend([change.action as u8, change.key]);
        unit.put_u32(change.id);
        unit.put_u32(change.item);
    }
    unit
}

/// Decodes the changes of the next request in `effects`.
pub(super) fn decode(effects: &mut &[u8]) -> Option<Vec<Change>> {
    let count = effects.try_get_u8().ok().filter(|it| *it != ERROR[0])?;
    let actions = [Action::Insert, Action::Remove, Action::Clear];
    let change = |_| Change {
        action: actions[usize::from(effects.get_u8())],
        key: effects.get_u8(),
        id: effects.get_u32(),
        item: effects.get_u32(),
    };
    Some((0..count).map(change).collect())
}

const ERROR: &[u8] = &[u8::MAX];

/// Applies the changes. Returns false if the store rejects one of them.
pub(super) fn apply(streams: &mut Streams, changes: &[Change]) -> bool {
    let mut is_whole = true;
    for change in changes {
        let stream = streams.entry(change.key).or_default();
        match change.action {
            Action::Insert if stream.keys().next_back() >= Some(&change.id) => is_whole = false,
            Action::Insert => drop(stream.insert(change.id, change.item)),
            Action::Remove => drop(stream.remove(&change.id)),
            Action::Clear => stream.clear(),
        }
    }
    streams.retain(|_, it| !it.is_empty());
    is_whole
}

pub(super) struct Changes;

impl EffectFormat for Changes {
    fn units<'a>(&self, mut effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
        Box::new(std::iter::from_fn(move || {
            let changes = decode(&mut effects)?;
            Some(Unit {
                commands: vec![encode(&changes).into()],
                keys: changes.iter().map(|it| vec![it.key].into()).collect(),
                ..Unit::default()
            })
        }))
    }

    fn positions(&self, unit: &Unit) -> Vec<(Bytes, u128)> {
        let changes = decode(&mut &unit.commands.concat()[..])
            .into_iter()
            .flatten();
        let inserts = changes.filter(|it| it.action == Action::Insert);
        inserts
            .map(|it| (vec![it.key].into(), it.id.into()))
            .collect()
    }

    fn survives_flush(&self, _: &Unit, _: &[u8]) -> bool {
        false
    }

    fn shifted(&self, effects: &Bytes, _: i64) -> Bytes {
        effects.clone()
    }
}

impl Dialect for Changes {
    fn is_heavy(_: &[u8]) -> bool {
        false
    }

    fn keys(payload: &Bytes) -> Vec<Bytes> {
        (5..payload.len())
            .map(|at| payload.slice(at..=at))
            .collect()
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
    Lead,
    Feed(Vec<u8>, LogIndex),
    Batch(Vec<(Bytes, Option<Requester>)>),
    Dump(u64, Vec<Bytes>),
}

#[derive(Clone, Default)]
pub(super) struct StreamStore {
    pub streams: Streams,
    phase: StorePhase,
    applied: LogIndex,
    batch: Vec<(Bytes, Option<Requester>)>,
    jobs: Vec<Job>,
    events: VecDeque<StoreEvent>,
}

impl StreamStore {
    fn decide(&self, mut request: &[u8], clock: u32) -> Vec<Change> {
        let (verb, item) = (VERBS[usize::from(request.get_u8())], request.get_u32());
        let change = |&key: &u8| {
            let stream = self.streams.get(&key);
            let last = stream.and_then(|it| it.keys().next_back());
            let next = last.map_or(1, |it| it + 1);
            let (action, id, item) = match verb {
                Verb::Push => (Action::Insert, next, item),
                Verb::Gamble if (clock / 1000 + item).is_multiple_of(3) => return None,
                Verb::Add | Verb::Gamble => (Action::Insert, next.max(clock), item),
                Verb::Take => {
                    let (id, item) = stream?.iter().nth(clock as usize % stream?.len())?;
                    (Action::Remove, *id, *item)
                }
            };
            Some(Change {
                action,
                key,
                id,
                item,
            })
        };
        request.iter().filter_map(change).collect()
    }

    fn run_batch(&mut self, requests: Vec<(Bytes, Option<Requester>)>, clock: u32) {
        let (mut effects, mut answers) = (Vec::new(), Vec::new());
        for (request, requester) in requests {
            let changes = match requester {
                Some(_) => self.decide(&request, clock),
                None => decode(&mut &request[..]).unwrap(),
            };
            let mut streams = self.streams.clone();
            if !apply(&mut streams, &changes) {
                self.events
                    .push_back(StoreEvent::NotRepeated(String::new()));
            } else if !changes.is_empty() {
                self.streams = streams;
                effects.extend(encode(&changes));
            }
            answers.extend(requester.map(|it| (it, encode(&changes).into())));
        }
        self.events
            .push_back(StoreEvent::Executed(effects.into(), answers));
    }

    fn value_of(&self, key: u8) -> Vec<u8> {
        let change = |action, id, item| {
            encode(&[Change {
                action,
                key,
                id,
                item,
            }])
        };
        let elements = self.streams.get(&key).into_iter().flatten();
        let inserts = elements.flat_map(|(id, item)| change(Action::Insert, *id, *item));
        let mut value = change(Action::Clear, 0, 0);
        value.extend(inserts);
        value
    }

    pub(super) fn work(&mut self, clock: u32) {
        for job in std::mem::take(&mut self.jobs) {
            match job {
                Job::Attach(applied) => {
                    (self.phase, self.applied) = (StorePhase::Following, applied);
                    self.events
                        .push_back(StoreEvent::Attached { keys: Some(0) });
                }
                Job::Lead if self.phase == StorePhase::Promoting => {
                    self.phase = StorePhase::Leading;
                }
                Job::Lead => {}
                Job::Feed(effects, number) => {
                    let mut rest = &effects[..];
                    while let Some(changes) = decode(&mut rest) {
                        assert!(apply(&mut self.streams, &changes), "{changes:?}");
                    }
                    self.applied = number;
                }
                Job::Batch(requests) => self.run_batch(requests, clock),
                Job::Dump(ticket, keys) => {
                    let values = keys.iter().flat_map(|key| self.value_of(key[0]));
                    self.events
                        .push_back(StoreEvent::Dumped(ticket, Some(values.collect())));
                }
            }
        }
    }
}

impl Store for StreamStore {
    type Dialect = Changes;

    fn effect_format(&self) -> &'static dyn EffectFormat {
        &Changes
    }

    fn phase(&self) -> StorePhase {
        self.phase
    }

    fn health(&self) -> StoreHealth {
        StoreHealth::default()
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
        self.jobs.push(Job::Lead);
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
        self.reset();
    }

    fn reset(&mut self) {
        (self.phase, self.jobs) = (StorePhase::Detached, Vec::new());
    }

    fn feed(&mut self, effects: Vec<Bytes>, number: LogIndex, _: Marking) {
        self.jobs.push(Job::Feed(effects.concat(), number));
    }

    fn read_applied_position(&mut self) {
        self.events.push_back(StoreEvent::AppliedPosition(None));
    }

    fn applied(&self) -> Option<LogIndex> {
        (self.phase == StorePhase::Following).then_some(self.applied)
    }

    fn rewind_to(&mut self, number: LogIndex) {
        self.applied = self.applied.min(number);
    }

    fn may_read(&self, _: &[u8]) -> bool {
        false
    }

    fn read(&mut self, _: ReadTicket, _: &Bytes) -> bool {
        false
    }

    fn take_uses(&mut self) -> Bytes {
        Bytes::new()
    }

    fn has_capacity(&self) -> bool {
        self.phase == StorePhase::Leading
    }

    fn execute(&mut self, operation: &Operation, requester: Requester) {
        self.batch
            .push((operation.payload.clone(), Some(requester)));
    }

    fn repeat(&mut self, units: &[Unit]) {
        let batch = units.iter().map(|it| (it.commands[0].clone(), None));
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

    fn cut(&mut self, id: CutId, _: OrderPosition) {
        self.events.push_back(StoreEvent::Cut(id, None));
    }
}
