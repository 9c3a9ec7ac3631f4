//! Cross-compiles the programs for arm64 as the `Dockerfile` does, and runs them under `qemu-user`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};
use workshop::tools::{self, need};

use crate::stage::Stage;
use crate::{filesystem, process, workspace};

/// The environment variable that gives the tests the directory of the arm64 programs.
pub(super) const VARIABLE: &str = "DYNOMITE_ARM64";

const TARGET: &str = "aarch64-unknown-linux-gnu";
const PROGRAMS: [(&str, &str); 4] = [
    ("dynomite-operator", "dynomite-operator"),
    ("dynomite-sidecar-bin", "dynomite-sidecar"),
    ("dynomite-server", "dynomite"),
    ("dynomite-local", "dynomite-local"),
];

/// A wrapper script that runs an arm64 program under emulation. Our programs start each other, so
/// the emulator must be registered with the kernel (`binfmt_misc`). The script registers it in a
/// new user namespace, so that the rest of the machine is unaffected. This needs Linux 6.7 or
/// later.
const SCRIPT: &str = r#"#!/bin/sh
exec unshare --user --map-root-user --mount sh -ec '
cd /proc/sys/fs
mount -t binfmt_misc none binfmt_misc
printf %s ":arm64:M:18:\xb7\x00::EMULATOR:" > binfmt_misc/register
cd "$OLDPWD"
exec "$0" "$@"' 'PROGRAM' "$@"
"#;

/// Cross-compiles the programs for arm64. Returns a directory with a wrapper script for each
/// program, which runs the program under emulation.
pub(super) fn build(stage: &Stage) -> Result<PathBuf> {
    let needs = [
        need(
            "aarch64-linux-gnu-g++",
            "crossbuild-essential-arm64",
            "links for arm64",
        ),
        need("qemu-aarch64", "qemu-user", "emulates arm64"),
    ];
    tools::ensure(&needs, stage)?;
    process::run(
        Command::new("rustup").args(["target", "add", TARGET]),
        stage,
    )?;
    let root = workspace::target().join("arm64");
    let dockerfile = filesystem::read_text(&workspace::root().join("Dockerfile"))?;
    let variables = dockerfile.lines().filter_map(|line| {
        line.strip_prefix("ENV ")?
            .strip_suffix('"')?
            .split_once("=\"")
    });
    let mut cargo = process::cargo();
    cargo
        .args(["build", "--release", "--locked", "--target", TARGET])
        .args(PROGRAMS.map(|(package, _)| format!("--package={package}")))
        .envs(variables)
        .env("CARGO_TARGET_DIR", &root);
    process::run(&mut cargo, stage)?;

    let emulator = process::find("qemu-aarch64").context("qemu-user is missing")?;
    let scripts = root.join("emulated");
    filesystem::empty_directory(&scripts)?;
    for (_, name) in PROGRAMS {
        let (script, program) = (
            scripts.join(name),
            root.join(TARGET).join("release").join(name),
        );
        let text = SCRIPT
            .replace("EMULATOR", &emulator.to_string_lossy())
            .replace("PROGRAM", &program.to_string_lossy());
        fs::write(&script, text)?;
        fs::set_permissions(&script, Permissions::from_mode(0o755))?;
        process::read(Command::new(script).arg("--help"))
            .context("the emulation needs Linux 6.7 or later, and user namespaces")?;
    }
    Ok(scripts)
}
