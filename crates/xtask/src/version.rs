//! `cargo xtask version`: sets the version in `Cargo.toml`, and in the files that must repeat it
//! because their formats cannot refer to `Cargo.toml`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::{crds, filesystem, manifests, workspace};

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each file, with the texts that directly precede the version in it.
const PLACES: [(&str, &[&str]); 5] = [
    ("Cargo.toml", &["\nversion = \"", "\", version = \""]),
    (
        "charts/dynomite-operator/Chart.yaml",
        &["\nversion: ", "appVersion: \""],
    ),
    ("charts/dynomite-operator/README.md", &["image.tag="]),
    ("README.md", &["IMAGE_TAG="]),
    ("docs/guides/first-ring.md", &["IMAGE_TAG="]),
];

/// Gives all files a new version.
pub(crate) fn set(version: &str) -> Result<()> {
    let numbers = version.split('-').next().unwrap_or_default().split('.');
    ensure!(
        numbers.map(|it| it.parse::<u32>().is_ok()).eq([true; 3])
            && version.chars().all(is_of_version),
        "write a version such as 0.5.0 or 0.6.0-rc.1"
    );
    for (path, text) in files(version)? {
        crds::update(&path, &text)?;
    }
    manifests::run()
}

/// The contents that the files would have with this version.
pub(crate) fn files(version: &str) -> Result<BTreeMap<PathBuf, String>> {
    let file = |(name, marks): (&str, &[&str])| {
        let path = workspace::root().join(name);
        let mut text = filesystem::read_text(&path)?;
        for mark in marks {
            ensure!(
                text.contains(mark),
                "{name} lacks {mark:?}: correct xtask's version.rs"
            );
            text = with_version(&text, mark, version);
        }
        Ok((path, text))
    };
    PLACES.into_iter().map(file).collect()
}

fn with_version(text: &str, mark: &str, version: &str) -> String {
    let mut parts: Vec<&str> = text.split(mark).collect();
    let mut result = parts.remove(0).to_owned();
    for part in parts {
        let rest = part.trim_start_matches(is_of_version);
        // Replace only versions with three numbers. In `Cargo.toml`, the same text also precedes
        // the version of a renamed third-party dependency, which has fewer numbers.
        let is_ours = part[..part.len() - rest.len()].matches('.').count() >= 2;
        result.extend(if is_ours {
            [mark, version, rest]
        } else {
            [mark, "", part]
        });
    }
    result
}

fn is_of_version(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || ".-".contains(letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_versions_are_replaced() {
        let text = "tag=0.1.0-rc.1 and tag=0.9, tag=1.2.3\n";
        assert_eq!(
            with_version(text, "tag=", "7.0.0"),
            "tag=7.0.0 and tag=0.9, tag=7.0.0\n"
        );
    }
}
