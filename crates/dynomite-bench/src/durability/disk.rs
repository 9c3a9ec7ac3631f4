//! Provides the real or simulated disk that the benchmarked servers write to, and counts their
//! fsync calls.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use dynomite_rig::Dir;
use rustix::process::Pid;

const PAGE_BYTES: u64 = 4096;

pub enum Disk {
    /// The disk of the temporary directory, which all servers share.
    Real,
    /// Each server has its own simulated disk, on which an fsync takes 2 ms.
    Imitated(Dir),
}

impl Disk {
    pub fn description(&self) -> &'static str {
        match self {
            Self::Real => "one shared real disk",
            Self::Imitated(_) => "simulated 2 ms fsync",
        }
    }

    /// Returns the path of an executable that runs `program` on this disk. For the simulated disk,
    /// the executable is a wrapper, and `program` takes over its process id.
    pub fn launcher(&self, program: &Path) -> Result<PathBuf> {
        let Self::Imitated(dir) = self else {
            return Ok(program.to_owned());
        };
        let (source, launcher) = (dir.join("disk.c"), dir.join(program.file_name().unwrap()));
        fs::write(&source, include_str!("imitated_disk.c"))?;
        let mut compile = Command::new("cc");
        compile.arg("-std=gnu23");
        compile
            .arg(format!("-DPROGRAM=\"{}\"", program.display()))
            .arg(format!("-DCOUNTS=\"{}\"", dir.display()))
            .arg("-o")
            .args([&launcher, &source]);
        ensure!(
            compile.status()?.success(),
            "cc cannot compile the imitated disk"
        );
        Ok(launcher)
    }

    /// The number of fsyncs that a process has done so far. For the real disk this is an upper
    /// bound, computed from the number of pages that the process has dirtied. Each fsync counts at
    /// least once, because the next write dirties the last page of the log again.
    pub fn syncs(&self, process: Pid) -> u64 {
        let id = process.as_raw_nonzero();
        match self {
            Self::Real => {
                let text = fs::read_to_string(format!("/proc/{id}/io")).unwrap();
                let bytes = text.lines().find_map(|it| it.strip_prefix("write_bytes: "));
                bytes.unwrap().parse::<u64>().unwrap() / PAGE_BYTES
            }
            Self::Imitated(dir) => fs::metadata(dir.join(id.to_string())).unwrap().len(),
        }
    }
}
