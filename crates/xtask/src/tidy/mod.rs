//! `cargo xtask tidy`: checks the repository's own rules, which the compiler and clippy cannot
//! check.
//!
//! - `dependencies`, `purity`, `unsafe_code`: what a crate may use
//! - `quotes`: where bytes, which may be users' data, become text
//! - `layers`: what a part of a crate may use
//! - `leftovers`: marks of unfinished work
//! - `page_links`, `fault_table`, `documented_annotations`: pages agree with the code
//! - `long_items`: lists long functions and files
//! - `rust_source`: the outline of each source, for these checks

mod dependencies;
mod documented_annotations;
mod fault_table;
mod layers;
mod leftovers;
mod long_items;
mod page_links;
mod purity;
mod quotes;
pub(crate) mod rust_source;
mod unsafe_code;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::stage::Stages;
use crate::version::{self, VERSION};
use crate::{crds, workspace};
use rust_source::Source;

/// Runs every check and fails if one found something.
pub(crate) fn run() -> Result<()> {
    let mut stages = Stages::new();
    let result = check(&mut stages);
    stages.summary();
    result
}

/// Runs the checks as steps of a longer command, such as `cargo xtask test`. All checks run, even
/// after one has failed.
pub(crate) fn check(stages: &mut Stages) -> Result<()> {
    let root = workspace::root();
    let sources = rust_source::read_all(&root)?;
    let checks = [
        stages.run("tidy: dependencies", |_| {
            report(&dependencies::check(&sources)?)
        }),
        stages.run("tidy: purity", |_| report(&purity::check(&sources))),
        stages.run("tidy: leftovers", |_| report(&leftovers::check(&sources))),
        stages.run("tidy: quoted bytes", |_| report(&quotes::check(&sources))),
        stages.run("tidy: layers", |_| report(&layers::check(&sources))),
        stages.run("tidy: unsafe code", |_| report(&unsafe_code::check(&root)?)),
        stages.run("tidy: links", |_| {
            report(&page_links::check(&root, &find_files(&root, &["md"])?))
        }),
        stages.run("tidy: table of faults", |_| {
            let mut findings = Vec::new();
            for path in fault_table::PAGES {
                let page = fs::read_to_string(root.join(path)).context(path)?;
                findings.extend(fault_table::check(path, &page, &sources));
            }
            report(&findings)
        }),
        stages.run("tidy: annotations", |_| {
            let source = root.join(documented_annotations::SOURCE);
            let source = fs::read_to_string(source).context(documented_annotations::SOURCE)?;
            let pages = find_files(&root.join("docs"), &["md"])?;
            let pages: Result<Vec<_>, _> = pages.iter().map(fs::read_to_string).collect();
            report(&documented_annotations::check(&source, &pages?))
        }),
        stages.run("tidy: generated files", |stage| {
            report(&stale(crds::generate(stage)?, &root, "crds"))
        }),
        stages.run("tidy: version", |_| check_version()),
    ];
    print_sizes(&sources);
    let failures: Vec<_> = checks
        .into_iter()
        .filter_map(|check| Some(check.err()?.to_string()))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// The violations that a check has found. Each message says where the violation is, and why it is
/// wrong.
type Findings = Vec<String>;

fn report(findings: &Findings) -> Result<()> {
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

pub(crate) fn check_version() -> Result<()> {
    let command = format!("version {VERSION}");
    report(&stale(
        version::files(VERSION)?,
        &workspace::root(),
        &command,
    ))
}

/// The generated files that differ from the files on disk.
fn stale(generated: BTreeMap<PathBuf, String>, root: &Path, command: &str) -> Findings {
    generated
        .into_iter()
        .filter(|(path, text)| fs::read_to_string(path).ok().as_ref() != Some(text))
        .map(|(path, _)| {
            let path = path.strip_prefix(root).unwrap_or(&path).display();
            format!("{path} is not up to date: run `cargo xtask {command}`")
        })
        .collect()
}

/// Lists long functions and files. This is a hint for review, not a limit.
fn print_sizes(sources: &[Source]) {
    let long = long_items::long(sources);
    if long.is_empty() {
        return;
    }
    println!("long, worth a look:");
    for line in long {
        println!("    {line}");
    }
}

/// Lists the files below `root` that have one of the extensions, sorted. Hidden directories,
/// `target` and `node_modules` are skipped.
pub(crate) fn find_files(root: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut open = vec![root.to_owned()];
    while let Some(directory) = open.pop() {
        let entries =
            fs::read_dir(&directory).with_context(|| format!("listing {}", directory.display()))?;
        for entry in entries {
            let entry = entry?;
            let path = entry.path();
            let name = entry.file_name();
            let hidden = name.to_string_lossy().starts_with('.');
            let kind = entry.file_type()?;
            if kind.is_dir() && !hidden && name != "target" && name != "node_modules" {
                open.push(path);
            } else if kind.is_file()
                && path
                    .extension()
                    .is_some_and(|found| extensions.iter().any(|it| found == *it))
            {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_and_missing_generated_files_are_found() {
        let root = std::env::temp_dir().join(format!("xtask-stale-{}", std::process::id()));
        fs::create_dir_all(&root).unwrap();
        fs::write(root.join("same.yaml"), "a").unwrap();
        fs::write(root.join("edited.yaml"), "b").unwrap();
        let generated = ["same.yaml", "edited.yaml", "missing.yaml"]
            .map(|name| (root.join(name), "a".to_owned()));
        let findings = stale(BTreeMap::from(generated), &root, "crds");
        fs::remove_dir_all(&root).unwrap();
        assert_eq!(findings.len(), 2);
        assert!(findings[0].starts_with("edited.yaml is not up to date"));
        assert!(findings[1].starts_with("missing.yaml is not up to date"));
    }
}
