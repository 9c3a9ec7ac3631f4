//! Applies the maintenance windows. Outside them, a rolling restart replaces only the pods that are
//! not ready or cannot work without an upgrade.

use dynomite_api::annotations::ANNOTATION_MAINTENANCE_UNTIL;
use jiff::Timestamp;

use crate::plan::{Pass, Step};
use crate::ring::Node;
use crate::spec::Cluster;
use crate::spec::cron::Due;
use crate::turns::maintenance::{opened_until, windows};
use crate::wait::Notice;
use crate::{reason, safety};

/// Postpones the restart of healthy nodes by removing them from `outdated`, unless a maintenance
/// window is open.
pub(super) fn defer(pass: &Pass<'_>, outdated: &mut Vec<(&Node<'_>, String)>, step: &mut Step) {
    let (cluster, all) = (pass.cluster, outdated.len());
    if all == 0 || pass.underway.is_window_open() {
        return;
    }
    outdated
        .retain(|(node, _)| !node.pod_ready() || safety::awaits_upgrade(cluster, pass.ring, node));
    if outdated.len() == all {
        return;
    }
    let openings = windows(cluster, pass.now).filter_map(|window| match window {
        Ok(Due::Later(at)) => Some(at),
        _ => None,
    });
    let when = match openings.min() {
        Some(at) => {
            step.wake(at);
            format!("which opens at {at:.0}")
        }
        None => "but no window ever opens".to_owned(),
    };
    let message = format!(
        "outdated pods wait for a maintenance window, {when}. To roll them now, set the annotation {ANNOTATION_MAINTENANCE_UNTIL} to a later time, or run: kubectl dynomite maintenance {} --namespace {}",
        cluster.id.name, cluster.id.namespace
    );
    step.wait(Notice::informs(reason::OUTSIDE_WINDOW, message));
}

/// Returns a status message for each maintenance window that cannot be parsed. An administrator can
/// then fix the window long before a rolling restart needs it.
pub(crate) fn typos(cluster: &Cluster, now: Timestamp) -> impl Iterator<Item = Notice> {
    let annotation = (cluster.maintenance_until.is_some() && opened_until(cluster).is_none()).then(|| {
        let message = format!("annotation {ANNOTATION_MAINTENANCE_UNTIL} has no effect: its value is a time with a zone, such as 2026-11-20T14:30:00Z");
        Notice::informs(reason::ANNOTATION_IGNORED, message)
    });
    windows(cluster, now)
        .filter_map(Result::err)
        .map(|why| {
            Notice::informs(
                reason::WINDOW_INVALID,
                format!("{why}. This window never opens"),
            )
        })
        .chain(annotation)
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::{ANNOTATION_REPLACE, ANNOTATION_RESTARTED_AT};
    use dynomite_api::crd::MaintenanceWindow;
    use kube::ResourceExt;

    use super::*;
    use crate::fake_cluster::FakeCluster;

    fn annotate(world: &mut FakeCluster, key: &str, value: &str) {
        world
            .resource
            .annotations_mut()
            .insert(key.to_owned(), value.to_owned());
    }

    /// A ring whose pods are due for a restart, which waits for a maintenance window of two hours.
    fn waiting(cron: &str) -> FakeCluster {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| {
            spec.maintenance_windows = vec![MaintenanceWindow {
                cron: cron.to_owned(),
                duration_minutes: 120,
                time_zone: "Europe/Berlin".to_owned(),
            }];
        });
        annotate(&mut world, ANNOTATION_RESTARTED_AT, "2026-01-01T00:00:00Z");
        assert_eq!(replaced_pods(&mut world), 0);
        assert!(world.reasons().contains(&reason::OUTSIDE_WINDOW));
        world
    }

    fn replaced_pods(world: &mut FakeCluster) -> usize {
        let before = world.uids();
        world.settle();
        world
            .uids()
            .iter()
            .filter(|uid| !before.contains(uid))
            .count()
    }

    #[test]
    fn a_window_follows_its_time_zone_and_lasts_past_midnight() {
        let mut world = waiting("0 23 * * SAT");
        for (now, open) in [
            ("2026-01-03T21:59:59.9Z", false),
            ("2026-01-03T22:00:00Z", true),
            ("2026-01-03T23:59:59.9Z", true),
            ("2026-01-04T00:00:00Z", false),
            ("2026-07-04T21:00:00Z", true),
            ("2026-07-04T23:00:00Z", false),
        ] {
            world.now = now.parse().expect("a time");
            let is_open = world.in_pass(|pass| pass.underway.is_window_open());
            assert_eq!(is_open, open, "{now}");
        }
    }

    #[test]
    fn a_roll_begins_when_the_window_opens() {
        let mut world = waiting("0 23 * * SAT");
        assert!(world.waits()[0].message().contains("2026-01-03T22:00:00Z"));
        world.now = "2026-01-03T22:00:00Z".parse().expect("a time");
        assert_eq!(replaced_pods(&mut world), 3);
    }

    #[test]
    fn the_annotation_opens_a_window_until_its_time() {
        for (until, pods) in [
            ("2026-01-01T01:00:00Z", 3),
            ("2026-01-01T00:00:00Z", 0),
            ("true", 0),
        ] {
            let mut world = waiting("0 23 * * SAT");
            annotate(&mut world, ANNOTATION_MAINTENANCE_UNTIL, until);
            assert_eq!(replaced_pods(&mut world), pods, "{until}");
            assert_eq!(
                world.reasons().contains(&reason::ANNOTATION_IGNORED),
                until == "true"
            );
        }
    }

    #[test]
    fn repairs_never_wait() {
        let mut world = waiting("0 23 * * SAT");
        let uid = world.pod_uid("ring-a-0");
        let pod = world.observed.pods.get_mut("ring-a-0").expect("a pod");
        pod.annotations_mut()
            .insert(ANNOTATION_REPLACE.to_owned(), uid);
        assert_eq!(replaced_pods(&mut world), 1);

        // A pod whose image cannot be pulled is replaced outside the window, once the spec is
        // corrected.
        world.blocked.push("ring-b-0".to_owned());
        world.kill("ring-b-0");
        world.tick();
        world.blocked.clear();
        world.edit(|spec| spec.store.image = "valkey:8.1.1".to_owned());
        assert_eq!(replaced_pods(&mut world), 1);
    }

    #[test]
    fn an_unreadable_window_stays_closed_and_is_reported() {
        assert!(
            waiting("0 25 * * *")
                .reasons()
                .contains(&reason::WINDOW_INVALID)
        );
    }
}
