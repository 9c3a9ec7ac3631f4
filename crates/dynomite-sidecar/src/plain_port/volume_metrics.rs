//! Measures the space on the data volume for each metrics scrape.

use std::path::PathBuf;
use std::time::Duration;

use rustix::fs::{StatVfs, statvfs};
use tokio::sync::Semaphore;

const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);

/// Allows one measurement at a time. If a network volume hangs, it then blocks only one thread, and
/// not one thread per scrape.
static MEASURING: Semaphore = Semaphore::const_new(1);

/// Renders the volume's metrics. Returns `None` if the volume cannot be measured in time.
pub(super) async fn text(directory: PathBuf) -> Option<String> {
    let volume = tokio::time::timeout(MEASURE_TIMEOUT, measure(directory))
        .await
        .ok()??;
    let gauge = |name: &str, help: &str, blocks: u64| {
        let name = format!("dynomite_volume_{name}_bytes");
        let bytes = blocks.saturating_mul(volume.f_frsize);
        format!("# HELP {name} {help}.\n# TYPE {name} gauge\n{name} {bytes}\n")
    };
    let used = volume.f_blocks.saturating_sub(volume.f_bfree);
    let capacity = used.saturating_add(volume.f_bavail);
    let gauges = [
        gauge("used", "Space in use on the data volume", used),
        gauge(
            "capacity",
            "Space on the data volume, without the reserve for root",
            capacity,
        ),
    ];
    Some(gauges.concat())
}

async fn measure(directory: PathBuf) -> Option<StatVfs> {
    let permit = MEASURING.acquire().await.ok()?;
    let measured = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        statvfs(directory)
    });
    measured.await.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn volume_metrics_are_documented() {
        let directory = tempfile::tempdir().expect("a directory");
        assert_eq!(text(directory.path().join("missing")).await, None);
        let page = text(directory.path().to_owned()).await.expect("metrics");
        dynomite_rig::metrics_page::check("Volume", &page);
    }
}
