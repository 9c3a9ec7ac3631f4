//! Summarises the nodes' problems and what the operator waits for, and shows each cause only once.
//! The ring's status repeats causes. For example, it mentions a dead machine for each of its pods,
//! and in each of the operator's waiting steps.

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

/// For each problem, the names of the nodes that have it.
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

/// Groups the nodes by problem, and leaves out two kinds of redundant problems. One has the form
/// `consequence: cause`, where the node also reports `cause` by itself. The other ends with a
/// remark in parentheses, and another problem of the node quotes the text before that remark.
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

/// Formats one of the operator's planned or waiting steps, and replaces any node problem in it by
/// "see above". `None` if the step only repeats a node's problem.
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
