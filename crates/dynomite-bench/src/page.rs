//! Writes the generated sections, tables and charts of `docs/reference/performance.md`.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context as _, Result};
use workshop::{filesystem, workspace};

use crate::machine;

/// The page `docs/reference/performance.md`, into which benchmarks write the results that matter to
/// users. A benchmark only prints its other results. A run with `--quick` does not change the page.
#[derive(Clone, Copy)]
pub struct Page {
    is_written: bool,
}

impl Page {
    pub fn new(is_written: bool) -> Self {
        Self { is_written }
    }

    /// Stops writing to the page if `is_other` is true. Pass true if the run's settings differ from
    /// those that the page describes.
    pub fn unless(self, is_other: bool) -> Self {
        Self::new(self.is_written && !is_other)
    }

    /// Prints `content`, and writes it to the page between the comments `<!-- begin SECTION -->`
    /// and `<!-- end SECTION -->`. Each section names its version and its CPUs, because the
    /// sections may come from different runs.
    pub fn publish(self, section: &str, content: &str) -> Result<()> {
        println!("\n{content}");
        if !self.is_written {
            return Ok(());
        }
        let path = workspace::root().join("docs/reference/performance.md");
        let text = filesystem::read_text(&path)?;
        let [begin, end] = ["begin", "end"].map(|it| format!("<!-- {it} {section} -->\n"));
        let ((before, _), (_, after)) = (text.split_once(&begin).zip(text.split_once(&end)))
            .with_context(|| format!("{} has no section {section}", path.display()))?;
        let origin = format!(
            "\n*Version {}, on {}.*\n",
            env!("CARGO_PKG_VERSION"),
            machine::description()
        );
        Ok(fs::write(
            &path,
            [before, &begin, content, &origin, &end, after].concat(),
        )?)
    }

    /// Writes a horizontal bar chart as an SVG file, and returns the Markdown line that embeds the
    /// chart.
    pub fn bars(
        self,
        file: &str,
        description: &str,
        unit: &str,
        values: &[(impl AsRef<str>, f64)],
    ) -> Result<String> {
        let rows = values
            .iter()
            .map(|(name, value)| (name.as_ref().to_owned(), vec![*value]));
        self.grouped_bars(file, description, unit, &[], &rows.collect::<Vec<_>>())
    }

    /// Like [`Self::bars`], with a bar in each row for each name of the `legend`.
    pub fn grouped_bars(
        self,
        file: &str,
        description: &str,
        unit: &str,
        legend: &[&str],
        rows: &[(String, Vec<f64>)],
    ) -> Result<String> {
        const WIDTH: f64 = 640.0;
        const LABELS: f64 = 190.0;
        const COLOURS: [&str; 4] = ["#3b7dd8", "#57606a", "#b6bfca", "#d8893b"];
        let bar = |x: f64, y: f64, length: f64, colour: &str, label: &str| {
            format!(
                "<rect x=\"{x}\" y=\"{y}\" width=\"{length:.0}\" height=\"18\" rx=\"3\" fill=\"{colour}\"/>\
                 <text x=\"{:.0}\" y=\"{}\">{label}</text>\n",
                x + length + 8.0,
                y + 14.0
            )
        };
        let (mut text, mut y) = (String::new(), 10.0);
        for ((name, colour), x) in legend.iter().zip(COLOURS).zip([10.0, 130.0, 270.0, 470.0]) {
            text += &bar(x, 10.0, 18.0, colour, name);
            y = 46.0;
        }
        let longest = rows
            .iter()
            .flat_map(|it| it.1.iter().copied())
            .fold(0.1, f64::max);
        for (name, values) in rows {
            let (x, line) = (LABELS - 10.0, y + 14.0);
            writeln!(
                text,
                "<text x=\"{x}\" y=\"{line}\" text-anchor=\"end\">{name}</text>"
            )?;
            for (value, colour) in values.iter().zip(COLOURS) {
                let length = value / longest * (WIDTH - LABELS - 85.0);
                text += &bar(LABELS, y, length, colour, &format!("{value:.1} {unit}"));
                y += 21.0;
            }
            y += 13.0;
        }
        let picture = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {y}\" \
             font-family=\"sans-serif\" font-size=\"14\" fill=\"#24292f\">\n\
             <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{text}</svg>\n"
        );
        if self.is_written {
            fs::write(workspace::root().join("docs/images").join(file), picture)?;
        }
        Ok(format!("![{description}](../images/{file})\n"))
    }
}

/// Formats a Markdown table. In `head` and in each row, ` | ` separates the cells.
pub fn table(head: &str, rows: impl IntoIterator<Item = String>) -> String {
    let rule = "---|".repeat(head.split('|').count());
    let text = format!("| {head} |\n|{rule}\n");
    rows.into_iter()
        .fold(text, |text, row| text + "| " + &row + " |\n")
}

/// Joins the cells of a row.
pub fn cells(cells: impl IntoIterator<Item = String>) -> String {
    cells.into_iter().collect::<Vec<_>>().join(" | ")
}

/// Formats `ours / theirs` as a table cell. The cell is empty if either value was not measured.
pub fn ratio(ours: Option<f64>, theirs: Option<f64>) -> String {
    ours.zip(theirs).map_or(String::new(), |(ours, theirs)| {
        format!("{:.2}", ours / theirs)
    })
}
