//! Shrinks a failing schedule: makes it as short and as simple as possible, within a limited number
//! of runs.

use super::{Schedule, run};
use crate::mutation::Without;

const RUNS: usize = 80;

/// Returns the simplest schedule found that still has a failure of this [kind](super::Run::kind).
pub fn shrink(schedule: &Schedule, kind: &str, without: Without) -> Schedule {
    shrink_by(schedule, |it| {
        run(it, without).kind().as_deref() == Some(kind)
    })
}

fn shrink_by(schedule: &Schedule, mut fails: impl FnMut(&Schedule) -> bool) -> Schedule {
    let (mut best, mut runs) = (schedule.clone(), 0..RUNS);
    // After a successful shrink, try the same index again, because the list of candidates has
    // changed. Lower indexes are retried when `place` wraps around.
    let (mut place, mut misses) = (0, 0);
    loop {
        let mut all = candidates(&best);
        if misses >= all.len() || runs.next().is_none() {
            return best;
        }
        place %= all.len();
        let next = all.swap_remove(place);
        if fails(&next) {
            (best, misses) = (next, 0);
        } else {
            (place, misses) = (place + 1, misses + 1);
        }
    }
}

fn candidates(schedule: &Schedule) -> Vec<Schedule> {
    let changed = |change: &dyn Fn(&mut Schedule)| {
        let mut next = schedule.clone();
        change(&mut next);
        next
    };
    let count = schedule.steps.len();
    let mut all = Vec::new();
    for size in [4, 1].into_iter().filter(|it| *it == 1 || count >= 2 * it) {
        for first in (0..count).step_by(size) {
            all.push(changed(&|it| {
                it.steps.drain(first..count.min(first + size));
            }));
        }
    }
    all.extend(schedule.minority.map(|_| changed(&|it| it.minority = None)));
    for shape in schedule.shape.plainer() {
        if schedule.steps.iter().all(|it| it.action.fits(&shape)) {
            all.push(changed(&|it| it.shape.clone_from(&shape)));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::super::action::Action;
    use super::super::shape::Shape;
    use super::*;

    #[test]
    fn only_the_steps_and_the_fields_stay_that_the_failure_needs() {
        let fails = |it: &Schedule| {
            let has = |action| it.steps.iter().any(|it| it.action == action);
            it.shape.racks == 5 && has(Action::Roll) && has(Action::Reject)
        };
        let mut long = (0..)
            .map(Schedule::of_seed)
            .filter(|it| it.steps.len() > 12);
        let short = shrink_by(&long.find(fails).unwrap(), fails);
        let shape = Shape {
            racks: 5,
            ..Shape::default()
        };
        assert_eq!(
            (short.steps.len(), short.shape, short.minority),
            (2, shape, None)
        );
    }
}
