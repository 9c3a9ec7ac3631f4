//! Keeps the tables of `docs/reference/metrics.md` equal to what the programs export.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::{env, fs};

const PAGE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../docs/reference/metrics.md"
);
const HEAD: &str = "| metric | type | labels | meaning |\n|---|---|---|---|\n";

/// A lock for the page, because two tests in one test binary may write it at the same time.
static WRITER: Mutex<()> = Mutex::new(());

/// Compares the table below the heading `title` with a scrape in which every metric has a sample.
/// With `DYNOMITE_WRITE_DOCS` set, writes the table instead.
pub fn check(title: &str, scrape: &str) {
    let _writer = WRITER.lock().unwrap_or_else(PoisonError::into_inner);
    let mut page = fs::read_to_string(PAGE).expect("the page of metrics");
    let section = page.find(&format!("\n## {title}\n")).expect("the heading");
    let start = section + page[section..].find(HEAD).expect("a table") + HEAD.len();
    let lines = page[start..].split_inclusive('\n');
    let documented: String = lines.take_while(|line| line.starts_with('|')).collect();
    let rows: BTreeSet<_> = scrape.split("# HELP ").skip(1).map(row).collect();
    let exported = String::from_iter(rows);
    if env::var_os("DYNOMITE_WRITE_DOCS").is_some() {
        page.replace_range(start..start + documented.len(), &exported);
        fs::write(PAGE, page).expect("the page is writable");
    } else {
        assert_eq!(
            documented, exported,
            "run `DYNOMITE_WRITE_DOCS=1 cargo test are_documented`"
        );
    }
}

/// The table row for one metric, built from its `HELP` line, its `TYPE` line and its samples.
fn row(family: &str) -> String {
    let lines: Vec<_> = family.lines().collect();
    assert!(
        lines.len() > 2,
        "give this metric a sample, which shows its labels: {family}"
    );
    let (name, help) = lines[0].split_once(' ').expect("a help text");
    let (_, kind) = lines[1].rsplit_once(' ').expect("a type");
    let labels: BTreeSet<_> = lines[2..]
        .iter()
        .flat_map(|sample| sample.split(['{', ',']))
        .filter_map(|pair| Some(format!("`{}`", pair.split_once("=\"")?.0)))
        .collect();
    let labels = Vec::from_iter(labels).join(", ");
    format!("| `{name}` | {kind} | {labels} | {help} |\n")
}
