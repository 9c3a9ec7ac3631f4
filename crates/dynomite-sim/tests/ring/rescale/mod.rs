//! Tests that real engines migrate a range of keys safely under load. Faults hit at each moment of
//! the *handover*, in which the range changes its owner.

mod faults;
mod mover;
mod rules;

use dynomite_engine::archive::writes;
use dynomite_protocol::consistency::Consistency;
use dynomite_sim::history::{Checker, check, judge_writes};
use dynomite_sim::random::Random;
use dynomite_sim::ring::SEVERAL_DATABASES;
use dynomite_sim::time::ms;
use test_tier::seeds;

use self::faults::{FAULTS, ROLES, Role};
use self::mover::{Mover, OLD_KEYS, SOURCE, TARGET};
use crate::chaos::expect_none;
use crate::testbed::{Plan, Testbed};

/// The longest time for which a handover without faults blocks requests, if a message takes up to 2
/// ms.
const MAX_HANDOVER_DURATION_MS: usize = 40;
const CASES: usize = ROLES.len() * FAULTS.len() * MAX_HANDOVER_DURATION_MS;

type Story = fn(&mut Mover) -> Result<(), String>;

fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        lasting: Random::new(!seed).one_in(2),
        ..Plan::racks(3)
    }
}

fn at_dc_one(seed: u64) -> Plan {
    Plan {
        level: Consistency::DcOne,
        ..plan(seed)
    }
}

/// Runs `story`, a script of faults. Then heals the faults, and lets the operator finish the key
/// migration.
fn play(mover: &mut Mover, story: Story) -> Result<(), String> {
    story(mover)?;
    mover.heal();
    mover.finish()
}

#[track_caller]
fn expect_safe(plans: impl Iterator<Item = Plan>, story: Story) {
    let mut checker = Checker::from_environment();
    let mut failures = Vec::new();
    for plan in plans {
        let (seed, level) = (plan.seed, plan.level);
        let mut mover = Mover::new(&plan);
        if let Err(fault) = play(&mut mover, story).and_then(|()| mover.judge()) {
            failures.push(format!("seed {seed}: {fault}\n{}", mover.world.report()));
        }
        if let Some(checker) = checker.as_mut().filter(|_| level != Consistency::DcOne) {
            checker.add(seed, &mover.world);
            failures.extend(checker.check());
        }
    }
    expect_none(failures);
}

fn no_fault(mover: &mut Mover) -> Result<(), String> {
    mover.finish()?;
    let failed = mover.world.sent("").find(|it| !it.is_acknowledged());
    check(failed.is_none(), || format!("a request fails: {failed:?}"))?;
    check(mover.desired.map.epoch == 1, || {
        "an attempt is abandoned".to_owned()
    })
}

/// Injects one fault while the range is handed over to its new owner. The seeds cover every
/// combination of the node to hit, the kind of fault, and the millisecond.
fn fault_in_the_handover(mover: &mut Mover) -> Result<(), String> {
    // Multiply the seed, so that even the first seeds differ in node, fault and millisecond. The
    // factor is coprime with the number of cases, so every case still occurs.
    let case = usize::try_from(mover.world.plan.seed).unwrap() * 357 % CASES;
    let (role, rest) = (ROLES[case % ROLES.len()], case / ROLES.len());
    let (fault, millis) = (FAULTS[rest % FAULTS.len()], rest / FAULTS.len());
    mover.until("an engine holds", Mover::any_holds)?;
    mover.run(ms(millis as u64));
    let node = mover.node(role);
    mover.strike(node, fault);
    let time = mover.world.random.choose(&[20, 300, 1200, 3500]);
    mover.run(ms(time));
    Ok(())
}

/// Injects two faults, each at a random step of the key migration. The operator may be down, or
/// unable to reach the faulty nodes.
fn two_faults(mover: &mut Mover) -> Result<(), String> {
    let moments: [fn(&Mover) -> bool; 5] = [
        Mover::copies,
        Mover::hands_over,
        Mover::any_holds,
        Mover::any_holds,
        |it| it.desired.map.epoch > 0,
    ];
    let moment = mover.world.random.choose(&moments);
    mover.until("the moment of the faults", moment)?;
    mover.decides = !mover.world.random.one_in(3);
    let mut weakened = Vec::new();
    for longest in [30, mover.world.random.choose(&[10, 100, 2500])] {
        let random = &mut mover.world.random;
        let (delay, role, fault) = (
            random.millis(longest),
            random.choose(&ROLES),
            random.choose(&FAULTS),
        );
        mover.run(delay);
        let node = mover.node(role);
        if fault.is_crash() {
            if weakened.contains(&node) {
                continue;
            }
            weakened.extend(mover.world.replicas(node));
        }
        mover.strike(node, fault);
        if mover.world.random.one_in(2) {
            mover.unreached.push(node);
        }
    }
    let time = mover.world.random.choose(&[100, 1200, 3500, 6000]);
    mover.run(ms(time));
    Ok(())
}

#[test]
fn a_move_without_faults_fails_no_request() {
    let shaped = |seed| {
        let mut random = Random::new(seed);
        Plan {
            racks: random.choose(&[1, 2, 3, 5]),
            delay: ms(random.choose(&[1, 4, 15])),
            ..plan(seed)
        }
    };
    expect_safe(seeds(0..6).map(shaped), no_fault);
}

#[test]
fn a_move_at_dc_one_keeps_every_write_and_each_client_reads_its_own() {
    expect_safe(seeds(0..3).map(at_dc_one), |mover| {
        // Make one replica of the range's new owner lag behind its leader.
        let [leader, follower] =
            [Role::Leader(TARGET), Role::Follower(TARGET)].map(|it| mover.node(it));
        mover.world.network.slow.insert((leader, follower), ms(60));
        no_fault(mover)?;
        judge_writes(&mover.world)
    });
}

#[test]
fn a_handover_is_short_and_each_key_is_listed_once() {
    expect_safe(seeds(0..3).map(plan), |mover| {
        let clients = mover.world.clients_at(mover.world.all());
        for client in clients.into_iter().cycle().take(400) {
            mover.world.call(client, "KEYS old*");
            mover.run(ms(3));
        }
        no_fault(mover)?;
        let wrong = mover.world.sent("KEYS").find(|it| {
            it.text()
                .is_none_or(|keys| keys.split(',').count() != OLD_KEYS)
        });
        check(wrong.is_none(), || format!("{wrong:?}"))?;
        let longest = mover
            .world
            .all()
            .map(|node| mover.facts(node).last_hold_ms)
            .max();
        check(longest <= Some(MAX_HANDOVER_DURATION_MS as u64), || {
            format!("requests are held for {longest:?} ms")
        })
    });
}

#[test]
fn a_leader_hands_back_to_the_preferred_rack_only_after_a_long_copy() {
    expect_safe(seeds(0..1).map(plan), |mover| {
        // Each replica group prefers its leader in a different rack, and the first election may
        // have chosen that rack already. So cut off the preferred nodes for a while, to make other
        // nodes lead.
        let preferred = [SOURCE, TARGET].map(|group| group * mover.world.plan.tokens + group);
        let leads = |world: &Testbed| preferred.map(|node| world.leader(node) == Some(node));
        mover.world.cut_off(&preferred);
        mover.world.run(ms(2000));
        mover.heal();
        mover.world.settle(ms(5000));
        mover.stop_after_the_copy()?;
        mover.world.run(ms(40_000));
        check(leads(&mover.world) == [false; 2], || {
            "a leader has changed".to_owned()
        })?;
        no_fault(mover)?;
        mover.decides = false;
        mover.order(None);
        mover.until("the preferred racks lead", |it| {
            leads(&it.world) == [true; 2]
        })
    });
}

#[test]
fn a_fault_at_any_moment_of_the_handover_loses_nothing() {
    expect_safe(seeds(0..20).map(plan), fault_in_the_handover);
}

#[test]
fn a_fault_in_a_handover_at_dc_one_ends_in_equal_stores() {
    expect_safe(seeds(0..4).map(at_dc_one), fault_in_the_handover);
}

/// Tests that a key migration leaves databases 1 to 15 where they are. With every third seed, the
/// replica group that holds these databases gives its whole range away.
#[test]
fn a_move_leaves_the_other_databases_on_its_source() {
    let plan = |seed| Plan {
        databases: SEVERAL_DATABASES,
        ..plan(seed)
    };
    expect_safe(seeds(0..1).map(plan), no_fault);
    expect_safe(seeds(0..3).map(plan), fault_in_the_handover);
}

#[test]
fn two_faults_in_a_move_lose_nothing() {
    expect_safe(seeds(0..5).map(plan), two_faults);
}

#[test]
fn a_move_has_no_stamps_and_gives_all_groups_a_new_layout() {
    expect_safe(seeds(0..1).map(crate::archive::plan), |mover| {
        let (start, before) = mover.world.newest_stamp(TARGET).ok_or("no stamp")?;
        no_fault(mover)?;
        let entries = mover.world.archived(TARGET, start);
        let copies = || {
            entries.iter().filter(|it| {
                writes(&it.effects)
                    .flat_map(|it| it.keys)
                    .any(|key| key.starts_with(b"old"))
            })
        };
        // Log entries after the copy may have timestamps again, because the operator sets no task
        // between the migration and its cleanup. Those timestamps must refer to the new layout of
        // the ring.
        let mut later = entries
            .iter()
            .skip_while(|it| it.stamp.is_some() || it.effects.is_empty())
            .filter_map(|it| it.stamp);
        check(
            copies().count() > 0 && copies().all(|it| it.stamp.is_none()),
            || "the copy has stamps".to_owned(),
        )?;
        check(later.all(|it| it.layout != before.layout), || {
            "the old layout goes on".to_owned()
        })?;
        mover.decides = false;
        mover.order(None);
        mover.until("all groups stamp with one new layout", |it| {
            let layout = |node| Some(it.world.newest_stamp(node)?.1.layout);
            layout(0) > Some(before.layout) && it.world.all().all(|node| layout(node) == layout(0))
        })
    });
}
