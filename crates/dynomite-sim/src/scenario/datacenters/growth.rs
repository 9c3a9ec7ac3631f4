//! Tests that linked rings can be rescaled to more nodes, and that a datacenter can be added. The
//! rings are linked by exchanging Secrets.

use dynomite_api::crd::HomeSpec;
use dynomite_planner::{SourceName, SourceObject};

use super::{Configs, WRITE_EVERY};
use crate::federation::Federation;
use crate::history::check;
use crate::scenario::SETTLE_TIMEOUT_MS;
use crate::world::DATACENTERS;

/// The indexes of the three datacenters. `SIDE` is the home at first, and its spec is not updated
/// when `HOME` takes over. `NEW` is the datacenter that is added last.
const SIDE: usize = 0;
const HOME: usize = 1;
const NEW: usize = 2;
const SIZE: u32 = 3;

pub(super) fn configure(seed: u64, configs: &mut Configs) {
    for config in &mut *configs {
        (config.nodes, config.grows_to, config.quorum) =
            (if seed.is_multiple_of(2) { 1 } else { 2 }, Some(SIZE), true);
    }
    let new = &mut configs[NEW];
    (new.racks, new.nodes, new.quorum, new.write_every) = (1, SIZE, false, 0);
}

pub(super) fn growth(all: &mut Federation, [side, home, new]: Configs) -> Result<(), String> {
    (all.ring.needs_links, all.application.races) = (true, None);
    all.add(side);
    all.add(home);
    all.link();
    exchange_secrets(all, |_| Ok(()))?;
    // Move the home before the rescale, so that the new tokens start when the home's epoch (which
    // counts the changes of the home) is already above 1.
    all.name_home(HOME, HOME, 2, false);
    edit_side(all, |it| it.local_writes = true);
    all.settle()?;
    let first = all.ring.operations.len();

    detach(all)?;
    let (keys, detached) = (all.keys(SIDE), all.ring.operations.len());
    set_size(all, HOME);
    all.until("the home has grown", SETTLE_TIMEOUT_MS, |all| {
        all.has_condition(HOME, "Rescaled")
    })?;
    let mut later = all.ring.operations[detached..].iter();
    let has_written = later.any(|it| all.ring.origin(it) == SIDE && it.is_acknowledged());
    check(!has_written && all.keys(SIDE) == keys, || {
        "a detached ring has changed its data".to_owned()
    })?;

    all.list_remotes(HOME);
    set_size(all, SIDE);
    edit_side(all, |it| it.detached = false);
    exchange_secrets(all, |all| {
        check(all.keys(SIDE).is_superset(&keys), || {
            "a joining ring has given up keys before it has copied them".to_owned()
        })
    })?;

    all.add(new);
    if all.seed % 4 != 2 {
        all.settle()?;
    }
    for own in all.all() {
        all.list_remotes(own);
    }
    all.name_home(NEW, HOME, 2, false);
    exchange_secrets(all, |_| Ok(()))?;
    all.set_load(0);
    all.steps(2000)?;
    let mut requests = all.ring.operations[first..].iter();
    let failed = requests.find(|it| all.ring.origin(it) == HOME && !it.is_served());
    check(failed.is_none(), || {
        format!("the home has failed a request: {failed:?}")
    })?;

    all.set_load(WRITE_EVERY);
    all.name_home(SIDE, SIDE, 3, false);
    Ok(())
}

/// Asks the follower ring to detach from the home while it has acknowledged writes that the home
/// lacks. Checks that it does not detach until those writes are delivered.
fn detach(all: &mut Federation) -> Result<(), String> {
    let is_detached = |all: &mut Federation| {
        let mut conditions = all.status(SIDE).into_iter().flat_map(|it| &it.conditions);
        conditions.any(|it| it.reason == "Detached")
    };
    all.cut_off(SIDE);
    all.steps(3000)?;
    edit_side(all, |it| it.detached = true);
    all.steps(3000)?;
    check(!is_detached(all), || {
        "a ring with pending writes has detached".to_owned()
    })?;
    all.ring.heal_network();
    all.until("the ring is detached", SETTLE_TIMEOUT_MS, is_detached)?;
    all.at(HOME, |world| {
        world.edit(|spec| spec.remote_datacenters.clear());
    });
    all.steps(2000)
}

fn edit_side(all: &mut Federation, change: fn(&mut HomeSpec)) {
    all.at(SIDE, |world| {
        world.edit(|spec| change(spec.home.as_mut().expect("a home")));
    });
}

fn set_size(all: &mut Federation, datacenter: usize) {
    all.at(datacenter, |world| world.set_size(SIZE));
}

/// Keeps copying the Secrets that link the rings between all datacenters, until the rings are in
/// sync. Checks the condition `holds` at each step.
fn exchange_secrets(
    all: &mut Federation,
    holds: impl Fn(&Federation) -> Result<(), String>,
) -> Result<(), String> {
    let mut verdict = Ok(());
    all.until("the rings are linked", SETTLE_TIMEOUT_MS, |all| {
        for from in all.all() {
            copy_secret(all, from);
        }
        verdict = holds(all);
        verdict.is_err()
            || all
                .all()
                .all(|it| all.has_condition(it, "DatacentersLevel"))
    })?;
    verdict.and_then(|()| all.settle())
}

pub(super) fn copy_secret(all: &mut Federation, from: usize) {
    let name = SourceName::secret("ring-link");
    let Some(secret) = all.at(from, |world| {
        world.call_kubernetes(|it| it.source(&name).cloned())
    }) else {
        return;
    };
    let copy = SourceObject {
        authorities: vec!["a CA".to_owned()],
        entries: secret.entries,
        ..SourceObject::default()
    };
    for to in all.all() {
        all.at(to, |world| {
            let name = SourceName::secret(DATACENTERS[from]);
            world.call_kubernetes(|it| {
                if it
                    .source(&name)
                    .is_none_or(|old| old.entries != copy.entries)
                {
                    it.put_source(&name, Some(copy.clone()));
                }
            });
        });
    }
}
