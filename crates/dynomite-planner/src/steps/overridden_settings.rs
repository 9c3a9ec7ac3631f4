//! Reports in a node's status the store settings that are accepted, but are overridden or have no
//! effect.

use dynomite_api::settings::{EffectiveSettings, FEATURE_CLIENT_LIMITS};
use dynomite_protocol::store::lifted_limits::{ClientLimits, DEFAULT_CLIENTS};

use crate::capabilities::roll::pod_resources;
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::spec::settings::runs_our_engine;
use crate::wait::Notice;

/// The maximum number of settings that the notice explains. It is limited because each node's
/// status repeats the notice.
const EXPLAINED: usize = 8;

/// The notice that lists a node's overridden settings. It does not affect the ring's readiness,
/// because older releases accepted these settings.
pub(crate) fn override_notice(
    cluster: &Cluster,
    ring: &Ring<'_>,
    node: &Node<'_>,
) -> Option<Notice> {
    let effective = EffectiveSettings::of(&pod_resources::store_settings(cluster, ring, node));
    let mut sentences = effective.explanations;
    let is_earlier = node
        .heard()
        .is_some_and(|it| !it.has_feature(FEATURE_CLIENT_LIMITS));
    let lack = if runs_our_engine(&cluster.spec, &cluster.defaults) {
        is_earlier.then_some("has no effect until the pod has the operator's image, because engines of older releases do not enforce it")
    } else {
        Some(
            "has an effect only with the operator's own engine, and this ring names another engine image",
        )
    };
    if let Some(lack) = lack {
        sentences.extend(
            effective
                .for_engine
                .iter()
                .map(|name| format!("store.settings.{name} {lack}")),
        );
    }
    let of_engine = cluster.engine.settings.get("max_client_connections");
    if let Some(most) = of_engine.and_then(|it| it.parse::<u64>().ok())
        && most != DEFAULT_CLIENTS
        && ClientLimits::read(&effective.settings).max_clients > Some(most)
    {
        sentences.push(format!(
            "store.settings.maxclients has no effect, because dynomite.settings.max_client_connections is only {most}: remove either setting"
        ));
    }
    if sentences.len() > EXPLAINED {
        let more = sentences.split_off(EXPLAINED).len();
        sentences.push(format!("and {more} more"));
    }
    (!sentences.is_empty()).then(|| {
        Notice::informs(reason::SETTING_OVERRIDDEN, sentences.join("; ")).about(&node.name)
    })
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{NodeReport, SettingsByName};
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::observed::Seen;

    /// Creates a serving ring with 42 MB of `maxmemory`, and then gives it these store settings.
    fn ring_with(settings: Value) -> FakeCluster {
        let mut resource = resource(3, 1);
        resource.spec.store.resources =
            serde_json::from_value(json!({"limits": {"memory": "64Mi"}})).unwrap();
        let mut world = FakeCluster::new(resource);
        world.settle();
        let pods = world.uids();
        world.edit(|spec| spec.store.settings = serde_json::from_value(settings).unwrap());
        world.settle();
        assert_eq!(world.uids(), pods);
        world
    }

    fn given(world: &FakeCluster) -> &SettingsByName {
        &world.lives["ring-a-0"]
            .desired
            .as_ref()
            .unwrap()
            .store
            .settings
    }

    fn report(world: &mut FakeCluster) -> &mut NodeReport {
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
            panic!("the node was heard");
        };
        report
    }

    #[test]
    fn a_harmful_setting_reaches_no_store_and_a_finding_says_why() {
        for (name, value, safe) in [
            ("replica-ignore-maxmemory", "no", "yes"),
            ("Slave-Ignore-Maxmemory", "NO", "yes"),
            ("maxmemory-clients", "5%", "0"),
            ("repl-backlog-size", "100mb", "4194304"),
            ("repl-backlog-size", "1", "4194304"),
            ("repl-timeout", "1", "60"),
            ("repl-diskless-load", "swapdb", "on-empty-db"),
            ("lua-time-limit", "0", "5000"),
            ("key-load-delay", "1000", "0"),
            ("tcp-keepalive", "60", "60"),
            (
                "client-output-buffer-limit",
                "replica 1mb 0 0",
                "slave 16777216 0 0",
            ),
        ] {
            let world = ring_with(json!({name: value}));
            assert_eq!(given(&world)[name], safe);
            let findings = &world.resource.status.as_ref().unwrap().racks[0].nodes[0].findings;
            assert_eq!(findings[0].reason, "SettingOverridden");
            let message = &findings[0].message;
            assert!(
                message.contains(name) && message.contains("because"),
                "{message}"
            );
        }
    }

    #[test]
    fn a_harmless_or_invalid_value_reaches_the_store_as_it_is() {
        let settings = json!({
            "replica-ignore-maxmemory": "Yes", "repl-backlog-size": "5mb", "repl-timeout": "600",
            "client-output-buffer-limit": "replica 1gb 0 0", "proto-max-bulk-len": "1gb",
            "timeout": "5s", "maxclients": "0", "of-a-later-release": "1",
        });
        let world = ring_with(settings.clone());
        assert_eq!(json!(given(&world)), settings);
        assert!(world.reasons().is_empty());
    }

    #[test]
    fn limits_for_clients_reach_the_store_lifted_and_need_an_engine_that_enforces_them() {
        let mut world = ring_with(json!({"maxclients": 20, "timeout": 5, "slave-priority": 100}));
        let lifted = json!({"maxclients": "4001", "replica-priority": "1000000020", "timeout": "1000000005"});
        assert_eq!(json!(given(&world)), lifted);
        assert!(world.reasons().is_empty());
        report(&mut world)
            .features
            .retain(|it| it != FEATURE_CLIENT_LIMITS);
        assert_eq!(world.reasons(), ["SettingOverridden"]);
        assert!(
            world.waits()[0]
                .message()
                .contains("timeout has no effect until")
        );
    }

    #[test]
    fn a_setting_that_needs_a_restart_is_named_as_in_the_resource() {
        let mut world = FakeCluster::settled(3, 1);
        let reported = [
            "store.maxclients",
            "store.replica-priority",
            "store.timeout",
        ];
        report(&mut world).restart_required = reported.map(str::to_owned).into();
        let message = world.waits()[0].message();
        assert!(
            message.contains("apply store.settings.maxclients, store.settings.timeout only"),
            "{message}"
        );
    }
}
