//! Writes an image as one tar that is an OCI layout and a `docker save` archive at once.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
pub use flate2::Compression;
use flate2::GzBuilder;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::tree::{LayerEntry, Tree};

pub struct ImageSpec {
    /// Full references with registry and tag, for example `localhost/redis:7`.
    pub references: Vec<String>,
    /// The files of the image's only layer.
    pub tree: Tree,
    /// The `uid:gid` that the container's processes run as.
    pub user: String,
    /// The environment variables, each as `NAME=value`.
    pub environment: Vec<String>,
    /// The default command. Empty if the pod always specifies a command.
    pub command: Vec<String>,
    /// `org.opencontainers.image.*` labels.
    pub labels: BTreeMap<String, String>,
    /// The gzip level. Use the fastest, unless the image may be pushed to a registry.
    pub compression: Compression,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The digest of the image's OCI manifest, as `sha256:…`. The same input gives the same digest.
    pub digest: String,
    /// The compressed size in bytes, which a registry would store and a node would pull.
    pub compressed: u64,
}

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// Writes the image `spec` to the archive `out`. containerd finds the image's blobs through
/// `index.json`, and Docker finds the same blobs through `manifest.json`.
pub fn write(spec: &ImageSpec, out: &Path) -> Result<Written> {
    let plain = spec.tree.to_tar()?;
    let layer = Blob::new(compress(&plain, spec.compression)?);
    let config = Blob::of(&config(spec, &sha256(&plain)))?;
    let manifest = Blob::of(&json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": config.descriptor(CONFIG),
        "layers": [layer.descriptor(LAYER)],
    }))?;
    let named: Vec<_> = spec
        .references
        .iter()
        .map(|reference| {
            let mut named = manifest.descriptor(MANIFEST);
            named["annotations"] = json!({
                "io.containerd.image.name": reference,
                "org.opencontainers.image.ref.name": tag(reference),
            });
            named
        })
        .collect();
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": named,
    });
    let docker = json!([{
        "Config": config.path(),
        "RepoTags": spec.references,
        "Layers": [layer.path()],
    }]);
    let digest = manifest.digest.clone();
    let compressed = [&layer, &config, &manifest]
        .iter()
        .map(|blob| blob.content.len() as u64)
        .sum();

    let mut files = Tree::new();
    files.add_text("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#);
    files.add_text("index.json", &index.to_string());
    files.add_text("manifest.json", &docker.to_string());
    for blob in [layer, config, manifest] {
        let path = blob.path();
        files.add(
            &path,
            LayerEntry::File {
                mode: 0o644,
                content: blob.content,
            },
        );
    }
    save(&files, out)?;
    Ok(Written { digest, compressed })
}

/// This machine's CPU architecture, by the name that images use.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The image configuration. `os` and `architecture` are required: containerd ignores an image
/// without them.
fn config(spec: &ImageSpec, diff_id: &str) -> Value {
    json!({
        "created": "1970-01-01T00:00:00Z",
        "architecture": architecture(),
        "os": "linux",
        "config": {
            "User": spec.user,
            "Env": spec.environment,
            "Cmd": spec.command,
            "WorkingDir": "/",
            "Labels": spec.labels,
        },
        "rootfs": { "type": "layers", "diff_ids": [diff_id] },
        "history": [{ "created": "1970-01-01T00:00:00Z", "created_by": "cargo xtask images" }],
    })
}

/// Writes a temporary file and renames it to `out`, so that an interrupted build leaves no partial
/// archive.
fn save(files: &Tree, out: &Path) -> Result<()> {
    let bytes = files.to_tar()?;
    if let Some(directory) = out.parent() {
        fs::create_dir_all(directory)?;
    }
    let partial = out.with_extension("partial");
    fs::write(&partial, bytes).with_context(|| format!("writing {}", partial.display()))?;
    fs::rename(&partial, out).with_context(|| format!("writing {}", out.display()))
}

/// One content-addressed file of the archive.
struct Blob {
    digest: String,
    content: Vec<u8>,
}

impl Blob {
    fn new(content: Vec<u8>) -> Self {
        Self {
            digest: sha256(&content),
            content,
        }
    }

    fn of(value: &Value) -> Result<Self> {
        Ok(Self::new(serde_json::to_vec(value)?))
    }

    fn descriptor(&self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "digest": self.digest, "size": self.content.len() })
    }

    fn path(&self) -> String {
        format!("blobs/{}", self.digest.replace(':', "/"))
    }
}

/// Compresses with gzip. The header has no file name and no time, so that the result is
/// reproducible.
fn compress(plain: &[u8], compression: Compression) -> Result<Vec<u8>> {
    let mut encoder = GzBuilder::new().mtime(0).write(Vec::new(), compression);
    encoder.write_all(plain)?;
    Ok(encoder.finish()?)
}

/// The digest of `bytes` as image manifests write it.
pub fn sha256(bytes: &[u8]) -> String {
    format!("sha256:{}", sha256_digits(bytes))
}

/// The digest of `bytes` in lower-case hexadecimal digits.
pub fn sha256_digits(bytes: &[u8]) -> String {
    Sha256::digest(bytes)
        .iter()
        .fold(String::new(), |mut text, byte| {
            use std::fmt::Write as _;
            let _ = write!(text, "{byte:02x}");
            text
        })
}

/// The tag of a full reference. Only the part after the last slash is searched, because a
/// registry's port also follows a colon.
fn tag(reference: &str) -> &str {
    let name = reference.rsplit('/').next().unwrap_or(reference);
    name.split_once(':').map_or("latest", |(_, tag)| tag)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn spec() -> ImageSpec {
        let mut tree = Tree::new();
        tree.add_text("etc/passwd", "root:x:0:0::/:/bin/false\n");
        ImageSpec {
            compression: Compression::default(),
            references: vec!["localhost/example:dev".to_owned()],
            tree,
            user: "65532:65532".to_owned(),
            environment: vec!["PATH=/usr/local/bin".to_owned()],
            command: Vec::new(),
            labels: BTreeMap::new(),
        }
    }

    fn files(archive: &Path) -> BTreeMap<String, Vec<u8>> {
        let mut archive = tar::Archive::new(fs::File::open(archive).unwrap());
        archive
            .entries()
            .unwrap()
            .map(|entry| {
                let mut entry = entry.unwrap();
                let path = entry.path().unwrap().display().to_string();
                let mut content = Vec::new();
                entry.read_to_end(&mut content).unwrap();
                (path, content)
            })
            .collect()
    }

    #[test]
    fn both_indexes_name_blobs_that_are_there_with_their_digests() {
        let out = std::env::temp_dir().join(format!("xtask-oci-{}.tar", std::process::id()));
        let first = write(&spec(), &out).unwrap();
        let bytes = fs::read(&out).unwrap();
        let second = write(&spec(), &out).unwrap();
        assert_eq!(
            (first, bytes),
            (second.clone(), fs::read(&out).unwrap()),
            "not reproducible"
        );
        let files = files(&out);
        fs::remove_file(&out).unwrap();
        for (path, content) in &files {
            if let Some(digest) = path.strip_prefix("blobs/sha256/").filter(|d| !d.is_empty()) {
                assert_eq!(sha256(content), format!("sha256:{digest}"));
            }
        }
        let docker: Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        assert!(files.contains_key(docker[0]["Config"].as_str().unwrap()));
        assert!(files.contains_key(docker[0]["Layers"][0].as_str().unwrap()));
        assert_eq!(docker[0]["RepoTags"][0], "localhost/example:dev");
        let index: Value = serde_json::from_slice(&files["index.json"]).unwrap();
        assert_eq!(index["manifests"][0]["digest"], second.digest.as_str());
    }

    #[test]
    fn tag_is_not_confused_by_a_port() {
        assert_eq!(tag("localhost:5000/a/b:v1"), "v1");
        assert_eq!(tag("localhost:5000/a/b"), "latest");
    }
}
