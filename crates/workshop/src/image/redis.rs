//! Builds a Redis image from the distribution's packages, for clusters that cannot reach a
//! registry.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::debian::DebianPackages;
use super::oci::{Compression, ImageSpec, sha256};
use super::tree::{LayerEntry, Tree};
use super::{store, unchanged};
use crate::stage::Stage;
use crate::workspace;

/// The version of this build recipe. Increase it when the recipe changes, so that cached archives
/// are rebuilt.
const RECIPE: u32 = 1;

/// The programs in the image, for tests, the demo and manual use.
pub const PROGRAMS: [&str; 3] = ["redis-server", "redis-cli", "redis-benchmark"];

/// The user id of the store's process. It is the same as in the official Redis image, so that a
/// volume works with both images.
pub const USER: u32 = 999;

/// Builds the Redis image, unless it is cached. With `fresh`, rebuilds it from the latest packages.
pub fn build(stage: &Stage, fresh: bool) -> Result<()> {
    let inputs = inputs("redis", RECIPE);
    if !fresh && unchanged("redis", &inputs).is_some() {
        return Ok(());
    }
    let unpacked = programs(stage)?;
    let version = unpacked
        .version("redis-server")
        .context("the package redis-server was not unpacked")?;
    let major = major(version);
    let mut tree = base("redis");
    for program in PROGRAMS {
        unpacked.add_program(&mut tree, program)?;
    }
    // The image has no Sentinel and no file checkers, because only the server is needed here. They
    // would be the server's binary under other file names.
    let spec = spec(
        vec![
            format!("localhost/redis:{major}"),
            "localhost/redis:dev".to_owned(),
        ],
        tree,
        "redis-server",
        version,
    );
    store("redis", &spec, inputs, stage).map(drop)
}

/// Downloads the distribution's Redis packages, and unpacks them in the directory of the images.
pub fn programs(stage: &Stage) -> Result<DebianPackages> {
    DebianPackages::new(
        &["redis-server", "redis-tools", "libc6"],
        &workspace::target().join("images/debian"),
        stage,
    )
}

/// The files that all store images have: a user, `/tmp` and `/data`.
pub fn base(user: &str) -> Tree {
    let mut tree = Tree::new();
    tree.add_text(
        "etc/passwd",
        &format!("root:x:0:0:root:/root:/bin/false\n{user}:x:{USER}:{USER}::/data:/bin/false\n"),
    );
    tree.add_text("etc/group", &format!("root:x:0:\n{user}:x:{USER}:\n"));
    tree.add_text("etc/nsswitch.conf", "hosts: files dns\n");
    tree.add("tmp", LayerEntry::Directory { mode: 0o1777 });
    tree.add("data", LayerEntry::Directory { mode: 0o1777 });
    tree
}

/// An image that runs `server` by default.
pub fn spec(references: Vec<String>, tree: Tree, server: &str, version: &str) -> ImageSpec {
    ImageSpec {
        compression: Compression::fast(),
        references,
        tree,
        user: format!("{USER}:{USER}"),
        environment: vec!["PATH=/usr/local/bin:/usr/bin:/bin".to_owned()],
        command: vec![server.to_owned()],
        labels: BTreeMap::from([(
            "org.opencontainers.image.version".to_owned(),
            version.to_owned(),
        )]),
    }
}

/// The cache key of an image: a digest of its name, its recipe version and the platform. Package
/// versions are left out, so that checking the cache needs no package repository.
pub fn inputs(name: &str, recipe: u32) -> String {
    let system = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    sha256(format!("{name} {recipe} {} {system}", std::env::consts::ARCH).as_bytes())
}

/// The major version in a Debian version, such as 7 in `5:7.0.15-1~deb12u10`.
pub fn major(version: &str) -> &str {
    let upstream = version.split_once(':').map_or(version, |(_, rest)| rest);
    upstream.split('.').next().unwrap_or(upstream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn major_skips_the_epoch() {
        assert_eq!(major("5:7.0.15-1~deb12u10"), "7");
        assert_eq!(major("9.1.2.post2"), "9");
    }
}
