//! `cargo xtask release`: implements each step of the release workflow. The modules, in reading
//! order:
//!
//! - `build`: one architecture's image from the commit, once or twice
//! - `auditable`: the list of crates inside each binary
//! - `sbom`: the image's bill of materials, from those lists
//! - `assembly`: one image for all architectures, and the chart and manifests that refer to it
//! - `checksums`, `signature`: what a user verifies
//! - `rehearsal`: all of that with a tiny program, as a test

mod assembly;
mod auditable;
mod build;
mod checksums;
mod rehearsal;
mod sbom;
mod signature;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::stage::{Stage, Stages};
use crate::version::VERSION;
use crate::{cluster, image, process, suite, workspace};
pub(crate) use rehearsal::rehearse;

const NAME: &str = "dynomite-operator";
const CHART: &str = "charts/dynomite-operator";

/// The arguments of `cargo xtask release`.
#[derive(clap::Args)]
pub(crate) struct ReleaseArguments {
    /// The directory of the release's files. The default is `target/release-files`.
    #[arg(long, global = true, value_name = "PATH")]
    directory: Option<PathBuf>,
    #[command(subcommand)]
    step: ReleaseStep,
}

#[derive(clap::Subcommand)]
enum ReleaseStep {
    /// Checks that the tag, the crates and the chart have the same version, and that no dependency
    /// has a security advisory.
    Check {
        /// The tag of the release, such as v0.5.0.
        #[arg(long)]
        tag: Option<String>,
    },
    /// Builds the last commit's image for this machine's architecture, and its SBOM.
    Build {
        /// Builds again in other directories, and fails unless all bytes are the same.
        #[arg(long)]
        twice: bool,
        /// Builds only the engine, without the operator and the sidecar. This is a quicker test
        /// build, which `assemble` ignores.
        #[arg(long)]
        engine_only: bool,
    },
    /// Combines the architectures into one image, and writes the chart, the manifests and the
    /// checksums.
    Assemble {
        /// The repository to which the image will be pushed, without a tag, such as
        /// registry.example.com/dynomite-operator.
        #[arg(long)]
        repository: String,
    },
    /// Signs the checksums.
    Sign(signature::SigningKey),
    /// Verifies the signature, and every file against the checksums.
    Verify(signature::ExpectedSigner),
    /// Copies the image to its repository, and signs it there.
    Push(signature::SigningKey),
}

pub(crate) fn run(arguments: &ReleaseArguments) -> Result<()> {
    let directory = match &arguments.directory {
        Some(directory) => std::path::absolute(directory)?,
        None => workspace::target().join("release-files"),
    };
    let mut stages = Stages::new();
    match &arguments.step {
        ReleaseStep::Check { tag } => {
            check_versions(tag.as_deref())?;
            stages.run("advisories", suite::check_advisories)
        }
        ReleaseStep::Build { twice, engine_only } => {
            let binaries = image::BINARIES.into_iter();
            let recipe = build::ReleaseRecipe {
                name: if *engine_only { "engine-only" } else { NAME },
                repository: workspace::root(),
                binaries: binaries
                    .filter(|(_, name)| !engine_only || *name == "dynomite")
                    .collect(),
                scratch: workspace::target().join("release-builds"),
            };
            recipe.build(*twice, &directory, &mut stages)
        }
        ReleaseStep::Assemble { repository } => {
            let helm = cluster::helm(&mut stages)?;
            stages.run("assemble", |stage| {
                assembly::run(&directory, repository, &helm, stage)
            })
        }
        ReleaseStep::Sign(key) => stages.run("sign", |stage| key.sign_files(&directory, stage)),
        ReleaseStep::Verify(signer) => {
            stages.run("verify", |stage| signer.verify(&directory, stage))
        }
        ReleaseStep::Push(key) => stages.run("push", |stage| push(&directory, key, stage)),
    }
}

fn check_versions(tag: Option<&str>) -> Result<()> {
    if let Some(tag) = tag {
        ensure!(
            tag.strip_prefix('v') == Some(VERSION),
            "the tag is {tag}, but Cargo.toml has the version {VERSION}: tag v{VERSION}"
        );
    }
    crate::tidy::check_version()
}

fn push(directory: &Path, key: &signature::SigningKey, stage: &Stage) -> Result<()> {
    let image = fs::read_to_string(directory.join(assembly::REFERENCE))
        .context("the release is not assembled: run `cargo xtask release assemble`")?;
    let image = image.trim();
    let (repository, _) = image.split_once('@').context("the image has no digest")?;
    let needed = workshop::tools::need("skopeo", "skopeo", "copies images to a registry");
    workshop::tools::ensure(&[needed], stage)?;
    let mut skopeo = Command::new("skopeo");
    skopeo
        .current_dir(directory)
        // The chart and the manifests already refer to the digest, so it must not change.
        .args(["copy", "--all", "--preserve-digests"])
        .arg(format!("oci:{}:{VERSION}", assembly::LAYOUT))
        .arg(format!("docker://{repository}:{VERSION}"));
    process::run(&mut skopeo, stage)?;
    key.sign_image(image, stage)
}

fn unpack(archive: &Path, into: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--no-same-owner", "--file"])
        .arg(archive);
    process::read(tar.arg("--directory").arg(into)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_and_chart_must_have_the_version_of_the_crates() {
        check_versions(Some(&format!("v{VERSION}"))).unwrap();
        check_versions(Some("v0.0.0")).unwrap_err();
    }
}
