//! Renders a store's own statistics as Prometheus metrics.

use std::fmt::Write as _;

/// One statistic: the store's field name, the metric name, and the help text. Names that end in
/// `_total` are counters.
pub(super) type Figure = (&'static str, &'static str, &'static str);

/// Renders the metrics. A field that the store does not report gets no sample.
pub(super) fn text(figures: &[Figure], value: impl Fn(&str) -> Option<f64>) -> String {
    let mut page = String::new();
    let mut described = "";
    for (field, sample, help) in figures {
        let Some(value) = value(field) else {
            continue;
        };
        let name = sample.split('{').next().unwrap_or_default();
        // Ignore the results of `writeln!`, because writing to a string cannot fail.
        if described != name {
            described = name;
            let kind = if name.ends_with("_total") {
                "counter"
            } else {
                "gauge"
            };
            let _ = writeln!(page, "# HELP dynomite_store_{name} {help}.");
            let _ = writeln!(page, "# TYPE dynomite_store_{name} {kind}");
        }
        let _ = writeln!(page, "dynomite_store_{sample} {value}");
    }
    page
}
