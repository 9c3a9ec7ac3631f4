//! Defines a cluster's metrics as rows of a table (a `Figure` is one such row), and renders their
//! samples as text.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use crate::cluster_key::ClusterKey;

/// The definition of a metric: its name, its help text, and a function that reads its value. If the
/// function returns `None`, no sample is exported. The metric is a counter if its name ends in
/// `_total`.
pub(super) type Figure<T> = (&'static str, &'static str, fn(&T) -> Option<Value>);

#[derive(Clone, Copy)]
pub(super) enum Value {
    Whole(i64),
    Float(f64),
}

#[expect(clippy::unnecessary_wraps, reason = "it ends the reader of a figure")]
pub(super) fn whole(number: impl TryInto<i64>) -> Option<Value> {
    Some(Value::Whole(number.try_into().unwrap_or(i64::MAX)))
}

#[expect(clippy::unnecessary_wraps, reason = "it ends the reader of a figure")]
pub(super) fn float(number: impl Into<f64>) -> Option<Value> {
    Some(Value::Float(number.into()))
}

/// A count converted to a larger unit, such as milliseconds to seconds.
#[expect(clippy::cast_precision_loss, reason = "Prometheus keeps floats")]
pub(super) fn scaled(count: u64, unit: u16) -> Option<Value> {
    float(count as f64 / f64::from(unit))
}

pub(super) struct Sample {
    name: &'static str,
    help: &'static str,
    /// An extra label, in addition to the labels of its cluster.
    label: Option<(&'static str, String)>,
    value: Value,
}

pub(super) fn samples<T>(
    figures: &[Figure<T>],
    label: Option<(&'static str, &str)>,
    of: &T,
) -> Vec<Sample> {
    let sample = |(name, help, read): &Figure<T>| {
        Some(Sample {
            value: read(of)?,
            name,
            help,
            label: label.map(|(name, value)| (name, value.to_owned())),
        })
    };
    figures.iter().filter_map(sample).collect()
}

/// The text of the metrics page, grouped by metric. Prometheus requires the samples of one metric
/// to be adjacent, across all clusters.
#[derive(Default)]
pub(super) struct Page(BTreeMap<&'static str, String>);

impl Page {
    pub(super) fn add<'a>(
        &mut self,
        ClusterKey { namespace, name }: &ClusterKey,
        samples: impl IntoIterator<Item = &'a Sample>,
    ) -> fmt::Result {
        // Thanos and Grafana Cloud overwrite the label `cluster`, so the label `ring` repeats the
        // name.
        let of_cluster = format!(r#"namespace="{namespace}",cluster="{name}",ring="{name}""#);
        for sample in samples {
            let metric = format!("dynomite_cluster_{}", sample.name);
            let lines = self.0.entry(sample.name).or_insert_with(|| {
                let kind = if metric.ends_with("_total") {
                    "counter"
                } else {
                    "gauge"
                };
                format!("# HELP {metric} {}.\n# TYPE {metric} {kind}\n", sample.help)
            });
            write!(lines, "{metric}{{{of_cluster}")?;
            if let Some((label, value)) = &sample.label {
                let value = value.replace('\\', r"\\").replace('"', "\\\"");
                write!(lines, r#",{label}="{}""#, value.replace('\n', r"\n"))?;
            }
            match sample.value {
                Value::Whole(number) => writeln!(lines, "}} {number}")?,
                Value::Float(number) => writeln!(lines, "}} {number:?}")?,
            }
        }
        Ok(())
    }

    pub(super) fn into_text(self) -> String {
        self.0.into_values().collect()
    }
}
