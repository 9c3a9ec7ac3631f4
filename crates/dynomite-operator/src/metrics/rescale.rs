//! The progress of a change of size. Every figure is 0 while the ring keeps its size.

use std::sync::atomic::AtomicU64;

use dynomite_api::crd::RescaleStatus;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{ClusterLabels, add};

/// The name and the help text of a gauge, and how to read it.
type Figure = (&'static str, &'static str, fn(&RescaleStatus) -> f64);

#[expect(clippy::cast_precision_loss, reason = "these are estimates")]
const FIGURES: [Figure; 5] = [
    (
        "rescaling",
        "1 until the ring has the size in its spec, also while the change is paused or refused",
        |_| 1.0,
    ),
    (
        "rescale_progress_ratio",
        "How much of the data that must move has moved",
        |it| f64::from(it.percent) / 100.0,
    ),
    ("rescale_moves_left", "Ranges that have yet to move", |it| {
        it.moves_left.into()
    }),
    (
        "rescale_bytes_per_second",
        "The speed at which the current range is copied",
        |it| it.bytes_per_second.unwrap_or(0) as f64,
    ),
    (
        "rescale_remaining_seconds",
        "An estimate of the time for the remaining copies; 0 while nothing is copied",
        |it| it.seconds_left.unwrap_or(0) as f64,
    ),
];

pub(super) struct RescaleMetrics([Family<ClusterLabels, Gauge<f64, AtomicU64>>; FIGURES.len()]);

impl RescaleMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self(FIGURES.map(|(name, help, _)| add(registry, name, help)))
    }

    pub(super) fn update(&self, labels: &ClusterLabels, status: Option<&RescaleStatus>) {
        for (family, (.., read)) in self.0.iter().zip(FIGURES) {
            family.get_or_create(labels).set(status.map_or(0.0, read));
        }
    }

    pub(super) fn forget(&self, labels: &ClusterLabels) {
        for family in &self.0 {
            family.remove(labels);
        }
    }

    pub(super) fn clear(&self) {
        self.0.iter().for_each(Family::clear);
    }
}
