//! The problems of nodes and what the operator waits for, with each cause shown only once. The
//! status mentions a dead machine for each of its pods, in each finding, and in each waiting step
//! of the plan.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::crd::PlanStatus;
use serde::Serialize;

use crate::ring::Ring;
use crate::view::Node;

#[derive(Serialize)]
pub(crate) struct Troubles {
    pub nodes: Vec<String>,
    pub operator: Vec<String>,
}

/// The names of the nodes that have each problem.
type Causes<'a> = BTreeMap<&'a str, Vec<&'a str>>;

impl Troubles {
    pub(crate) fn new(ring: &Ring, headline: &str, nodes: &[Node], plan: &[PlanStatus]) -> Self {
        let (causes, mut said) = (causes(nodes), BTreeSet::new());
        let mut operator: Vec<_> = plan
            .iter()
            .filter(|it| said.insert(&it.message))
            .filter_map(|it| wait(ring, it, &causes))
            .collect();
        if plan.is_empty() {
            operator.push("waits for nothing".to_owned());
        } else if operator.is_empty() {
            operator.push("reports nothing else".to_owned());
        }
        let lines = causes.into_iter().filter_map(|(mut cause, mut names)| {
            if headline.contains(cause) {
                names.retain(|name| !headline.split([' ', ':', ',']).any(|word| word == *name));
                cause = "as in the first line";
            }
            (!names.is_empty()).then(|| format!("{}: {cause}", names.join(", ")))
        });
        Self {
            nodes: lines.collect(),
            operator,
        }
    }
}

/// Groups the nodes by problem. Leaves out a problem of the form `consequence: cause` if the node
/// also has `cause`. Also leaves out a problem if another problem quotes it, ignoring a final
/// remark in parentheses.
fn causes(nodes: &[Node]) -> Causes<'_> {
    let mut causes = Causes::new();
    for node in nodes {
        for problem in &node.problems {
            let explains = |cause| problem.ends_with(&format!(": {cause}"));
            let core = problem
                .strip_suffix(')')
                .and_then(|it| it.rsplit_once(" ("));
            let quotes = |other: &String| {
                other != problem && core.is_some_and(|(core, _)| other.contains(core))
            };
            if !node.problems.iter().any(explains) && !node.problems.iter().any(quotes) {
                causes.entry(problem).or_default().push(&node.name);
            }
        }
    }
    causes
}

/// An entry of the plan, with the nodes' problems replaced by "see above". `None` if it only
/// repeats a finding.
fn wait(ring: &Ring, entry: &PlanStatus, causes: &Causes<'_>) -> Option<String> {
    let mut findings = ring.nodes().flat_map(|node| &node.findings);
    if findings.any(|it| it.message == entry.message) {
        return None;
    }
    let line = format!("{}: {}", entry.reason, entry.message);
    Some(causes.keys().fold(line, |line, cause| {
        line.replace(&format!(": {cause}"), " (see above)")
    }))
}
