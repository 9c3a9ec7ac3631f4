//! One order for the writes of a token, in a seeded world of real engines and model stores.
//!
//! | files | contents |
//! |---|---|
//! | `keyspace`, `store` | the model store: its commands, and its replication |
//! | `world`, `network` | nodes with their own clocks, and the connections between them |
//! | `faults`, `sidecar`, `clients` | what acts on the world |
//! | `calm`, `failures`, `heavy`, `renewal` | scenarios with exact values |
//! | `reported_facts` | what the engines tell sidecars and the operator |
//! | `chaos`, `load`, `checker` | random faults, and the judges of their results |

mod calm;
mod chaos;
mod checker;
mod clients;
mod failures;
mod faults;
mod heavy;
mod keyspace;
mod load;
mod network;
mod renewal;
mod reported_facts;
mod sidecar;
mod store;
mod world;

use std::time::Duration;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
