//! Wording that a reader must decode: rare words, sentences without a noun, logs of one word.
//!
//! The rules are simple, and prefer a miss to a false alarm.

use std::path::Path;

use anyhow::Result;

use super::Findings;
use super::rust_source::{Source, line, words};
use crate::filesystem;

/// The kinds of files that have comments, messages or prose.
const EXTENSIONS: [&str; 14] = [
    "go", "java", "md", "mjs", "php", "py", "rb", "rs", "sh", "tcl", "toml", "tpl", "txt", "yaml",
];

/// Files and folders that quote Kubernetes, an earlier release, or the rules themselves.
const QUOTATIONS: [&str; 4] = ["crds", "recorded", "released-crds.yaml", "plain_words.rs"];

/// Each forbidden phrase, and what to write instead.
const PHRASES: [(&[&str], &str); 7] = [
    (&["whoever"], "name the thing"),
    (&["whose"], "use `with`, or two sentences"),
    (&["of", "whom"], "repeat the noun"),
    (&["anew"], "write `again`"),
    (&["thereof"], "repeat the noun"),
    (&["such", "a", "one"], "repeat the noun"),
    (&["by", "itself"], "write `alone` or `automatically`"),
];

/// If one of these words follows "What", no noun comes before the verb.
const NO_NOUNS: &str = "is was are were has have had does do did may must can cannot will would \
    could should stays happens remains counts comes goes it they we you one else";

/// If one of these words follows "Who", a noun comes before the verb.
const ARTICLES: [&str; 5] = ["a", "an", "the", "this", "each"];

const LOG_MACROS: [&str; 5] = ["error!(", "warn!(", "info!(", "debug!(", "trace!("];

/// Every finding in the files below `root`, and in the log messages of `sources`.
pub(crate) fn check(root: &Path, sources: &[Source]) -> Result<Findings> {
    let mut findings: Findings = sources.iter().flat_map(short_logs).collect();
    for file in super::find_files(root, &EXTENSIONS)? {
        let path = file.strip_prefix(root)?;
        if !path
            .iter()
            .any(|part| QUOTATIONS.iter().any(|it| part == *it))
        {
            findings.extend(riddles(path, &filesystem::read_text(&file)?));
        }
    }
    Ok(findings)
}

/// The forbidden phrases of a text, and its sentences that begin without a noun.
fn riddles(path: &Path, text: &str) -> Findings {
    let is_page = path.extension().is_some_and(|it| it == "md");
    let mut findings = Vec::new();
    let mut report = |offset, problem: String| {
        findings.push(format!(
            "{}:{}: {problem}",
            path.display(),
            line(text, offset)
        ));
    };
    for offset in word_starts(text) {
        let rest = &text[offset..];
        for (phrase, advice) in PHRASES {
            let mut found = run_of_words(rest);
            if phrase
                .iter()
                .all(|word| found.next().is_some_and(|it| it.eq_ignore_ascii_case(word)))
            {
                report(offset, format!("`{}`: {advice}", phrase.join(" ")));
            }
        }
        if lacks_noun(rest) && !is_question(rest) && !is_title(&text[..offset], is_page) {
            let opening = run_of_words(rest).take(2).collect::<Vec<_>>().join(" ");
            report(
                offset,
                format!("`{opening}` begins a sentence: begin with the noun"),
            );
        }
    }
    findings
}

fn word_starts(text: &str) -> impl Iterator<Item = usize> {
    let is_start = |offset: &usize| !text[..*offset].ends_with(char::is_alphanumeric);
    let letters = text.match_indices(char::is_alphabetic);
    letters.map(|(offset, _)| offset).filter(is_start)
}

/// The words at the start of `text`, up to the first punctuation. The run goes on across the line
/// breaks of comments and strings, and across the underscores of a test's name.
fn run_of_words(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = text.find(|it: char| !it.is_alphanumeric());
        let (word, rest) = text.split_at(end.unwrap_or(text.len()));
        text = rest.trim_start_matches([' ', '_']);
        if let Some(next_line) = text.trim_start_matches('\\').strip_prefix('\n') {
            text = next_line.trim_start_matches([' ', '\t', '/', '!', '#']);
        }
        Some(word).filter(|word| !word.is_empty())
    })
}

fn lacks_noun(sentence: &str) -> bool {
    let mut words = run_of_words(sentence);
    match (words.next(), words.next()) {
        (Some("What"), Some(next)) => NO_NOUNS.split(' ').any(|word| word == next),
        (Some("Who"), Some(next)) => !ARTICLES.contains(&next),
        (Some("One"), Some("that")) => true,
        _ => false,
    }
}

fn is_question(sentence: &str) -> bool {
    sentence.matches(['.', '?', '"', '|']).next() == Some("?")
}

/// Whether the text after `before` is a heading, a quoted heading, or the text of a link.
fn is_title(before: &str, is_page: bool) -> bool {
    before.ends_with("## ") || before.ends_with('[') || is_page && before.ends_with("# ")
}

/// The log messages of one word. Nobody can search for them.
fn short_logs(source: &Source) -> Findings {
    let mut findings = Vec::new();
    for name in LOG_MACROS {
        for start in words(&source.code, name) {
            // A message like "{error}" is worded elsewhere.
            if let Some(message) = message(source, start + name.len())
                && !message.contains([' ', '{'])
            {
                let (path, line) = (source.path.display(), line(&source.code, start));
                findings.push(format!("{path}:{line}: the log message {message} is one word: say what happened to which object"));
            }
        }
    }
    findings
}

/// The first argument that is only a string, of the call that has its arguments at `start`.
fn message(source: &Source, mut start: usize) -> Option<&str> {
    let mut depth = 0_u32;
    for (offset, byte) in source.code.bytes().enumerate().skip(start) {
        match byte {
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' if depth > 0 => depth -= 1,
            b',' | b')' if depth == 0 => {
                let argument = source.text[start..offset].trim();
                if argument.starts_with('"') && source.code[start..offset].trim().is_empty() {
                    return Some(argument);
                }
                if byte == b')' {
                    break;
                }
                start = offset + 1;
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_phrase_is_found_in_any_case_with_its_line() {
        for (phrase, _) in PHRASES {
            let text = format!("é\n// {}", phrase.join(" ").to_uppercase());
            let findings = riddles(Path::new("a.rs"), &text);
            assert_eq!(findings.len(), 1, "{text}");
            assert!(findings[0].starts_with("a.rs:2: "), "{findings:?}");
        }
    }

    #[test]
    fn riddles_are_found_across_lines_and_in_names() {
        for (path, text) in [
            ("a.rs", "/// It heals by\n    /// itself."),
            ("a.rs", "\"it heals by \\\n    itself\""),
            ("a.rs", "fn a_ring_heals_by_itself() {}"),
            ("a.rs", "/// What is built."),
            ("a.rs", "/// A node. Who\n/// must have signed."),
            ("a.rs", "\"One that grants is a donor\""),
            ("a.md", "What it needs is time. Why?"),
            ("a.yaml", "# Who may connect."),
        ] {
            assert_eq!(riddles(Path::new(path), text).len(), 1, "{text}");
        }
    }

    #[test]
    fn plain_sentences_questions_and_titles_pass() {
        for (path, text) in [
            ("a.rs", "/// What the store has. Who the peer is."),
            ("a.rs", "/// Who leads this token?"),
            ("a.rs", "/// It says who is there, and what is left."),
            ("a.rs", "/// A node to stand by. Itself, a new one."),
            ("a.rs", "enum Who { What, One }"),
            ("a.rs", "page.split_once(\"## What stays open\")"),
            ("a.md", "# What is where\n\nSee [What is checked](b.md)."),
        ] {
            assert_eq!(riddles(Path::new(path), text), Findings::new(), "{text}");
        }
    }

    #[test]
    fn only_log_messages_of_one_word_are_found() {
        for (call, findings) in [
            (r#"info!("done")"#, 1),
            (
                r#"tracing::warn!(%error, kind = f("a b", 1), "failed",)"#,
                1,
            ),
            (r#"info!(kind = "backup", "stored the manifest")"#, 0),
            (r#"error!("{error:#}")"#, 0),
            (r#"debug!("sent {}", "it")"#, 0),
            (r#"info!(node); f("done")"#, 0),
            (r#"compile_error!("no") // info!("done")"#, 0),
        ] {
            let source = Source::new("a.rs".into(), call);
            assert_eq!(short_logs(&source).len(), findings, "{call}");
        }
    }
}
