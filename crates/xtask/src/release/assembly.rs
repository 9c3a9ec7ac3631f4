//! Combines the images of all architectures into one multi-architecture image, and writes the files
//! that refer to it by digest.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CHART, NAME, VERSION, checksums, unpack};
use crate::filesystem::empty_directory;
use crate::stage::Stage;
use crate::{filesystem, image, manifests, process, workspace};

/// The directory that holds the multi-architecture image, as an OCI layout.
pub(super) const LAYOUT: &str = "image";
/// The file that holds the repository and the digest of the multi-architecture image.
pub(super) const REFERENCE: &str = "image.txt";
/// The file with the CRDs and the operator, for users without Helm.
pub(super) const MANIFESTS: &str = "install.yaml";

const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// Assembles the release in `directory` from the per-architecture image archives that are there.
/// Writes the combined image, the Helm chart, the manifests and the checksums.
pub(super) fn run(directory: &Path, repository: &str, helm: &Path, stage: &Stage) -> Result<()> {
    check_repository(repository)?;
    let stem = |architecture: &str| format!("{NAME}-{VERSION}-{architecture}");
    let archive = |architecture: &str| directory.join(stem(architecture) + ".tar");
    let built: Vec<_> = ARCHITECTURES
        .into_iter()
        .filter(|it| archive(it).is_file())
        .collect();
    ensure!(
        !built.is_empty(),
        "{} has no image: run `cargo xtask release build`",
        directory.display()
    );
    let layout = directory.join(LAYOUT);
    empty_directory(&layout)?;
    let (mut images, mut files) = (Vec::new(), Vec::new());
    for architecture in &built {
        unpack(&archive(architecture), &layout)?;
        images.push(descriptor(&layout, architecture)?);
        files.extend([".tar", ".cdx.json"].map(|ending| stem(architecture) + ending));
    }
    let digest = write_index(&layout, &images)?;
    let reference = format!("{repository}@{digest}");
    fs::write(directory.join(REFERENCE), format!("{reference}\n"))?;
    fs::write(directory.join(MANIFESTS), install_manifests(&reference)?)?;
    package_chart(directory, repository, &digest, helm)?;
    files.extend([
        REFERENCE.into(),
        MANIFESTS.into(),
        format!("{NAME}-{VERSION}.tgz"),
    ]);
    stage.note(&format!("{reference} for {}", built.join(" and ")));
    checksums::write(directory, &files)
}

fn check_repository(repository: &str) -> Result<()> {
    let allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "._-/".contains(it);
    let valid = repository.split_once('/').is_some_and(|(host, path)| {
        host.split(':')
            .all(|it| !it.is_empty() && it.chars().all(allowed))
            && !path.is_empty()
            && path.chars().all(allowed)
    });
    ensure!(
        valid,
        "`{repository}` is no repository: give registry and path in lower case, without a tag"
    );
    Ok(())
}

/// Returns the entry for the multi-architecture image index that describes the image last unpacked
/// into `layout`.
fn descriptor(layout: &Path, architecture: &str) -> Result<Value> {
    let index: Value = serde_json::from_slice(&fs::read(layout.join("index.json"))?)?;
    let manifest = &index["manifests"][0];
    Ok(json!({
        "mediaType": manifest["mediaType"], "digest": manifest["digest"], "size": manifest["size"],
        "platform": {"os": "linux", "architecture": architecture},
    }))
}

/// Writes a multi-architecture index of `images`, and makes it the only image of the OCI layout.
/// Returns the index's digest.
fn write_index(layout: &Path, images: &[Value]) -> Result<String> {
    let index = |entries: &[Value]| {
        json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries}).to_string()
    };
    let joined = index(images);
    let digits = image::sha256_digits(joined.as_bytes());
    fs::write(layout.join("blobs/sha256").join(&digits), &joined)?;
    let digest = format!("sha256:{digits}");
    let named = json!({
        "mediaType": INDEX, "digest": digest, "size": joined.len(),
        "annotations": {"org.opencontainers.image.ref.name": VERSION},
    });
    fs::write(layout.join("index.json"), index(&[named]))?;
    // Remove Docker's index, which lists only the architecture that was unpacked last.
    fs::remove_file(layout.join("manifest.json"))?;
    Ok(digest)
}

fn install_manifests(reference: &str) -> Result<String> {
    let definitions = filesystem::list(&workspace::root().join("crds"))?;
    let mut text = format!("# kubectl apply --server-side -f {MANIFESTS}\n");
    for file in definitions.into_iter().chain([manifests::path()]) {
        text.push_str("---\n");
        // Drop each file's leading comment, which is meant for readers of this repository.
        let content = fs::read_to_string(file)?;
        let lines = content.split_inclusive('\n');
        text.extend(lines.skip_while(|line| line.starts_with('#') || line.starts_with("---")));
    }
    Ok(text.replace(image::OURS, reference))
}

fn package_chart(directory: &Path, repository: &str, digest: &str, helm: &Path) -> Result<()> {
    let copy = directory.join("chart");
    empty_directory(&copy)?;
    let chart = workspace::root().join(CHART).join(".");
    process::read(Command::new("cp").arg("-R").arg(chart).arg(&copy))?;
    let values = copy.join("values.yaml");
    fs::write(
        &values,
        with_image(&fs::read_to_string(&values)?, repository, digest)?,
    )?;
    let mut package = Command::new(helm);
    process::read(
        package
            .arg("package")
            .arg(&copy)
            .arg("--destination")
            .arg(directory),
    )?;
    Ok(fs::remove_dir_all(copy)?)
}

/// Returns the chart's `values.yaml`, with the released image in place of the development image.
fn with_image(values: &str, repository: &str, digest: &str) -> Result<String> {
    let parts = values.split_once("\nimage:\n");
    let parts =
        parts.and_then(|(before, rest)| Some((before, rest.split_once("  pullPolicy:")?.1)));
    let (before, after) = parts.context("values.yaml has no `image` with a `pullPolicy`")?;
    Ok(format!(
        "{before}\nimage:\n  # The image of operator, sidecar and engine.\n  repository: {repository}\n  \
         tag: \"{VERSION}\"\n  # Takes the place of the tag. Empty it to use another tag.\n  \
         digest: {digest}\n  pullPolicy:{after}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_values_and_manifests_name_no_image_for_development() {
        let values = fs::read_to_string(workspace::root().join(CHART).join("values.yaml")).unwrap();
        let values = with_image(&values, "r.example/a", "sha256:1").unwrap();
        assert!(values.contains("  digest: sha256:1\n  pullPolicy: IfNotPresent\n"));
        let manifests = install_manifests("r.example/a@sha256:1").unwrap();
        assert_eq!(manifests.matches("r.example/a@sha256:1").count(), 2);
        assert!(manifests.contains("kind: CustomResourceDefinition"));
        assert!(!(values + &manifests).contains("localhost/"));
    }

    #[test]
    fn a_repository_has_a_registry_and_no_tag() {
        check_repository("localhost:5000/team/dynomite-operator").unwrap();
        for wrong in [
            "operator",
            "r.example/a:1",
            "r.example/Team/a",
            "r.example/",
            "r/a\nb: c",
        ] {
            check_repository(wrong).unwrap_err();
        }
    }
}
