//! Builds the image of Kvrocks from conda-forge's package.
//!
//! The image is also tagged with the vendor's image name, so that Kubernetes manifests run
//! unchanged without a registry.

use anyhow::Result;

use super::unpacked::CLIENT;
use super::{redis, store, unchanged};
use crate::prebuilt::KVROCKS;
use crate::stage::Stage;

/// The version of this build recipe. Increase it when the recipe changes, so that cached archives
/// are rebuilt.
const RECIPE: u32 = 1;

/// Packs the Kvrocks server with Debian's libraries. It adds `redis-cli`, which the vendor's image
/// has too.
pub fn build(stage: &Stage, fresh: bool) -> Result<()> {
    let version = KVROCKS.version();
    let inputs = redis::inputs(version, RECIPE);
    if !fresh && unchanged("kvrocks", &inputs).is_some() {
        return Ok(());
    }
    let server = KVROCKS.fetch_stripped("kvrocks", stage)?;
    let debian = redis::programs(stage)?;
    let mut tree = redis::base("kvrocks");
    tree.add_copy("usr/local/bin/kvrocks", &server)?;
    debian.add_libraries(&mut tree, &server)?;
    debian.add_program(&mut tree, CLIENT)?;
    let references = vec![
        "localhost/kvrocks:dev".to_owned(),
        format!("docker.io/apache/kvrocks:{version}"),
    ];
    let spec = redis::spec(references, tree, "kvrocks", version);
    store("kvrocks", &spec, inputs, stage).map(drop)
}
