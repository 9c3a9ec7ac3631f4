//! Makes a node's engine, store, disk or network twenty times slower. It needs no root privileges.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_rig::{Engine, Ring, Shape};
use rustix::process::{Pid, Signal, kill_process};

use crate::candidate::RACK_LATENCY;

/// The C source of a preloaded library that simulates a disk. Its `fdatasync` takes 2 ms, or 40 ms
/// once the store's directory has a file called `slow`.
const DISK: &str = r#"
#include <unistd.h>

int fdatasync(int file) {
    usleep(access("slow", F_OK) == 0 ? 40000 : 2000);
    return 0;
}
"#;

#[derive(Clone, Copy)]
pub enum Slowdown {
    Engine,
    Store,
    Disk,
    Network,
}

impl Slowdown {
    pub const ALL: [Self; 4] = [Self::Engine, Self::Store, Self::Disk, Self::Network];

    pub fn description(self) -> &'static str {
        match self {
            Self::Engine => "engine runs for 10 of every 200 ms",
            Self::Store => "store runs for 10 of every 200 ms",
            Self::Disk => "disk syncs each write in 40 ms, not 2 ms",
            Self::Network => "network takes 20 ms each way, not 1 ms",
        }
    }

    /// Starts a ring that can be slowed in this way. `dir` must outlive the ring.
    pub fn ring(self, engine: &Engine, store: &Path, dir: &Path) -> Result<Ring> {
        let shape = Shape::THREE_AT_QUORUM.on_volumes();
        Ok(match self {
            Self::Engine | Self::Store => Ring::start(engine, store, shape),
            Self::Network => Ring::start(engine, store, shape.delayed(RACK_LATENCY)),
            Self::Disk => {
                let ring = Ring::start(engine, &on_imitated_disk(store, dir)?, shape);
                // Sync every write, because otherwise no write would wait for the slow disk.
                ring.configure_stores("appendfsync", "always");
                ring
            }
        })
    }

    /// Slows down the node of this rack, at least until `stop` is set.
    pub fn apply(self, ring: &Ring, rack: usize, stop: &AtomicBool) {
        match self {
            Self::Engine => throttle(ring.node(rack).pid(), stop),
            Self::Store => throttle(ring.store_pid(rack), stop),
            Self::Disk => fs::write(ring.volume(rack).join("slow"), "").unwrap(),
            Self::Network => ring.delay(rack, 19 * RACK_LATENCY),
        }
    }
}

fn throttle(process: Pid, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        for (signal, millis) in [(Signal::STOP, 190), (Signal::CONT, 10)] {
            kill_process(process, signal).unwrap();
            sleep(Duration::from_millis(millis));
        }
    }
}

/// Writes a script that starts the store with the simulated disk of [`DISK`].
fn on_imitated_disk(store: &Path, dir: &Path) -> Result<PathBuf> {
    let [source, library, script] = ["disk.c", "disk.so", "store"].map(|it| dir.join(it));
    fs::write(&source, DISK)?;
    let mut compile = Command::new("cc");
    compile.arg("-std=gnu23");
    compile
        .args(["-shared", "-fPIC", "-o"])
        .args([&library, &source]);
    ensure!(
        compile.status()?.success(),
        "cc cannot compile the imitated disk"
    );
    let (library, store) = (library.display(), store.display());
    fs::write(
        &script,
        format!("#!/bin/sh\nLD_PRELOAD='{library}' exec '{store}' \"$@\"\n"),
    )?;
    fs::set_permissions(&script, Permissions::from_mode(0o755))?;
    Ok(script)
}
