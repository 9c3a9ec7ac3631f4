//! `cargo xtask book`: builds the manual into a searchable website.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use workshop::prebuilt::{self, MDBOOK};

use crate::stage::{Stage, Stages};
use crate::{process, workspace};

pub(crate) fn run() -> Result<()> {
    let site = Stages::new().run("book", build)?;
    println!("open {}", site.join("index.html").display());
    Ok(())
}

/// Builds the site, and returns its directory.
pub(crate) fn build(stage: &Stage) -> Result<PathBuf> {
    let program = match process::find("mdbook") {
        Some(installed) if !prebuilt::run_here() => installed,
        _ => MDBOOK.fetch(stage)?.join("mdbook"),
    };
    let site = workspace::target().join("book");
    let mut mdbook = Command::new(program);
    mdbook.arg("build").arg(workspace::root().join("docs"));
    process::run(mdbook.arg("--dest-dir").arg(&site), stage)?;
    Ok(site)
}
