//! `cargo xtask size`: counts each crate's lines of Rust outside tests, and the words in `docs/`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::stage::Stages;
use crate::tidy::find_files;
use crate::tidy::rust_source::{self, Source};
use crate::{filesystem, image, process, workspace};

struct RepositorySize {
    /// The number of lines, by crate.
    lines: BTreeMap<String, usize>,
    words: usize,
}

/// Prints the size of the working tree, beside the size of `commit` if there is one.
pub(crate) fn run(commit: Option<&str>) -> Result<()> {
    let mut columns = Vec::new();
    if let Some(commit) = commit {
        // Resolve the name to a commit ID, because checkouts are cached by name, and a name such as
        // HEAD points to different commits over time.
        let mut git = Command::new("git");
        git.current_dir(workspace::root()).args([
            "rev-parse",
            "--short",
            "--verify",
            "--end-of-options",
        ]);
        let id = process::read(git.arg(format!("{commit}^{{commit}}")))
            .with_context(|| format!("{commit} is no commit of this repository"))?;
        let checkout =
            Stages::new().run("check out", |stage| image::check_out(id.trim(), stage))?;
        columns.push((commit, measure(&checkout)?));
    }
    columns.push(("working tree", measure(&workspace::root())?));
    println!("{}", table(&columns));
    Ok(())
}

fn measure(root: &Path) -> Result<RepositorySize> {
    let mut words = 0;
    for page in find_files(&root.join("docs"), &["md"])? {
        words += filesystem::read_text(&page)?.split_whitespace().count();
    }
    let lines = lines_by_crate(&rust_source::read_all(root)?);
    Ok(RepositorySize { lines, words })
}

/// Counts each crate's lines of code. Comments, empty lines and test modules are not counted.
fn lines_by_crate(sources: &[Source]) -> BTreeMap<String, usize> {
    let mut lines = BTreeMap::new();
    for source in rust_source::outside_tests(sources) {
        let Some(package) = source.package() else {
            continue;
        };
        let all = (1..).zip(source.text.lines().map(str::trim));
        let code =
            all.filter(|(line, it)| source.ships(*line) && !it.is_empty() && !it.starts_with("//"));
        *lines.entry(package.to_owned()).or_default() += code.count();
    }
    lines
}

fn table(columns: &[(&str, RepositorySize)]) -> String {
    let row = |name: &str, cell: &dyn Fn(&str, &RepositorySize) -> String| {
        let cells = columns.iter().map(|(title, size)| cell(title, size));
        cells.fold(format!("{name:<24}"), |row, cell| {
            format!("{row} {cell:>12}")
        })
    };
    let crates: BTreeSet<_> = columns.iter().flat_map(|it| it.1.lines.keys()).collect();
    let mut rows = vec![row("Rust lines outside tests", &|title, _| {
        title.to_owned()
    })];
    for name in crates {
        rows.push(row(name, &|_, size| {
            size.lines.get(name).unwrap_or(&0).to_string()
        }));
    }
    rows.push(row("all crates", &|_, size| {
        size.lines.values().sum::<usize>().to_string()
    }));
    rows.push(row("words of docs/", &|_, size| size.words.to_string()));
    rows.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_and_examples_are_not_counted() {
        let sources = [
            ("crates/a/src/lib.rs", "// a\n#[cfg(test)]\nmod world;\n"),
            (
                "crates/a/src/b.rs",
                "fn b() {}\n#[cfg(test)]\nmod tests {\n    const A: &str = \"\n}\n\";\n}\n",
            ),
            ("crates/a/src/world.rs", "fn c() {}\n"),
            ("crates/a/src/world/d.rs", "fn d() {}\n"),
            ("crates/a/tests/e.rs", "fn e() {}\n"),
            ("crates/a/examples/f.rs", "fn f() {}\n"),
            ("crates/g/src/world.rs", "fn g() {}\n"),
            ("tests/e2e/src/lib.rs", "fn h() {}\n"),
        ];
        let lines = lines_by_crate(&sources.map(|(path, text)| Source::new(path.into(), text)));
        assert_eq!(lines, [("a".to_owned(), 1), ("g".to_owned(), 1)].into());
    }

    #[test]
    fn a_crate_that_one_version_lacks_has_no_lines_there() {
        let size = |name: &str, lines, words| RepositorySize {
            lines: [(name.to_owned(), lines)].into(),
            words,
        };
        let table = table(&[("v1", size("a", 10, 5)), ("now", size("b", 7, 3))]);
        assert_eq!(
            table.split_whitespace().collect::<Vec<_>>().join(" "),
            "Rust lines outside tests v1 now a 10 0 b 0 7 all crates 10 7 words of docs/ 5 3"
        );
    }
}
