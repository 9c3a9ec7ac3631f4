//! Tests of the planner as a whole.

mod causes;
mod change_chains;
mod defaults;
mod durability;
mod every_field;
mod invariants;
mod last_copies;
mod losses;
mod modules;
mod platforms;
mod pod_extension;
