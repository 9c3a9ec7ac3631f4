//! Builds the project's image, with the operator, the sidecar and the engine as static binaries.
//! The build is reproducible, and the binaries contain no path of the checkout or the machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::oci::{self, Compression, ImageSpec, sha256};
use super::static_build::BuildDirectories;
use super::tree::{LayerEntry, Tree};
use super::{EARLIER, ImageRecord, OTHER_ENGINE, OURS, elf, store, unchanged};
use crate::stage::Stage;
use crate::{filesystem, process, workspace};

/// The Cargo package and the binary name of each program in the image.
pub const BINARIES: [(&str, &str); 3] = [
    ("dynomite-operator", "dynomite-operator"),
    ("dynomite-sidecar-bin", "dynomite-sidecar"),
    ("dynomite-server", "dynomite"),
];

/// The user id of all our processes. It is numeric and not root, as restricted pods require.
const USER: u32 = 65_532;

/// Where Debian and Ubuntu keep the public CA certificates. The machine's own bundle is not copied,
/// because it also has the CAs that its administrator added.
pub const PUBLIC_AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

/// Builds the release binaries, and packs them into the image unless they are unchanged.
pub fn build(stage: &Stage) -> Result<ImageRecord> {
    let directories = BuildDirectories::of_checkout();
    process::run(&mut directories.cargo_build(&BINARIES, &[])?, stage)?;
    let tree = with_programs(&directories, &BINARIES)?;
    pack(
        "dynomite-operator",
        OURS,
        tree,
        Compression::default(),
        stage,
    )
}

/// Writes the image of a release to the archive `out`, and returns the image's digest.
pub fn write_release(
    directories: &BuildDirectories,
    binaries: &[(&str, &str)],
    commit: &str,
    out: &Path,
) -> Result<String> {
    let reference = concat!("localhost/dynomite-operator:", env!("CARGO_PKG_VERSION"));
    let tree = with_programs(directories, binaries)?;
    let mut spec = spec("dynomite-operator", reference, tree);
    let revision = "org.opencontainers.image.revision".to_owned();
    spec.labels.insert(revision, commit.to_owned());
    Ok(oci::write(&spec, out)?.digest)
}

fn with_programs(directories: &BuildDirectories, binaries: &[(&str, &str)]) -> Result<Tree> {
    let mut tree = base();
    for (_, name) in binaries {
        let path = directories.binary(name);
        elf::ensure_static(&path)?;
        tree.add_copy(&format!("usr/local/bin/{name}"), &path)?;
    }
    add_certificates(&mut tree)?;
    Ok(tree)
}

fn add_certificates(tree: &mut Tree) -> Result<()> {
    let authorities = Path::new(PUBLIC_AUTHORITIES);
    if !authorities.is_dir() {
        return Ok(());
    }
    let mut bundle = String::new();
    for file in filesystem::list(authorities)? {
        bundle += fs::read_to_string(file)?.trim_end();
        bundle.push('\n');
    }
    tree.add_text("etc/ssl/certs/ca-certificates.crt", &bundle);
    Ok(())
}

/// Builds the image from the development (debug) build, which is much faster than a release build.
pub fn build_quick(stage: &Stage) -> Result<()> {
    compile(&workspace::root(), &workspace::target(), stage)?;
    let tree = development_tree(&workspace::target())?;
    pack("dynomite-operator", OURS, tree, Compression::fast(), stage).map(drop)
}

/// Where an earlier commit is checked out.
pub fn earlier_checkout(commit: &str) -> PathBuf {
    workspace::target().join("earlier").join(commit)
}

/// Builds the image of an earlier commit from a development build, like [`build_quick`].
pub fn build_earlier(commit: &str, stage: &Stage) -> Result<()> {
    // Use a separate target directory: in ours, the earlier commit's programs would overwrite those
    // that tests run.
    let target = earlier_checkout(commit).join("target");
    compile(&check_out(commit, stage)?, &target, stage)?;
    let tree = development_tree(&target)?;
    pack(
        "dynomite-earlier",
        EARLIER,
        tree,
        Compression::fast(),
        stage,
    )
    .map(drop)
}

/// Extracts the sources of an earlier commit from Git, and returns their directory.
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

fn compile(source: &Path, target: &Path, stage: &Stage) -> Result<()> {
    let mut command = process::build_programs(&BINARIES.map(|(_, name)| name));
    command.current_dir(source).env("CARGO_TARGET_DIR", target);

    process::run(&mut command, stage).map(drop)
}

/// The image's files, from the development build in `target`.
fn development_tree(target: &Path) -> Result<Tree> {
    let scratch = target.join("images/quick");
    let mut tree = base();
    for (_, name) in BINARIES {
        let stripped = elf::stripped(&target.join("debug").join(name), &scratch)?;
        // Add the engine's libraries, because the engine is dynamically linked in a development
        // build. `.cargo/development-rustc` explains why.
        if name == "dynomite" {
            elf::add_libraries(&mut tree, &stripped)?;
        } else {
            elf::ensure_static(&stripped)?;
        }
        tree.add_copy(&format!("usr/local/bin/{name}"), &stripped)?;
    }
    add_certificates(&mut tree)?;
    Ok(tree)
}

/// Packs an image with a given engine binary, for interoperability tests. It includes this
/// machine's libraries that the binary links.
pub fn build_engine(engine: &Path, stage: &Stage) -> Result<()> {
    let engine = engine
        .canonicalize()
        .with_context(|| format!("looking for the engine {}", engine.display()))?;
    let mut tree = base();
    tree.add_copy("usr/local/bin/dynomite", &engine)?;
    elf::add_libraries(&mut tree, &engine)?;
    pack(
        "dynomite-other",
        OTHER_ENGINE,
        tree,
        Compression::fast(),
        stage,
    )
    .map(drop)
}

fn pack(
    name: &str,
    reference: &str,
    tree: Tree,
    compression: Compression,
    stage: &Stage,
) -> Result<ImageRecord> {
    let inputs = sha256(format!("{reference}\n{}", sha256(&tree.to_tar()?)).as_bytes());
    if let Some(record) = unchanged(name, &inputs) {
        return Ok(record);
    }
    let spec = ImageSpec {
        compression,
        ..spec(name, reference, tree)
    };
    store(name, &spec, inputs, stage)
}

fn spec(name: &str, reference: &str, tree: Tree) -> ImageSpec {
    let labels = [
        ("title", name),
        ("description", "Dynomite on Kubernetes"),
        ("licenses", "Apache-2.0"),
        ("version", env!("CARGO_PKG_VERSION")),
    ];
    ImageSpec {
        compression: Compression::default(),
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
