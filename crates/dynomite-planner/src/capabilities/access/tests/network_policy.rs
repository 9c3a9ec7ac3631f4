//! Whom the `NetworkPolicy` lets in.

use super::*;
use crate::fake_cluster::targets;
use crate::plan::StepName;

#[test]
fn the_policy_lets_in_only_whom_the_spec_names() {
    let shop = json!([{"podSelector": {"matchLabels": {"app": "shop"}}}]);
    let mut world = FakeCluster::closed_ring(&json!({"networkPolicy": {"clientsFrom": shop}}));
    let name = world.cluster().policy_source();
    let doors = |world: &FakeCluster| -> Vec<(Value, Vec<u64>)> {
        let rules = world.source(&name).unwrap().spec["ingress"]
            .as_array()
            .unwrap();
        let ports = |rule: &Value| {
            rule["ports"]
                .as_array()
                .unwrap()
                .iter()
                .filter_map(|it| it["port"].as_u64())
                .collect()
        };
        rules
            .iter()
            .map(|rule| (rule["from"].clone(), ports(rule)))
            .collect()
    };
    let ring = json!([{"podSelector": {"matchLabels": {"app.kubernetes.io/name": "dynomite", "app.kubernetes.io/instance": "ring"}}}]);
    let operator = json!([{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "operators"}}}]);
    let own = [(ring, vec![8101, 8443]), (operator, vec![8443, 8080])];
    assert_eq!(
        doors(&world),
        [&own[..], &[(shop, vec![8102, 8080])]].concat()
    );

    // In a policy, an empty list would let in everybody.
    world.ask_for(&json!({"networkPolicy": {"clientsFrom": [], "egress": []}}));
    world.settle();
    assert_eq!(doors(&world), own);
    let mut policy = world.source(&name).cloned().unwrap();
    assert_eq!(policy.spec["policyTypes"], json!(["Ingress", "Egress"]));

    policy.spec["ingress"][0]
        .as_object_mut()
        .unwrap()
        .remove("from");
    world.put_source(&name, Some(policy.clone()));
    assert_eq!(
        targets(&world.pass(), StepName::Access),
        ["NetworkPolicy ring-nodes"]
    );
    assert_eq!(doors(&world), own);

    world.ask_for(&json!({"networkPolicy": {"enabled": false}}));
    world.settle();
    assert_eq!(world.source(&name), None);
    world.put_source(&name, Some(SourceObject::default()));
    assert!(
        world.plan().actions.is_empty(),
        "a foreign policy is deleted"
    );
}
