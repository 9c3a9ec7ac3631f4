//! Tests local writes (writes that a follower datacenter acknowledges itself) while the links
//! between datacenters fail.

use super::super::faults::{LARGE_VALUE_BYTES, overflow_backlog};
use super::super::promotion::MAX_LAG_MS;
use super::{JOURNAL_BYTES, local_in};
use crate::federation::Federation;
use crate::history::check;
use crate::history::regions::Excuse;
use crate::ring::Reply;
use crate::time::ms;
use crate::world::{DATACENTERS, STEP_MS};

/// A write that a follower datacenter acknowledges itself must take less than this many
/// milliseconds, even with the slowest network inside a datacenter.
const MAX_LOCAL_LATENCY_MS: u64 = 250;

pub(super) fn partition(all: &mut Federation) -> Result<(), String> {
    let (home, side, since) = (all.home(), all.any_side(), all.now);
    let [lease, counter, queue, lock] =
        ["solo-1", "solo-2", "solo-3", "lock"].map(|it| format!("{it}-{since}"));
    all.ask(side, &format!("RPUSH {queue} job"))?;
    all.ask(side, &format!("LPOP {queue}"))?;
    for key in [&lease, &counter] {
        all.ask(home, &format!("SET {key} 7 PX 2500"))?;
    }
    all.steps(MAX_LAG_MS)?;
    match all.random.below(3) {
        0 => all.cut_off(home),
        1 => all.cut_off(side),
        _ => all.separate([home, side]),
    }
    // Both keys expire at the home before these writes arrive there.
    all.ask(side, &format!("PEXPIRE {lease} 3600000"))?;
    all.ask(side, &format!("INCR {counter}"))?;
    all.pause(3000, 8000)?;
    let lock = all.ask(side, &format!("SET {lock} 1 NX"))?;
    let reply = &all.ring.operations[lock].reply;
    check(
        matches!(reply, Some(Reply::Error(it)) if it.contains(DATACENTERS[home])),
        || format!("a lock without the home gives {reply:?}"),
    )?;
    all.recover()?;
    expect_answers_since(all, since)
}

pub(super) fn flapping_links(all: &mut Federation) -> Result<(), String> {
    let since = all.now;
    extend_at_the_last_moment(all)?;
    delay_a_delivery(all)?;
    extend_behind_a_delayed_delivery(all)?;
    for _ in 0..6 {
        let datacenter = all.random.choose(&[0, 1, 2]);
        all.cut_off(datacenter);
        all.pause(50, 2500)?;
        all.ring.heal_network();
        all.pause(50, 1200)?;
    }
    expect_answers_since(all, since)
}

/// Tests that a follower datacenter can extend a key's TTL just before the key expires. Another
/// datacenter's change of that key arrives after the extension. The old TTL then ends before the
/// engine's next timer tick.
fn extend_at_the_last_moment(all: &mut Federation) -> Result<(), String> {
    let (home, side) = (all.home(), all.any_side());
    for left in (10..STEP_MS).step_by(5) {
        let (key, since) = (format!("solo-{}", all.now), all.now);
        all.ask(home, &format!("SET {key} 7 PX {}", MAX_LAG_MS + left))?;
        // If a third datacenter makes the change, let it start earlier, because it needs time to
        // deliver the change before the expiry.
        let (writer, ahead) = match all.all().find(|it| ![home, side].contains(it)) {
            Some(third) if left >= 40 => (third, 2 * STEP_MS),
            _ => (home, STEP_MS),
        };
        all.steps((since + MAX_LAG_MS - ahead).saturating_sub(all.now))?;
        all.ask(writer, &format!("INCR {key}"))?;
        all.steps((since + MAX_LAG_MS).saturating_sub(all.now))?;
        all.ask(side, &format!("PEXPIRE {key} 3600000"))?;
    }
    Ok(())
}

/// A follower datacenter sends the home a TTL extension and then an increment. The extension
/// arrives after its key has expired, so the home stops executing that batch of writes at the
/// extension. Tests that later batches do not skip the increment.
fn delay_a_delivery(all: &mut Federation) -> Result<(), String> {
    let (home, side, since) = (all.home(), all.any_side(), all.now);
    all.ask(
        home,
        &format!("SET solo-{since} 7 PX {}", MAX_LAG_MS + 1200),
    )?;
    all.steps(MAX_LAG_MS)?;
    // Keep the partition so short that the follower datacenter does not close its connection to the
    // home.
    all.ring.separate_datacenters([home, side], false);
    pipeline(
        all,
        side,
        [
            format!("PEXPIRE solo-{since} 3600000"),
            format!("INCR sum-{since}"),
        ],
    )?;
    all.steps(1150)?;
    all.recover()
}

/// Tests keys that a follower datacenter writes with short TTLs, and that reach the home only after
/// those TTLs have expired. The extensions of the TTLs arrive even later.
fn extend_behind_a_delayed_delivery(all: &mut Federation) -> Result<(), String> {
    const LIVES: [&[&str]; 5] = [
        &["SET # 7"],
        &["INCR #"],
        &["SET # 7", "DEL #", "INCR #"],
        &["HDEL # f", "HSET # f 1"],
        &["HSET # f 1", "HDEL # f", "HSET # f 2"],
    ];
    let (home, side, since) = (all.home(), all.any_side(), all.now);
    let keys = (0..LIVES.len()).map(|it| format!("solo-{it}-{since}"));
    let writes = keys.clone().zip(LIVES).flat_map(|(key, life)| {
        life.iter()
            .chain(&["PEXPIRE # 700"])
            .map(move |it| it.replace('#', &key))
    });
    all.ring.separate_datacenters([home, side], false);
    pipeline(all, side, writes)?;
    all.steps(300)?;
    pipeline(all, side, keys.map(|it| format!("PEXPIRE {it} 3600000")))?;
    all.steps(700)?;
    all.recover()
}

/// Sends requests on one connection, without waiting for the replies.
fn pipeline(
    all: &mut Federation,
    datacenter: usize,
    requests: impl IntoIterator<Item = String>,
) -> Result<(), String> {
    all.at(datacenter, |world| {
        let (_, client) = world.connection().ok_or("the Service has no endpoint")?;
        for request in requests {
            world.call(client, &request);
        }
        Ok(())
    })
}

/// Checks that no request since this time has failed or waited for another datacenter, except for
/// commands that need the home.
fn expect_answers_since(all: &Federation, since: u64) -> Result<(), String> {
    let times = ms(since)..ms(all.now - MAX_LOCAL_LATENCY_MS);
    let mut plain = all
        .calls()
        .filter(|it| times.contains(&it.called) && !it.goes_home());
    plain.try_for_each(|call| {
        check(
            call.is_served() && call.returned < call.called + ms(MAX_LOCAL_LATENCY_MS),
            || format!("a partition holds up {call}"),
        )
    })
}

/// A follower datacenter falls so far behind that it must copy the home. It must lose no write that
/// it has acknowledged itself. The latest writer must still win conflicts, unless the home has
/// restarted too and has forgotten its recent writes.
pub(super) fn full_backlog(all: &mut Federation) -> Result<(), String> {
    let (side, since) = (all.any_side(), all.now);
    overflow_backlog(all, side)?;
    all.recover()?;
    if !all.config(side).persistent {
        all.excuse(Excuse::UnknownRivals, since - MAX_LAG_MS, local_in(side));
    }
    Ok(())
}

pub(super) fn full_journal(all: &mut Federation) -> Result<(), String> {
    let side = all.any_side();
    all.cut_off(side);
    let (since, padding) = (all.now, "x".repeat(LARGE_VALUE_BYTES));
    let mut accepted = 0;
    for number in 0..JOURNAL_BYTES / LARGE_VALUE_BYTES + 4 {
        let write = all.ask(side, &format!("SET last-{since} {number}{padding}"))?;
        accepted += LARGE_VALUE_BYTES * usize::from(all.ring.operations[write].is_acknowledged());
    }
    let refused: u64 = all.local_facts(side).map(|it| it.refused).sum();
    check(
        refused > 0 && (JOURNAL_BYTES / 2..=JOURNAL_BYTES + LARGE_VALUE_BYTES).contains(&accepted),
        || format!("a journal takes {accepted} bytes, and counts {refused} refusals"),
    )?;
    all.pause(0, 3000)?;
    all.recover()?;
    let write = all.ask(side, &format!("INCR sum-{since}"))?;
    check(all.ring.operations[write].is_acknowledged(), || {
        "a drained journal refuses a write".to_owned()
    })
}
