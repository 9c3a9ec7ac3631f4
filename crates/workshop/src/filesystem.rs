//! Wraps operations on files and directories, so that every error includes the path.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub fn read(file: &Path) -> Result<Vec<u8>> {
    fs::read(file).with_context(|| format!("reading {}", file.display()))
}

pub fn read_text(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))
}

/// Writes a file that everybody may run.
pub fn write_script(file: &Path, text: &str) -> Result<()> {
    fs::write(file, text)
        .and_then(|()| fs::set_permissions(file, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("writing {}", file.display()))
}

/// The entries of a directory, sorted.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut paths: Vec<_> = fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .with_context(|| format!("listing {}", directory.display()))?;
    paths.sort();
    Ok(paths)
}

/// Removes a directory with its content, if it exists.
pub fn remove_directory(directory: &Path) -> Result<()> {
    if !directory.exists() {
        return Ok(());
    }
    fs::remove_dir_all(directory).with_context(|| format!("removing {}", directory.display()))
}

/// Creates a directory, without the files that an earlier run left there.
pub fn empty_directory(directory: &Path) -> Result<()> {
    remove_directory(directory)?;
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_listed_in_order_emptied_and_removed() {
        let directory = std::env::temp_dir().join(format!("workshop-files-{}", std::process::id()));
        empty_directory(&directory).unwrap();
        let scripts = ["a", "b", "c"].map(|name| directory.join(name));
        for script in scripts.iter().rev() {
            write_script(script, "#!/bin/sh\n").unwrap();
        }
        assert_eq!(list(&directory).unwrap(), scripts);
        let mode = fs::metadata(&scripts[0]).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        empty_directory(&directory).unwrap();
        assert!(list(&directory).unwrap().is_empty());
        remove_directory(&directory).unwrap();
        remove_directory(&directory).unwrap();
        let error = list(&directory).unwrap_err().to_string();
        assert!(error.contains("workshop-files-"), "{error}");
    }
}
