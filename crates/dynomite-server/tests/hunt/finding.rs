//! Finds the fuzz case that has caused a failure (a *symptom*), and shrinks that case.

use std::fmt;

use super::case::Case;
use super::ground::{Disturbance, Ground, Symptom};

pub(super) struct Finding {
    pub(super) case: Case,
    pub(super) symptom: Symptom,
    disturbance: Disturbance,
}

impl Finding {
    /// Finds the test case that has caused the failure `symptom`. If a follower's store has
    /// rejected a command, the case is found by bisection, because a store only counts its
    /// rejections. Returns the symptom as the error if neither half of the cases reproduces it.
    pub(super) fn trace(
        ground: &mut Ground,
        cases: &[Case],
        symptom: Symptom,
        disturbance: Disturbance,
    ) -> Result<Self, Symptom> {
        if let Some(at) = symptom.case.or((cases.len() == 1).then_some(0)) {
            return Ok(Self {
                case: cases[at].clone(),
                symptom,
                disturbance,
            });
        }
        let mut halves = cases.chunks(cases.len().div_ceil(2));
        let found = halves.find_map(|half| Self::first(ground, half, symptom.kind, disturbance));
        found.ok_or(symptom)
    }

    /// Runs the test cases, and returns the first case that fails with this `kind` of symptom.
    fn first(
        ground: &mut Ground,
        cases: &[Case],
        kind: &str,
        disturbance: Disturbance,
    ) -> Option<Self> {
        let symptoms = ground.run(cases, disturbance).into_iter();
        let symptom = symptoms
            .filter(|it| it.kind == kind)
            .min_by_key(|it| it.case)?;
        Self::trace(ground, cases, symptom, disturbance).ok()
    }

    /// Shrinks the failing test case, by trying simpler variants of it. All variants run against
    /// the ring at once, unless they need the same key name, or the failure does not show which
    /// variant has caused it.
    pub(super) fn shrink(mut self, ground: &mut Ground) -> Self {
        loop {
            let size = match (self.symptom.case, &self.case.name) {
                (None, _) => 1,
                (_, Some(_)) => 4,
                (_, None) => usize::MAX,
            };
            let simpler = self.case.simpler();
            let first = |cases| Self::first(ground, cases, self.symptom.kind, self.disturbance);
            match simpler.chunks(size).find_map(first) {
                Some(finding) => self = finding,
                None => return self,
            }
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "with {:?}:\n{}  {}",
            self.disturbance, self.case, self.symptom.details
        )
    }
}
