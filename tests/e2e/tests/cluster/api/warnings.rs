//! Tests the warnings of the chart's admission policy, as a user sees them with `kubectl apply`.

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_e2e::{Namespace, wait_for};
use serde_json::{Value, json};

use super::{cluster_with_definitions, merged, valid};

const POLICY: &str = include_str!("../../../../../charts/dynomite-operator/files/warnings.yaml");
const WORDS: [&str; 5] = [
    "without a password",
    "has no TLS",
    "takes the password off",
    "takes TLS off",
    "can lose acknowledged writes",
];

#[test]
fn apply_warns_of_unsafe_settings_and_refuses_none() -> Result<()> {
    let cluster = cluster_with_definitions()?;
    let namespace = Namespace::create(&cluster, "e2e-warnings")?;
    // Install the policy under another name, so as not to disturb the chart's own policy, which
    // other tests may have installed.
    let policy = POLICY.replace("dynomite-warnings", "warnings-under-test");
    let installed = cluster.try_kubectl(&["apply", "-f", "-"], Some(&policy))?;
    ensure!(installed.success, "{}", installed.stderr);
    let apply = |patch: &Value, dry_run: &str| -> Result<Vec<&str>> {
        // Replace the placeholder `EMPTY` with null, which a template renders for an empty value. A
        // merge patch cannot set a null directly.
        let manifest = merged(valid(), patch)
            .to_string()
            .replace("\"EMPTY\"", "null");
        let words = ["apply", "-n", &namespace.name, dry_run, "-f", "-"];
        let applied = cluster.try_kubectl(&words, Some(&manifest))?;
        ensure!(applied.success, "{}", applied.stderr);
        let told = WORDS.into_iter().filter(|it| applied.stderr.contains(it));
        Ok(told.collect())
    };
    let tried = |patch: Value| apply(&patch, "--dry-run=server");
    let [password, tls, loses_password, loses_tls, at_one] = WORDS;
    wait_for("the policy to act", Duration::from_mins(1), || {
        let told = tried(json!({}))?;
        let is_whole = told == [password, tls, at_one];
        Ok(is_whole.then_some(()).ok_or(format!("{told:?}")))
    })?;

    let safe = json!({"spec": {"access": {}, "tls": {}, "consistency": {"write": "DC_QUORUM"}}});
    let but = |patch: Value| tried(merged(safe.clone(), &patch));
    let accepted = json!({
        "metadata": {"annotations": {"dynomite.io/accept-dc-one": "true"}},
        "spec": {"consistency": null},
    });
    let two_racks = json!({"spec": {"consistency": null, "racks": [{"name": "a"}, {"name": "b"}]}});
    assert_eq!(but(json!({"spec": {"access": "EMPTY"}}))?, [password]);
    assert_eq!(but(json!({"spec": {"consistency": null}}))?, [at_one]);
    assert_eq!([but(accepted)?, but(two_racks)?], [[""; 0]; 2]);

    assert_eq!(apply(&safe, "--dry-run=none")?, [""; 0]);
    assert_eq!(but(json!({"spec": {"access": "EMPTY"}}))?, [loses_password]);
    assert_eq!(but(json!({"spec": {"tls": null}}))?, [loses_tls]);
    let removed = cluster.try_kubectl(&["delete", "-f", "-"], Some(&policy))?;
    ensure!(removed.success, "{}", removed.stderr);
    Ok(())
}
