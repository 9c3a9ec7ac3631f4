//! Simulates clients in all datacenters that write the same keys, and checks the results. The
//! datacenters use local writes: a follower datacenter acknowledges a write itself, and sends it to
//! the home later.
//!
//! | keys | commands | judged by |
//! |---|---|---|
//! | `sum…`, `tally…` | `INCR`, `INCRBY`, `DECRBY`, `HINCRBY` | `additions` |
//! | `queue…` | `LPUSH`, `RPUSH`, `LPOP` | `additions` |
//! | `fields…`, `members…` | `HSET`, `HDEL`, `SADD`, `SREM` | `additions` |
//! | `last…` | `SET`, `MSET`, `PSETEX`, `DEL`, `UNLINK` | `registers` |
//! | `lock…` | `SET … NX` | `registers` |
//! | `solo…` | one request after the other, with expiry times | `sessions` |
//! | `mixed…` | all of these | equal stores and equal reads |

mod additions;
mod registers;
mod requests;
mod sessions;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use self::requests::Requests;
use crate::ring::{Operation, Reply, Ring};
use crate::store::execute_alone;
use crate::time::unix_millis;

/// A violation that the checks allow for one write, because a fault has hit that write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excuse {
    /// The write may be lost. It must still take effect at most once.
    Loss,
    /// The write may win against a later write of another datacenter.
    UnknownRivals,
    /// The write may take effect after a later write of its own datacenter.
    Overtaking,
    /// The key may expire although the write has extended its TTL.
    NoRescue,
}

/// Where and how a request was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) datacenter: usize,
    pub(crate) is_quorum: bool,
    /// Whether the datacenter acknowledges simple writes itself, without waiting for the home.
    pub(crate) writes_locally: bool,
}

/// A request with its reply, its origin, and the violations that are allowed for it because of
/// faults.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    operation: &'a Operation,
    pub(crate) origin: Origin,
    rack: &'a str,
    excuses: &'a [Excuse],
}

impl Deref for Call<'_> {
    type Target = Operation;

    fn deref(&self) -> &Operation {
        self.operation
    }
}

impl fmt::Display for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [called, returned] = [self.called, self.returned].map(|it| it.as_secs_f64());
        write!(
            f,
            "{called:.3} to {returned:.3} in {}: {:.60} -> {:?} {:?}",
            self.rack, self.request, self.reply, self.excuses
        )
    }
}

impl Call<'_> {
    fn is_read(&self) -> bool {
        matches!(
            self.word(0),
            "GET" | "HGET" | "HKEYS" | "SMEMBERS" | "LRANGE" | "DUMP" | "PEXPIRETIME"
        )
    }

    pub(crate) fn goes_home(&self) -> bool {
        matches!(self.word(0), "LPOP" | "GETSET") || self.word(1).starts_with("lock")
    }

    pub(crate) fn is_local(&self) -> bool {
        self.origin.writes_locally && !self.goes_home()
    }

    fn has(&self, excuse: Excuse) -> bool {
        self.excuses.contains(&excuse)
    }

    fn is_owed(&self) -> bool {
        self.is_acknowledged() && !self.has(Excuse::Loss)
    }

    /// Whether this write must take effect before the write `later`. A failed write may take effect
    /// at any time.
    fn precedes(&self, later: &Self) -> bool {
        let is_near = self.origin.datacenter == later.origin.datacenter;
        let excuse = if is_near {
            Excuse::Overtaking
        } else {
            Excuse::UnknownRivals
        };
        self.is_acknowledged()
            && self.returned + CLOCK_RESOLUTION < later.called
            && !self.has(excuse)
    }
}

/// The resolution of the clocks. Two times that are closer than this have no defined order.
const CLOCK_RESOLUTION: Duration = Duration::from_millis(1);

/// An observed value of a key: either the reply to a quorum read, or the final value in the stores.
struct Sight<'a> {
    text: Option<&'a str>,
    read: Option<Call<'a>>,
}

impl Sight<'_> {
    fn must_show(&self, write: &Call) -> bool {
        write.is_owed()
            && self.read.is_none_or(|read| {
                read.origin.datacenter == write.origin.datacenter && write.returned < read.called
            })
    }

    fn may_show(&self, write: &Call) -> bool {
        self.read.is_none_or(|read| write.called <= read.returned)
    }
}

#[derive(Default)]
pub(crate) struct Regions {
    requests: Requests,
    /// For each request, by its index in `ring.operations`: where it was sent, and which violations
    /// are allowed for it.
    sent: BTreeMap<usize, (Origin, Vec<Excuse>)>,
}

impl Regions {
    /// A random request, which the caller must send next.
    pub(crate) fn any_request(&mut self, ring: &mut Ring, datacenter: usize) -> Option<String> {
        self.requests.next(ring, datacenter)
    }

    pub(crate) fn note(&mut self, operation: usize, origin: Origin) {
        self.sent.insert(operation, (origin, Vec::new()));
    }

    pub(crate) fn calls<'a>(&'a self, ring: &'a Ring) -> impl Iterator<Item = Call<'a>> {
        self.sent.iter().map(|(place, (origin, excuses))| Call {
            operation: &ring.operations[*place],
            origin: *origin,
            rack: ring.rack_of(&ring.operations[*place]),
            excuses,
        })
    }

    /// Allows the violation `excuse` for each request sent so far for which `concerns` is true.
    pub(crate) fn excuse(&mut self, ring: &Ring, excuse: Excuse, concerns: impl Fn(&Call) -> bool) {
        let chosen: Vec<bool> = self
            .calls(ring)
            .map(|it| !it.has(excuse) && concerns(&it))
            .collect();
        for ((_, excuses), is_chosen) in self.sent.values_mut().zip(chosen) {
            excuses.extend(is_chosen.then_some(excuse));
        }
    }

    /// Checks the replies to all requests, and the final data in the stores. Call this when all
    /// datacenters have settled.
    pub(crate) fn judge(&self, ring: &Ring) -> Result<(), String> {
        let mut by_key: BTreeMap<&str, Vec<Call>> = BTreeMap::new();
        for call in self.calls(ring) {
            by_key.entry(call.operation.word(1)).or_default().push(call);
        }
        // Report the first violation for each key prefix, such as `sum` or `queue`, so that one bug
        // does not hide another.
        let mut faults = BTreeMap::new();
        for (key, calls) in by_key {
            if let Err(what) = judge_key(ring, key, &calls) {
                let lines: Vec<_> = calls.iter().map(Call::to_string).collect();
                faults
                    .entry(family(key))
                    .or_insert(format!("{key}: {what}\n    {}", lines.join("\n    ")));
            }
        }
        super::check(faults.is_empty(), || {
            faults.into_values().collect::<Vec<_>>().join("\n")
        })
    }
}

fn family(key: &str) -> &str {
    key.trim_end_matches(|it: char| !it.is_alphabetic())
}

/// The reply that the stores' final data gives to `request`, which reads `key`.
pub(crate) fn stored_reply(ring: &Ring, key: &str, request: &str) -> Reply {
    let item = ring.item(key).map(|it| (key.to_owned(), it.clone()));
    Reply::parse(&execute_alone(
        &mut item.into_iter().collect(),
        unix_millis(ring.now, 0),
        request,
    ))
}

fn judge_key(ring: &Ring, key: &str, calls: &[Call]) -> Result<(), String> {
    let judge = match family(key) {
        "mixed" => return Ok(()),
        "solo" => return sessions::judge(ring, key, calls),
        "lock" => return registers::judge_lock(calls),
        "last" => registers::judge,
        _ => additions::judge,
    };
    let (reads, writes): (Vec<Call>, Vec<Call>) = calls.iter().partition(|it| it.is_read());
    let end = stored_reply(ring, key, &requests::read(key));
    let sight = Sight {
        text: end.text(),
        read: None,
    };
    judge(&writes, &sight).map_err(|what| format!("the end {what}; it is {end:?}"))?;
    for read in reads
        .iter()
        .filter(|it| it.origin.is_quorum && it.is_acknowledged())
    {
        let sight = Sight {
            text: read.text(),
            read: Some(*read),
        };
        judge(&writes, &sight)
            .map_err(|what| format!("a quorum read {what}; the read is {read}"))?;
    }
    Ok(())
}
