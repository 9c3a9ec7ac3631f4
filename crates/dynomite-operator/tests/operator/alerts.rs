//! Checks the Helm chart's Prometheus alerts, their unit tests and their runbooks.

use std::process::Command;

use serde_yaml::Value;

use crate::manifests::read;

const TESTS: &str = "tests/monitoring/alerts.yaml";

#[test]
fn each_alert_has_a_test_and_links_to_its_runbook() {
    let (tests, index) = (read(TESTS), read("docs/runbooks/index.md"));
    let file = read("charts/dynomite-operator/files/alerts.yaml");
    let file: Value = serde_yaml::from_str(&file).unwrap();
    let rules = file["groups"][0]["rules"].as_sequence().unwrap();
    assert!(!rules.is_empty());
    for rule in rules {
        let name = rule["alert"].as_str().unwrap();
        assert!(tests.contains(name), "{name} has no test");
        let page = rule["annotations"]["runbook_url"].as_str().unwrap();
        let is_listed = |row: &str| row.contains(name) && row.contains(page);
        assert!(
            index.lines().any(is_listed),
            "the index has another runbook for {name}"
        );
    }
}

#[test]
fn each_alert_passes_its_test() {
    let Some(promtool) = test_tier::path_in("DYNOMITE_PROMTOOL") else {
        return;
    };
    let mut command = Command::new(promtool);
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let output = command.args(["test", "rules", TESTS]).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&said)
    );
}
