//! Writes and verifies the checksums of a release's files, in the format of `sha256sum`. A
//! signature on the checksum file therefore covers all files.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::filesystem;
use crate::image::sha256_digits;

pub(super) const FILE: &str = "SHA256SUMS";

/// Writes the checksum file for `files`, which are in `directory`.
pub(super) fn write(directory: &Path, files: &[String]) -> Result<()> {
    let mut lines = Vec::new();
    for name in files {
        lines.push(format!("{}  {name}\n", digest(directory, name)?));
    }
    Ok(fs::write(directory.join(FILE), lines.concat())?)
}

/// Fails unless every listed file is there and unchanged.
pub(super) fn verify(directory: &Path) -> Result<()> {
    for line in fs::read_to_string(directory.join(FILE))?.lines() {
        let (listed, name) = line
            .split_once("  ")
            .with_context(|| format!("{FILE} is damaged"))?;
        ensure!(
            digest(directory, name)? == listed,
            "{name} is not the file that was signed: do not use it"
        );
    }
    Ok(())
}

fn digest(directory: &Path, name: &str) -> Result<String> {
    Ok(sha256_digits(&filesystem::read(&directory.join(name))?))
}
