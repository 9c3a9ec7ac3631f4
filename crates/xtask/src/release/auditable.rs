//! Uses cargo-auditable to embed the list of dependencies in each binary, where image scanners find
//! it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::stage::Stage;
use crate::{image, process, workspace};

const PROGRAM: &str = "cargo-auditable";
/// The version is pinned, because [`wrap`] imitates how this version invokes itself.
const VERSION: &str = "0.7.7";

#[derive(Deserialize)]
pub(super) struct ListedCrate {
    pub(super) name: String,
    pub(super) version: String,
    /// Where the crate comes from: `crates.io`, or `local` for a crate of this workspace.
    pub(super) source: String,
    /// `build` for a crate that only runs while compiling.
    pub(super) kind: Option<String>,
    /// The crate's dependencies, as indexes into the same list.
    #[serde(default)]
    pub(super) dependencies: Vec<usize>,
    /// Whether this is the binary's own package.
    #[serde(default)]
    pub(super) root: bool,
}

/// Returns the path of cargo-auditable, which is compiled into the cache on first use.
pub(super) fn install(stage: &Stage) -> Result<PathBuf> {
    let root = workspace::cache().join(format!("tools/{PROGRAM}-{VERSION}"));
    let program = root.join("bin").join(PROGRAM);
    if !program.is_file() {
        let mut cargo = process::cargo();
        // Build in debug mode: the program runs only once for each binary, so optimising it is not
        // worth the time.
        cargo
            .args(["install", "--locked", "--debug", "--root"])
            .arg(&root);
        process::run(cargo.arg(format!("{PROGRAM}@{VERSION}")), stage)?;
    }
    Ok(program)
}

/// Makes `cargo` do what `cargo auditable` does, with a copy of `program` below `place`.
///
/// `cargo auditable` registers itself as the compiler wrapper by its full path, and cargo hashes
/// that path into every symbol. So two users would get different binaries. This function instead
/// registers only the program's name, which is the same for every user, and adds its directory to
/// `PATH`.
pub(super) fn wrap(cargo: &mut Command, program: &Path, place: &Path) -> Result<()> {
    let directory = place.join("bin");
    fs::create_dir_all(&directory)?;
    fs::copy(program, directory.join(PROGRAM))?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(directory).chain(std::env::split_paths(&path));
    cargo
        .env("PATH", std::env::join_paths(path)?)
        .env("RUSTC_WORKSPACE_WRAPPER", PROGRAM)
        .env(
            "CARGO_AUDITABLE_ORIG_ARGS",
            r#"{"offline":false,"locked":true,"frozen":false,"config":[]}"#,
        );
    Ok(())
}

/// Reads the list of crates that is embedded in a binary.
pub(super) fn read(binary: &[u8]) -> Result<Vec<ListedCrate>> {
    #[derive(Deserialize)]
    struct List {
        packages: Vec<ListedCrate>,
    }
    let text = image::dependency_list(binary)?.context("the binary has no list of crates")?;
    Ok(serde_json::from_str::<List>(&text)?.packages)
}
