//! Prints results to standard output, and notes and questions to standard error.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write as _};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::text::{is_control, plain};

/// The error when standard output is a pipe whose reader has exited, as `head` does. The plugin
/// then exits successfully.
#[derive(Debug, thiserror::Error)]
#[error("standard output is closed")]
pub(crate) struct ReaderGone;

#[derive(Args, Clone, Copy)]
pub(crate) struct Format {
    /// Print machine-readable output in this format
    #[arg(short, long)]
    output: Option<Notation>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Notation {
    Json,
    Yaml,
}

impl Format {
    pub(crate) fn is_for_people(self) -> bool {
        self.output.is_none()
    }

    pub(crate) fn render<T: Serialize>(
        self,
        value: &T,
        for_people: impl FnOnce(&T) -> String,
    ) -> Result<String> {
        Ok(match self.output {
            None => for_people(value),
            Some(Notation::Json) => json(value)?,
            Some(Notation::Yaml) => format!("---\n{}", serde_yaml::to_string(value)?.trim_end()),
        })
    }
}

/// Formats JSON with all terminal control characters escaped. JSON itself requires escapes for only
/// some of them.
fn json(value: &impl Serialize) -> Result<String> {
    let mut text = String::new();
    for c in serde_json::to_string_pretty(value)?.chars() {
        if c != '\n' && is_control(c) {
            write!(text, "\\u{:04x}", u32::from(c))?;
        } else {
            text.push(c);
        }
    }
    Ok(text)
}

/// Prints text whose control characters are already escaped.
pub(crate) fn print(text: &str) -> Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(ReaderGone.into()),
        written => Ok(written?),
    }
}

pub(crate) fn sentence(text: &str) -> Result<()> {
    print(&plain(text))
}

pub(crate) fn note(text: &str) {
    eprintln!("{}", plain(text));
}

/// Prints the consequences of an action, and fails unless the user confirms it.
pub(crate) fn confirm(stake: &str, has_agreed: bool) -> Result<()> {
    note(stake);
    if has_agreed {
        return Ok(());
    }
    ensure!(
        io::stdin().is_terminal(),
        "nothing was changed: add --yes to continue without a terminal"
    );
    eprint!("Type yes to continue: ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    ensure!(
        answer.trim().eq_ignore_ascii_case("yes"),
        "nothing was changed"
    );
    Ok(())
}
