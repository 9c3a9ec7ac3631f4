//! Our image: the three static binaries, built so that neither checkout nor machine shows in them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::oci::{ImageSpec, sha256};
use super::tree::{LayerEntry, Tree};
use super::{EARLIER, ImageRecord, OTHER_ENGINE, OURS, elf, store, unchanged};
use crate::stage::Stage;
use crate::{process, workspace};

/// Package and binary of each program in the image.
const BINARIES: [(&str, &str); 3] = [
    ("dynomite-operator", "dynomite-operator"),
    ("dynomite-sidecar", "dynomite-sidecar"),
    ("dynomite-server", "dynomite"),
];

/// The user of all our processes; no name service knows it, which restricted pods need.
const USER: u32 = 65_532;

/// Where Debian and Ubuntu keep the roots that object stores are checked against.
const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Builds the binaries and packs them, if they changed.
pub fn build(stage: &Stage) -> Result<ImageRecord> {
    let mut tree = base();
    for (name, path) in binaries(stage)? {
        elf::ensure_static(&path)?;
        tree.add_copy(&format!("usr/local/bin/{name}"), &path)?;
    }
    add_certificates(&mut tree)?;
    pack("dynomite-operator", OURS, tree, stage)
}

fn add_certificates(tree: &mut Tree) -> Result<()> {
    let certificates = Path::new(CERTIFICATES);
    if certificates.is_file() {
        tree.add_copy(CERTIFICATES, certificates)?;
    }
    Ok(())
}

/// Builds the binaries without optimisation, from the dependencies that tests compile as well.
pub fn build_quick(stage: &Stage) -> Result<()> {
    let tree = quick(&workspace::root(), "quick", stage)?;
    pack("dynomite-operator", OURS, tree, stage).map(drop)
}

/// Where an earlier commit is checked out.
pub fn earlier_checkout(commit: &str) -> PathBuf {
    workspace::target().join("earlier").join(commit)
}

/// Builds the image of an earlier commit in the same way.
pub fn build_earlier(commit: &str, stage: &Stage) -> Result<()> {
    let tree = quick(&check_out(commit, stage)?, "earlier", stage)?;
    pack("dynomite-earlier", EARLIER, tree, stage).map(drop)
}

/// Unpacks an earlier commit, and returns its folder.
pub fn check_out(commit: &str, stage: &Stage) -> Result<PathBuf> {
    let checkout = earlier_checkout(commit);
    if !checkout.is_dir() {
        let archive = checkout.with_extension("tar");
        fs::create_dir_all(&checkout)?;
        let mut pack = Command::new("git");
        pack.current_dir(workspace::root())
            .args(["archive", commit, "--output"])
            .arg(&archive);
        let mut unpack = Command::new("tar");
        unpack
            .arg("--extract")
            .arg("--file")
            .arg(&archive)
            .arg("--directory")
            .arg(&checkout);
        let unpacked =
            process::run(&mut pack, stage).and_then(|_| process::run(&mut unpack, stage));
        if unpacked.is_err() {
            fs::remove_dir_all(&checkout)?;
        }
        unpacked.with_context(|| format!("reading {commit}, which a shallow clone lacks"))?;
        fs::remove_file(&archive)?;
    }
    Ok(checkout)
}

/// The image's files, built from a checkout without optimisation.
fn quick(source: &Path, name: &str, stage: &Stage) -> Result<Tree> {
    let scratch = workspace::target().join("images").join(name);
    fs::create_dir_all(&scratch)?;
    let linker = scratch.join("rustc-static");
    fs::write(&linker, STATIC_PROGRAMS)?;
    fs::set_permissions(&linker, fs::Permissions::from_mode(0o755))?;
    let mut command = process::cargo();
    command
        .current_dir(source)
        .args(["build", "--workspace"])
        .args(workspace::FEATURES)
        .env("CARGO_TARGET_DIR", workspace::target())
        .env("RUSTC_WORKSPACE_WRAPPER", linker);
    for (_, name) in BINARIES {
        command.args(["--bin", name]);
    }
    process::run(&mut command, stage)?;
    let mut tree = base();
    for (_, name) in BINARIES {
        let built = workspace::target().join("debug").join(name);
        let stripped = scratch.join(name);
        process::run(
            // More than half of a binary is for debuggers.
            Command::new("strip").arg("-o").arg(&stripped).arg(&built),
            stage,
        )?;
        elf::ensure_static(&stripped)?;
        tree.add_copy(&format!("usr/local/bin/{name}"), &stripped)?;
    }
    add_certificates(&mut tree)?;
    Ok(tree)
}

/// Cargo calls this for the crates of the workspace. Only programs are linked statically, because
/// pods run the sidecar's in images of others; a flag for all crates would compile every
/// dependency again.
const STATIC_PROGRAMS: &str = r#"#!/bin/sh
case " $* " in
  *" --crate-name dynomite"*" --crate-type bin "*) exec "$@" -C target-feature=+crt-static ;;
  *) exec "$@" ;;
esac
"#;

/// Packs another build of the engine, with the libraries it was linked to on this machine.
pub fn build_engine(engine: &Path, stage: &Stage) -> Result<()> {
    let engine = engine
        .canonicalize()
        .with_context(|| format!("looking for the engine {}", engine.display()))?;
    let mut tree = base();
    tree.add_copy("usr/local/bin/dynomite", &engine)?;
    elf::add_libraries(&mut tree, &engine)?;
    pack("dynomite-other", OTHER_ENGINE, tree, stage).map(drop)
}

fn pack(name: &str, reference: &str, tree: Tree, stage: &Stage) -> Result<ImageRecord> {
    let inputs = sha256(format!("{reference}\n{}", sha256(&tree.to_tar()?)).as_bytes());
    if let Some(record) = unchanged(name, &inputs) {
        return Ok(record);
    }
    store(name, &spec(name, reference, tree), inputs, stage)
}

fn spec(name: &str, reference: &str, tree: Tree) -> ImageSpec {
    let labels = [
        ("title", name),
        ("description", "Dynomite on Kubernetes"),
        ("licenses", "Apache-2.0"),
        ("version", env!("CARGO_PKG_VERSION")),
    ];
    ImageSpec {
        references: vec![reference.to_owned()],
        tree,
        user: format!("{USER}:{USER}"),
        environment: vec!["PATH=/usr/local/bin:/usr/bin:/bin".to_owned()],
        command: Vec::new(),
        labels: labels
            .into_iter()
            .map(|(key, value)| (format!("org.opencontainers.image.{key}"), value.to_owned()))
            .collect::<BTreeMap<_, _>>(),
    }
}

/// The files that all our images have besides programs.
fn base() -> Tree {
    let mut tree = Tree::new();
    tree.add_text(
        "etc/passwd",
        &format!(
            "root:x:0:0:root:/root:/sbin/nologin\nnonroot:x:{USER}:{USER}:nonroot:/:/sbin/nologin\n"
        ),
    );
    tree.add_text("etc/group", &format!("root:x:0:\nnonroot:x:{USER}:\n"));
    tree.add_text("etc/nsswitch.conf", "hosts: files dns\n");
    tree.add("tmp", LayerEntry::Directory { mode: 0o1777 });
    tree
}

/// Builds the three programs and gives name and path of each.
fn binaries(stage: &Stage) -> Result<Vec<(&'static str, PathBuf)>> {
    let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let mut command = process::cargo();
    command
        .args(["build", "--release", "--locked", "--target", &triple])
        .env("CARGO_ENCODED_RUSTFLAGS", rust_flags()?)
        .env("CFLAGS", c_flags()?);
    for (package, _) in BINARIES {
        command.args(["--package", package]);
    }
    process::run(&mut command, stage)?;
    let directory = workspace::target().join(&triple).join("release");
    Ok(BINARIES
        .map(|(_, name)| (name, directory.join(name)))
        .to_vec())
}

/// Static linking, little to load, and every directory of this machine renamed in panics and debug data.
fn rust_flags() -> Result<OsString> {
    let mut flags: Vec<OsString> = [
        "-Ctarget-feature=+crt-static",
        // The profile's own `strip` is lost for packages with settings of their own.
        "-Cstrip=symbols",
        // A position-independent program reads its relocations at start and keeps them
        // in memory. Packed, they are 40 times smaller.
        "-Clink-arg=-Wl,-z,pack-relative-relocs",
    ]
    .map(OsString::from)
    .into();
    for (from, to) in directories()? {
        let mut flag = OsString::from("--remap-path-prefix=");
        flag.push(from);
        flag.push(format!("={to}"));
        flags.push(flag);
    }
    // Cargo separates encoded flags by this character, so that paths may hold spaces.
    Ok(flags.join(&OsString::from("\u{1f}")))
}

/// The same for the C code that some dependencies bring.
fn c_flags() -> Result<OsString> {
    let flags = directories()?.into_iter().map(|(from, to)| {
        let mut flag = OsString::from("-ffile-prefix-map=");
        flag.push(from);
        flag.push(format!("={to}"));
        flag
    });
    Ok(flags.collect::<Vec<_>>().join(&OsString::from(" ")))
}

/// Directories that differ between machines, with their replacements; the last match
/// counts.
fn directories() -> Result<Vec<(PathBuf, &'static str)>> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let sysroot = process::read(Command::new(compiler).args(["--print", "sysroot"]))?;
    let cargo_home = std::env::var_os("CARGO_HOME").map_or_else(
        || {
            let home = std::env::var_os("HOME").unwrap_or_default();
            PathBuf::from(home).join(".cargo")
        },
        PathBuf::from,
    );
    Ok(vec![
        (PathBuf::from(sysroot.trim()), "/rust"),
        (cargo_home, "/cargo"),
        (workspace::root(), "/source"),
        (workspace::target(), "/target"),
    ])
}
