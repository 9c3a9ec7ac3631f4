//! A simulated disk for a node. It fails on demand, and loses unsynced data in a power cut. It
//! needs no root.
//!
//! The store and the engine preload `disk.c`, which records the synced length of each file.
//! Directory entries, bytes that are overwritten in place, and the sidecar's own files always
//! survive a power cut.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use dynomite_local::{NodeDir, NodeProcess, Programs};
use dynomite_protocol::order::LOG_FOLDER;

use crate::eventually;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// No file can grow by another block, although the volume reports free space.
    Full,
    /// No write, sync or removal succeeds.
    Broken,
    FailedSync,
    /// Every sync hangs.
    Stall,
}

/// What a power cut leaves of the bytes that were not synced.
#[derive(Clone, Copy, Debug)]
pub enum Tail {
    Nothing,
    /// All but the last few bytes.
    Torn,
    /// The first half, and zeros for the rest.
    Zeros,
}

pub struct Disk {
    data: PathBuf,
    notes: PathBuf,
}

impl Disk {
    pub fn of(node: &NodeDir) -> Self {
        Self {
            data: node.path().join("data"),
            notes: node.path().join("disk"),
        }
    }

    /// Wraps the engine and the store in scripts, kept in `dir`, that run them on simulated disks.
    pub fn under(programs: Programs, dir: &Path) -> Programs {
        let (source, library) = (dir.join("disk.c"), dir.join("disk.so"));
        let wrap = |program: &Path, process: NodeProcess| {
            // Use paths relative to the working directory, because a node's processes start in the
            // node's directory.
            let text = format!(
                "#!/bin/sh\nmkdir -p disk\nexport DISK_DATA=\"$(pwd -P)/data\" DISK_NOTES=\"$PWD/disk\" \
                 DISK_PROGRAM={} LD_PRELOAD='{}'\nexec '{}' \"$@\"\n",
                process.name(),
                library.display(),
                program.display()
            );
            let script = dir.join(program.file_name().unwrap());
            fs::write(&script, text).unwrap();
            fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
            script
        };
        let programs = Programs {
            engine: wrap(&programs.engine, NodeProcess::Engine),
            store: wrap(&programs.store, NodeProcess::Store),
            ..programs
        };
        fs::write(&source, include_str!("disk.c")).unwrap();
        let mut compile = Command::new("cc");
        compile.arg("-std=gnu23");
        compile.args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-o"]);
        assert!(compile.arg(library).arg(source).status().unwrap().success());
        programs
    }

    pub fn fail(&self, process: NodeProcess, fault: DiskFault) {
        let faults = self.notes.join("faults");
        if fs::create_dir(&faults).is_ok() {
            let _ = fs::remove_file(self.notes.join("hit"));
        }
        File::create(faults.join(format!("{}-{fault:?}", process.name()))).unwrap();
    }

    /// Whether the store has run into the injected disk fault.
    pub fn is_hit(&self) -> bool {
        self.notes.join("hit").exists()
    }

    /// Whether the store's directory was synced after the last change of its entries.
    pub fn has_synced_store_folder(&self) -> bool {
        let changed = |path: PathBuf| fs::metadata(path).and_then(|it| it.modified()).ok();
        changed(self.notes.join("store-folder")) >= changed(self.data.join("store"))
    }

    pub fn mend(&self) {
        let _ = fs::remove_dir_all(self.notes.join("faults"));
    }

    /// Waits until the store and the engine of a node that was switched off have exited.
    pub fn wait_until_unused(&self) {
        let lock = File::open(&self.notes).unwrap();
        eventually("store and engine have ended", || lock.try_lock().is_ok());
    }

    /// Discards the unsynced data of a node that is switched off, and clears all injected faults.
    pub fn lose_power(&self, tail: Tail) {
        self.wait_until_unused();
        for folder in ["store", LOG_FOLDER] {
            self.discard(&self.data.join(folder), tail);
        }
        self.mend();
    }

    /// Gives a node that has lost its power an empty disk.
    pub fn replace(&self) {
        for entry in fs::read_dir(&self.data).unwrap() {
            let path = entry.unwrap().path();
            fs::remove_dir_all(&path)
                .or_else(|_| fs::remove_file(&path))
                .unwrap();
        }
    }

    fn discard(&self, folder: &Path, tail: Tail) {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let facts = entry.metadata().unwrap();
            let note = fs::metadata(self.notes.join(facts.ino().to_string()));
            let (synced, length) = (note.map_or(0, |it| it.len()), facts.len());
            if facts.is_dir() {
                self.discard(&entry.path(), tail);
            } else if synced < length {
                let file = File::options().write(true).open(entry.path()).unwrap();
                let cut = match tail {
                    Tail::Nothing => file.set_len(synced),
                    Tail::Torn => file.set_len(length.saturating_sub(5).max(synced)),
                    Tail::Zeros => file
                        .set_len(synced.midpoint(length))
                        .and(file.set_len(length)),
                };
                cut.unwrap();
            }
        }
    }
}
