//! Builds the two images that the test cluster needs for itself: the pause image and the DNS
//! server.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::programs::Programs;
use crate::image::oci::{self, ImageSpec};
use crate::image::tree::Tree;
use crate::stage::Stages;
use crate::{filesystem, workspace};

/// The pause image, which keeps a pod's namespaces alive.
pub(super) const PAUSE: &str = "localhost/dynomite-cluster-pause:2";
/// The image of the cluster's DNS server.
pub(super) const COREDNS: &str = "localhost/dynomite-cluster-coredns:1";

/// Packs the images that are not in the cache yet.
pub(super) fn ensure(programs: &Programs, stages: &mut Stages) -> Result<()> {
    for (reference, program, arguments) in [
        // With `-P`, the pause program (catatonit) starts no command and only reaps the pod's
        // orphans.
        (PAUSE, &programs.pause, &["-P"][..]),
        (COREDNS, &programs.coredns, &[]),
    ] {
        let archive = archive(program)?;
        if !archive.is_file() {
            stages.run(&format!("pack {reference}"), |_| {
                pack(reference, program, arguments, &archive)
            })?;
        }
    }
    Ok(())
}

/// The archives of both images, which must have been packed already.
pub(super) fn packed(programs: &Programs) -> Result<Vec<PathBuf>> {
    [&programs.pause, &programs.coredns]
        .into_iter()
        .map(|program| archive(program))
        .collect()
}

/// The cache path of the image archive for `program`. Its name is the digest of the program.
fn archive(program: &Path) -> Result<PathBuf> {
    let content = filesystem::read(program)?;
    let name = format!("{}.tar", oci::sha256_digits(&content));
    Ok(workspace::cache().join("images").join(name))
}

fn pack(reference: &str, program: &Path, arguments: &[&str], archive: &Path) -> Result<()> {
    let name = program.file_name().context("a program has a name")?;
    let path = format!("/{}", name.to_string_lossy());
    let mut tree = Tree::new();
    tree.add_copy(&path, program)?;
    let spec = ImageSpec {
        compression: oci::Compression::fast(),
        references: vec![reference.to_owned()],
        tree,
        user: "65532:65532".to_owned(),
        environment: Vec::new(),
        command: std::iter::once(path.as_str())
            .chain(arguments.iter().copied())
            .map(str::to_owned)
            .collect(),
        labels: BTreeMap::new(),
    };
    oci::write(&spec, archive).map(drop)
}
