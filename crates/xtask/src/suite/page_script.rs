//! Turns the commands of a Markdown page into one shell script, and checks that the script prints
//! what the page promises.
//!
//! Every `sh` block runs, unless the line `<!-- not run: REASON -->` precedes it. A line
//! `<!-- prints: TEXT -->` after a block requires TEXT in that block's output.

use anyhow::{Context as _, Result, ensure};

/// The text that the script prints before each code block, so that the output can be split by
/// block.
const MARKER: &str = "== the block in line ";

pub(super) struct PageScript {
    blocks: Vec<Block>,
}

struct Block {
    line: usize,
    commands: String,
    prints: Vec<String>,
}

impl PageScript {
    pub(super) fn parse(page: &str) -> Result<Self> {
        let mut blocks: Vec<Block> = Vec::new();
        let mut skips_next = false;
        let mut lines = (1..).zip(page.lines());
        while let Some((line, text)) = lines.next() {
            if comment(text, "not run").is_some() {
                skips_next = true;
            } else if let Some(promised) = comment(text, "prints") {
                let block = blocks.last_mut();
                let block = block.with_context(|| format!("line {line} follows no command"))?;
                block.prints.push(promised.to_owned());
            } else if let Some(language) = text.strip_prefix("```") {
                let rest = lines.by_ref().map(|(_, text)| text);
                let content: Vec<_> = rest.take_while(|text| *text != "```").collect();
                if !std::mem::take(&mut skips_next) && language == "sh" {
                    blocks.push(Block {
                        line,
                        commands: content.join("\n"),
                        prints: Vec::new(),
                    });
                }
            }
        }
        ensure!(
            blocks.iter().any(|block| !block.prints.is_empty()),
            "the page promises no output: add `<!-- prints: TEXT -->` after a block"
        );
        Ok(Self { blocks })
    }

    /// A bash script that stops at the first failing command, and kills its background jobs on
    /// exit.
    pub(super) fn text(&self) -> String {
        let marked = |block: &Block| format!("echo '{MARKER}{}'\n{}\n", block.line, block.commands);
        let blocks: Vec<_> = self.blocks.iter().map(marked).collect();
        let at_exit = "trap 'kill $(jobs -p) 2> /dev/null || true' EXIT";
        format!("set -euo pipefail\n{at_exit}\n{}", blocks.concat())
    }

    /// Checks that each code block's part of `output` contains the texts from its `<!-- prints:
    /// TEXT -->` lines.
    pub(super) fn check(&self, output: &str) -> Result<()> {
        let parts = output.split(MARKER).skip(1);
        let mut outputs = parts.filter_map(|part| Some(part.split_once('\n')?.1));
        for Block { line, prints, .. } in &self.blocks {
            let printed = outputs.next();
            let printed = printed.with_context(|| format!("the block in line {line} never ran"))?;
            for text in prints {
                ensure!(
                    printed.contains(text),
                    "the block in line {line} should print {text:?}, but printed:\n{printed}"
                );
            }
        }
        Ok(())
    }
}

/// The value of a line `<!-- key: value -->`.
fn comment<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    let inside = line.strip_prefix("<!-- ")?.strip_suffix(" -->")?;
    inside.strip_prefix(key)?.strip_prefix(": ")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::process;

    fn follow(page: &str) -> Result<()> {
        let script = PageScript::parse(page)?;
        script.check(&process::read(
            Command::new("bash").args(["-c", &script.text()]),
        )?)
    }

    #[test]
    fn blocks_share_a_shell_and_marked_blocks_are_skipped() {
        follow(
            "```sh\nword=hello\n```\n<!-- not run: it fails -->\n```sh\nfalse\n```\n\
             ```text\nfalse\n```\n```sh\necho $word\n```\n<!-- prints: hello -->\n",
        )
        .unwrap();
    }

    #[test]
    fn a_page_that_does_not_keep_its_promise_fails() {
        for (first, second, cause) in [
            ("echo hello", "echo bye", "line 4 should print"),
            ("false | cat", "echo hello", "failed"),
            ("exit 0", "echo hello", "line 4 never ran"),
        ] {
            let page = format!("```sh\n{first}\n```\n```sh\n{second}\n```\n<!-- prints: hello -->");
            let error = follow(&page).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
        let error = follow("```sh\ntrue\n```").unwrap_err().to_string();
        assert!(error.contains("promises no output"), "{error}");
    }
}
