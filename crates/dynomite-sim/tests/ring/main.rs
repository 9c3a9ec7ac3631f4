//! Tests real engines with the sidecars' real state machines, but without Kubernetes and the
//! operator. The tests write the nodes' configurations themselves, so they can build any ring and
//! assert exact values and times.
//!
//! | files | contents |
//! |---|---|
//! | `testbed`, `clients`, `load` | the ring with its documents, and its clients |
//! | `beginning`, `races`, `failures`, `heavy_requests`, `receipts`, `rejections`, `renewal`, `restarts`, `slow_nodes` | scenarios with exact values |
//! | `reported_facts` | what the engines tell sidecars and the operator |
//! | `idle` | the work of an idle ring, and its failures |
//! | `archive` | the timestamped entries in the backlogs |
//! | `chaos`, `audit` | random faults with leaders, and while the mode is switched |
//! | `cut/` | random faults around the cutover of a warm-up in the classical mode |
//! | `rescale/` | faults around the move of a range |

mod archive;
mod audit;
mod beginning;
mod chaos;
mod clients;
mod cut;
mod failures;
mod heavy_requests;
mod idle;
mod load;
mod outages;
mod races;
mod rack_reads;
mod receipts;
mod rejections;
mod renewal;
mod reported_facts;
mod rescale;
mod restarts;
mod slow_nodes;
mod testbed;
