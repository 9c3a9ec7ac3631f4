//! The clients' writes: which exist, which are acknowledged, and which a store holds.

use std::collections::BTreeMap;

use dynomite_api::Token;

/// A set of writes by number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteSet(Vec<u64>);

impl WriteSet {
    pub fn insert(&mut self, write: usize) {
        let (word, bit) = (write / 64, write % 64);
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << bit;
    }

    pub fn remove(&mut self, write: usize) {
        if let Some(word) = self.0.get_mut(write / 64) {
            *word &= !(1 << (write % 64));
        }
    }

    pub fn contains(&self, write: usize) -> bool {
        self.0
            .get(write / 64)
            .is_some_and(|word| word & (1 << (write % 64)) != 0)
    }

    pub fn len(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The writes that are in this set and not in the other.
    pub fn missing_in(&self, other: &Self) -> Vec<usize> {
        let mut missing = Vec::new();
        for (index, word) in self.0.iter().enumerate() {
            let mut rest = word & !other.0.get(index).copied().unwrap_or(0);
            while rest != 0 {
                let bit = rest.trailing_zeros() as usize;
                missing.push(index * 64 + bit);
                rest &= rest - 1;
            }
        }
        missing
    }
}

#[derive(Clone, Debug)]
pub struct Write {
    /// The token of its key.
    pub token: Token,
    /// The coordinator's node and engine incarnation. After a restart of that engine, the client
    /// gets no answer.
    pub coordinator: (String, String),
    /// Replicas that have applied it.
    pub acks: usize,
    /// How many must have, before the client is answered.
    pub needed: usize,
    /// At `DC_ONE`, the only replica that can acknowledge: the replica in the coordinator's rack.
    pub counts: Option<String>,
    /// Whether the client was told that it is done.
    pub acknowledged: bool,
    /// Whether a replica was unreachable. At `DC_ONE` the write is still acknowledged, and may be
    /// lost after the partition.
    pub cut: bool,
    /// Its number among the writes of this coordinator and token.
    pub number: u64,
    /// Whether it was passed on while a replica that takes writes was not known
    /// to its coordinator by its present address. Warm-up as it is does not
    /// promise such a write to that replica.
    pub unaddressed: bool,
}

/// A message from a coordinator to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Payload {
    Write(usize),
    /// How many numbers it has given for the replica's token.
    Position(u64),
}

/// Something on its way to a replica.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// When it arrives, milliseconds.
    pub due: u64,
    pub what: Payload,
    /// The sender's node and engine incarnation.
    pub from: (String, String),
    /// The node it is for.
    pub node: String,
    /// The address it was sent to.
    pub address: String,
}

#[derive(Clone, Debug, Default)]
pub struct Writes {
    /// All writes, by number.
    pub all: Vec<Write>,
    /// The messages in flight.
    pub coming: Vec<Delivery>,
    /// When the last message on each connection arrives, milliseconds.
    pub links: BTreeMap<(String, String), u64>,
    /// The writes that a node of each token must have before it answers reads.
    pub owed: BTreeMap<Token, WriteSet>,
    /// Acknowledged writes that are not owed, because a replica was not known
    /// to their coordinator.
    pub gap: u64,
    /// Acknowledged writes that a person, or a single rack, has given up.
    pub given_up: u64,
}

impl Writes {
    /// A replica has applied a write. `alive` says that the coordinator's engine has not restarted.
    pub fn applied(&mut self, write: usize, node: &str, alive: bool) {
        let Some(entry) = self.all.get_mut(write) else {
            return;
        };
        if entry.counts.as_deref().is_none_or(|one| one == node) {
            entry.acks += 1;
        }
        if entry.acknowledged || !alive || entry.acks < entry.needed {
            return;
        }
        entry.acknowledged = true;
        if entry.cut && entry.needed == 1 {
            self.given_up += 1;
        } else if entry.unaddressed {
            self.gap += 1;
        } else {
            self.owed.entry(entry.token).or_default().insert(write);
        }
    }

    /// A write did not reach a replica, because the connection broke.
    pub fn cut(&mut self, write: usize) {
        let Some(entry) = self.all.get_mut(write) else {
            return;
        };
        entry.cut = true;
        if entry.needed == 1
            && let Some(owed) = self.owed.get_mut(&entry.token)
        {
            owed.remove(write);
        }
    }

    /// Makes this store's data the token's data, and gives up the writes that it lacks.
    pub fn give_up(&mut self, token: Token, has: &WriteSet) {
        let Some(owed) = self.owed.get_mut(&token) else {
            return;
        };
        for write in owed.missing_in(has) {
            owed.remove(write);
            self.given_up += 1;
        }
    }
}
