//! The processor time of an idle ring with its sidecars and the operator.

use std::fmt::Write as _;

use anyhow::{Context, Result};

use super::replace_section;
use crate::{cluster, suite, workspace};

/// Measures and prints. Only the figures of a release image go into the page.
pub(super) fn run(quick: bool, cluster: &cluster::ClusterOptions) -> Result<()> {
    let printed = suite::program(cluster, quick, "dynomite-bench", &["--idle".to_owned()])?;
    let line = printed.lines().rfind(|line| line.starts_with('['));
    let mut parts: Vec<(&str, f64)> = serde_json::from_str(line.unwrap_or_default())
        .context("dynomite-bench prints the part of each program")?;
    parts.push(("all together", parts.iter().map(|(_, part)| part).sum()));
    let mut table = "| an idle ring of six nodes | of one processor |\n|---|---|\n".to_owned();
    for (program, part) in parts {
        writeln!(table, "| {program} | {:.1} % |", part * 100.0)?;
    }
    println!("\n{table}");
    if quick {
        return Ok(());
    }
    let page = workspace::root().join("docs/reference/performance.md");
    replace_section(&page, "idle-ring", &table)
}
