//! Downloads third-party packages once, and keeps them in the cache directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::stage::Stage;
use crate::{filesystem, image, process, workspace};

/// Installs the Python packages that `pinned` lists, one on each line, and returns their directory
/// for use in `PYTHONPATH`.
pub(crate) fn python_packages(name: &str, pinned: &str, stage: &Stage) -> Result<PathBuf> {
    // Include Python's version in the cache key, because some of the packages are compiled for one
    // version.
    let python = process::read(Command::new("python3").arg("--version"))?;
    let digest = image::sha256_digits(format!("{pinned}{python}").as_bytes());
    let packages = workspace::cache().join(format!("tools/{name}-{}", &digest[..16]));
    if !packages.is_dir() {
        fetch(
            &packages,
            "the Python package index",
            Command::new("python3")
                .args([
                    "-m",
                    "pip",
                    "install",
                    "--quiet",
                    "--no-deps",
                    "--no-compile",
                ])
                .args(["--only-binary", ":all:", "--disable-pip-version-check"])
                .args(["--root-user-action", "ignore", "--target"])
                .arg(partial(&packages))
                .args(pinned.lines().filter(|line| !line.starts_with('#'))),
            stage,
        )?;
    }
    Ok(packages)
}

/// Runs a download `command` that fills the directory `partial(to)`, and then renames that
/// directory to `to`. So an interrupted download leaves nothing at `to`.
pub(crate) fn fetch(to: &Path, from: &str, command: &mut Command, stage: &Stage) -> Result<()> {
    let partial = partial(to);
    filesystem::empty_directory(&partial)?;
    stage.note(&format!("fetching into {}", to.display()));
    let fetched = process::run(command, stage);
    fetched.with_context(|| {
        format!("the download from {from} failed; check the connection and try again")
    })?;
    fs::rename(&partial, to).with_context(|| format!("naming {}", to.display()))
}

pub(crate) fn partial(to: &Path) -> PathBuf {
    let mut name = to.file_name().unwrap_or_default().to_owned();
    name.push(".partial");
    to.with_file_name(name)
}
