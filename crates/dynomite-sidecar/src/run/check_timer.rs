//! Applies a timeout to a health check. On a timeout, also finds out whether the unresponsive
//! process is busy or idle.

use std::pin::pin;
use std::time::Duration;

use dynomite_lifecycle::ProcessName;
use tokio::time::Instant;

use crate::launch::thread_stat::StatReader;
use crate::site::Site;

/// The longest interval between two CPU samples of an unresponsive process.
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Extra time for the next health check of a process that was busy during the last check. Otherwise
/// a process that is always a little late would never pass a check. The time cannot be much longer,
/// because the node's state machine would then treat the last result as expired.
const BUSY_GRACE_PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Timeout {
    /// The process was running or waiting for a CPU, and has used this much CPU time.
    Busy(Duration),
    Idle,
}

pub(super) struct CheckTimer {
    stat: StatReader,
    overtime: Duration,
}

impl CheckTimer {
    pub(super) fn new(site: &Site, process: ProcessName) -> Self {
        Self {
            stat: StatReader::new(site, process),
            overtime: Duration::ZERO,
        }
    }

    /// Waits for a health check. If the answer is slow, samples the CPU usage of the process. The
    /// timeout counts sleep intervals instead of elapsed time, so that a CPU-starved sidecar does
    /// not blame its own delay on the process.
    pub(super) async fn wait<T>(
        &mut self,
        timeout: Duration,
        check: impl Future<Output = T>,
    ) -> Result<T, Timeout> {
        let mut check = pin!(check);
        let pause = (timeout / 8).clamp(Duration::from_millis(1), MAX_SAMPLE_INTERVAL);
        let mut left = timeout + std::mem::take(&mut self.overtime);
        let (mut last, mut has_worked, mut used) = (None, false, Duration::ZERO);
        while !left.is_zero() {
            if let Ok(answer) = tokio::time::timeout(pause.min(left), &mut check).await {
                return Ok(answer);
            }
            left = left.saturating_sub(pause);
            if let Some(sample) = self.stat.sample().await
                && let Some((earlier, at)) = last.replace((sample, Instant::now()))
            {
                has_worked |= sample.has_worked_since(earlier, at.elapsed());
                used += sample
                    .processor_time()
                    .saturating_sub(earlier.processor_time());
            }
        }
        if !has_worked {
            return Err(Timeout::Idle);
        }
        self.overtime = BUSY_GRACE_PERIOD;
        Err(Timeout::Busy(used))
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::net::UnixListener;
    use tokio::time::{advance, sleep};

    use super::*;
    use crate::fixture::site_in;
    use crate::launch::thread_stat;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_starved_process_gets_more_time_even_if_its_launcher_is_silent() {
        let directory = tempfile::tempdir().unwrap();
        let site = site_in(directory.path());
        let stat = directory.path().join("stat");
        let enter = |state: char| {
            std::fs::write(&stat, format!("7 (a) {state} 1 7 7 0 -1 4 9 0 0 0 3 3")).unwrap();
        };
        std::fs::create_dir_all(site.run_dir.join("launch")).unwrap();
        let launcher = UnixListener::bind(site.run_dir.join("launch/dynomite.stat")).unwrap();
        let mut timer = CheckTimer::new(&site, ProcessName::Engine);
        assert_eq!(
            timer.wait(SECOND, pending::<()>()).await,
            Err(Timeout::Idle)
        );

        // Play the supervisor of the checked process. It sends the process's `stat` file only once,
        // and late.
        enter('R');
        thread_stat::send(
            &launcher.accept().await.unwrap().0,
            std::slice::from_ref(&stat),
        )
        .unwrap();
        let busy = Err(Timeout::Busy(Duration::ZERO));
        assert_eq!(timer.wait(SECOND, pending::<()>()).await, busy);
        assert_eq!(timer.wait(SECOND, sleep(2 * SECOND)).await, Ok(()));
        enter('T');
        assert_eq!(
            timer.wait(SECOND, sleep(2 * SECOND)).await,
            Err(Timeout::Idle)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_of_the_sidecar_fails_no_check() {
        let directory = tempfile::tempdir().unwrap();
        let mut timer = CheckTimer::new(&site_in(directory.path()), ProcessName::Store);
        let check = async {
            advance(3 * SECOND).await;
            sleep(MAX_SAMPLE_INTERVAL).await;
        };
        assert_eq!(timer.wait(SECOND, check).await, Ok(()));
    }
}
