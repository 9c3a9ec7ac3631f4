//! Checks that a key which gets one request at a time behaves as in a single store.
//!
//! A request takes effect at some time between its call and its reply. So the check uses two model
//! stores: one executes each request at the time of the call, and the other at the time of the
//! reply. The check of a key stops as soon as its value could depend on the exact time, or on a
//! failed write.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Call, Excuse};
use crate::history::check;
use crate::ring::{Reply, Ring};
use crate::store::{Keys, execute_alone};
use crate::time::unix_millis;

/// How far the racks of a follower datacenter may lag behind each other. After one rack has
/// returned the home's reply to a write, the other racks may lack that write for this long.
const MAX_RACK_LAG: Duration = Duration::from_millis(50);

struct Models<'a> {
    key: &'a str,
    stores: [Keys; 2],
}

impl Models<'_> {
    /// The times at which the key may expire.
    fn expiry(&self) -> Option<RangeInclusive<i64>> {
        let [early, late] = self.stores.each_ref().map(|it| it.get(self.key)?.expires);
        Some(early? - 1..=late? + 1)
    }

    fn may_expire_within(&self, [from, to]: [i64; 2]) -> bool {
        self.expiry()
            .is_some_and(|it| from <= *it.end() && *it.start() <= to)
    }

    /// Executes a request in both model stores, and fails if `reply` matches neither of them.
    fn execute(
        &mut self,
        times: [i64; 2],
        request: &str,
        reply: Option<&Reply>,
    ) -> Result<(), String> {
        let expected =
            [0, 1].map(|it| Reply::parse(&execute_alone(&mut self.stores[it], times[it], request)));
        let Some(reply) = reply else {
            return Ok(());
        };
        let fits = match self.expiry().filter(|_| request.starts_with("PEXPIRETIME")) {
            Some(times) => reply
                .text()
                .and_then(|it| it.parse().ok())
                .is_some_and(|it| times.contains(&it)),
            None => expected.contains(reply),
        };
        check(fits, || {
            format!(
                "{request} gives {reply:?}, and in a single store {:?}",
                expected[0]
            )
        })
    }
}

fn may_miss(read: &Call, write: &Call) -> bool {
    write.origin.writes_locally
        && write.goes_home()
        && write.rack != read.rack
        && read
            .called
            .checked_sub(write.returned)
            .is_some_and(|it| it < MAX_RACK_LAG)
}

pub(super) fn judge(ring: &Ring, key: &str, calls: &[Call]) -> Result<(), String> {
    let mut models = Models {
        key,
        stores: Default::default(),
    };
    for call in calls
        .iter()
        .filter(|it| it.is_acknowledged() || !it.is_read())
    {
        let times = [call.called, call.returned].map(|it| unix_millis(it, 0));
        let is_unsure = models.may_expire_within(times);
        if call.is_read() && (is_unsure || calls.iter().any(|it| may_miss(call, it))) {
            continue;
        }
        if is_unsure || !call.is_read() && (!call.is_owed() || call.has(Excuse::Overtaking)) {
            return Ok(());
        }
        // Do not compare the reply to a write that the datacenter acknowledges itself. That reply
        // comes from one rack, which may not have the previous write yet.
        let is_exact = call.origin.is_quorum && (call.is_read() || call.goes_home());
        let old_end = models.expiry().map(|it| *it.end());
        models
            .execute(
                times,
                &call.request,
                call.reply.as_ref().filter(|_| is_exact),
            )
            .map_err(|what| format!("at {:?}, {what}", call.called))?;
        let is_extended =
            old_end.is_some_and(|old| models.expiry().is_none_or(|new| *new.end() > old));
        if is_extended && call.has(Excuse::NoRescue) {
            return Ok(());
        }
    }
    let end = [unix_millis(ring.now, 0); 2];
    if models.may_expire_within(end) {
        return Ok(());
    }
    ["DUMP", "PEXPIRETIME"].into_iter().try_for_each(|name| {
        let request = format!("{name} {key}");
        let reply = super::stored_reply(ring, key, &request);
        models
            .execute(end, &request, Some(&reply))
            .map_err(|what| format!("at the end, {what}"))
    })
}
