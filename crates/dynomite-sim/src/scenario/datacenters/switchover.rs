//! Tests a planned switchover of the home to another datacenter, the *heir*. No write may be lost,
//! and the requests must stay linearizable.

use std::time::Duration;

use dynomite_protocol::home::HomeRole;

use super::Configs;
use crate::federation::Federation;
use crate::history::check;
use crate::time::ms;
use crate::world::World;

const MAX_WRITE_LATENCY: Duration = ms(2000);
/// The time allowed from the change of a spec until all replicas have their new role, in
/// milliseconds.
const SWITCHOVER_TIMEOUT_MS: u64 = 10_000;

/// A write of a client that retries once, without a delay.
struct Attempt {
    operation: usize,
    began: Duration,
    is_retry: bool,
}

pub(super) fn calm(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.begin(configs)?;
    for datacenter in all.all() {
        all.at(datacenter, |it| it.begin_watches(false));
    }
    let copies = all.ring.copies;
    let mut attempts = Vec::new();
    for (epoch, heir) in [(2, all.any_side()), (3, 0)] {
        all.name_home(heir, heir, epoch, false);
        let end = all.now + SWITCHOVER_TIMEOUT_MS;
        while all.now < end {
            for datacenter in all.all() {
                let operation = write(all, datacenter)?;
                attempts.push(Attempt {
                    operation,
                    began: all.ring.now,
                    is_retry: false,
                });
            }
            all.steps(100)?;
            follow_up(all, &mut attempts)?;
        }
        all.until("the home has moved", 0, |all| {
            all.all().all(|it| all.has_home(it, heir))
        })?;
    }
    all.settle()?;
    all.expect_no_copy_since(copies)
}

fn write(all: &mut Federation, datacenter: usize) -> Result<usize, String> {
    let (_, client) = all
        .at(datacenter, World::connection)
        .ok_or("a Service has no endpoint")?;
    Ok(all
        .ring
        .call(client, &format!("SET u{} 1", all.ring.operations.len())))
}

fn follow_up(all: &mut Federation, attempts: &mut Vec<Attempt>) -> Result<(), String> {
    attempts.retain(|it| !all.ring.operations[it.operation].is_acknowledged());
    for attempt in attempts {
        let operation = &all.ring.operations[attempt.operation];
        check(all.ring.now < attempt.began + MAX_WRITE_LATENCY, || {
            format!("a write waits for {MAX_WRITE_LATENCY:?}: {operation:?}")
        })?;
        if operation.reply.is_some() {
            check(!attempt.is_retry, || {
                format!("a write fails twice: {operation:?}")
            })?;
            (attempt.operation, attempt.is_retry) = (write(all, all.ring.origin(operation))?, true);
        }
    }
    Ok(())
}

pub(super) fn troubled(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.begin(configs)?;
    // Do not move the home to a datacenter with one rack, because it would lose writes in any
    // crash.
    let last = if all.config(2).racks > 1 { 2 } else { 1 };
    for (epoch, heir) in [(2, 1), (3, 0), (4, last), (5, 0)] {
        let former = all.home();
        let victim = all.random.choose(&[former, heir]);
        if all.random.one_in(3) {
            // Cut off the third datacenter, so that it misses the switchover.
            all.cut_off(3 - former - heir);
        }
        all.name_home(heir, heir, epoch, false);
        all.until("the switchover begins", SWITCHOVER_TIMEOUT_MS, |all| {
            !all.has_home(heir, former)
        })?;
        all.pause(0, 1200)?;
        match all.random.below(4) {
            0 if all.config(victim).persistent => {
                all.config(victim).in_order = all.config(victim).quorum;
                all.delete_all_pods(victim)?;
            }
            1 => {
                all.trouble(former);
                all.trouble(heir);
            }
            _ => all.trouble(victim),
        }
        all.pause(300, 12_000)?;
        all.ring.heal_network();
        all.settle()?;
        all.config(victim).in_order = false;
    }
    emptied_heir(all)?;
    check(all.ledger.given_up == 0, || {
        format!("{} acknowledged writes were given up", all.ledger.given_up)
    })
}

/// Tests a switchover in which the future home loses its data. It also misses the log entry with
/// which the old home stops accepting writes. So the future home must copy an old home that accepts
/// no more writes.
fn emptied_heir(all: &mut Federation) -> Result<(), String> {
    all.name_home(1, 1, 6, false);
    all.until("the home hands over", SWITCHOVER_TIMEOUT_MS, |all| {
        all.nodes(0)
            .filter_map(|node| node.facts().home)
            .any(|it| it.role == HomeRole::HandingOver)
    })?;
    all.cut_off(1);
    all.at(1, World::lose_all_data);
    // Wait long enough for the simulation to compare the condition `Available` with the clients'
    // replies.
    all.steps(18_000)?;
    all.ring.heal_network();
    all.settle()
}
