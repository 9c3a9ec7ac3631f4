//! Builds container images as tar archives, without Docker, and defines their names.

mod debian;
mod dynomite;
mod elf;
mod kvrocks;
mod memcached;
pub(crate) mod oci;
mod redis;
mod seaweedfs;
mod static_build;
pub(crate) mod tree;
pub(crate) mod unpacked;
mod valkey;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum as _;
use serde::{Deserialize, Serialize};

use crate::stage::{Stage, Stages};
use crate::{prebuilt, process, workspace};
pub use debian::{DebianPackages, missing as missing_debian_tool, source as debian_source};
pub use dynomite::{
    BINARIES, PUBLIC_AUTHORITIES, build_earlier, check_out, earlier_checkout, write_release,
};
pub use elf::dependency_list;
use oci::ImageSpec;
pub use oci::{architecture, sha256_digits};
pub use seaweedfs::program as seaweedfs;
pub use static_build::{BuildDirectories, rustc};

/// The name by which the tests and the demo refer to our image, which has the operator, sidecar and
/// engine.
pub const OURS: &str = "localhost/dynomite-operator:dev";

/// The name of the image with another build of the engine, which `cargo xtask images --engine PATH`
/// creates.
pub const OTHER_ENGINE: &str = "localhost/dynomite-other:dev";

/// The name of the image that is built from an earlier commit, for tests that upgrade a ring.
pub const EARLIER: &str = "localhost/dynomite-earlier:dev";

/// The limit on our image's compressed size. A ring waits while its nodes pull the image, so it
/// must stay small.
const OURS_LIMIT: u64 = 25 * 1024 * 1024;

/// Which images to build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Name {
    /// Operator, sidecar and engine.
    Ours,
    /// Redis from the distribution's packages.
    Redis,
    /// Valkey from conda-forge's package.
    Valkey,
    /// Valkey 8, the default store, from the packages of Debian 13.
    Valkey8,
    /// Kvrocks from conda-forge's package.
    Kvrocks,
    /// memcached from the distribution's packages.
    Memcached,
    /// The S3 server `SeaweedFS` from conda-forge's package.
    Seaweedfs,
}

/// The arguments of `cargo xtask images`.
#[derive(clap::Args, Default)]
pub struct Arguments {
    /// Builds only these images. By default all images are built.
    #[arg(value_enum)]
    pub names: Vec<Name>,
    /// Packs our image from the development build, which is much faster. Use it for experiments and
    /// tests, not for a registry.
    #[arg(long)]
    pub quick: bool,
    /// Packs this `dynomite` binary with its libraries into a second image, for interoperability
    /// tests.
    #[arg(long, value_name = "PATH")]
    pub engine: Option<PathBuf>,
    /// Rebuilds the store images from the latest packages, even if they are cached.
    #[arg(long)]
    pub fresh: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ImageRecord {
    /// All names of the image. Tests use the first.
    pub references: Vec<String>,
    /// The digest of the image's OCI manifest.
    pub digest: String,
    /// The compressed size in bytes, as a registry would store the image.
    pub compressed: u64,
    /// Digest of the archive's inputs. The archive is rebuilt when this changes.
    inputs: String,
}

/// Unpacks a program from a package of the distribution, without installing the package. The
/// program runs with this machine's own libraries.
pub fn debian_program(package: &str, name: &str, stage: &Stage) -> Result<PathBuf> {
    let scratch = workspace::target().join("images").join(package);
    let program = scratch.join("usr/bin").join(name);
    if program.is_file() {
        return Ok(program);
    }
    if let Some(tool) = debian::missing() {
        anyhow::bail!("{name} comes in a Debian package, and {tool} is missing");
    }
    debian::DebianPackages::new(&[package], &scratch, stage)?;
    ensure!(program.is_file(), "the package {package} has no {name}");
    Ok(program)
}

/// Fails at once if this machine lacks the tools to build the project's development image and the
/// images of the stores.
pub fn check_prerequisites() -> Result<()> {
    if let Some(tool) = debian::missing() {
        anyhow::bail!("the stores come from Debian's packages, and {tool} is missing");
    }
    ensure!(
        process::find("strip").is_some(),
        "strip is missing: install binutils"
    );
    Ok(())
}

/// Builds every image with changed inputs, then lists all images.
pub fn run(arguments: &Arguments) -> Result<()> {
    let mut stages = Stages::new();
    let result = build(arguments, &mut stages);
    stages.summary();
    for (name, record) in records() {
        println!(
            "{:<40} {:>6.1} MB  {}",
            record.references.join(", "),
            megabytes(record.compressed),
            record.digest
        );
        println!("    {}", archive(&name).display());
    }
    result
}

/// A function that builds one store's image, unless it is cached. The `bool` forces a rebuild from
/// fresh packages.
type Build = fn(&Stage, bool) -> Result<()>;

/// Builds the images as stages of a longer command.
pub fn build(arguments: &Arguments, stages: &mut Stages) -> Result<()> {
    let wanted = |name| arguments.names.is_empty() || arguments.names.contains(&name);
    if wanted(Name::Ours) {
        stages.run("image dynomite-operator", |stage| {
            if arguments.quick {
                return dynomite::build_quick(stage);
            }
            let record = dynomite::build(stage)?;
            ensure!(
                record.compressed < OURS_LIMIT,
                "the image has {} bytes compressed, more than the {OURS_LIMIT} it may have",
                record.compressed
            );
            Ok(())
        })?;
    }
    let stores: [(Name, &str, bool, Build); 6] = [
        (Name::Redis, "image redis", false, redis::build),
        (Name::Valkey, "image valkey", true, valkey::build),
        (Name::Valkey8, "image valkey8", false, valkey::build_8),
        (Name::Kvrocks, "image kvrocks", true, kvrocks::build),
        (Name::Memcached, "image memcached", false, memcached::build),
        (Name::Seaweedfs, "image seaweedfs", true, seaweedfs::build),
    ];
    for (name, stage, is_prebuilt, build) in stores {
        if !wanted(name) {
            continue;
        }
        // Skip the image if Debian's tools are missing, because all these images take their
        // libraries from Debian's packages.
        if let Some(tool) = debian::missing() {
            stages.skip(stage, &format!("{tool} is missing"));
        } else if is_prebuilt && !prebuilt::run_here() {
            stages.skip(stage, "its programs are pinned for x86-64 only");
        } else {
            stages.run(stage, |stage| build(stage, arguments.fresh))?;
        }
    }
    if let Some(engine) = &arguments.engine {
        stages.run("image dynomite-other", |stage| {
            dynomite::build_engine(engine, stage)
        })?;
    }
    Ok(())
}

/// The archives built so far, sorted by name. Each is accepted by `ctr images import`,
/// `kind load image-archive` and `docker load`.
pub fn built() -> Vec<PathBuf> {
    records().keys().map(|name| archive(name)).collect()
}

/// Unpacks the program `server` of an image.
pub fn server(name: Name, server: &str, stages: &mut Stages) -> Result<PathBuf> {
    let arguments = Arguments {
        names: vec![name],
        ..Arguments::default()
    };
    build(&arguments, stages)?;
    let name = name.to_possible_value().context("an image has a name")?;
    unpack(name.get_name(), server).context("this machine cannot build the image")?
}

/// Unpacks the program `server` from the image `name`, so that it runs on this machine. Returns
/// `None` if the image has not been built.
pub fn unpack(name: &str, server: &str) -> Option<Result<PathBuf>> {
    let digest = record(name)?.digest.replace(':', "-");
    let directory = directory().join("unpacked").join(digest);
    let program = unpacked::program(&archive(name), server, &directory);
    Some(program.with_context(|| format!("unpacking the image {name}")))
}

/// The image reference by which tests use the image `name`; `None` if it has not been built.
pub fn reference(name: &str) -> Option<String> {
    records().get(name)?.references.first().cloned()
}

/// The digest of the image `name`, once it was built.
pub fn digest(name: &str) -> Option<String> {
    Some(record(name)?.digest)
}

fn directory() -> PathBuf {
    workspace::target().join("images")
}

pub fn archive(name: &str) -> PathBuf {
    directory().join(format!("{name}.tar"))
}

/// The saved metadata (names, digest and size) of all image archives that exist, by the image's
/// short name.
fn records() -> BTreeMap<String, ImageRecord> {
    let Ok(entries) = fs::read_dir(directory()) else {
        return BTreeMap::new();
    };
    entries
        .filter_map(|entry| {
            let path = entry.ok()?.path();
            let name = path.file_stem()?.to_str()?.to_owned();
            (path.extension()? == "json").then_some(())?;
            Some((name.clone(), record(&name)?))
        })
        .collect()
}

/// The saved metadata of the image `name`, if its archive still exists.
fn record(name: &str) -> Option<ImageRecord> {
    let text = fs::read(archive(name).with_extension("json")).ok()?;
    archive(name)
        .is_file()
        .then(|| serde_json::from_slice(&text).ok())?
}

/// The saved metadata of the image `name`, if the image was already built from the same `inputs`.
fn unchanged(name: &str, inputs: &str) -> Option<ImageRecord> {
    record(name).filter(|record| record.inputs == inputs)
}

/// Writes `spec` as the archive `name`, and records the digest of its inputs.
fn store(name: &str, spec: &ImageSpec, inputs: String, stage: &Stage) -> Result<ImageRecord> {
    stage.note(&format!("packing {}", spec.references.join(", ")));
    let out = archive(name);
    let written = oci::write(spec, &out)?;
    let record = ImageRecord {
        references: spec.references.clone(),
        digest: written.digest,
        compressed: written.compressed,
        inputs,
    };
    fs::write(
        out.with_extension("json"),
        serde_json::to_vec_pretty(&record)?,
    )
    .with_context(|| format!("writing beside {}", out.display()))?;
    Ok(record)
}

/// Converts bytes to mebibytes, for display.
#[expect(
    clippy::cast_precision_loss,
    reason = "no image comes near the 52 bits that a float keeps exactly"
)]
fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1_048_576.0
}
