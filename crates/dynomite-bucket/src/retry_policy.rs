//! Decides which failed requests to object storage are retried, how often, and for how long.

use std::time::Duration;

use object_store::{BackoffConfig, RetryConfig};

use crate::error::FailureReason;

impl FailureReason {
    /// Whether the failure is transient: a retry may succeed without an administrator's help.
    pub fn is_passing(self) -> bool {
        matches!(
            self,
            Self::CredentialsMissing | Self::Unavailable | Self::Changed
        )
    }
}

#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    pub retries: usize,
    /// The maximum backoff before a retry.
    pub max_backoff: Duration,
    /// The total time for retries. It is limited because a request's credentials expire within
    /// minutes.
    pub retry_timeout: Duration,
    /// The read timeout: how long the storage may send nothing during a request or a download.
    pub read_timeout: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            retries: 8,
            max_backoff: Duration::from_secs(10),
            retry_timeout: Duration::from_mins(2),
            read_timeout: Duration::from_mins(1),
        }
    }
}

impl RetryPolicy {
    /// This policy with shorter timeouts, so that a request fails with its real cause before the
    /// caller's timeout `limit` expires.
    #[must_use]
    pub fn within(self, limit: Duration) -> Self {
        // Keep the sum of the three fractions below `limit`. The last attempt may start one backoff
        // after `retry_timeout` has elapsed, and may then run for `read_timeout`.
        Self {
            retries: self.retries,
            max_backoff: self.max_backoff.min(limit / 10),
            retry_timeout: self.retry_timeout.min(limit / 4),
            read_timeout: self.read_timeout.min(limit * 3 / 5),
        }
    }

    pub(crate) fn first_backoff(&self) -> Duration {
        Duration::from_millis(100).min(self.max_backoff)
    }

    pub(crate) fn retry(&self) -> RetryConfig {
        RetryConfig {
            backoff: BackoffConfig {
                init_backoff: self.first_backoff(),
                max_backoff: self.max_backoff,
                base: 2.0,
            },
            max_retries: self.retries,
            retry_timeout: self.retry_timeout,
        }
    }
}
