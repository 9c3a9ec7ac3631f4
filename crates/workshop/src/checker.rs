//! Builds the linearizability checker in `tests/checker`, and caches one build for each version of
//! its sources.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::image::sha256_digits;
use crate::stage::{Stage, Stages};
use crate::{filesystem, prebuilt, process, workspace};

/// The environment variable that gives tests the path of the checker.
pub const CHECKER_VARIABLE: &str = "DYNOMITE_CHECKER";

/// Tests and builds the checker unless the cache has it, and returns its path.
pub fn ensure(stages: &mut Stages) -> Result<PathBuf> {
    let sources = workspace::root().join("tests/checker");
    let program = workspace::cache().join(format!("checker-{}", &digest(&sources)?[..8]));
    if !program.is_file() {
        stages.run("build the checker", |stage| {
            let _lock = workspace::lock("checker.lock", stage)?;
            // Check again, because another process may have built the program while we waited for
            // the lock.
            if program.is_file() {
                return Ok(());
            }
            build(&sources, &program, stage)
        })?;
    }
    Ok(program)
}

fn digest(sources: &Path) -> Result<String> {
    let mut content = Vec::new();
    for file in filesystem::list(sources)?
        .iter()
        .filter(|file| file.is_file())
    {
        content.extend(fs::read(file)?);
    }
    Ok(sha256_digits(&content))
}

fn build(sources: &Path, program: &Path, stage: &Stage) -> Result<()> {
    let compiler = prebuilt::go_compiler(sources, stage)?;
    let go = || process::go(&compiler, sources);
    process::run(go().args(["test", "-vet=off", "."]), stage)?;
    // Build under a temporary name, so that an interrupted build is not mistaken for a complete
    // one.
    let partial = program.with_extension("partial");
    process::run(go().args(["build", "-o"]).arg(&partial), stage)?;
    fs::rename(&partial, program).with_context(|| format!("naming {}", program.display()))
}
