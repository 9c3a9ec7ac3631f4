//! Unpacks the stores from their images to run on this machine, for tests that need no cluster.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use flate2::read::GzDecoder;
use serde_json::Value;

use super::elf;
use crate::filesystem;

/// The file name of the Redis client, which is unpacked next to each store's server.
pub(crate) const CLIENT: &str = "redis-cli";

/// Unpacks an image's layer into `directory`. Returns a script that runs `server` with
/// the image's libraries, because the machine's libraries may differ or be missing.
/// The image's other programs get such scripts beside it.
pub(super) fn program(archive: &Path, server: &str, directory: &Path) -> Result<PathBuf> {
    let program = directory.join(server);
    if program.is_file() {
        return Ok(program);
    }
    filesystem::remove_directory(directory)?;
    tar::Archive::new(GzDecoder::new(&*layer(archive)?)).unpack(directory)?;
    let binaries = directory.join("usr/local/bin");
    for tool in filesystem::list(&binaries)? {
        if let Some(name) = tool.file_name().filter(|name| *name != server) {
            wrap(&tool, directory, &directory.join(name))?;
        }
    }
    // Write the server's script last, because its presence marks the directory as complete.
    wrap(&binaries.join(server), directory, &program)?;
    Ok(program)
}

/// Writes a script that runs `binary` with the libraries of the image in `directory`.
pub(crate) fn wrap(binary: &Path, directory: &Path, script: &Path) -> Result<()> {
    let loader = elf::interpreter(&fs::read(binary)?)?;
    let loader = loader.with_context(|| format!("{} names no loader", binary.display()))?;
    let libraries = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
    let text = format!(
        "#!/bin/sh\nexec '{}' --library-path '{}' '{}' \"$@\"\n",
        directory.join(loader.trim_start_matches('/')).display(),
        directory.join(libraries).display(),
        binary.display()
    );
    let partial = directory.join("partial");
    filesystem::write_script(&partial, &text)?;
    fs::rename(&partial, script)?;
    Ok(())
}

fn layer(archive: &Path) -> Result<Vec<u8>> {
    let index: Value = serde_json::from_slice(&member(archive, "manifest.json")?)?;
    let layer = index[0]["Layers"][0].as_str();
    member(archive, layer.context("the image has no layer")?)
}

fn member(archive: &Path, name: &str) -> Result<Vec<u8>> {
    let mut found = tar::Archive::new(fs::File::open(archive)?);
    for entry in found.entries()? {
        let mut entry = entry?;
        if entry.path()?.to_str() == Some(name) {
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            return Ok(content);
        }
    }
    anyhow::bail!("{} has no {name}", archive.display())
}
