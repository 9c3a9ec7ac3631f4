//! Lays out the volume that the containers of a pod share.

use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;

use crate::site::sockets_dir;

/// Creates the directories that the containers share. Also copies this binary to the volume, so
/// that the other containers can run it as their supervisor process.
pub fn prepare(run_dir: &Path, binary: &Path) -> anyhow::Result<()> {
    for name in ["bin", "conf"] {
        let path = run_dir.join(name);
        fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
    }
    make_private_dir(&run_dir.join("private"))?;
    make_private_dir(&sockets_dir(run_dir))?;
    let target = run_dir.join("bin/dynomite-sidecar");
    // Reuse the existing copy after a container restart, because the volume may not have space for
    // a second copy.
    if are_equal(binary, &target).unwrap_or(false) {
        return Ok(());
    }
    // Rename into place, so that a starting container never finds a partial binary.
    let fresh = run_dir.join("bin/.dynomite-sidecar");
    fs::copy(binary, &fresh).with_context(|| format!("cannot write {}", fresh.display()))?;
    fs::set_permissions(&fresh, fs::Permissions::from_mode(0o755))?;
    fs::rename(&fresh, &target).with_context(|| format!("cannot create {}", target.display()))
}

fn are_equal(one: &Path, other: &Path) -> io::Result<bool> {
    let (mut one, mut other) = (fs::File::open(one)?, fs::File::open(other)?);
    let (mut left, mut right) = ([0; 8192], [0; 8192]);
    loop {
        let count = one.read(&mut left)?;
        if count == 0 {
            return Ok(other.read(&mut right)? == 0);
        }
        other.read_exact(&mut right[..count])?;
        if left[..count] != right[..count] {
            return Ok(false);
        }
    }
}

/// Creates a directory that only this user can access.
pub(super) fn make_private_dir(path: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))
        .with_context(|| format!("cannot restrict the permissions of {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volume_is_laid_out_again_and_again() {
        let volume = tempfile::tempdir().unwrap();
        let source = volume.path().join("source");
        for content in ["one", "two"] {
            fs::write(&source, content).unwrap();
            prepare(volume.path(), &source).unwrap();
            let target = volume.path().join("bin/dynomite-sidecar");
            assert_eq!(fs::read_to_string(&target).unwrap(), content);
            assert_eq!(
                fs::metadata(&target).unwrap().permissions().mode() & 0o777,
                0o755
            );
        }
        // Block the temporary path, so that any attempt to copy the same program again would fail.
        fs::create_dir(volume.path().join("bin/.dynomite-sidecar")).unwrap();
        prepare(volume.path(), &source).unwrap();
        for name in ["private", "launch"] {
            let mode = fs::metadata(volume.path().join(name))
                .unwrap()
                .permissions();
            assert_eq!(mode.mode() & 0o777, 0o700, "{name}");
        }
    }
}
