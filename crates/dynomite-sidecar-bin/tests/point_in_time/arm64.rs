//! Tests that an arm64 node and nodes of this machine's CPU architecture can share a ring, its
//! backups and its archive of writes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use dynomite_rig::{Archive, Dir, NodeProcess, Programs, Scratch, SidecarRing, stores};
use jiff::Timestamp;

use super::MILLISECOND;

/// The index of the node that runs on arm64. This node takes the backups while it is a follower.
const ARM: usize = 2;

/// Writes a wrapper script that runs the arm64 binary for one node. The script recognises the node
/// by its working directory, which is named after the node.
fn by_rack(native: &Path, arm64: &Path, dir: &Path) -> std::path::PathBuf {
    let name = native.file_name().unwrap();
    let (script, emulated) = (dir.join(name), arm64.join(name));
    let text = format!(
        "#!/bin/sh\ncase $PWD in */dc1-c-0) exec '{}' \"$@\" ;; esac\nexec '{}' \"$@\"\n",
        emulated.display(),
        native.display()
    );
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o700)).unwrap();
    script
}

#[test]
fn a_ring_and_its_backups_are_shared_with_arm64() {
    let Some(arm64) = test_tier::path_in("DYNOMITE_ARM64") else {
        return;
    };
    let Some(native) = stores::first().and_then(|it| SidecarRing::programs(crate::SIDECAR, it))
    else {
        return;
    };
    let scripts = Dir::fresh();
    let mixed = Programs {
        sidecar: by_rack(&native.sidecar, &arm64, &scripts),
        engine: by_rack(&native.engine, &arm64, &scripts),
        ..native.clone()
    };
    let mut ring = SidecarRing::start(mixed, 1, |it| it.log.yields = it.node.rack == "dc1-c");
    let engine = ring.pid(ARM, NodeProcess::Engine).as_raw_nonzero();
    assert!(
        fs::read_link(format!("/proc/{engine}/exe"))
            .unwrap()
            .ends_with("qemu-aarch64")
    );
    let archive = Archive::start(&mut ring, 1);
    ring.client(ARM)
        .expect("RPUSH list a b; INCRBYFLOAT n 0.5", ":2; \"0.5\"");
    ring.wait_until("arm64 follows", |it| it.leads(0) || it.leads(1));
    let (bases, _) = archive.back_up(&mut ring);

    // Make the arm64 node the leader, so that it uploads the writes to the archive.
    for node in ring.nodes() {
        ring.change(node, |it| it.log.yields = node != ARM);
    }
    ring.wait_until("arm64 leads", |it| it.leads(ARM));
    ring.client(0).expect("RPUSH list c", ":3");
    let time = Timestamp::now();
    ring.wait_until("the clock moves", |_| Timestamp::now() > time + MILLISECOND);
    ring.client(1).expect("DEL list n", ":2");
    Archive::wait_for(&mut ring, Timestamp::now());

    let part = archive.derive(&ring, &Scratch::start(&native), &bases[0], time);
    archive.restore(&mut ring, &[part]);
    for node in ring.nodes() {
        ring.store(node).expect("LLEN list; GET n", ":3; \"0.5\"");
    }
}
