//! Tests that the API server rejects implausible amounts and names, and suggests the value that was
//! probably meant.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::server::Server;

/// Each typo as a patch of the spec, with texts that the error must contain.
pub(super) fn slips() -> Vec<(Value, &'static [&'static str])> {
    let limit = |amount: Value| json!({"store": {"resources": {"limits": {"memory": amount}}}});
    vec![
        (
            limit(json!("512m")),
            &["limits.memory is 512m", "did you mean 512Mi?"],
        ),
        (limit(json!("512")), &["did you mean 512Mi?"]),
        (limit(json!(512)), &["did you mean 512Mi?"]),
        (
            limit(json!("0")),
            &["limits.memory is 0", "did you mean 10Mi?"],
        ),
        (
            json!({"dynomite": {"resources": {"requests": {"memory": "64m"}}}}),
            &["requests.memory is 64m", "did you mean 64Mi?"],
        ),
        (
            json!({"pod": {"sidecarResources": {"requests": {"cpu": "5000"}}}}),
            &["requests.cpu is 5000 CPUs", "did you mean 5000m?"],
        ),
        (
            json!({"storage": {"size": "10m"}}),
            &["storage.size is 10m", "did you mean 10Gi?"],
        ),
        (
            json!({"store": {"image": "http://docker.io/valkey/valkey:8"}}),
            &["spec.store.image", "without a scheme"],
        ),
        (
            json!({"dynomite": {"image": "docker.io//engine"}}),
            &["spec.dynomite.image", "docker.io/valkey/valkey:8"],
        ),
    ]
}

#[test]
fn a_slip_is_refused_with_what_was_probably_meant() -> Result<()> {
    let server = Server::new("e2e-api-meant")?;
    let ring = server.create(&super::valid())??;
    let mut wrong = Vec::new();
    for (spec, words) in slips() {
        let answer = server.try_patch(&ring, "", &json!({"spec": spec}))?;
        let said = answer.map_or_else(|refusal| refusal.0, |_| "it was accepted".to_owned());
        let missing = words.iter().filter(|word| !said.contains(**word));
        wrong.extend(missing.map(|word| format!("{spec}: {word:?} is not in: {said}")));
    }
    for right in [
        json!({"store": {"resources": {"limits": {"memory": "512Mi", "cpu": "500m"}}}}),
        json!({"store": {"resources": {"requests": {"memory": 0, "cpu": 2}}}}),
        json!({"store": {"image": "localhost:5000/team/valkey@sha256:0123456789abcdef0123456789abcdef"}}),
        json!({"dynomite": {"settings": {"hash": "murmur"}}}),
    ] {
        let answer = server.try_patch(&ring, "", &json!({"spec": right}))?;
        wrong.extend(answer.err().map(|said| format!("{right}: {said}")));
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn a_served_ring_returns_to_its_size_and_a_wrong_unit_gets_a_sentence() -> Result<()> {
    let server = Server::new("e2e-api-size")?;
    let size = |size: &str| json!({"spec": {"storage": {"size": size}}});
    let ring = server.create(&super::merged(super::valid(), &size("1000Ti")))??;
    let status = json!({"status": {"servedSince": "2026-11-20T17:00:00Z", "volumeSize": "500Mi"}});
    server.patch(&ring, "/status", &status)??;
    server.try_patch(&ring, "", &size("500Mi"))??;
    let refusal = server.try_patch(&ring, "", &size("20GB"))?.err();
    let refusal = refusal.context("20GB is accepted")?;
    ensure!(refusal.is_sentence(), "{refusal}");
    Ok(())
}
