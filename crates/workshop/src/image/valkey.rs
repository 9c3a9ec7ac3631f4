//! Builds the image of Valkey 9 from conda-forge's package, and that of Valkey 8 from Debian 13,
//! its only source.
//!
//! The images are also tagged with the vendor's image names, so that Kubernetes manifests run
//! unchanged without a registry.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::debian::{DEBIAN_13, DebianPackages};
use super::oci::ImageSpec;
use super::tree::{LayerEntry, Tree};
use super::{directory, redis, store, unchanged};
use crate::prebuilt::VALKEY;
use crate::stage::Stage;
use crate::{filesystem, process, workspace};

/// The version of this build recipe. Increase it when the recipe changes, so that cached archives
/// are rebuilt.
const RECIPE: u32 = 4;

/// Packs the newest Valkey with Debian's libraries, and with the Redis module that the tests load.
pub fn build(stage: &Stage, fresh: bool) -> Result<()> {
    let version = VALKEY.version();
    let source = workspace::root().join("crates/dynomite-rig/src/module.c");
    let header = filesystem::read_text(&source.with_extension("h"))?;
    let inputs = redis::inputs(
        &format!("{version} {header}{}", filesystem::read_text(&source)?),
        RECIPE,
    );
    if !fresh && unchanged("valkey", &inputs).is_some() {
        return Ok(());
    }
    let programs = VALKEY.fetch(stage)?;
    let module = directory().join("test-module.so");
    let mut compile = Command::new("cc");
    compile.arg("-std=gnu23");
    process::run(
        compile
            .args(["-shared", "-fPIC", "-o"])
            .arg(&module)
            .arg(source),
        stage,
    )?;
    let mut tree = redis::base("valkey");
    tree.add_copy("opt/test-module.so", &module)?;
    let mut spec = spec(version, tree, &redis::programs(stage)?, |name| {
        programs.join(name)
    })?;
    spec.references.push("localhost/valkey:dev".to_owned());
    store("valkey", &spec, inputs, stage).map(drop)
}

/// Packs Valkey 8, the default store of a ring.
pub fn build_8(stage: &Stage, fresh: bool) -> Result<()> {
    let inputs = redis::inputs(DEBIAN_13, RECIPE);
    if !fresh && unchanged("valkey8", &inputs).is_some() {
        return Ok(());
    }
    // OpenSSL links zlib. Only dependencies named `lib*` are fetched automatically, so `zlib1g`
    // must be listed.
    let packages = ["valkey-tools", "zlib1g"];
    let debian = DebianPackages::of_debian_13(&packages, &directory().join(DEBIAN_13), stage)?;
    let version = debian
        .version("valkey-tools")
        .context("the package valkey-tools was not unpacked")?;
    // Use the package's `valkey-check-rdb` as the server. They are the same binary, whose file name
    // selects its mode.
    let spec = spec(version, redis::base("valkey"), &debian, |name| {
        debian.program(&name.replace("server", "check-rdb"))
    })?;
    store("valkey8", &spec, inputs, stage).map(drop)
}

fn spec(
    version: &str,
    mut tree: Tree,
    libraries: &DebianPackages,
    locate: impl Fn(&str) -> PathBuf,
) -> Result<ImageSpec> {
    for name in ["server", "cli", "benchmark"] {
        let target = format!("valkey-{name}");
        let program = locate(&target);
        tree.add_copy(&format!("usr/local/bin/{target}"), &program)?;
        libraries.add_libraries(&mut tree, &program)?;
        // Add a `redis-*` link as the official image does, because pods may use either name.
        let link = format!("usr/local/bin/redis-{name}");
        tree.add(&link, LayerEntry::Link { target });
    }
    Ok(redis::spec(
        references(version),
        tree,
        "valkey-server",
        version,
    ))
}

fn references(version: &str) -> Vec<String> {
    let major = redis::major(version);
    let minor = version.split('.').nth(1).unwrap_or("0");
    vec![
        format!("localhost/valkey:{major}"),
        format!("docker.io/valkey/valkey:{major}"),
        format!("docker.io/valkey/valkey:{major}.{minor}"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_has_only_the_tags_of_its_own_release() {
        for (version, tags) in [("8.1.1+dfsg1-3", ["8", "8.1"]), ("9.1.0", ["9", "9.1"])] {
            let names = tags.map(|tag| format!("docker.io/valkey/valkey:{tag}"));
            assert_eq!(references(version)[1..], names);
        }
    }
}
