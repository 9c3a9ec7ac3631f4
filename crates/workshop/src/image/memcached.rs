//! Builds the image of memcached from the distribution's packages.
//!
//! The image is also tagged with the official image's name, so that Kubernetes manifests run
//! unchanged without a registry.

use anyhow::{Context, Result};

use super::debian::DebianPackages;
use super::{directory, redis, store, unchanged};
use crate::stage::Stage;

/// The version of this build recipe. Increase it when the recipe changes, so that cached archives
/// are rebuilt.
const RECIPE: u32 = 1;

/// Packs the server, and `memccapable`, which tests its protocol.
pub fn build(stage: &Stage, fresh: bool) -> Result<()> {
    let inputs = redis::inputs("memcached", RECIPE);
    if !fresh && unchanged("memcached", &inputs).is_some() {
        return Ok(());
    }
    // Newer builds of OpenSSL link zlib. Only dependencies named `lib*` are fetched automatically,
    // so `zlib1g` must be listed.
    let packages = ["memcached", "libmemcached-tools", "zlib1g"];
    let debian = DebianPackages::new(&packages, &directory().join("memcached"), stage)?;
    let version = debian
        .version("memcached")
        .context("the package memcached was not unpacked")?;
    let mut tree = redis::base("memcache");
    for program in ["memcached", "memccapable"] {
        debian.add_program(&mut tree, program)?;
    }
    let references = vec![
        "localhost/memcached:dev".to_owned(),
        "docker.io/library/memcached:1.6".to_owned(),
    ];
    let spec = redis::spec(references, tree, "memcached", version);
    store("memcached", &spec, inputs, stage).map(drop)
}
