//! Generates the manual's page on the reasons of conditions and Events. The text comes from the doc
//! comments of the constants and enum variants that define the reasons.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::{GENERATED, cell};
use crate::filesystem::read_text;
use crate::tidy::find_files;

/// The sections of the page. Each has a title, and the source files below `crates/` that define its
/// reasons.
const SECTIONS: [(&str, &[&str]); 6] = [
    ("Conditions", &["dynomite-api/src/crd/condition.rs"]),
    (
        "Reasons of conditions",
        &["dynomite-planner/src/reason/condition.rs"],
    ),
    (
        "Waits and warnings",
        &["dynomite-planner/src/reason/wait.rs"],
    ),
    (
        "Reasons and findings of a node",
        &["dynomite-lifecycle/src/reason.rs"],
    ),
    (
        "Backups and restores",
        &["dynomite-planner/src/reason/backup.rs"],
    ),
    (
        "Events",
        &[
            "dynomite-planner/src/reason/event.rs",
            "dynomite-operator/src/status/events.rs",
        ],
    ),
];

const INTRODUCTION: &str = "\
Search this page for a condition or a reason that you see in `kubectl describe dyn NAME` or `kubectl events --for dyn/NAME`.
The message next to the reason tells you which object is affected. The [runbooks](../runbooks/index.md) explain how to fix each problem.

The reason of a condition may also be listed under \"Waits and warnings\" or \"Reasons and findings of a node\".
Errors from the API server, from a bucket or from a node's data transfer are reported with their own reasons, which are not listed here.
For such an error, read its message and the runbook for [backups](../runbooks/backup-fails.md) or [restores](../runbooks/restore-fails.md).";

pub(super) fn page(root: &Path) -> Result<String> {
    let crates = root.join("crates");
    for file in find_files(&crates.join("dynomite-planner/src"), &["rs"])? {
        if let Some(name) = unlisted(&read_text(&file)?) {
            bail!(
                "{}: make {name} a constant in the module `reason`",
                file.display()
            );
        }
    }
    let contract = find_files(&crates.join("dynomite-api/src/contract"), &["rs"])?;
    let contract: String = contract
        .iter()
        .map(|it| read_text(it))
        .collect::<Result<_>>()?;
    let mut page = format!("# Conditions, reasons and Events\n\n{GENERATED}\n\n{INTRODUCTION}\n");
    for (title, files) in SECTIONS {
        let mut rows = BTreeMap::new();
        for file in files {
            rows.extend(meanings(&read_text(&crates.join(file))?, &contract).context(*file)?);
        }
        writeln!(page, "\n## {title}\n\n| name | meaning |\n|---|---|")?;
        for (name, meaning) in rows {
            writeln!(page, "| `{name}` | {meaning} |")?;
        }
    }
    Ok(page)
}

/// Finds a reason for an Event or a status message that `source` writes as a string literal instead
/// of a constant. Such a reason would be missing from the generated page.
fn unlisted(source: &str) -> Option<&str> {
    let calls = [
        "Action::normal(",
        "Action::warning(",
        "warn_once(pass, step,",
        "EventKind::Normal,",
        "EventKind::Warning,",
        "Notice::informs(",
        "Notice::waits(",
        "Notice::asks_person(",
    ];
    let mut arguments = calls
        .into_iter()
        .flat_map(|call| source.split(call).skip(1));
    arguments.find_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
}

/// Returns the public string constants and enum variants of a rustfmt-formatted file, each with its
/// doc comment. If a constant is defined as another constant, its value is looked up in `contract`,
/// the source text of `dynomite_api::contract`.
fn meanings(source: &str, contract: &str) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    let mut comment = String::new();
    let mut in_enum = false;
    for line in source.replace("=\n   ", "=").lines() {
        if let Some(text) = line.trim_start().strip_prefix("///") {
            comment.push_str(text);
            continue;
        }
        in_enum = line.starts_with("pub enum ") || in_enum && line != "}";
        let name = match line.split_once(": &str = ") {
            Some((_, value)) if line.starts_with("pub") => {
                Some(text_of(value, contract).with_context(|| format!("no text for `{line}`"))?)
            }
            _ => line.trim_start().strip_suffix(',').filter(|_| in_enum),
        };
        if let Some(name) = name {
            ensure!(!comment.is_empty(), "give {name} a doc comment");
            found.insert(name.to_owned(), cell(&comment));
        }
        comment.clear();
    }
    ensure!(!found.is_empty(), "the file names no reason");
    Ok(found)
}

fn text_of<'a>(value: &'a str, contract: &'a str) -> Option<&'a str> {
    let literal = match value.trim_end_matches(';').rsplit_once("::") {
        Some((_, name)) => contract.split_once(&format!("const {name}:"))?.1,
        None => value,
    };
    literal.split('"').nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_and_variants_are_read_with_their_comments() {
        let source = "/// One\n/// two.\npub const A: &str = \"Aa\";\n\
                      /// Three.\npub const B: &str =\n    contract::X;\n\
                      /// No.\npub enum E {\n    /// Four.\n    Cc,\n}\nstruct S {\n    no: u8,\n}\n";
        let found = meanings(source, "pub const X: &str = \"Bb\";").unwrap();
        let found: Vec<_> = found.iter().map(|(a, b)| format!("{a} {b}")).collect();
        assert_eq!(found, ["Aa One two.", "Bb Three.", "Cc Four."]);
    }

    #[test]
    fn a_literal_reason_is_found() {
        assert_eq!(
            unlisted("Action::normal(\n    \"New\", message)"),
            Some("New")
        );
        assert_eq!(unlisted("Action::normal(reason::NEW, \"text\")"), None);
    }

    #[test]
    fn a_reason_without_a_comment_is_refused() {
        let error = meanings("pub const A: &str = \"Aa\";", "").unwrap_err();
        assert_eq!(error.to_string(), "give Aa a doc comment");
    }
}
