//! Finds the case that caused a symptom, and shrinks that case.

use std::fmt;

use super::case::Case;
use super::ground::{Disturbance, Ground, Symptom};

pub(super) struct Finding {
    pub(super) case: Case,
    pub(super) symptom: Symptom,
    disturbance: Disturbance,
}

impl Finding {
    /// A store only counts the commands that it rejects, so the case behind a rejection is found by
    /// bisection. Returns the symptom as the error if neither half reproduces it.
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

    /// The first of the cases that has this kind of symptom.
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

    /// Shrinks the case. All simpler candidates run in one round, unless they need the same key or
    /// the symptom does not identify its case.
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
