//! The scenario in which two or three operations overlap. Nothing crashes, so nothing may be lost.
//!
//! Consecutive seeds go through every ordered pair of [`OPERATIONS`].

mod operations;
mod person;

use self::operations::{OPERATIONS, Operation, Rings};
use self::person::Person;
use super::Configs;
use crate::federation::Federation;
use crate::history::check;
use crate::ring::Slowdown;
use crate::scenario::SETTLES_MS;

pub(super) fn configure(configs: &mut Configs) {
    for config in configs {
        config.grows_to = Some(2);
        (config.persistent, config.quorum, config.in_order) = (true, true, true);
    }
}

pub(super) fn overlap(all: &mut Federation, [home, side, _]: Configs) -> Result<(), String> {
    let (operations, mut person) = (draw(all), Person::default());
    all.ring.needs_links = true;
    all.add(home);
    let needs = |rings| operations.iter().any(|it| it.needs == rings);
    if needs(Rings::Linked) || !needs(Rings::RoomForOneMore) && all.random.one_in(4) {
        all.add(side);
        all.link();
    }
    person.settle(all)?;
    all.steps(2000)?;
    hinder(all);

    let mut begun = Vec::new();
    // Operations meet in one ring, or else across a link.
    let (rings, mut target) = (all.all().collect::<Vec<_>>(), 0);
    for operation in operations {
        if all.random.one_in(2) {
            target = all.random.choose(&rings);
        }
        all.ring
            .say(format!("{} begins in ring {target}", operation.name));
        (operation.begin)(all, target);
        begun.push((operation, target));
        let end = all.now + all.random.between(0, 12_000);
        all.until("the next operation is due", SETTLES_MS, |all| {
            person::copy_secrets(all);
            all.now >= end
        })?;
    }
    person.settle(all)?;
    for (operation, target) in begun {
        if person.has_undone_a_change() && !(operation.is_done)(all, target) {
            (operation.begin)(all, target);
            person.settle(all)?;
        }
        check((operation.is_done)(all, target), || {
            format!("the rings have settled without {}", operation.name)
        })?;
    }
    let lost = all.ledger.given_up;
    check(lost == 0, || format!("{lost} writes are lost"))
}

fn draw(all: &mut Federation) -> Vec<&'static Operation> {
    let mut left = OPERATIONS.iter().collect::<Vec<_>>();
    let mut take = |number: u64| {
        let index = usize::try_from(number % left.len() as u64).expect("few");
        left.remove(index)
    };
    let mut drawn = vec![take(all.seed), take(all.seed / OPERATIONS.len() as u64)];
    if all.random.one_in(3) {
        drawn.push(take(all.random.below(u64::MAX)));
    }
    drawn
}

/// Slows one machine, sets the clock of another, or does both or neither.
fn hinder(all: &mut Federation) {
    let nodes = all
        .ring
        .all()
        .filter(|it| all.ring.nodes[*it].has_pod())
        .collect::<Vec<_>>();
    if all.random.one_in(2) {
        let kinds = [
            Slowdown::Engine,
            Slowdown::Store,
            Slowdown::Disk,
            Slowdown::Network,
        ];
        let (node, kind) = (all.random.choose(&nodes), all.random.choose(&kinds));
        all.ring.slow_down(node, Some(kind));
    }
    if all.random.one_in(2) {
        let (node, off) = (
            all.random.choose(&nodes),
            all.random.choose(&[-3000, -400, 400, 3000]),
        );
        all.ring.nodes[node].clock_ms = off;
        all.ring.say(format!(
            "the clock of {} is off by {off} ms",
            all.ring.nodes[node].name
        ));
    }
}
