//! Contains all tests that need a Kubernetes cluster. They form one test binary, because each
//! binary takes seconds to link.
//!
//! `tests/jobs.txt` groups the tests into jobs. A job's tests run in one process, in alphabetical
//! order, so that they can share a ring. Each job has the cluster to itself.

mod access;
mod api;
mod applications;
mod calm;
mod changes;
mod chaos;
mod clients;
mod datacenters;
mod durability;
mod earlier;
mod faults;
mod kvrocks;
mod many;
mod memcached;
mod metrics;
mod modules;
mod neighbours;
mod operator;
mod order;
mod planned_steps;
mod platforms;
mod plugin;
mod production;
mod quorum;
mod recovery;
mod rescale;
mod restarts;
mod ring;
mod snapshots;
mod startup;
mod successors;
mod trouble;
mod volumes;
