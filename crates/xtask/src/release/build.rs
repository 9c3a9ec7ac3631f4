//! Builds a commit's image in fresh directories. A second build in other directories proves that
//! the result is reproducible.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{VERSION, auditable, sbom, unpack};
use crate::filesystem::empty_directory;
use crate::image::{self, BuildDirectories};
use crate::process;
use crate::stage::{Stage, Stages, say};

/// The directories of the two builds whose results are compared. They differ in length and depth on
/// purpose. If a path leaks into a binary, all bytes after it then shift too.
const PLACES: [&str; 2] = ["first", "second/with-a-longer-path"];

/// Describes a release build: which repository to build, which binaries, and where.
pub(super) struct ReleaseRecipe {
    /// The prefix of the release's file names.
    pub(super) name: &'static str,
    /// A git repository. Its `HEAD` is built.
    pub(super) repository: PathBuf,
    /// Package and name of each binary.
    pub(super) binaries: Vec<(&'static str, &'static str)>,
    /// The directory in which the builds run. It is kept after a failure.
    pub(super) scratch: PathBuf,
}

struct Built {
    binaries: Vec<PathBuf>,
    archive: PathBuf,
    sbom: PathBuf,
    digest: String,
}

impl Built {
    fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.binaries.iter().chain([&self.archive, &self.sbom])
    }
}

impl ReleaseRecipe {
    /// Writes the image's archive and its SBOM into `out`.
    pub(super) fn build(&self, twice: bool, out: &Path, stages: &mut Stages) -> Result<()> {
        let commit = process::read(self.git().args(["rev-parse", "HEAD"]))?;
        let commit = commit.trim();
        if !process::read(self.git().args(["status", "--porcelain"]))?.is_empty() {
            say(&format!(
                "building {commit} without the uncommitted changes"
            ));
        }
        let tool = stages.run("cargo-auditable", auditable::install)?;
        empty_directory(&self.scratch)?;
        let mut build = |name, place| {
            stages.run(name, |stage| {
                self.build_in(&self.scratch.join(place), commit, &tool, stage)
            })
        };
        let first = build("build", PLACES[0])?;
        if twice {
            let second = build("build again", PLACES[1])?;
            for (one, other) in first.files().zip(second.files()) {
                ensure_same(one, other)?;
            }
            say("both builds have the same bytes:");
        }
        for file in first.files() {
            let digest = image::sha256_digits(&fs::read(file)?);
            say(&format!(
                "{digest}  {}",
                file.file_name().unwrap_or_default().display()
            ));
        }
        fs::create_dir_all(out)?;
        for file in [&first.archive, &first.sbom] {
            fs::copy(file, out.join(file.file_name().unwrap_or_default()))?;
        }
        say(&format!("image {} in {}", first.digest, out.display()));
        Ok(fs::remove_dir_all(&self.scratch)?)
    }

    fn build_in(&self, place: &Path, commit: &str, tool: &Path, stage: &Stage) -> Result<Built> {
        let directories = BuildDirectories {
            source: place.join("source"),
            target: place.join("target"),
            cargo_home: place.join("cargo"),
        };
        fs::create_dir_all(&directories.source)?;
        // Reach the downloaded crates through a symbolic link. This avoids a second download, and
        // still gives each build a different path to the crates, as on another machine.
        let downloads = BuildDirectories::of_checkout().cargo_home;
        std::os::unix::fs::symlink(downloads, &directories.cargo_home)?;
        let sources = place.join("source.tar");
        process::read(
            self.git()
                .args(["archive", commit, "--output"])
                .arg(&sources),
        )?;
        unpack(&sources, &directories.source)?;

        let mut cargo = directories.cargo_build(&self.binaries, &[standard_library_path()?])?;
        auditable::wrap(&mut cargo, tool, place)?;
        process::run(&mut cargo, stage)?;
        let binaries = self
            .binaries
            .iter()
            .map(|(_, name)| directories.binary(name));
        let binaries: Vec<_> = binaries.collect();
        for binary in &binaries {
            let said = process::read(Command::new(binary).arg("--version"))?;
            ensure!(
                said.contains(VERSION),
                "{} is not version {VERSION}: {said}",
                binary.display()
            );
        }

        let stem = format!("{}-{VERSION}-{}", self.name, image::architecture());
        let archive = place.join(format!("{stem}.tar"));
        let digest = image::write_release(&directories, &self.binaries, commit, &archive)?;
        let sbom = place.join(format!("{stem}.cdx.json"));
        let document = sbom::describe(&directories.source, &binaries, &digest)?;
        fs::write(&sbom, format!("{document:#}\n"))?;
        Ok(Built {
            binaries,
            archive,
            sbom,
            digest,
        })
    }

    fn git(&self) -> Command {
        let mut git = Command::new("git");
        git.current_dir(&self.repository);
        git
    }
}

/// Returns a rustc flag that keeps the local path of the standard library out of the binaries. If
/// the rustup component `rust-src` is installed, panic messages contain that path. The flag maps it
/// to the path that rustc uses without the component.
fn standard_library_path() -> Result<String> {
    let sysroot = image::rustc(&["--print", "sysroot"])?;
    let version = image::rustc(&["--version", "--verbose"])?;
    let commit = version
        .lines()
        .find_map(|it| it.strip_prefix("commit-hash: "));
    let commit = commit.context("rustc does not tell its commit")?;
    Ok(format!(
        "--remap-path-prefix={sysroot}/lib/rustlib/src/rust=/rustc/{commit}"
    ))
}

fn ensure_same(one: &Path, other: &Path) -> Result<()> {
    ensure!(
        fs::read(one)? == fs::read(other)?,
        "two builds of one commit differ; `diffoscope {} {}` shows where",
        one.display(),
        other.display()
    );
    Ok(())
}
