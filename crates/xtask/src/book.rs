//! `cargo xtask book`: builds the manual into a searchable website.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use workshop::prebuilt::{self, MDBOOK};

use crate::stage::{Stage, Stages};
use crate::{process, workspace};

pub(crate) fn run() -> Result<()> {
    let site = Stages::new().run("book", build)?;
    println!("open {}", site.join("index.html").display());
    Ok(())
}

/// Builds the site, and returns its directory.
pub(crate) fn build(stage: &Stage) -> Result<PathBuf> {
    let program = match process::find("mdbook") {
        Some(installed) if !prebuilt::run_here() => installed,
        _ => MDBOOK.fetch(stage)?.join("mdbook"),
    };
    let site = workspace::target().join("book");
    let mut mdbook = Command::new(program);
    mdbook.arg("build").arg(workspace::root().join("docs"));
    process::run(mdbook.arg("--dest-dir").arg(&site), stage)?;
    Ok(site)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filesystem::read_text;

    /// The site's search ranks a match in a heading above a match in the text.
    #[test]
    fn the_terms_that_users_search_for_are_in_headings() {
        for (term, page) in [
            ("TTL", "reference/ttl.md"),
            ("Raft", "internals/consensus.md"),
            ("CPU", "guides/changes.md"),
            ("CPU", "reference/thresholds.md"),
            ("permissions", "reference/plugin.md"),
            ("errors", "reference/errors.md"),
        ] {
            let docs = workspace::root().join("docs");
            let text = read_text(&docs.join(page)).unwrap();
            let mut headings = text.lines().filter(|it| it.starts_with('#'));
            assert!(headings.any(|it| it.contains(term)), "{page}: {term}");
            assert!(read_text(&docs.join("SUMMARY.md")).unwrap().contains(page));
        }
    }
}
