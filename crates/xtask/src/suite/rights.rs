//! Uses the API server's audit log to check that the operator has used every RBAC permission that
//! it is granted.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::jobs::{self, Job, TABLE};
use crate::workspace;

/// RBAC permissions, each as `verb resource`.
pub(super) type Rights = BTreeSet<String>;

const OPERATOR: &str = "system:serviceaccount:dynomite-system:";
const PAGE: &str = "docs/reference/security.md";
/// The header of the table in `PAGE` that lists the RBAC permissions which a normal test run may
/// leave unused.
const EXCUSED: &str = "| permission | used only |";

pub(super) fn used(audit_log: &Path) -> Result<Rights> {
    let log = File::open(audit_log).with_context(|| audit_log.display().to_string())?;
    let lines = BufReader::new(log).lines().map_while(Result::ok);
    let of_operator = lines.filter(|line| line.contains(OPERATOR));
    let events = of_operator.filter_map(|line| serde_json::from_str(&line).ok());
    Ok(events.flat_map(|event| used_by(&event)).collect())
}

fn used_by(event: &Value) -> Vec<String> {
    let (object, code) = (&event["objectRef"], &event["responseStatus"]["code"]);
    let parts = [&object["resource"], &object["subresource"]];
    let resource: Vec<&str> = parts.into_iter().filter_map(Value::as_str).collect();
    // Count `create` as used whenever the status is 201, because a server-side apply that creates
    // an object needs both `patch` and `create`.
    let verbs = event["verb"]
        .as_str()
        .into_iter()
        .chain((code == 201).then_some("create"));
    verbs
        .map(|verb| format!("{verb} {}", resource.join("/")))
        .collect()
}

/// Parses the operator's RBAC permissions from a Kubernetes manifest. Each `resources` and `verbs`
/// list must be on one line.
fn granted(manifest: &str) -> Rights {
    let (mut rights, mut resources) = (Rights::new(), Vec::new());
    // Skip the aggregated roles, which are for users and for controllers of ServiceBindings, not
    // for the operator.
    let documents = manifest.split("\n---\n").filter(|it| {
        !it.contains("/aggregate-to-") && !it.contains("servicebinding.io/controller")
    });
    for line in documents.flat_map(str::lines).map(str::trim) {
        let list = |key: &str| Some(line.strip_prefix(key)?.strip_suffix(']')?.split(", "));
        if let Some(list) = list("resources: [") {
            resources = list.collect();
        }
        for verb in list("verbs: [").into_iter().flatten() {
            rights.extend(
                resources
                    .iter()
                    .map(|resource| format!("{verb} {resource}")),
            );
        }
    }
    rights
}

/// Parses the permissions that tests may leave unused from the first column of the table in the
/// manual's `page`.
fn excused(page: &str) -> Rights {
    let rows = page.lines().skip_while(|line| *line != EXCUSED);
    let cells = rows
        .take_while(|line| line.starts_with('|'))
        .filter_map(|row| row.split('|').nth(1));
    let rights = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    rights.map(str::to_owned).collect()
}

/// Fails if the test jobs in `ran` left an RBAC permission unused that they should have used. CI
/// must use every granted permission, with two exceptions: those that the manual explains, and
/// those that `tests/jobs.txt` assigns to a job of the long test suite.
pub(super) fn check(used: &Rights, ran: &[Job]) -> Result<()> {
    let of = |jobs: &[Job]| -> Rights {
        let rights = jobs.iter().flat_map(|job| &job.rights);
        rights.map(|it| (*it).to_owned()).collect()
    };
    let read = |path: &str| fs::read_to_string(workspace::root().join(path));
    let (granted, excused) = (
        granted(&read("deploy/operator.yaml")?),
        excused(&read(PAGE)?),
    );
    ensure!(
        !granted.is_empty(),
        "deploy/operator.yaml has no rule that can be read"
    );
    let expected = if ran.iter().all(|job| job.shard.number.is_none()) {
        &(&granted - &excused) - &of(&jobs::all()?)
    } else {
        of(ran)
    };
    let unused = &expected - used;
    ensure!(
        unused.is_empty(),
        "the operator never used {unused:?}: remove these permissions, name their job in {TABLE}, or explain them in {PAGE}"
    );
    let stale: Vec<_> = excused.difference(&granted).collect();
    ensure!(
        stale.is_empty(),
        "{PAGE} explains permissions that are not granted: {stale:?}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_right_that_is_not_used_is_named() {
        let manifest = fs::read_to_string(workspace::root().join("deploy/operator.yaml")).unwrap();
        let mut used = granted(&manifest);
        assert!(used.contains("patch pods/resize") && check(&used, &[]).is_ok());
        assert!(
            !used.contains("delete dynomiteclusters") && !used.contains("get dynomiteclusters"),
            "a right of others is counted"
        );
        used.remove("patch statefulsets");
        let error = check(&used, &[]).unwrap_err().to_string();
        assert!(error.contains(r#"{"patch statefulsets"}"#), "{error}");
        used.remove("patch pods/resize");
        let error = check(&used, &jobs::all().unwrap()).unwrap_err().to_string();
        assert!(error.contains(r#"{"patch pods/resize"}"#), "{error}");
    }

    #[test]
    fn an_apply_that_creates_uses_two_rights() {
        let event = json!({"verb": "patch", "objectRef": {"resource": "services"}, "responseStatus": {"code": 201}});
        assert_eq!(used_by(&event), ["patch services", "create services"]);
    }
}
