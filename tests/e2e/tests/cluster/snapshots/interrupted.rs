//! Tests that a restore completes although one component after another is killed while it runs.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::annotations::ANNOTATION_LOAD_AGAIN;
use dynomite_e2e::data::in_sync;
use dynomite_e2e::{Operator, TestRing, harm, wait_for};
use serde_json::json;

use super::{COMPLETION_TIMEOUT, Fixture, NAMESPACE, stores, text};

/// The values of `status.phase` that a successful restore passes through, in order.
const PHASES: [&str; 6] = [
    "Checking",
    "Staging",
    "Holding",
    "Loading",
    "Leveling",
    "Completed",
];

/// The components to kill, each with the earliest phase of the restore in which to kill it. If the
/// test misses that phase, it kills the component in a later phase.
const STRIKES: [(Part, &str); 3] = [
    (Part::OperatorAndSidecar, "Staging"),
    (Part::Pod, "Holding"),
    (Part::Store, "Loading"),
];

#[derive(Clone, Copy, Debug)]
enum Part {
    OperatorAndSidecar,
    Pod,
    Store,
}

fn kill(part: Part, fixture: &Fixture, ring: &TestRing<'_>, operator: &Operator) -> Result<()> {
    let pods = ring.pod_uids()?;
    let uid = |pod: &str| pods.get(pod).with_context(|| format!("no pod {pod}"));
    match part {
        Part::OperatorAndSidecar => {
            operator.kill()?;
            harm::replace_sidecar(uid("ring-dc1-a-0")?, "KILL")
        }
        Part::Pod => {
            let at_once = ["--grace-period=0", "--force", "--wait=false"];
            let pod = ["delete", "pod", "ring-dc1-b-0"];
            fixture.kubectl(&[&pod[..], &at_once].concat()).map(drop)
        }
        Part::Store => harm::kill(uid("ring-dc1-a-1")?, harm::STORE),
    }
}

/// A store may die just after it has served the restored data, and before a replica has copied it.
/// The restore then asks an administrator, who runs the command in its message.
fn load_again_if_asked(fixture: &Fixture, name: &str) -> Result<()> {
    let message = wait_for("the restore to end or to ask", COMPLETION_TIMEOUT, || {
        let args = ["-n", NAMESPACE, "get", "dynr", name];
        let restore = fixture.cluster.json(&args)?;
        let has_stopped = text(&restore, "/status/phase") == "Completed"
            || text(&restore, "/status/reason") == "DataLost";
        Ok(has_stopped
            .then(|| text(&restore, "/status/message").to_owned())
            .ok_or_else(|| restore["status"].to_string()))
    })?;
    let mut words = message.split([' ', ')']);
    if let Some(approval) = words.find(|it| it.starts_with(ANNOTATION_LOAD_AGAIN)) {
        println!("the restore asks: {message}");
        fixture.kubectl(&["annotate", "dynr", name, approval])?;
    }
    Ok(())
}

#[test]
fn a_restore_survives_killed_processes_with_all_of_the_backup() -> Result<()> {
    let fixture = Fixture::get()?;
    let operator = Operator::ensure(&fixture.cluster)?;
    let ring = fixture.ring("ring", &json!({"backup": {"stores": stores()}}))?;
    fixture.fill(&ring, "kept")?;
    let before = in_sync(&ring)?;
    fixture.backup("kept")?;
    for (part, phase) in STRIKES {
        fixture.fill(&ring, "dropped")?;
        ensure!(in_sync(&ring)? != before, "the ring has changed");
        let name = format!("in-{}", phase.to_lowercase());
        fixture.begin_restore(&name, &json!({"backup": "kept"}), &json!({}))?;
        let place = |phase: &str| PHASES.iter().position(|known| *known == phase);
        wait_for(phase, Duration::from_mins(1), || {
            let args = ["-n", NAMESPACE, "get", "dynr", &name];
            let restore = fixture.cluster.json(&args)?;
            let is_there = place(text(&restore, "/status/phase")) >= place(phase);
            Ok(is_there
                .then_some(())
                .ok_or_else(|| restore["status"].to_string()))
        })?;
        kill(part, fixture, &ring, &operator)?;
        if matches!(part, Part::Store) {
            load_again_if_asked(fixture, &name)?;
        }
        fixture.completed("dynr", &name)?;
        ring.wait_ready()?;
        ensure!(
            in_sync(&ring)? == before,
            "{part:?}: the ring has what was backed up"
        );
    }
    Ok(())
}
