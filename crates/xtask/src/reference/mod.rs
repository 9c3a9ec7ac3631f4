//! Generates the manual's reference pages of errors, fields and reasons from the code.
//!
//! The page of metrics is not generated here, because that needs running programs. Tests write it
//! instead: see `dynomite_rig::metrics_page`.

mod error_texts;
mod errors;
mod fields;
mod reasons;

use std::path::PathBuf;

use anyhow::Result;

use crate::workspace;

const GENERATED: &str = "<!-- `cargo xtask crds` writes this page from comments in the code. -->";

/// Returns the path and the text of each generated page. `definitions` is the list of custom
/// resource definitions, in JSON.
pub(crate) fn pages(definitions: &str) -> Result<[(PathBuf, String); 3]> {
    let root = workspace::root();
    let definitions: Vec<_> = serde_json::from_str(definitions)?;
    Ok([
        (root.join("docs/reference/errors.md"), errors::page(&root)?),
        (
            root.join("docs/reference/fields.md"),
            fields::page(&definitions)?,
        ),
        (
            root.join("docs/reference/reasons.md"),
            reasons::page(&root)?,
        ),
    ])
}

/// Converts text to one line of Markdown that can be put into a table cell.
fn cell(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace('|', "\\|")
}
