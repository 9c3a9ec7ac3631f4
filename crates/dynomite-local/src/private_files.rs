//! Writes files and directories that only their owner may read, because they hold keys and data.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result};

/// Creates a directory and its parents, unless they exist.
pub(crate) fn create_dir(dir: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.with_context(|| cannot_write(dir))
}

/// Replaces the file atomically, so that the sidecar never reads a partial file and a crash never
/// leaves one.
pub(crate) fn replace(file: &Path, text: &str) -> Result<()> {
    let next = file.with_extension(format!("{}.next", std::process::id()));
    let write = || -> io::Result<()> {
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut written = options.open(&next)?;
        written.write_all(text.as_bytes())?;
        written.sync_all()?;
        fs::rename(&next, file)
    };
    write().with_context(|| cannot_write(file))
}

pub(crate) fn cannot_write(path: &Path) -> String {
    let shown = path.display();
    format!("cannot write {shown}: check your permissions and the free space there")
}
