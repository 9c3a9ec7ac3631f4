//! Tests of the planner as a whole.

mod causes;
mod change_chains;
mod every_field;
mod invariants;
mod platforms;
