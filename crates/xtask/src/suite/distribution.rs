//! Tests that our crates build in the ways that users get them: from their `cargo package`
//! archives, and with `cargo install --git`.
//!
//! Cargo assumes that such a crate is unchanged as long as its version is. So each build first
//! removes our own crates from cargo's caches, and keeps only the dependencies.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::image::BuildDirectories;
use crate::stage::Stage;
use crate::{filesystem, process, workspace};

pub(super) fn package(stage: &Stage) -> Result<()> {
    // Use a separate target directory, or the verification build would overwrite the programs that
    // other tests run.
    let target = workspace::target().join("packaged");
    clean(&target, "dev")?;
    remove_unpacked_archives()?;
    let mut cargo = process::cargo();
    cargo.args(["package", "--workspace", "--allow-dirty"]);
    // Exclude `dynomite-bench`, because it depends on crates that are never published.
    cargo.args(["--exclude", "dynomite-bench"]);
    cargo.env("CARGO_TARGET_DIR", target);
    // Turn off debug information and incremental compilation. A packaged crate does not inherit the
    // workspace's profiles, and with Cargo's defaults the build would write 13 GiB.
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "false");
    cargo.env("CARGO_INCREMENTAL", "0");
    process::run(&mut cargo, stage).map(drop)
}

/// Installs the programs of the last commit, and returns their directory.
pub(super) fn install_from_git(stage: &Stage) -> Result<PathBuf> {
    let root = workspace::target().join("installed");
    let target = root.join("target");
    clean(&target, "release")?;
    let mut cargo = process::cargo();
    cargo
        .args(["install", "--locked", "--force", "--git"])
        .arg(format!("file://{}", workspace::root().display()))
        .arg("dynomite-programs")
        .arg("--root")
        .arg(&root)
        .env("CARGO_TARGET_DIR", target);
    process::run(&mut cargo, stage)?;
    Ok(root.join("bin"))
}

fn clean(target: &Path, profile: &str) -> Result<()> {
    let mut cargo = process::cargo();
    cargo.args(["clean", "--workspace", "--profile", profile]);
    process::read(cargo.env("CARGO_TARGET_DIR", target)).map(drop)
}

/// Removes the copies of our crates that `cargo package` unpacked into cargo's home in an earlier
/// run. The copies belong to a temporary local registry. That registry has no host name, so its
/// folder name starts with a dash.
fn remove_unpacked_archives() -> Result<()> {
    let home = BuildDirectories::of_checkout().cargo_home;
    let ours = concat!("dynomite-protocol-", env!("CARGO_PKG_VERSION"));
    for registry in filesystem::list(&home.join("registry/src")).unwrap_or_default() {
        let name = registry.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with('-') && registry.join(ours).exists() {
            filesystem::remove_directory(&registry)?;
        }
    }
    Ok(())
}
