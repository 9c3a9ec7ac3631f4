//! Prints the table that compares the current engine with the older engines of `--from`. The table
//! is never written to `performance.md`.

use super::{RING, WritesBench};
use crate::page::{cells, ratio, table};
use crate::samples::Samples;

impl WritesBench<'_> {
    /// Prints the medians of one metric for each engine. Prints nothing if there are no older
    /// engines.
    pub(super) fn compare<T>(
        &self,
        title: &str,
        rows: &[impl AsRef<str>],
        samples: &Samples<T>,
        figure: impl Fn(&T) -> f64,
    ) {
        let earlier = &self.engines[1..];
        if earlier.is_empty() {
            return;
        }
        let names = earlier
            .iter()
            .map(|it| format!("{0} | {RING} to {0}", it.name));
        let lines = rows.iter().enumerate().map(|(row, label)| {
            let of = |name| samples.median(row, name, &figure);
            let cell = |name| format!("{:.2}", of(name).unwrap());
            let others = earlier
                .iter()
                .map(|it| format!("{} | {}", cell(it.name), ratio(of(RING), of(it.name))));
            format!("{} | {} | {}", label.as_ref(), cell(RING), cells(others))
        });
        println!(
            "{}",
            table(&format!("{title} | {RING} | {}", cells(names)), lines)
        );
    }
}
