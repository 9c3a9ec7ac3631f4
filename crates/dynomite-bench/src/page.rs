//! The page of figures: its sections, tables and pictures.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context as _, Result};
use workshop::{filesystem, workspace};

/// `docs/reference/performance.md`. A quick run only prints its figures.
#[derive(Clone, Copy)]
pub struct Page {
    is_written: bool,
}

impl Page {
    pub fn new(is_written: bool) -> Self {
        Self { is_written }
    }

    /// Prints text, and puts it between the two comments that mark a section.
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
        Ok(fs::write(
            &path,
            [before, &begin, content, &end, after].concat(),
        )?)
    }

    /// Draws horizontal bars, and returns the line that shows them in the page.
    pub fn bars(
        self,
        file: &str,
        description: &str,
        unit: &str,
        values: &[(impl AsRef<str>, f64)],
    ) -> Result<String> {
        const WIDTH: f64 = 640.0;
        const LABELS: f64 = 190.0;
        const ROW: f64 = 34.0;
        let longest = values.iter().map(|(_, value)| *value).fold(0.1, f64::max);
        let (mut text, mut y) = (String::new(), 10.0);
        for (name, value) in values {
            let length = value / longest * (WIDTH - LABELS - 85.0);
            let (name, line) = (name.as_ref(), y + 15.0);
            writeln!(
                text,
                "<text x=\"{}\" y=\"{line}\" text-anchor=\"end\">{name}</text>\
                 <rect x=\"{LABELS}\" y=\"{y}\" width=\"{length:.0}\" height=\"20\" rx=\"3\" fill=\"#3b7dd8\"/>\
                 <text x=\"{:.0}\" y=\"{line}\">{value:.1} {unit}</text>",
                LABELS - 10.0,
                LABELS + length + 8.0,
            )?;
            y += ROW;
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

/// The head and each row have ` | ` between their cells.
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

/// The cell is empty if a figure was not measured.
pub fn ratio(ours: Option<f64>, theirs: Option<f64>) -> String {
    ours.zip(theirs).map_or(String::new(), |(ours, theirs)| {
        format!("{:.2}", ours / theirs)
    })
}
