//! Copies a donor's items into the local memcached. The local memcached applies the ring's live
//! writes at the same time.
//!
//! Each batch of keys takes three steps:
//!
//! 1. Read the donor's items, and `add` them here.
//! 2. Wait until the donor has applied every write that this node has received.
//! 3. Read the donor's CAS numbers and TTLs again, and remove the copies that are out of date.
//!
//! A write that arrives here after the `add` replaces the copy. A `set` that arrived earlier makes
//! the `add` fail. An earlier `delete`, `touch` or `flush_all` leaves no trace here, but step 3 finds
//! its effect at the donor. The node answers no read before the last batch is checked.

use std::io;
use std::time::Duration;

use dynomite_lifecycle::FillProgress;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::Instant;

use super::connection::{
    Connection, LAST_REPLY, LAST_REQUEST, Line, closed, meta, one_each, replies, send,
};
use super::donation::{AGAIN, LIST, LISTED, NEXT, WAIT};
use super::key_list::BATCH_KEYS;
use super::stats::Stats;
use crate::store::FillWatch;

/// The longest relative TTL, in seconds. memcached interprets a larger value as a Unix time.
const MAX_RELATIVE_TTL_SECONDS: u64 = 30 * 24 * 3600;

/// Tolerance in seconds when TTLs are compared, because each of the two stores rounds to whole
/// seconds.
const CLOCK_MARGIN_SECONDS: u64 = 2;

/// An item's remaining TTL in seconds; `None` if it never expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lifetime(Option<u64>);

impl Lifetime {
    fn of(reply: &Line) -> io::Result<Self> {
        Ok(Self(u64::try_from(reply.number::<i64>("t")?).ok()))
    }

    /// Converts this TTL into the expiry argument of the `ms` command. The TTL was requested from
    /// the donor `age` ago, when the local store's clock showed `clock`.
    fn expiry(self, clock: u64, age: Duration) -> i32 {
        let seconds = match self.0 {
            None => 0,
            Some(left) if left <= age.as_secs() => return -1,
            Some(left) if left <= MAX_RELATIVE_TTL_SECONDS => left - age.as_secs(),
            Some(left) => clock.saturating_add(left),
        };
        i32::try_from(seconds).unwrap_or(i32::MAX)
    }

    /// Whether both TTLs may describe the same expiry time, given that they were read at most
    /// `apart` from each other.
    fn matches(self, other: Self, apart: Duration) -> bool {
        match (self.0, other.0) {
            (Some(own), Some(other)) => {
                own.abs_diff(other) <= apart.as_secs() + CLOCK_MARGIN_SECONDS
            }
            _ => self == other,
        }
    }
}

/// A memcached item as the donor sent it, without its value.
struct Item {
    key: Vec<u8>,
    /// The item's position in the batch.
    index: usize,
    donor_cas: u64,
    lifetime: Lifetime,
}

struct Batch {
    began: Instant,
    /// The number of keys in the batch, including the keys that the donor did not have any more.
    keys: usize,
    /// The items that the local store has accepted, each with its CAS number in the local store.
    added: Vec<(Item, u64)>,
    /// How many items the local store rejected, because they were too large or it was out of
    /// memory.
    refused: u64,
}

/// Empties the local store, and copies all of the donor's items into it. Reports its progress to
/// `watch`, because the node's state machine aborts a copy that reports none.
pub(super) async fn run(
    mut donor: Connection<impl AsyncRead + AsyncWrite>,
    mut own: Connection<UnixStream>,
    watch: &dyn FillWatch,
) -> io::Result<()> {
    own.empty().await?;
    let evicted_before = Stats::read(&mut own).await?.evictions()?;
    // Emptying the store has also removed the live writes that this node had already applied. Wait
    // until the donor has those writes, so that its list of keys includes them.
    watch.await_donor().await?;
    donor.say(LIST).await?;
    let (keys, bytes): (u64, u64) = loop {
        match donor.line().await? {
            line if line.is(WAIT) => watch.report(FillProgress::default()).await,
            line if line.is(LISTED) => break (line.number_at(1)?, line.number_at(2)?),
            line => return Err(line.unexpected()),
        }
    };
    let (mut done, mut refused) = (0, 0);
    while done < keys {
        let progress = FillProgress {
            bytes_done: bytes / keys * done,
            bytes_total: Some(bytes),
            lost_percent: None,
        };
        watch.report(progress).await;
        let batch = Batch::copy(&mut donor, &mut own).await?;
        watch.await_donor().await?;
        batch.remove_outdated(&mut donor, &mut own).await?;
        done += batch.keys as u64;
        refused += batch.refused;
    }
    if refused > 0 {
        tracing::warn!(
            refused,
            "the store refused copied items: check its memory and max-item-size"
        );
    }
    let stats = Stats::read(&mut own).await?;
    let evicted = stats.evictions()?.saturating_sub(evicted_before);
    // Estimate the lost items as the smaller of two counts, each of which can be too high: clients'
    // writes also cause evictions, and missing items may simply have expired.
    let lost = (evicted + refused).min(keys.saturating_sub(stats.items()?));
    let progress = FillProgress {
        bytes_done: bytes,
        bytes_total: Some(bytes),
        lost_percent: (lost * 100).checked_div(keys),
    };
    watch.report(progress).await;
    tracing::info!(keys, bytes, lost, "copied the donor's items");
    Ok(())
}

impl Batch {
    async fn copy(
        donor: &mut Connection<impl AsyncRead + AsyncWrite>,
        own: &mut Connection<UnixStream>,
    ) -> io::Result<Self> {
        let clock = Stats::read(own).await?.time()?;
        let began = Instant::now();
        donor.say(NEXT).await?;
        let (from_own, to_own) = own.halves();
        let ((keys, items), replies) = tokio::try_join!(
            add_items(donor.halves().0, to_own, |it| it
                .expiry(clock, began.elapsed())),
            replies(from_own, BATCH_KEYS),
        )?;
        let (mut added, mut refused) = (Vec::new(), 0);
        for (reply, item) in one_each(replies, items.len())?.into_iter().zip(items) {
            match reply.word(0) {
                b"NS" => {}
                b"SERVER_ERROR" => refused += 1,
                _ => added.push((item, reply.number("c")?)),
            }
        }
        Ok(Self {
            began,
            keys,
            added,
            refused,
        })
    }

    async fn remove_outdated(
        &self,
        donor: &mut Connection<impl AsyncRead + AsyncWrite>,
        own: &mut Connection<UnixStream>,
    ) -> io::Result<()> {
        donor.say(AGAIN).await?;
        let current = one_each(replies(donor.halves().0, self.keys).await?, self.keys)?;
        let (mut removals, mut touched, mut questions) = (Vec::new(), Vec::new(), Vec::new());
        for (item, own_cas) in &self.added {
            // Delete only if the CAS number still matches, so that a value that a client has
            // written over the copy is kept.
            let removal = || meta("md", &item.key, &format!("C{own_cas}"));
            let reply = &current[item.index];
            if reply.is("EN") || reply.number::<u64>("c")? != item.donor_cas {
                removals.push(removal());
                continue;
            }
            let lifetime = Lifetime::of(reply)?;
            if !lifetime.matches(item.lifetime, self.began.elapsed()) {
                questions.push(meta("mg", &item.key, "u t"));
                touched.push((lifetime, removal()));
            }
        }
        // Handle the items whose TTL has changed at the donor. That means a `touch`, which does not
        // change the CAS number. Keep the local item only if it got the same `touch`.
        for (reply, (lifetime, removal)) in own.pipeline(&questions).await?.iter().zip(touched) {
            if !Lifetime::of(reply).is_ok_and(|own| own.matches(lifetime, self.began.elapsed())) {
                removals.push(removal);
            }
        }
        let replies = own.pipeline(&removals).await?;
        let failure = replies
            .iter()
            .find(|it| !matches!(it.word(0), b"HD" | b"NF" | b"EX"));
        failure.map_or(Ok(()), |reply| Err(reply.unexpected()))
    }
}

/// Turns the donor's replies for one batch of keys into requests that add the items to the local
/// store. Returns the number of keys in the batch, and the items that the donor has sent.
async fn add_items(
    donor: &mut (impl AsyncBufRead + Unpin),
    own: &mut (impl AsyncWrite + Unpin),
    expiry: impl Fn(Lifetime) -> i32,
) -> io::Result<(usize, Vec<Item>)> {
    let mut items = Vec::new();
    for index in 0..=BATCH_KEYS {
        let reply = Line::read(donor).await?;
        if reply.is(LAST_REPLY) && index > 0 {
            send(own, LAST_REQUEST).await?;
            return Ok((index, items));
        }
        if reply.is("EN") {
            continue;
        }
        let (length, flags): (u32, u64) = (reply.number_at(1)?, reply.number("f")?);
        let item = Item {
            key: reply.field("k")?.to_vec(),
            index,
            donor_cas: reply.number("c")?,
            lifetime: Lifetime::of(&reply)?,
        };
        let add = format!("{length} ME c F{flags} T{}", expiry(item.lifetime));
        own.write_all(&meta("ms", &item.key, &add)).await?;
        pass_value(donor, own, length as usize + "\r\n".len()).await?;
        items.push(item);
    }
    Err(io::Error::other(format!(
        "a batch has more than {BATCH_KEYS} keys"
    )))
}

/// Streams a value without buffering all of it. Tokio's `copy_buf` is not used, because it would
/// flush after each item.
async fn pass_value(
    donor: &mut (impl AsyncBufRead + Unpin),
    own: &mut (impl AsyncWrite + Unpin),
    mut left: usize,
) -> io::Result<()> {
    while left > 0 {
        let bytes = donor.fill_buf().await?;
        let length = bytes.len().min(left);
        if length == 0 {
            return Err(closed());
        }
        own.write_all(&bytes[..length]).await?;
        donor.consume(length);
        left -= length;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_that_ends_on_the_way_does_not_become_endless() {
        for (left, age, expiry) in [
            (None, 5, 0),
            (Some(0), 0, -1),
            (Some(5), 5, -1),
            (Some(60), 5, 55),
            (Some(2_592_000), 0, 2_592_000),
            (Some(2_592_001), 5, 1_002_592_001),
            (Some(u64::MAX), 0, i32::MAX),
        ] {
            let age = Duration::from_secs(age);
            assert_eq!(
                Lifetime(left).expiry(1_000_000_000, age),
                expiry,
                "{left:?}"
            );
        }
    }
}
