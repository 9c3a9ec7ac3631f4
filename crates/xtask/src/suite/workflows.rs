//! Lints the GitHub Actions workflows locally.

use std::process::Command;

use anyhow::Result;
use workshop::prebuilt::{ACTIONLINT, ZIZMOR};

use crate::stage::Stage;
use crate::{filesystem, process, workspace};

const DIRECTORY: &str = ".github/workflows";

/// Runs actionlint and zizmor on the workflows. They reject wrong syntax, wrong inputs, excessive
/// permissions, unpinned actions and template injection.
pub(crate) fn check(stage: &Stage) -> Result<()> {
    let files = filesystem::list(&workspace::root().join(DIRECTORY))?;
    let mut actionlint = Command::new(ACTIONLINT.fetch(stage)?.join("actionlint"));
    process::run(actionlint.args(&files), stage)?;
    let mut zizmor = Command::new(ZIZMOR.fetch(stage)?.join("zizmor"));
    process::run(zizmor.arg("--offline").args(&files), stage).map(drop)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser as _;

    use super::*;

    #[test]
    fn images_and_releases_use_the_pinned_compiler() {
        let read = |path| fs::read_to_string(workspace::root().join(path)).unwrap();
        let pin = read("rust-toolchain.toml");
        let channel = pin.lines().find_map(|line| line.strip_prefix("channel = "));
        let version = channel.unwrap().trim_matches('"');
        let release = read(".github/workflows/release.yaml");
        assert!(release.contains(&format!("RUSTUP_TOOLCHAIN: {version}\n")));
        for text in [release, read("Dockerfile")] {
            assert!(text.contains(&format!("rust:{version}-")), "{text}");
        }
    }

    /// Tests that the xtask commands in the workflows are valid. The release workflow runs only on
    /// a tag, so a renamed option would otherwise go unnoticed until it breaks a release.
    #[test]
    fn the_workflows_call_commands_that_exist() {
        let mut calls = 0;
        for entry in fs::read_dir(workspace::root().join(DIRECTORY)).unwrap() {
            let text = fs::read_to_string(entry.unwrap().path()).unwrap();
            for (_, call) in text.lines().filter_map(|it| it.split_once("run: cargo ")) {
                if call.starts_with("xtask ") {
                    let parsed = crate::Arguments::try_parse_from(call.split_whitespace());
                    assert_eq!(parsed.err().map(|error| error.to_string()), None, "{call}");
                    calls += 1;
                }
            }
        }
        assert!(calls > 0);
    }
}
