//! Tests which traffic the `NetworkPolicy` allows.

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

    // An empty `clientsFrom` must produce no rule, because an empty list in a policy lets in
    // everybody.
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

#[test]
fn the_scratch_pod_has_a_policy_with_the_egress_of_the_ring() {
    let bucket = json!({"to": [{"ipBlock": {"cidr": "10.1.0.0/16"}}]});
    let mut world = FakeCluster::closed_ring(&json!({"networkPolicy": {"egress": [bucket]}}));
    let name = world.cluster().scratch_policy_source().unwrap();
    assert_eq!(world.source(&name), None);

    let stores = json!({"stores": [{"name": "s3", "s3": {"bucket": "backups"}}]});
    world.edit(|spec| spec.backup = serde_json::from_value(stores).unwrap());
    world.settle();
    let policy = &world.source(&name).unwrap().spec;
    let cluster = world.cluster();
    let images = crate::objects::Images::of_installation(&cluster);
    let pod = crate::objects::scratch(
        &cluster,
        &images,
        &[],
        &dynomite_api::crd::DynomiteBackup::default(),
        0,
    );
    let labels = json!(pod.metadata.labels);
    let wanted = policy["podSelector"]["matchLabels"].as_object().unwrap();
    assert!(wanted.iter().all(|(key, value)| labels[key] == *value));
    assert_eq!(policy["ingress"][0]["ports"][0]["port"], 8443);
    assert_eq!(policy["egress"].as_array().unwrap().last(), Some(&bucket));

    world.ask_for(&json!({}));
    world.settle();
    assert_eq!(world.source(&name), None);
}
