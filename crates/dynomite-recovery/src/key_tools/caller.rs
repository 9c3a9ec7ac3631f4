//! Exchanges lines of JSON with the kubectl plugin, and cancels the plugin's request when the
//! plugin disconnects.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use dynomite_api::contract::KeyAnswer;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::job::KeyJob;

const LINE_MAX: u64 = 16 << 10;
/// Timeout for reading or writing a line. A node serves one request at a time, so without the
/// timeout an unanswered confirmation prompt would block all other users.
const CALLER_TIMEOUT: Duration = Duration::from_mins(10);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Caller(BufReader<UnixStream>);

impl Caller {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self(BufReader::new(stream))
    }

    pub(super) async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        let read = timeout(
            CALLER_TIMEOUT,
            (&mut self.0).take(LINE_MAX).read_line(&mut line),
        )
        .await;
        read.ok()
            .context("it has waited too long for your answer")??;
        Ok(line)
    }

    pub(super) async fn send(&mut self, answer: &KeyAnswer) -> Result<()> {
        let line = serde_json::to_string(answer)? + "\n";
        Ok(timeout(CALLER_TIMEOUT, self.0.write_all(line.as_bytes())).await??)
    }

    /// Runs `work`, and sends its progress to the plugin. Cancels `work` when the plugin closes its
    /// end of the connection.
    pub(super) async fn attend<T>(
        &mut self,
        job: &KeyJob,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result,
                _ = self.0.fill_buf() => bail!("the caller has cancelled the request"),
                () = sleep(PROGRESS_INTERVAL) => {}
            }
            self.send(&KeyAnswer::Progress(job.percent())).await?;
        }
    }
}
