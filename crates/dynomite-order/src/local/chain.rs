//! Keeps the pending writes of one key, which are the local writes that the home has not confirmed
//! yet. It groups them into *lives*. A life runs from the key's creation or replacement until the
//! key is deleted, is replaced or expires.
//!
//! The home replays a write some time after the client got its answer, and the key's TTL may have
//! run out in between. So a write is not replayed with its own expiry time, but with the last
//! expiry time in its life.
//!
//! For example, `SET k v EX 10` and `EXPIRE k 3600` reach the home a minute late. With its own expiry time,
//! the `SET` would leave no key for the `EXPIRE`.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::concurrent::ConcurrentWrites;
use super::store::{Expiry, Step, WriteKind};
use super::write::{LocalWrite, OVERHEAD, WriteId};

const MOST_RESERVED: u64 = 1 << 20;

#[derive(Debug, Clone, Default)]
pub(super) struct Chain {
    writes: VecDeque<Arc<LocalWrite>>,
    concurrent: ConcurrentWrites,
    /// The last write that carries the key's complete value, such as a `SET`.
    last_whole: WriteId,
    /// The last write that has extended the TTL, and the bytes that the journal reserves for a
    /// *rescue*. A rescue is a copy of the key's value, from which the home restores the key if it
    /// has expired there.
    reservation: Option<(WriteId, u64)>,
    after_rescue: Option<Box<AfterRescue>>,
    has_had_extension: bool,
}

/// The changes that other datacenters have made to a key while its rescue (a copy of its value) was
/// on the way to the home. The home loses these changes if the key expires there, so the rescue
/// must replay them.
#[derive(Debug, Clone, Default)]
struct AfterRescue {
    last_rescue: WriteId,
    changes: Vec<(WriteId, Bytes)>,
    bytes: u64,
    /// Set once a change did not fit into the journal. Later changes may depend on that change, so
    /// they are not kept either.
    is_full: bool,
}

impl Chain {
    /// Creates an empty list of pending writes for a key that has this expiry time at the home.
    pub(super) fn new(expiry: Expiry) -> Self {
        let mut chain = Self::default();
        chain.concurrent.expiry = expiry;
        chain
    }

    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn last(&self) -> Option<&LocalWrite> {
        self.writes.back().map(Arc::as_ref)
    }

    pub(super) fn concurrent(&self) -> ConcurrentWrites {
        self.concurrent
    }

    pub(super) fn concurrent_mut(&mut self) -> &mut ConcurrentWrites {
        &mut self.concurrent
    }

    pub(super) fn reservation(&self) -> u64 {
        self.reservation
            .filter(|(id, _)| *id > self.last_whole)
            .map_or(0, |(_, bytes)| bytes)
    }

    pub(super) fn reserved(&self) -> u64 {
        self.reservation() + self.after_rescue.as_ref().map_or(0, |it| it.bytes)
    }

    /// Keeps another datacenter's change to the key, to replay it if the home restores the key from
    /// a saved value (a rescue). The change must fit into `room` bytes. Returns the bytes that it
    /// uses.
    pub(super) fn keep_change(&mut self, entry: LogIndex, command: &[u8], room: u64) -> u64 {
        let bytes = bytes_of_change(command);
        let Some(kept) = self.after_rescue.as_mut().filter(|it| !it.is_full) else {
            return 0;
        };
        if bytes > room {
            tracing::warn!(
                bytes,
                "the journal of pending writes is too full to keep the home's changes to a key whose TTL was extended: if the key expires at the home, it may be restored without those changes"
            );
            kept.is_full = true;
            return 0;
        }
        kept.changes
            .push((WriteId::of_entry(entry), Bytes::copy_from_slice(command)));
        kept.bytes += bytes;
        bytes
    }

    /// Drops the changes that `keep_change` has kept, because the log may be read again and no
    /// change must be applied twice. Returns the bytes freed.
    pub(super) fn forget_changes(&mut self) -> u64 {
        self.after_rescue.as_mut().map_or(0, |it| {
            (it.changes, it.is_full) = (Vec::new(), false);
            std::mem::take(&mut it.bytes)
        })
    }

    /// Drops the changes that `keep_change` has kept from log entries after `entry`, and returns
    /// the bytes freed. Returns `None` if no changes are being kept for this key.
    pub(super) fn rewind_changes(&mut self, entry: LogIndex) -> Option<u64> {
        let kept = self.after_rescue.as_mut().filter(|it| !it.is_full)?;
        let start = kept
            .changes
            .partition_point(|(id, _)| id.timestamp <= entry.0);
        let freed = kept
            .changes
            .drain(start..)
            .map(|(_, it)| bytes_of_change(&it))
            .sum();
        kept.bytes -= freed;
        Some(freed)
    }

    /// Returns the commands that are missing from `rescue`, a saved copy of the key's value. They
    /// are earlier changes that were still in flight from other racks, and changes by other
    /// datacenters.
    pub(super) fn missed_by(&self, rescue: &LocalWrite, life: &Life) -> Vec<Bytes> {
        if rescue.kind != WriteKind::Rescue {
            return Vec::new();
        }
        let earlier = life
            .writes
            .iter()
            .take_while(|it| it.id < rescue.id)
            .filter(|it| it.kind == WriteKind::Change);
        let of_concurrent = self
            .after_rescue
            .iter()
            .filter(|_| !life.is_own())
            .flat_map(|it| &it.changes);
        earlier
            .map(|it| (it.id, &it.command))
            .chain(of_concurrent.map(|(id, command)| (*id, command)))
            .filter(|(id, _)| !rescue.has_seen(*id))
            .map(|(_, command)| command.clone())
            .collect()
    }

    pub(super) fn insert(&mut self, write: Arc<LocalWrite>) {
        self.has_had_extension |= write.is_extension();
        // Reserve no journal space for a copy of a very large key, because that reservation would
        // block all other writes.
        if (1..=MOST_RESERVED).contains(&write.reserves) {
            self.reservation = self.reservation.max(Some((write.id, write.reserves)));
        }
        if write.kind == WriteKind::Replace || write.after == Expiry::ABSENT {
            self.concurrent.note_own_end(write.id);
        }
        if write.kind == WriteKind::Rescue {
            let kept = self.after_rescue.get_or_insert_default();
            kept.last_rescue = kept.last_rescue.max(write.id);
        }
        if has_whole_value(&write) {
            self.last_whole = self.last_whole.max(write.id);
        }
        self.writes
            .insert(self.writes.partition_point(|it| it.id < write.id), write);
    }

    pub(super) fn remove(&mut self, id: WriteId) {
        self.reservation.take_if(|(it, _)| *it == id);
        self.after_rescue.take_if(|it| it.last_rescue == id);
        if let Ok(at) = self.writes.binary_search_by_key(&id, |it| it.id) {
            self.writes.remove(at);
        }
    }

    /// Whether the key's value must be saved for the home (*rescued*). That is so if this write
    /// extends the TTL, and would be lost if the key expired at the home before the write arrives.
    pub(super) fn needs_rescue(&self, write: &LocalWrite) -> bool {
        write.is_extension() && self.last_whole < write.id && !self.concurrent.overwrite(write)
    }

    /// Whether this write is a rescue that is not needed, because the home has kept the TTL
    /// extension after all. Executing the rescue could undo a later, shorter TTL.
    pub(super) fn is_needless(&self, write: &LocalWrite) -> bool {
        write.kind == WriteKind::Rescue && !self.has_had_extension
    }

    /// When the key was last created or replaced. Returns 0 if that was before the pending writes.
    pub(super) fn began_at(&self) -> u64 {
        let own = self.last_life().filter(|(it, _)| it.is_own());
        self.concurrent
            .replaced_at
            .max(own.map_or(0, |(it, _)| it.first().time))
    }

    /// Splits the pending writes into [`Life`]s, oldest first. A new life begins when the key is
    /// created or replaced. Leaves out the writes that another datacenter has overwritten.
    pub(super) fn lives(&self) -> Vec<Life<'_>> {
        self.lives_from(0)
    }

    /// Returns the key's last [`Life`], and whether that life builds on the home's value of the
    /// key.
    fn last_life(&self) -> Option<(Life<'_>, bool)> {
        // Start at the last write that replaces the key. Otherwise a key that is set again and
        // again would cost a walk of all its pending writes.
        let replaces =
            |it: &Arc<LocalWrite>| it.kind == WriteKind::Replace && !self.concurrent.overwrite(it);
        let start = self.writes.iter().rposition(replaces);
        let mut lives = self.lives_from(start.unwrap_or(0));
        lives
            .pop()
            .map(|life| (life, start.is_none() && lives.is_empty()))
    }

    fn lives_from(&self, start: usize) -> Vec<Life<'_>> {
        let mut lives: Vec<Life> = Vec::new();
        for write in self
            .writes
            .range(start..)
            .filter(|it| !self.concurrent.overwrite(it) && !self.is_needless(it))
        {
            match lives.last_mut().filter(|it| it.goes_on_with(write)) {
                Some(life) => life.push(write),
                None => lives.push(Life::new(write)),
            }
        }
        if let [life] = &mut lives[..] {
            life.follow_home(&self.concurrent);
        }
        lives
    }

    /// Returns the commands that build the key's *overlay*: a temporary copy of the home's value
    /// with the pending writes applied. The overlay must be empty beforehand.
    pub(super) fn overlay(&self, key: &Bytes, unix_millis: u64) -> Vec<Step> {
        let copy = Step::Copy(key.clone());
        let Some((life, is_on_home)) = self.last_life() else {
            return vec![copy];
        };
        if life.until.has_passed(unix_millis) {
            let leaves_home_value = is_on_home && (life.is_own() || life.expiry_set_at.is_none());
            return leaves_home_value.then_some(copy).into_iter().collect();
        }
        let start = life.writes.iter().rposition(|it| has_whole_value(it));
        let mut steps: Vec<Step> = (is_on_home && start.is_none())
            .then_some(copy)
            .into_iter()
            .collect();
        for write in life.writes[start.unwrap_or(0)..]
            .iter()
            .filter(|it| !it.command.is_empty())
        {
            steps.push(Step::Run(write.command.clone()));
            steps.extend(self.missed_by(write, &life).into_iter().map(Step::Run));
        }
        if life.expiry_set_at.is_some() || life.until != Expiry::NEVER {
            steps.push(Step::SetExpiry(key.clone(), life.until));
        }
        steps
    }
}

fn bytes_of_change(command: &[u8]) -> u64 {
    command.len() as u64 + OVERHEAD / 4
}

fn has_whole_value(write: &LocalWrite) -> bool {
    matches!(write.kind, WriteKind::Replace | WriteKind::Rescue)
}

/// The pending writes of a key from its creation or replacement until it is deleted, replaced or
/// expires.
#[derive(Debug)]
pub(super) struct Life<'a> {
    /// The writes of this life, oldest first. Never empty.
    writes: Vec<&'a LocalWrite>,
    until: Expiry,
    /// The expiry time by this life's writes alone. Unlike `until`, it ignores later changes at the
    /// home.
    seen: Expiry,
    expiry_set_at: Option<u64>,
    last_rescue: WriteId,
}

impl<'a> Life<'a> {
    fn new(write: &'a LocalWrite) -> Self {
        let until = if write.before == Expiry::ABSENT {
            Expiry::NEVER
        } else {
            write.before
        };
        let mut life = Self {
            writes: Vec::new(),
            until,
            seen: until,
            expiry_set_at: None,
            last_rescue: WriteId::default(),
        };
        life.push(write);
        life
    }

    /// Whether `write` belongs to this life. A write that found the key missing does not always
    /// begin a new life, because two racks may both find it missing.
    fn goes_on_with(&self, write: &LocalWrite) -> bool {
        let has_expired = write.before == Expiry::ABSENT && self.until.has_passed(write.time);
        let is_deleted = self
            .writes
            .last()
            .is_some_and(|it| it.after == Expiry::ABSENT);
        write.kind != WriteKind::Replace && !has_expired && !is_deleted
    }

    fn push(&mut self, write: &'a LocalWrite) {
        self.writes.push(write);
        if matches!(write.kind, WriteKind::Replace | WriteKind::Expire) {
            (self.until, self.expiry_set_at) = (write.after, Some(write.time));
        } else if self.expiry_set_at.is_none() && write.after != Expiry::ABSENT {
            self.until = write.after;
        }
        self.seen = self.until;
        if write.kind == WriteKind::Rescue {
            self.last_rescue = write.id;
        }
    }

    /// Adopts the key's expiry time at the home, if another datacenter has set that time.
    fn follow_home(&mut self, concurrent: &ConcurrentWrites) {
        if concurrent.touched_at == 0
            || concurrent.expiry == Expiry::ABSENT
            || concurrent.has_expired && !self.is_own()
        {
            return;
        }
        match self.expiry_set_at {
            None => self.until = concurrent.expiry,
            Some(time)
                if concurrent.touched_at > time
                    && concurrent.expiry != Expiry::NEVER
                    && !self.is_own() =>
            {
                self.until = self.until.max(concurrent.expiry);
            }
            Some(_) => {}
        }
    }

    pub(super) fn first(&self) -> &'a LocalWrite {
        self.writes[0]
    }

    /// Returns the expiry time with which `write` is sent to the home.
    ///
    /// For a partial change, such as `HSET`, the home uses this time only if the key no longer
    /// exists there. An expiry time from another datacenter then counts only if a client here has
    /// seen it. The reason is that the log does not show when a pop has emptied a key, so that time
    /// may belong to a key that is gone.
    pub(super) fn until_for(&self, write: &LocalWrite) -> Expiry {
        if write.kind != WriteKind::Change || self.expiry_set_at.is_some() {
            self.until
        } else if self.is_own() {
            // Use the later time. If these writes have created the key and the time has passed, the
            // home drops them, even if the key still exists there.
            self.until.max(self.seen)
        } else if self.seen == Expiry::NEVER && write.after != Expiry::ABSENT {
            write.after
        } else {
            self.seen
        }
    }

    /// Whether the first of these pending writes has created or replaced the key, so that they do
    /// not build on the home's value.
    pub(super) fn is_own(&self) -> bool {
        self.first().kind == WriteKind::Replace || self.first().before == Expiry::ABSENT
    }

    pub(super) fn has_rescue_after(&self, id: WriteId) -> bool {
        self.last_rescue > id
    }
}
