//! Answers people: their old REST calls, and their typing errors.

mod misspelled_annotations_and_units;

use crate::rest_calls;
use crate::step::{Pass, Step};

/// Answers the calls that wait, and names each slip.
pub(super) fn answer(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    rest_calls::answer(pass.cluster, pass.observed, pass.ring, &mut step);
    for notice in misspelled_annotations_and_units::notices(pass.cluster, pass.ring) {
        step.wait(notice);
    }
    step
}
