//! Tests that no write is lost when two or three operations overlap, such as a rescale and an
//! upgrade.
//!
//! Consecutive seeds go through every ordered pair of [`OPERATIONS`]. The pairs with a backup or a
//! restore have a scenario of their own, in which operators and one node also crash.

mod backups;
mod operations;
mod person;

use self::backups::Crashes;
use self::operations::{OPERATIONS, Operation, Rings};
use self::person::Person;
use super::Configs;
use crate::federation::Federation;
use crate::history::check;
use crate::ring::Slowdown;
use crate::scenario::SETTLE_TIMEOUT_MS;

pub(super) fn configure(configs: &mut Configs) {
    for config in configs {
        config.grows_to = Some(2);
        (config.persistent, config.quorum, config.in_order) = (true, true, true);
    }
}

pub(super) fn overlap(all: &mut Federation, configs: Configs) -> Result<(), String> {
    let operations = draw(all);
    play(all, configs, operations, Crashes::default())
}

pub(super) fn with_backups(all: &mut Federation, configs: Configs) -> Result<(), String> {
    let (operations, crashes) = (draw_with_backup(all), Crashes::some(all));
    play(all, configs, operations, crashes)
}

fn play(
    all: &mut Federation,
    [home, side, _]: Configs,
    operations: Vec<&Operation>,
    mut crashes: Crashes,
) -> Result<(), String> {
    let mut person = Person::default();
    all.ring.needs_links = true;
    all.add(home);
    let needs = |rings| operations.iter().any(|it| it.needs == rings);
    if needs(Rings::Linked) || !needs(Rings::RoomForOneMore) && all.random.one_in(4) {
        all.add(side);
        all.link();
    }
    if needs(Rings::WithBackups) {
        let has_verification = all.random.one_in(3);
        for ring in all.all() {
            all.at(ring, |it| backups::declare(it, has_verification));
        }
        person.settle(all, |_| ())?;
        backups::prepare(all)?;
    }
    person.settle(all, |_| ())?;
    all.steps(2000)?;
    hinder(all);

    let causes = operations.iter().flat_map(|it| it.fails_backups_as);
    let causes: Vec<_> = causes.copied().collect();
    let mut begun = Vec::new();
    // The operations may hit the same ring, or different linked rings.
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
        all.until("the next operation is due", SETTLE_TIMEOUT_MS, |all| {
            person::copy_secrets(all);
            crashes.step(all);
            all.now >= end
        })?;
    }
    person.settle(all, |all| crashes.step(all))?;
    for (operation, target) in begun {
        if person.has_undone_a_change() && !(operation.is_done)(all, target) {
            (operation.begin)(all, target);
            person.settle(all, |_| ())?;
        }
        check((operation.is_done)(all, target), || {
            format!("the rings have settled without {}", operation.name)
        })?;
    }
    for ring in all.all() {
        all.at(ring, |it| it.check_backups_and_restores())?;
    }
    backups::check_failures(all, &causes)?;
    let lost = all.ledger.given_up;
    check(lost == 0, || format!("{lost} writes are lost"))
}

fn draw(all: &mut Federation) -> Vec<&'static Operation> {
    let mut left: Vec<_> = OPERATIONS
        .iter()
        .filter(|it| it.needs != Rings::WithBackups)
        .collect();
    let count = left.len() as u64;
    let mut take = |number: u64| {
        let index = usize::try_from(number % left.len() as u64).expect("few");
        left.remove(index)
    };
    let mut drawn = vec![take(all.seed), take(all.seed / count)];
    if all.random.one_in(3) {
        drawn.push(take(all.random.below(u64::MAX)));
    }
    drawn
}

fn draw_with_backup(all: &mut Federation) -> Vec<&'static Operation> {
    let pairs = OPERATIONS
        .iter()
        .flat_map(|first| OPERATIONS.iter().map(move |second| [first, second]));
    let pairs: Vec<_> = pairs
        .filter(|[first, second]| {
            first.name != second.name && [first.needs, second.needs].contains(&Rings::WithBackups)
        })
        .collect();
    // Multiply by a prime, so that even a few consecutive seeds differ in both operations, and the
    // seeds still reach every pair.
    let index = usize::try_from(all.seed % pairs.len() as u64).expect("few") * 23 % pairs.len();
    pairs[index].into()
}

/// At random, slows down one machine, and offsets the clock of one machine.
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
