//! A Valkey image: Debian 12 has no package of it, conda-forge has its programs.

use anyhow::Result;

use super::tree::LayerEntry;
use super::{redis, store, unchanged};
use crate::prebuilt::VALKEY;
use crate::stage::Stage;

/// Raise it when the recipe changes: kept archives are then packed again.
const RECIPE: u32 = 3;

/// Names under which manifests ask for Valkey. On a cluster that reaches no registry this image
/// has these names too, so that the examples run there as they are.
const UPSTREAM_NAMES: [&str; 2] = ["docker.io/valkey/valkey:9", "docker.io/valkey/valkey:8"];

/// Packs Valkey's programs with Debian's libraries.
pub fn build(stage: &Stage, fresh: bool) -> Result<()> {
    let version = VALKEY.version();
    let inputs = redis::inputs(version, RECIPE);
    if !fresh && unchanged("valkey", &inputs).is_some() {
        return Ok(());
    }
    let programs = VALKEY.fetch(stage)?;
    let debian = redis::programs(stage)?;
    let mut tree = redis::base("valkey");
    for name in ["server", "cli", "benchmark"] {
        let program = programs.join(format!("valkey-{name}"));
        tree.add_copy(&format!("usr/local/bin/valkey-{name}"), &program)?;
        debian.add_libraries(&mut tree, &program)?;
        // The official image has these names as well; pods start whichever they know.
        let target = format!("valkey-{name}");
        let link = format!("usr/local/bin/redis-{name}");
        tree.add(&link, LayerEntry::Link { target });
    }
    let mut references = vec![
        format!("localhost/valkey:{}", redis::major(version)),
        "localhost/valkey:dev".to_owned(),
    ];
    references.extend(UPSTREAM_NAMES.map(str::to_owned));
    let spec = redis::spec(references, tree, "valkey-server", version);
    store("valkey", &spec, inputs, stage).map(drop)
}
