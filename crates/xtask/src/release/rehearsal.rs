//! Tests every release step that needs no registry, by releasing a tiny program that compiles in
//! seconds.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use serde_json::Value;

use super::build::ReleaseRecipe;
use super::signature::{self, ExpectedSigner, SigningKey};
use super::{NAME, VERSION, assembly, checksums};
use crate::filesystem::empty_directory;
use crate::stage::{Stage, Stages};
use crate::{cluster, image, process, workspace};

/// The source of the tiny program. Like the real programs, its binary contains things that could
/// make a build irreproducible: its own source path, a dependency's panic messages, and a `TypeId`,
/// which depends on cargo's hash of the package.
const REPRODUCIBLE: &str = r#"struct Own;
fn main() {
    let version = semver::Version::parse(env!("CARGO_PKG_VERSION")).unwrap();
    println!("{version} {} {:?}", file!(), std::any::TypeId::of::<Own>());
}"#;
const LEAKS_ITS_DIRECTORY: &str =
    r#"fn main() { println!("{} {}", env!("CARGO_PKG_VERSION"), env!("CARGO_MANIFEST_DIR")); }"#;
const DEPENDENCY_VERSION: &str = "1.0.27";

/// Releases the tiny program, and verifies that each check rejects the bad input that it is meant
/// to catch.
pub(crate) fn rehearse(stages: &mut Stages) -> Result<()> {
    let scratch = workspace::target().join("release-rehearsal");
    empty_directory(&scratch)?;
    let files = scratch.join("files");
    recipe(&scratch, REPRODUCIBLE)?.build(true, &files, stages)?;
    let leaking = recipe(&scratch, LEAKS_ITS_DIRECTORY)?;
    let leaked = leaking.build(true, &scratch.join("leaked"), stages);
    ensure_refused(leaked, "two builds of one commit differ")?;
    let helm = cluster::helm(stages)?;
    stages.run("assemble", |stage| {
        check_sbom(&files)?;
        assembly::run(&files, "registry.example.com/tiny", &helm, stage)?;
        let image = fs::read_to_string(files.join(assembly::REFERENCE))?;
        let chart = files.join(format!("{NAME}-{VERSION}.tgz"));
        let rendered = process::read(Command::new(&helm).arg("template").arg(chart))?;
        ensure!(
            rendered.contains(image.trim()),
            "the chart does not name {image}"
        );
        Ok(())
    })?;
    stages.run("sign and verify", |stage| {
        check_signature(&scratch, &files, stage)
    })
}

/// Creates a git repository with one package whose `main.rs` is `program`. Returns the recipe that
/// builds a release from it.
fn recipe(scratch: &Path, program: &str) -> Result<ReleaseRecipe> {
    let repository = scratch.join("repository");
    empty_directory(&repository)?;
    let manifest = format!(
        "[workspace]\n[package]\nname = \"tiny\"\nversion = \"{VERSION}\"\nedition = \"2024\"\n\
         [dependencies]\nsemver = \"={DEPENDENCY_VERSION}\"\n"
    );
    fs::write(repository.join("Cargo.toml"), manifest)?;
    fs::create_dir(repository.join("src"))?;
    fs::write(repository.join("src/main.rs"), program)?;
    process::read(
        process::cargo()
            .current_dir(&repository)
            .arg("generate-lockfile"),
    )?;
    for action in [
        &["init"][..],
        &["add", "."],
        &["commit", "--no-gpg-sign", "--message=Tiny"],
    ] {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]);
        process::read(git.current_dir(&repository).args(action))?;
    }
    Ok(ReleaseRecipe {
        name: NAME,
        repository,
        binaries: vec![("tiny", "tiny")],
        scratch: scratch.join("builds"),
    })
}

fn check_sbom(files: &Path) -> Result<()> {
    let name = format!("{NAME}-{VERSION}-{}.cdx.json", image::architecture());
    let sbom: Value = serde_json::from_slice(&fs::read(files.join(name))?)?;
    for part in [
        &format!("pkg:cargo/semver@{DEPENDENCY_VERSION}"),
        "upstream=glibc",
    ] {
        let mut components = sbom["components"].as_array().into_iter().flatten();
        let listed =
            components.any(|it| it["purl"].as_str().is_some_and(|url| url.ends_with(part)));
        ensure!(listed, "the SBOM lacks {part}");
    }
    Ok(())
}

fn check_signature(scratch: &Path, files: &Path, stage: &Stage) -> Result<()> {
    for name in ["ours", "stranger"] {
        let mut cosign = signature::cosign(stage)?;
        cosign
            .current_dir(scratch)
            .args(["generate-key-pair", "--output-key-prefix", name]);
        process::run(&mut cosign, stage)?;
    }
    let key = Some(scratch.join("ours.key"));
    SigningKey {
        key,
        keyless: false,
    }
    .sign_files(files, stage)?;
    let verify = |key: &str| {
        let key = Some(scratch.join(key));
        ExpectedSigner { key, github: None }.verify(files, stage)
    };
    verify("ours.pub")?;
    ensure_refused(verify("stranger.pub"), "could not be verified")?;
    fs::write(files.join(assembly::MANIFESTS), "changed")?;
    ensure_refused(verify("ours.pub"), "not the file that was signed")?;
    checksums::write(files, &[assembly::MANIFESTS.to_owned()])?;
    ensure_refused(verify("ours.pub"), "could not be verified")
}

fn ensure_refused(result: Result<()>, words: &str) -> Result<()> {
    match result {
        Ok(()) => bail!("a check passed that had to fail with `{words}`"),
        Err(error) if error.to_string().contains(words) => Ok(()),
        Err(error) => Err(error),
    }
}
