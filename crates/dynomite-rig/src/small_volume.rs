//! Gives a node a small volume with its own file system, so that a test can really fill it.
//! Mounting the volume needs root.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

const FILLER: &str = "filler";

pub struct SmallVolume(PathBuf);

impl SmallVolume {
    /// Mounts a tmpfs at `path`. Skips the test if this process has no permission to mount.
    pub fn mount(path: &Path, mebibytes: u64) -> Option<Self> {
        fs::create_dir_all(path).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "tmpfs"]);
        let is_mounted = mount.arg(path).output().is_ok_and(|it| it.status.success());
        test_tier::or_skip(
            is_mounted.then(|| Self(path.to_owned())),
            "it needs root to mount a volume",
        )
    }

    /// Mounts a file system of the type `kind`, such as ext4, at `path`. It is backed by a sparse
    /// file beside `path`.
    pub fn of_kind(kind: &str, path: &Path, mebibytes: u64) -> Option<Self> {
        let image = path.with_extension("image");
        fs::create_dir_all(path).unwrap();
        File::create(&image)
            .unwrap()
            .set_len(mebibytes << 20)
            .unwrap();
        let succeeds = |it: &mut Command| it.output().is_ok_and(|it| it.status.success());
        let is_mounted = succeeds(Command::new(format!("mkfs.{kind}")).arg(&image))
            && succeeds(
                Command::new("mount")
                    .args(["-o", "loop"])
                    .arg(&image)
                    .arg(path),
            );
        test_tier::or_skip(
            is_mounted.then(|| Self(path.to_owned())),
            &format!("it needs root, a loop device and mkfs.{kind}"),
        )
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn resize(&self, mebibytes: u64) {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,size={mebibytes}m")]);
        assert!(mount.arg(&self.0).status().unwrap().success());
    }

    pub fn free_bytes(&self) -> u64 {
        let facts = rustix::fs::statvfs(&self.0).unwrap();
        facts.f_bavail * facts.f_frsize
    }

    /// Fills the volume until only `left` bytes are free, as another program might. The node may
    /// free some space afterwards.
    pub fn fill(&self, left: u64) {
        let filler = File::options()
            .create(true)
            .append(true)
            .open(self.0.join(FILLER));
        let mut filler = filler.unwrap();
        while let wanted @ 1.. = self.free_bytes().saturating_sub(left).min(1 << 20) {
            match filler.write_all(&vec![0; wanted.try_into().unwrap()]) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return,
                outcome => outcome.unwrap(),
            }
        }
    }

    pub fn free(&self) {
        let _ = fs::remove_file(self.0.join(FILLER));
    }
}

impl Drop for SmallVolume {
    fn drop(&mut self) {
        // Unmount lazily, because killed processes may still have files open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
