//! Finds the repository, its build output and the download cache, regardless of the working
//! directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::stage::Stage;

/// The environment variable that overrides the cache directory.
pub const CACHE_VARIABLE: &str = "DYNOMITE_CACHE";

/// The root of the checkout that this program was built from.
pub fn root() -> PathBuf {
    // `cargo run` sets the variable to the current checkout. The compile-time value is the fallback
    // for a binary that was started directly.
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    manifest
        .ancestors()
        .find(|directory| directory.join("Cargo.lock").is_file())
        .map_or(manifest.clone(), Path::to_path_buf)
}

/// Cargo's output directory: `CARGO_TARGET_DIR` when set, else `target` in the checkout.
pub fn target() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(directory) => root().join(directory),
        None => root().join("target"),
    }
}

/// The path of this program, for starting it again.
pub fn this_program() -> Result<PathBuf> {
    let path = std::env::current_exe()?;
    // Remove the suffix " (deleted)", which Linux appends if a build has replaced the executable
    // since it started. The new executable works just as well.
    let name = path.to_string_lossy();
    Ok(PathBuf::from(name.trim_end_matches(" (deleted)")))
}

/// The directory for downloads and builds that all checkouts of this user share.
pub fn cache() -> PathBuf {
    if let Some(directory) = std::env::var_os(CACHE_VARIABLE) {
        return PathBuf::from(directory);
    }
    let base = std::env::var_os("XDG_CACHE_HOME").map_or_else(
        || PathBuf::from(std::env::var_os("HOME").unwrap_or_else(|| "/root".into())).join(".cache"),
        PathBuf::from,
    );
    base.join("dynomite-operator")
}

/// Locks a part of the cache against other processes, until the file is dropped.
pub fn lock(name: &str, stage: &Stage) -> Result<File> {
    let cache = cache();
    fs::create_dir_all(&cache).with_context(|| format!("creating {}", cache.display()))?;
    let lock = File::create(cache.join(name))?;
    if lock.try_lock().is_err() {
        stage.note("waiting for another process that fills the cache");
        lock.lock()?;
    }
    Ok(lock)
}
