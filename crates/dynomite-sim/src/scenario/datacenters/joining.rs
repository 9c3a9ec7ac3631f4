//! Scenarios in which datacenters begin to follow a home.

use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;

use super::Configs;
use crate::federation::Federation;
use crate::history::check;
use crate::scenario::SETTLE_TIMEOUT_MS;

/// New datacenters join a home that has data. No new node may become ready without the home's data,
/// however long the home is unreachable.
pub(super) fn join(all: &mut Federation, [home, sides @ ..]: Configs) -> Result<(), String> {
    all.add(home);
    all.settle()?;
    all.steps(3000)?;
    let pods = all.at(0, |world| world.pod_uids());
    for config in sides {
        let (side, since) = (all.all().len(), all.now);
        all.add(config);
        all.link();
        all.cut_off(side);
        // Make the longest outage over a minute, because a new ring without a home would have
        // started serving by then.
        let heals_at = since + all.random.choose(&[0, 8000, 75_000]);
        let mut lack = None;
        all.until("the new datacenter is ready", SETTLE_TIMEOUT_MS, |all| {
            if all.now == heals_at {
                all.ring.heal_network();
            }
            lack = all
                .nodes(side)
                .filter(|node| node.is_ready())
                .find_map(|node| all.ledger.lack(node, since));
            lack.is_some() || all.has_condition(side, "Ready")
        })?;
        if let Some(lack) = lack {
            return Err(format!("a new node is ready and lacks {lack}"));
        }
    }
    all.settle()?;
    check(all.at(0, |world| world.pod_uids()) == pods, || {
        "a pod of the home was replaced".to_owned()
    })
}

/// Links three rings that have different data, and makes one of them the home. The home's data must
/// win, and the other datacenters must keep their old files aside.
pub(super) fn naming(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.application.races = None;
    for config in configs {
        all.add(config);
    }
    all.settle()?;
    all.steps(4000)?;
    let own = [1, 2].map(|side| (side, all.keys(side)));
    all.link();
    all.steps(15_000)?;
    for (side, keys) in &own {
        check(
            all.is_stalled(*side, "DataWouldBeReplaced") && all.keys(*side).is_superset(keys),
            || "a ring with data does not wait for consent".to_owned(),
        )?;
        all.at(*side, |world| {
            let metadata = &mut world.server.resource.metadata;
            let consent = (
                ANNOTATION_ACCEPT_LOSS.to_owned(),
                metadata.uid.clone().unwrap_or_default(),
            );
            metadata.annotations = Some([consent].into());
            world.server.bump();
        });
    }
    all.settle()?;
    for (side, keys) in own {
        check(!keys.is_empty() && keys.is_disjoint(&all.keys(0)), || {
            "the home has data of another datacenter".to_owned()
        })?;
        all.expect_kept(side, &keys)?;
        all.excuse_writes(side, 0);
    }
    Ok(())
}
