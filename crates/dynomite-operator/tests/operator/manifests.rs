//! Checks the Helm chart and the plain Kubernetes manifests against the permissions and settings
//! that the operator's code declares.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::CommandFactory;
use dynomite_api::crd::DynomiteClusterSpec;
use dynomite_operator::rbac::{RULES, RuleScope};
use dynomite_operator::runtime::flags::Options;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::rbac::v1::{ClusterRole, PolicyRule, Role};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_yaml::Value;

pub(crate) fn read(path: &str) -> String {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let path = root.join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The object of that kind and name in `deploy/operator.yaml`, which is the rendered chart.
fn object<T: DeserializeOwned>(kind: &str, name: &str) -> T {
    let text = read("deploy/operator.yaml");
    let found = serde_yaml::Deserializer::from_str(&text)
        .map(|document| Value::deserialize(document).expect("YAML"))
        .find(|object| object["kind"] == *kind && object["metadata"]["name"] == *name)
        .unwrap_or_else(|| panic!("no {kind} {name}"));
    serde_yaml::from_value(found).expect("the kind's fields")
}

/// A set of RBAC permissions, each as API group, resource and verb.
type Rights = BTreeSet<(String, String, String)>;

fn granted(rules: Option<Vec<PolicyRule>>) -> Rights {
    let mut rights = Rights::new();
    for rule in rules.into_iter().flatten() {
        for group in rule.api_groups.iter().flatten() {
            for resource in rule.resources.iter().flatten() {
                for verb in &rule.verbs {
                    rights.insert((group.clone(), resource.clone(), verb.clone()));
                }
            }
        }
    }
    rights
}

fn needed(places: &[RuleScope]) -> Rights {
    let mut rights = Rights::new();
    for rule in RULES.iter().filter(|rule| places.contains(&rule.place)) {
        for resource in rule.resources {
            for verb in rule.verbs {
                rights.insert((
                    rule.group.to_owned(),
                    (*resource).to_owned(),
                    (*verb).to_owned(),
                ));
            }
        }
    }
    rights
}

#[test]
fn the_roles_grant_what_is_needed_and_no_more() {
    let cluster: ClusterRole = object("ClusterRole", "dynomite-operator");
    assert_eq!(
        granted(cluster.rules),
        needed(&[RuleScope::Served, RuleScope::Cluster])
    );
    let own: Role = object("Role", "dynomite-operator-leader");
    assert_eq!(granted(own.rules), needed(&[RuleScope::Own]));
}

#[test]
fn every_variable_of_the_deployment_is_one_the_program_reads() {
    let command = Options::command();
    let read: BTreeSet<&str> = command
        .get_arguments()
        .filter_map(|argument| argument.get_env()?.to_str())
        .collect();
    let deployment: Deployment = object("Deployment", "dynomite-operator");
    let pod = deployment
        .spec
        .and_then(|spec| spec.template.spec)
        .expect("a pod");
    let set: Vec<String> = pod
        .containers
        .into_iter()
        .flat_map(|container| container.env.unwrap_or_default())
        .map(|variable| variable.name)
        .collect();
    assert!(set.iter().any(|name| name == "OPERATOR_IMAGE"), "{set:?}");
    let unread: Vec<_> = set
        .iter()
        .filter(|name| !read.contains(name.as_str()))
        .collect();
    assert!(
        unread.is_empty(),
        "the program reads {read:?}, not {unread:?}"
    );
}

/// Chart values that are passed to Kubernetes unchanged, so each counts as one value and not as its
/// nested keys.
const WHOLE: [&str; 3] = [
    "containerSecurityContext",
    "podSecurityContext",
    "resources",
];

fn keys(value: &Value, prefix: &str, found: &mut BTreeSet<String>) {
    for (key, value) in value.as_mapping().into_iter().flatten() {
        let key = format!("{prefix}{}", key.as_str().expect("a name"));
        let branch = value.as_mapping().is_some_and(|map| !map.is_empty());
        if branch && !WHOLE.contains(&key.as_str()) {
            keys(value, &format!("{key}."), found);
        } else {
            found.insert(key);
        }
    }
}

#[test]
fn the_charts_page_names_every_value_and_no_other() {
    let values: Value =
        serde_yaml::from_str(&read("charts/dynomite-operator/values.yaml")).expect("YAML");
    let mut wanted = BTreeSet::new();
    keys(&values, "", &mut wanted);
    let page = read("charts/dynomite-operator/README.md");
    let named: BTreeSet<String> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once('`'))
        .map(|(key, _)| key.to_owned())
        .collect();
    assert_eq!(named, wanted);
}

/// Tests that no admission webhook is installed, because a webhook that is down would block all
/// writes to the resources.
#[test]
fn resources_are_validated_without_a_webhook() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    for folder in ["charts/dynomite-operator/templates", "crds"] {
        let files = std::fs::read_dir(root.join(folder)).expect("a folder");
        for file in files {
            let path = file.expect("a file").path();
            let text = std::fs::read_to_string(&path).expect("text");
            for kind in ["WebhookConfiguration", "strategy: Webhook"] {
                assert!(!text.contains(kind), "{}", path.display());
            }
        }
    }
}

#[test]
fn a_controller_of_service_bindings_may_read_rings() {
    let role: ClusterRole = object("ClusterRole", "dynomite-operator-bind");
    assert_eq!(
        role.metadata.labels.expect("labels")["servicebinding.io/controller"],
        "true"
    );
    let right = |verb: &str| ("dynomite.io".into(), "dynomiteclusters".into(), verb.into());
    assert_eq!(
        granted(role.rules),
        ["get", "list", "watch"].map(right).into()
    );
}

#[test]
fn every_example_runs_the_default_release_of_its_store() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../deploy/examples");
    for file in std::fs::read_dir(folder).expect("a folder") {
        let path = file.expect("a file").path();
        let text = std::fs::read_to_string(&path).expect("text");
        for document in serde_yaml::Deserializer::from_str(&text) {
            let object = Value::deserialize(document).expect("YAML");
            if object["kind"] == "DynomiteCluster" {
                let spec = DynomiteClusterSpec::deserialize(&object["spec"]).expect("a spec");
                let store = spec.with_defaults_of_kind().store;
                let expected = store.kind.program().image;
                assert_eq!(store.image, expected, "{}", path.display());
            }
        }
    }
}
