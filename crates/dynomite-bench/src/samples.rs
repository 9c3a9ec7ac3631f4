//! Collects the results of a benchmark's rounds, and computes medians and percentiles.

use std::collections::BTreeMap;
use std::time::Duration;

pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

/// The results of all rounds, for each table row and each benchmarked setup.
pub struct Samples<T>(BTreeMap<(usize, &'static str), Vec<T>>);

impl<T> Samples<T> {
    pub fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub fn add(&mut self, row: usize, candidate: &'static str, sample: T) {
        self.0.entry((row, candidate)).or_default().push(sample);
    }

    /// The median of one metric over all rounds; `None` if this setup has not run this row's load.
    pub fn median(
        &self,
        row: usize,
        candidate: &'static str,
        figure: impl Fn(&T) -> f64,
    ) -> Option<f64> {
        Some(median(self.0.get(&(row, candidate))?.iter().map(figure)))
    }

    pub fn of_row(&self, row: usize) -> impl Iterator<Item = &T> {
        let own = self.0.iter().filter(move |((at, _), _)| *at == row);
        own.flat_map(|(_, samples)| samples)
    }
}

/// The percentiles of a set of durations, in milliseconds.
#[derive(Clone, Copy, Default)]
pub struct Percentiles {
    pub count: f64,
    pub p50: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
}

impl Percentiles {
    pub fn of(mut times: Vec<Duration>) -> Self {
        times.sort();
        let at = |permille: usize| times[(times.len() - 1) * permille / 1000].as_secs_f64() * 1e3;
        let [p50, p99, p999, max] = [500, 990, 999, 1000].map(at);
        let count = u32::try_from(times.len()).unwrap().into();
        Self {
            count,
            p50,
            p99,
            p999,
            max,
        }
    }
}
