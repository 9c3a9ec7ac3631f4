//! Derives a test schedule from a seed, and reads and writes schedules as JSON. A schedule holds
//! everything that the seed chooses for a run.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::action::{Action, KINDS};
use super::shape::Shape;
use crate::random::Random;

/// Upper bounds for the delay after an action, in milliseconds. Each step picks one bound at
/// random. The bounds match how long it takes to replicate a write, to elect a leader, to restart,
/// and to give up on a missing replica.
const MAX_STEP_DELAYS_MS: [u64; 7] = [50, 300, 1500, 1500, 4000, 4000, 14_000];

/// A ring, and the faults and operations that happen to it. It is saved as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// A description of the bug that a saved schedule has revealed.
    #[serde(default)]
    pub about: String,
    /// The seed for the network's delays and the clients' requests.
    pub seed: u64,
    pub(super) shape: Shape,
    pub(super) steps: Vec<Step>,
    /// A number that chooses which of the broken racks stay broken during the final check that the
    /// majority serves. With `None`, all racks are healed.
    #[serde(default)]
    pub(super) minority: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    pub(super) action: Action,
    /// The time until the next step.
    pub(super) pause_ms: u64,
    /// The target of the action: the index of a datacenter, and the ordinal of the pods that hold
    /// the targeted token. A number that is too large wraps around.
    #[serde(default, skip_serializing_if = "is_first")]
    pub(super) place: [usize; 2],
}

fn is_first(place: &[usize; 2]) -> bool {
    *place == [0; 2]
}

impl Schedule {
    pub fn of_seed(seed: u64) -> Self {
        // Scramble the seed to get independent random numbers, because the simulated ring uses the
        // unchanged seed.
        let random = &mut Random::new(seed.rotate_left(17) ^ 0x5eed);
        let shape = Shape::draw(random);
        let searching = shape.with_search().filter(|_| seed.is_multiple_of(3));
        let shape = searching.unwrap_or(shape);
        let mut kinds = KINDS.to_vec();
        kinds.retain(|draw| (0..4).any(|_| draw(random).fits(&shape)));
        random.shuffle(&mut kinds);
        kinds.truncate(random.choose(&[2, 3, 4, 6, KINDS.len()]));
        let (count, heals_every) = (random.between(2, 16), random.choose(&[2, 4, 12]));
        let mut steps = Vec::new();
        for left in (0..count).rev() {
            let fault = random.choose(&kinds)(random);
            let end = if random.one_in(5) {
                Action::Settle
            } else {
                Action::Heal
            };
            let end = (left > 0 && random.one_in(heals_every)).then_some(end);
            for action in [fault].into_iter().chain(end).filter(|it| it.fits(&shape)) {
                let longest = random.choose(&MAX_STEP_DELAYS_MS);
                let datacenter = random.choose(&[0, 0, 1, 2]) % shape.datacenters;
                steps.push(Step {
                    action,
                    pause_ms: random.between(0, longest),
                    place: [datacenter, usize::from(shape.nodes > 1 && random.one_in(3))],
                });
            }
        }
        Self {
            about: String::new(),
            seed,
            shape,
            steps,
            minority: (!random.one_in(5)).then(|| random.choose(&[0, 1, 2, 3, 4])),
        }
    }
}

/// Writes JSON with one line for each step. Parameters of the ring (`shape`) that have their
/// default value are left out.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut shape, plain) = (json!(self.shape), json!(Shape::default()));
        if let Value::Object(fields) = &mut shape {
            fields.retain(|name, value| plain[name] != *value);
        }
        let steps: Vec<_> = self.steps.iter().map(|it| json!(it).to_string()).collect();
        writeln!(f, "{{\n  \"about\": {},", json!(self.about))?;
        writeln!(f, "  \"seed\": {},\n  \"shape\": {shape},", self.seed)?;
        writeln!(f, "  \"steps\": [\n    {}\n  ],", steps.join(",\n    "))?;
        writeln!(f, "  \"minority\": {}\n}}", json!(self.minority))
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let schedule: Self = serde_json::from_str(text).map_err(|it| it.to_string())?;
        let Self { shape, steps, .. } = &schedule;
        let has_size = (1..=3).contains(&shape.datacenters)
            && (1..=5).contains(&shape.racks)
            && (1..=3).contains(&shape.nodes);
        if !has_size || !shape.is_valid() {
            return Err("the generator has no ring of this shape".to_owned());
        }
        match steps.iter().find(|it| !it.action.fits(shape)) {
            Some(step) => Err(format!("{:?} does not fit this shape", step.action)),
            None => Ok(schedule),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_schedule_gives_that_schedule() {
        for schedule in (0..200).map(Schedule::of_seed) {
            assert_eq!(schedule.to_string().parse(), Ok(schedule));
        }
    }

    #[test]
    fn a_schedule_that_cannot_run_is_refused() {
        let refusal = |shape, action| {
            let steps = json!([{"action": action, "pause_ms": 0}]);
            let text = json!({"seed": 1, "shape": shape, "steps": steps}).to_string();
            text.parse::<Schedule>().unwrap_err()
        };
        assert!(refusal(json!({"racks": 6}), "Heal").contains("no ring"));
        assert!(refusal(json!({}), "Switchover").contains("does not fit"));
    }
}
