//! Prepares text for a terminal. Escapes untrusted text, and formats amounts and tables.

use console::{Alignment, measure_text_width, pad_str, style};
use indicatif::HumanBytes;
use jiff::Timestamp;

/// The placeholder that is printed for a value that could not be read.
pub(crate) const GAP: &str = "?";

/// Whether a character can control a terminal, break a line, or change the direction of text.
pub(crate) fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The text on one line, with its control characters escaped.
pub(crate) fn plain(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        if is_control(c) {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line
}

pub(crate) fn or_gap(value: Option<impl ToString>) -> String {
    value.map_or_else(|| GAP.to_owned(), |it| it.to_string())
}

/// Formats a number of keys, such as "7 keys". Returns just "keys" if the number is unknown.
pub(crate) fn keys(count: Option<u64>) -> String {
    count.map_or_else(|| "keys".to_owned(), |count| format!("{count} keys"))
}

pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Quotes `text` as one shell argument, for a command that the user can paste.
pub(crate) fn shell_word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

pub(crate) fn bytes(amount: Option<u64>) -> String {
    or_gap(amount.map(HumanBytes))
}

pub(crate) fn milliseconds(seconds: f64) -> String {
    format!("{:.2} ms", seconds * 1000.0)
}

pub(crate) fn ago(time: Timestamp) -> String {
    match Timestamp::now().duration_since(time).as_secs().max(0) {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ 120..7200 => format!("{} min ago", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h ago", seconds / 3600),
        seconds => format!("{} days ago", seconds / 86_400),
    }
}

/// The current time, formatted as a suffix for the name of a resource or a file.
pub(crate) fn time_suffix() -> String {
    Timestamp::now().strftime("%Y%m%d-%H%M%S").to_string()
}

/// Formats a table. It escapes the cells, because they may hold untrusted text.
pub(crate) fn table<const N: usize>(
    head: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let head = head.map(|cell| style(cell).bold().to_string()).to_vec();
    let rows = rows.map(|row| row.map(|cell| plain(&cell)).to_vec());
    columns(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
}

/// Aligns cells in columns. The cells must already be escaped, and may contain colour codes.
pub(crate) fn columns(rows: &[Vec<String>]) -> String {
    let mut widths = Vec::new();
    for row in rows {
        widths.resize(widths.len().max(row.len()), 0);
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = measure_text_width(cell).max(*width);
        }
    }
    let line = |row: &Vec<String>| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| pad_str(cell, *width, Alignment::Left, None));
        cells.collect::<Vec<_>>().join("   ").trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}
