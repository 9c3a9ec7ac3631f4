//! Generates the custom resource definitions and the manual's reference pages from the code.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::stage::{Stage, Stages};
use crate::{process, reference, workspace};

/// Rewrites every generated file that is out of date.
pub(crate) fn run() -> Result<()> {
    let files = Stages::new().run("crds", generate)?;
    files.iter().try_for_each(|(path, text)| update(path, text))
}

/// Writes a generated file and prints its path, unless the file is up to date.
pub(crate) fn update(path: &Path, text: &str) -> Result<()> {
    if fs::read_to_string(path).is_ok_and(|present| present == text) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(path, text).with_context(|| format!("writing {}", path.display()))?;
    println!("wrote {}", path.display());
    Ok(())
}

/// Every generated file with its text.
pub(crate) fn generate(stage: &Stage) -> Result<BTreeMap<PathBuf, String>> {
    process::run(
        process::development_cargo("build").args(["--example", "print-crds"]),
        stage,
    )?;
    let program = workspace::target().join("debug/examples/print-crds");
    let printed = process::read(&mut Command::new(&program))?;
    let json = process::read(Command::new(&program).arg("--json"))?;
    // Keep the chart's copy of the CRDs outside `templates`, because there Helm would treat braces
    // in a field's description as template syntax.
    let directories =
        ["crds", "charts/dynomite-operator/files/crds"].map(|it| workspace::root().join(it));
    let documents = documents(&printed)?;
    Ok(directories
        .iter()
        .flat_map(|directory| {
            documents
                .iter()
                .map(|(name, text)| (directory.join(format!("{name}.yaml")), text.clone()))
        })
        .chain(reference::pages(&json)?)
        .collect())
}

/// Splits a YAML stream into documents, and returns each with its `metadata.name`.
fn documents(stream: &str) -> Result<Vec<(String, String)>> {
    stream
        .split("---\n")
        .filter(|text| !text.trim().is_empty())
        .map(|text| {
            let name = name(text).context("a definition without metadata.name")?;
            Ok((name.to_owned(), text.to_owned()))
        })
        .collect()
}

/// `metadata.name` of a document in block style.
pub(crate) fn name(document: &str) -> Option<&str> {
    document
        .lines()
        .skip_while(|line| *line != "metadata:")
        .skip(1)
        .take_while(|line| line.starts_with(' '))
        .find_map(|line| line.strip_prefix("  name: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_named_by_their_metadata() {
        let stream = "kind: A\nmetadata:\n  name: a.x\nspec:\n  name: no\n---\nmetadata:\n  labels: {}\n  name: b.x\n";
        let names: Vec<_> = documents(stream)
            .unwrap()
            .into_iter()
            .map(|(name, _)| name)
            .collect();
        assert_eq!(names, ["a.x", "b.x"]);
        documents("spec:\n  name: no\n").unwrap_err();
    }
}
