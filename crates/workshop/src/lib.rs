//! Runs a real Kubernetes cluster and builds container images on one Linux machine, without Docker.
//! Tests and the demo use both.
//!
//! In reading order:
//!
//! | module | what |
//! |---|---|
//! | [`stage`] | progress of long work, on terminals and in logs |
//! | [`process`] | runs other programs and keeps their output |
//! | [`processor_time`] | the CPU time that a program or the whole machine has used |
//! | [`filesystem`] | file and directory operations, with the path in every error |
//! | [`ports`] | free ports for programs that bind them later |
//! | [`tools`] | the distribution's programs, installed where they are missing |
//! | [`prebuilt`] | prebuilt programs from conda-forge, pinned by digest |
//! | [`image`] | container images as archives |
//! | [`stores`] | releases of the stores for tests |
//! | [`checker`] | the linearizability checker, for tests |
//! | [`cluster`] | clusters: an existing one, kind, or the embedded one |
//! | [`workspace`] | where checkout, build output and cache are |
//!
//! `tests/cluster/README.md` explains how the *embedded* cluster works, which runs in Linux
//! namespaces.

pub mod checker;
pub mod cluster;
pub mod filesystem;
pub mod image;
pub mod ports;
pub mod prebuilt;
pub mod process;
pub mod processor_time;
pub mod stage;
pub mod stores;
pub mod tools;
pub mod workspace;
