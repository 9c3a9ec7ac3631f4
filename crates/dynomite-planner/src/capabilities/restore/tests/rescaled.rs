//! Tests restores into a rescaled ring, in which a node's key range need not end at the node's
//! token.

use super::*;
use crate::capabilities::rescale::tests::with_an_emptied_group;

/// A ring that was shrunk, with a restore of a backup from before the rescale.
fn rescaled(nodes: &[&str]) -> FakeCluster {
    let mut world = asked(2, 3);
    let mut restore = world.observed.restores.remove(NAME).expect("it is there");
    restore.spec.nodes = nodes.iter().map(ToString::to_string).collect();
    let mut world = with_an_emptied_group(world);
    world.observed.restores.insert(NAME.to_owned(), restore);
    world
}

#[test]
fn each_group_loads_its_present_range_and_an_emptied_group_loads_nothing() {
    for (nodes, restored) in [(&[][..], "01"), (&["ring-a-0"], "0"), (&["ring-b-1"], "1")] {
        let mut world = rescaled(nodes);
        for _ in 0..40 {
            world.pass();
            for desired in world.lives.values().filter_map(|it| it.desired.as_ref()) {
                let Some((order, rescale)) = desired.restore.as_ref().zip(desired.rescale.as_ref())
                else {
                    continue;
                };
                let (keep, owners) = (
                    order.keep.as_ref().expect("a range"),
                    rescale.map.owners.list(),
                );
                assert!(
                    keep.tokens
                        .iter()
                        .map(|it| it.0)
                        .eq(owners.iter().map(|it| it.token.0))
                );
                assert!(
                    owners
                        .iter()
                        .any(|it| (it.token.0, it.group.0) == (keep.own.0, desired.node.token.0))
                );
            }
        }
        assert_eq!(
            phase(&world),
            RestorePhase::Completed,
            "{}",
            message(&world)
        );
        for (name, life) in &world.lives {
            assert_eq!(
                life.data == "new",
                name.ends_with(|it| restored.contains(it)),
                "{name}"
            );
        }
    }
}

#[test]
fn a_restore_of_an_emptied_node_is_refused() {
    let mut world = rescaled(&["ring-a-2"]);
    until(&mut world, RestorePhase::Failed);
    assert!(
        message(&world).contains("status.ranges"),
        "{}",
        message(&world)
    );
}
