//! Builds the kubectl plugin in debug mode, for the demo and the cluster tests.

use std::path::PathBuf;

use anyhow::Result;

use crate::stage::Stages;
use crate::{process, workspace};

pub(crate) fn program() -> PathBuf {
    workspace::target().join("debug/kubectl-dynomite")
}

pub(crate) fn build(stages: &mut Stages) -> Result<PathBuf> {
    stages.run("plugin", |stage| {
        process::run(&mut process::build_programs(&["kubectl-dynomite"]), stage)
    })?;
    Ok(program())
}
