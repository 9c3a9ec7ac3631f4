//! Builds an image with the S3 server `SeaweedFS`, so that backups are tested against a real S3
//! server.

use std::path::PathBuf;

use anyhow::Result;

use super::{directory, elf, redis, store, unchanged};
use crate::prebuilt::SEAWEEDFS;
use crate::stage::Stage;

/// The version of this build recipe. Increase it when the recipe changes, so that cached archives
/// are rebuilt.
const RECIPE: u32 = 4;

/// The path of the server program, which is downloaded into the cache on first use.
pub fn program(stage: &Stage) -> Result<PathBuf> {
    Ok(SEAWEEDFS.fetch(stage)?.join("weed"))
}

/// Packs the server, a program that needs no library but its loader.
pub fn build(stage: &Stage, fresh: bool) -> Result<()> {
    let version = SEAWEEDFS.version();
    let inputs = redis::inputs(version, RECIPE);
    if !fresh && unchanged("seaweedfs", &inputs).is_some() {
        return Ok(());
    }
    let mut tree = redis::base("weed");
    let server = elf::stripped(&program(stage)?, &directory().join("seaweedfs"))?;
    tree.add_copy("usr/local/bin/weed", &server)?;
    redis::programs(stage)?.add_libraries(&mut tree, &server)?;
    let references = vec!["localhost/seaweedfs:dev".to_owned()];
    let spec = redis::spec(references, tree, "weed", version);
    store("seaweedfs", &spec, inputs, stage).map(drop)
}
