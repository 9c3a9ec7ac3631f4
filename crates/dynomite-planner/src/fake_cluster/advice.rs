//! Checks every status message that advises an administrator to do something that can lose data.
//! The check runs on every plan of every test. Such advice is allowed only if the operator cannot
//! continue without help. The message must also mention the loss, and the manual must list its
//! reason.

use crate::plan::Plan;
use crate::reason;
use crate::wait::{Notice, Wait};

/// The phrases that mark a message as risky advice.
const RISKY_STEPS: [&str; 7] = [
    "kubectl annotate pod",
    "dynomite.io/load-again=",
    "kubectl delete pod",
    "kubectl delete statefulset",
    "delete the pod",
    "delete the ring",
    "out-of-service=",
];

/// The reasons whose messages are exempt from the check. These messages advise a step that loses
/// nothing, or correct a step that an administrator has already chosen.
const HARMLESS: [&str; 2] = [reason::DOCUMENT_REFUSED, reason::ANNOTATION_IGNORED];

const PAGE: &str = include_str!("../../../../docs/runbooks/risky-steps.md");

pub(super) fn check(plan: &Plan) {
    for waiting in &plan.waits {
        assert_eq!(fault(&waiting.wait), None, "{}", waiting.wait.message());
    }
}

fn fault(wait: &Wait) -> Option<&'static str> {
    let (reason, message) = (wait.reason(), wait.message());
    let has_any = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
    if !has_any(&RISKY_STEPS) || HARMLESS.contains(&reason) {
        None
    } else if !wait.stalls() {
        Some("waiting can help")
    } else if !has_any(&[" lose", " lost"]) {
        Some("the loss is not named")
    } else if !PAGE.contains(&format!("`{reason}`")) {
        Some("the manual does not list it")
    } else {
        None
    }
}

#[test]
fn advice_that_is_hasty_vague_or_unlisted_is_found() {
    let (vague, clear) = ("delete the pod", "delete the pod, and lose its keys");
    for (notice, is_safe) in [
        (Notice::asks_person(reason::ONLY_COPY, clear), true),
        (Notice::waits(reason::ONLY_COPY, clear), false),
        (Notice::asks_person(reason::ONLY_COPY, vague), false),
        (Notice::asks_person(reason::PAUSED, clear), false),
    ] {
        let wait = notice.into();
        assert_eq!(fault(&wait).is_none(), is_safe, "{wait:?}");
    }
}
