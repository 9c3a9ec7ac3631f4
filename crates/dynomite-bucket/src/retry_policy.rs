//! Which failures of a storage are retried, how often, and for how long.

use std::time::Duration;

use object_store::{BackoffConfig, RetryConfig};

use crate::error::FailureReason;

impl FailureReason {
    /// Whether a retry may succeed without a person's help.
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
    /// The longest pause before a retry.
    pub pause: Duration,
    /// How long retries continue; a request's credentials last only some minutes.
    pub whole: Duration,
    /// How long the storage may be silent during a request or a read.
    pub silence: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            retries: 8,
            pause: Duration::from_secs(10),
            whole: Duration::from_mins(2),
            silence: Duration::from_mins(1),
        }
    }
}

impl RetryPolicy {
    /// Shortened so that a request fails, with its cause, before `limit` is over.
    #[must_use]
    pub fn within(self, limit: Duration) -> Self {
        // The last try may begin one pause after `whole`, and last for `silence`.
        Self {
            retries: self.retries,
            pause: self.pause.min(limit / 10),
            whole: self.whole.min(limit / 4),
            silence: self.silence.min(limit * 3 / 5),
        }
    }

    pub(crate) fn first_pause(&self) -> Duration {
        Duration::from_millis(100).min(self.pause)
    }

    pub(crate) fn retry(&self) -> RetryConfig {
        RetryConfig {
            backoff: BackoffConfig {
                init_backoff: self.first_pause(),
                max_backoff: self.pause,
                base: 2.0,
            },
            max_retries: self.retries,
            retry_timeout: self.whole,
        }
    }
}
