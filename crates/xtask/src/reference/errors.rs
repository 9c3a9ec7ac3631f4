//! Generates the manual's page of errors from the error texts in the engine's Rust and Lua sources.
//!
//! Every string that begins with an error code gets a row. Most of these errors refuse a command,
//! and their text ends with advice. Any other error of Dynomite's own needs a paragraph such as
//! `Executed: maybe. Retry.` in the comment above it. If that paragraph is missing, generating the
//! page fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::error_texts::{self, ErrorText, VARIABLE};
use super::{GENERATED, cell};
use crate::filesystem::read_text;
use crate::tidy::{find_files, rust_source};

/// The folders that are searched for error texts, because their code replies to clients.
const FOLDERS: [&str; 5] = [
    "crates/dynomite-engine/src",
    "crates/dynomite-order/src",
    "crates/dynomite-protocol/src/memcached",
    "crates/dynomite-protocol/src/resp",
    "crates/dynomite-server/src",
];
/// A file that the search skips. It only holds prefixes of errors, with which the engine compares
/// replies.
const PATTERNS: &str = "crates/dynomite-engine/src/answer/errors.rs";
/// The file with the errors of requests that fail in transit. Such a request may have been
/// executed, so each of these errors needs an explicit "Executed:" note.
const FAILURES: &str = "crates/dynomite-engine/src/error_text.rs";

const INTRODUCTION: &str = "\
This table lists the errors that a ring itself sends to Redis and memcached clients. Search it for a few words of your error.
`COMMAND` stands for the name of your command, and `…` for a part that varies. A memcached client gets `SERVER_ERROR` in place of `ERR`.
A few rows have hardly any fixed text. Use such a row only if no other row matches. For a ring without Kubernetes, see [what the fields of the spec are called there](../guides/local-ring.md).

| executed | meaning |
|---|---|
| maybe | A write may have taken effect, or may still take effect. A retry can apply it twice: for example, `INCR` then counts twice. The same holds when the connection closes before the answer. |
| yes | The request took effect, but you do not get its answer. |
| no | The command had no effect, so a retry is safe. |
| up to here | The refused command had no effect. If a script called it, the script's earlier commands stay executed. |

A command for keys on several nodes, such as `MSET` or `DEL`, can fail on one node after it has run on another, whatever the error is.
A script or function can return any of these texts itself, after it has written. So treat every error of a script as \"up to here\" at best.
A function must declare its keys in every database, so the advice to use databases 1 to 15 holds only for `EVAL`.
See [after an error](clients.md#after-an-error) for what this means in common frameworks.

Any other error comes from the store, and means what it means on a single server. Examples are `WRONGTYPE`, `BUSY`, and [`OOM command not allowed`](../runbooks/full.md).";

const PERMISSION_ADVICE: &str =
    "Extend the [user's permissions](users.md), or connect as another user.";
const IMITATED_ADVICE: &str = "Correct the request. A single server refuses it too.";

/// Whether the failed command took effect. The page sorts its rows in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Executed {
    Maybe,
    Yes,
    No,
    UpToHere,
}

#[derive(Debug, PartialEq, Eq)]
enum Row {
    Own(Executed, String),
    /// An error that copies the text of a Redis or memcached error.
    Imitated,
    /// An error that is sent only to another engine, never to a client.
    Internal,
}

pub(super) fn page(root: &Path) -> Result<String> {
    let (mut own, mut imitated) = (BTreeMap::new(), BTreeSet::new());
    for (path, error) in all_errors(root)? {
        let row = row(&error, path == FAILURES);
        let code = if error.text.contains('`') {
            format!("`` {} ``", cell(&error.text))
        } else {
            format!("`{}`", cell(&error.text))
        };
        match row.with_context(|| format!("{path}: the error {code}"))? {
            Row::Own(executed, advice) => drop(own.insert((executed, code), advice)),
            Row::Imitated => drop(imitated.insert(code)),
            Row::Internal => {}
        }
    }
    let mut page = format!("# Errors that clients get\n\n{GENERATED}\n\n{INTRODUCTION}\n");
    page.push_str("\n## All errors\n\n| error | executed | what to do |\n|---|---|---|\n");
    for ((executed, code), advice) in own {
        imitated.remove(&code);
        let executed = match executed {
            Executed::Maybe => "maybe",
            Executed::Yes => "yes",
            Executed::No => "no",
            Executed::UpToHere => "up to here",
        };
        writeln!(page, "| {code} | {executed} | {} |", linked(&cell(&advice)))?;
    }
    let imitated: Vec<_> = imitated.into_iter().collect();
    writeln!(
        page,
        "| {} | no | {IMITATED_ADVICE} |",
        imitated.join("<br>")
    )?;
    Ok(page)
}

fn all_errors(root: &Path) -> Result<Vec<(String, ErrorText)>> {
    let mut found = Vec::new();
    let sources = rust_source::read_all(root)?;
    for source in rust_source::outside_tests(&sources) {
        let path = source.path.display().to_string();
        if FOLDERS.iter().any(|it| path.starts_with(it)) && path != PATTERNS {
            let errors = error_texts::in_rust(source)?;
            found.extend(errors.into_iter().map(|it| (path.clone(), it)));
        }
    }
    for file in find_files(&root.join(FOLDERS[0]), &["lua"])? {
        let errors = error_texts::in_lua(&read_text(&file)?);
        found.extend(
            errors
                .into_iter()
                .map(|it| (file.display().to_string(), it)),
        );
    }
    Ok(found)
}

fn row(error: &ErrorText, needs_note: bool) -> Result<Row> {
    let (executed, advice) = match error.note.as_deref().map(|it| it.split_once('.')) {
        Some(Some(("maybe", advice))) => (Executed::Maybe, advice),
        Some(Some(("yes", advice))) => (Executed::Yes, advice),
        Some(Some(("no", advice))) => (Executed::No, advice),
        Some(Some(("internal", _))) => return Ok(Row::Internal),
        Some(_) => {
            bail!("after \"Executed:\", write \"yes.\", \"no.\", \"maybe.\" or \"internal.\"")
        }
        None if needs_note || admits_execution(&error.text) => {
            bail!("add a paragraph \"Executed: ...\" to its comment")
        }
        None if error.text.starts_with("NOPERM ") && !error.text.contains("Dynomite:") => {
            (Executed::No, PERMISSION_ADVICE)
        }
        None if !error.text.contains("Dynomite:") => return Ok(Row::Imitated),
        None if error.is_in_script => (Executed::UpToHere, ""),
        None => (Executed::No, ""),
    };
    let advice = match (advice.trim(), advice_in(&error.text)) {
        ("", Some(advice)) => advice,
        // Use generic advice, because a note in a comment would change the Lua script's digest.
        ("", None) if error.is_in_script => {
            "Avoid this command, or remove the cause that the error names.".to_owned()
        }
        (advice, _) => advice.to_owned(),
    };
    ensure!(
        !advice.is_empty(),
        "say what to do, in the text or after \"Executed: no.\""
    );
    Ok(Row::Own(executed, advice))
}

fn admits_execution(text: &str) -> bool {
    text.contains("was executed") || text.contains("been executed")
}

/// The advice at the end of an error of the form `Dynomite: what is wrong: what to do`.
fn advice_in(text: &str) -> Option<String> {
    let (_, message) = text.split_once("Dynomite: ")?;
    let message = message.trim_start_matches("Not executed: ");
    let start = [": ", "; "]
        .into_iter()
        .filter_map(|it| message.rfind(it))
        .max()?;
    let mut advice = message[start + 2..].chars();
    let first = advice.next().filter(|it| *it != VARIABLE)?;
    let rest = advice.as_str();
    Some(format!("{}{rest}.", first.to_ascii_uppercase()))
}

/// Turns "runbook `full.md`" into a link. A comment cannot have the link, because rustdoc would not find its target.
fn linked(advice: &str) -> String {
    let Some((before, rest)) = advice.split_once("runbook `") else {
        return advice.to_owned();
    };
    let (page, after) = rest.split_once('`').unwrap_or((rest, ""));
    format!("{before}[runbook](../runbooks/{page}){after}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row_of(text: &str, note: Option<&str>) -> Result<Row> {
        let error = ErrorText {
            text: text.to_owned(),
            note: note.map(str::to_owned),
            is_in_script: false,
        };
        row(&error, false)
    }

    #[test]
    fn the_advice_comes_from_the_comment_or_else_from_the_text() {
        let text = "ERR Dynomite: Not executed: too long: send less";
        for (note, executed, advice) in [
            (None, Executed::No, "Send less."),
            (Some("yes."), Executed::Yes, "Send less."),
            (
                Some("maybe. Check. Retry."),
                Executed::Maybe,
                "Check. Retry.",
            ),
        ] {
            assert_eq!(
                row_of(text, note).unwrap(),
                Row::Own(executed, advice.to_owned())
            );
        }
        assert_eq!(row_of("ERR syntax error", None).unwrap(), Row::Imitated);
        assert_eq!(
            row_of(text, Some("internal. No client.")).unwrap(),
            Row::Internal
        );
    }

    #[test]
    fn an_error_without_advice_or_with_an_unstated_outcome_is_refused() {
        for (text, note) in [
            ("ERR Dynomite: Not executed: too long", None),
            ("ERR Dynomite: It was executed: ask for less", None),
            ("ERR Dynomite: too long: send less", Some("perhaps.")),
        ] {
            assert!(row_of(text, note).is_err(), "{text}");
        }
    }

    #[test]
    fn a_runbook_becomes_a_link() {
        assert_eq!(
            linked("See the runbook `a.md` now."),
            "See the [runbook](../runbooks/a.md) now."
        );
    }
}
