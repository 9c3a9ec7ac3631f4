//! Elects the leader among operators with a Kubernetes Lease. An operator acquires the Lease when
//! it is free or expired, renews it every few seconds, and releases it at shutdown.
//!
//! ```text
//!              free, or not renewed for LEASE
//!   Follower ---------------------------------> Leader
//!      ^                                          |
//!      +------ another holder, or no renewal -----+
//!                     for VALIDITY
//! ```
//!
//! Expiry is judged by this machine's clock alone: a lease has expired when this operator has seen
//! no change to it for its whole duration. Clocks of different machines are never compared.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::{Api, PostParams};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::api::errors::{describe, is_conflict};
use crate::leadership::Leadership;

/// How long a lease lasts without a renewal.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// How long the holder may write after it has sent a renewal. The rest of [`LEASE_DURATION`] is a margin for
/// writes that are still in flight.
const RENEW_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between two renewals.
const RENEW_INTERVAL: Duration = Duration::from_secs(3);
/// The polling interval while another operator holds the lease, or after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long one call may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Takes part in the leader election until it is stopped, then releases the lease.
pub struct Election {
    api: Api<Lease>,
    name: String,
    me: String,
    leadership: Leadership,
    seen: Option<SeenLease>,
    /// Whether the last attempt to acquire or renew the lease failed. It ensures that an outage is
    /// logged only once.
    failing: bool,
}

struct SeenLease {
    lease: Lease,
    since: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseAction {
    Create,
    /// Take the lease over, because it is free or has expired.
    Take,
    Renew,
    /// Do nothing, because another operator holds the lease.
    Leave,
}

impl Election {
    /// `me` must be unique for each process, such as the pod's name.
    pub fn new(api: Api<Lease>, name: &str, me: String, leadership: Leadership) -> Self {
        Self {
            api,
            name: name.to_owned(),
            me,
            leadership,
            seen: None,
            failing: false,
        }
    }

    /// Runs until `stop` is cancelled.
    pub async fn run(mut self, stop: CancellationToken) {
        loop {
            let round = async {
                let pause = self.round().await;
                sleep(pause).await;
            };
            tokio::select! {
                () = stop.cancelled() => break,
                () = round => {}
            }
        }
        self.leadership.end();
        self.release().await;
    }

    /// One attempt to acquire or renew the lease, with at most one read and one write. Returns the
    /// delay before the next attempt.
    async fn round(&mut self) -> Duration {
        let why = match timeout(CALL_TIMEOUT, self.try_acquire_or_renew()).await {
            Ok(Ok(pause)) => {
                if std::mem::take(&mut self.failing) {
                    tracing::info!("the leader lease is reachable again");
                }
                return pause;
            }
            Ok(Err(error)) if is_conflict(&error) => None,
            Ok(Err(error)) => Some(describe(&error).message),
            Err(_) => Some("the request timed out".to_owned()),
        };
        // Read the lease again at the next attempt, because the cached copy may be stale after a
        // conflict or a failure.
        if let Some(seen) = &mut self.seen {
            seen.lease.metadata.resource_version = None;
        }
        if self.leadership.check().is_err() {
            // Give up leadership once it has lapsed, because another operator may lead by now, with
            // a newer view of the clusters.
            self.leadership.end();
        }
        if let Some(why) = why
            && !std::mem::replace(&mut self.failing, true)
        {
            tracing::warn!(%why, "could not read or write the leader lease; retrying every second");
        }
        RETRY_INTERVAL
    }

    async fn try_acquire_or_renew(&mut self) -> Result<Duration, kube::Error> {
        let mine = self.seen.as_ref().is_some_and(|seen| {
            holder(&seen.lease) == self.me && seen.lease.metadata.resource_version.is_some()
        });
        if !mine {
            let found = self.api.get_opt(&self.name).await?;
            self.note(found);
        }
        let asked_at = Instant::now();
        let step = step(self.seen.as_ref(), &self.me, asked_at);
        let written = match step {
            LeaseAction::Leave => {
                self.leadership.end();
                return Ok(RETRY_INTERVAL);
            }
            LeaseAction::Create => {
                let lease = self.lease(None);
                self.api.create(&PostParams::default(), &lease).await?
            }
            LeaseAction::Take | LeaseAction::Renew => {
                let old = self.seen.as_ref().map(|seen| &seen.lease);
                let lease = self.lease(old);
                self.api
                    .replace(&self.name, &PostParams::default(), &lease)
                    .await?
            }
        };
        if step != LeaseAction::Renew {
            tracing::info!(holder = %self.me, "acquired the leader lease");
        }
        self.note(Some(written));
        self.leadership.extend(asked_at, RENEW_TIMEOUT);
        Ok(RENEW_INTERVAL)
    }

    fn note(&mut self, found: Option<Lease>) {
        self.seen = found.map(|lease| {
            let since = match &self.seen {
                Some(seen) if seen.lease.spec == lease.spec => seen.since,
                _ => Instant::now(),
            };
            SeenLease { lease, since }
        });
    }

    /// The Lease object with this operator as its holder; `old` gives the version to replace.
    fn lease(&self, old: Option<&Lease>) -> Lease {
        let now = MicroTime(Timestamp::now());
        let spec = old.and_then(|lease| lease.spec.clone()).unwrap_or_default();
        let kept = spec.holder_identity.as_deref() == Some(&self.me);
        let transitions = spec.lease_transitions.unwrap_or(0);
        Lease {
            metadata: ObjectMeta {
                name: Some(self.name.clone()),
                resource_version: old.and_then(|lease| lease.metadata.resource_version.clone()),
                ..ObjectMeta::default()
            },
            spec: Some(LeaseSpec {
                holder_identity: Some(self.me.clone()),
                lease_duration_seconds: i32::try_from(LEASE_DURATION.as_secs()).ok(),
                acquire_time: if kept {
                    spec.acquire_time
                } else {
                    Some(now.clone())
                },
                renew_time: Some(now),
                lease_transitions: Some(transitions + i32::from(!kept)),
                ..LeaseSpec::default()
            }),
        }
    }

    /// Releases the lease, so that a successor can take over at once.
    async fn release(&mut self) {
        let Some(seen) = &self.seen else { return };
        if holder(&seen.lease) != self.me {
            return;
        }
        let mut lease = seen.lease.clone();
        if let Some(spec) = &mut lease.spec {
            spec.holder_identity = None;
            spec.renew_time = Some(MicroTime(Timestamp::now()));
        }
        let parameters = PostParams::default();
        let call = self.api.replace(&self.name, &parameters, &lease);
        match timeout(CALL_TIMEOUT, call).await {
            Ok(Ok(_)) => tracing::info!("released the leader lease"),
            Ok(Err(error)) => tracing::warn!(%error, "could not release the leader lease"),
            Err(_) => tracing::warn!("timed out releasing the leader lease"),
        }
    }
}

fn holder(lease: &Lease) -> &str {
    lease
        .spec
        .as_ref()
        .and_then(|spec| spec.holder_identity.as_deref())
        .unwrap_or_default()
}

fn step(seen: Option<&SeenLease>, me: &str, now: Instant) -> LeaseAction {
    let Some(seen) = seen else {
        return LeaseAction::Create;
    };
    let spec = seen.lease.spec.as_ref();
    let seconds = spec.and_then(|spec| spec.lease_duration_seconds);
    let duration = seconds
        .and_then(|seconds| u64::try_from(seconds).ok())
        .map_or(LEASE_DURATION, Duration::from_secs);
    match holder(&seen.lease) {
        "" => LeaseAction::Take,
        holder if holder == me => LeaseAction::Renew,
        _ if now.duration_since(seen.since) > duration => LeaseAction::Take,
        _ => LeaseAction::Leave,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(holder: Option<&str>, since: Instant) -> SeenLease {
        SeenLease {
            lease: Lease {
                spec: Some(LeaseSpec {
                    holder_identity: holder.map(str::to_owned),
                    lease_duration_seconds: Some(15),
                    ..LeaseSpec::default()
                }),
                ..Lease::default()
            },
            since,
        }
    }

    #[test]
    fn a_lease_is_taken_only_when_nobody_renews_it() {
        let now = Instant::now();
        let at = |seconds| now + Duration::from_secs(seconds);
        assert_eq!(step(None, "me", now), LeaseAction::Create);
        assert_eq!(step(Some(&seen(None, now)), "me", now), LeaseAction::Take);
        assert_eq!(
            step(Some(&seen(Some("me"), now)), "me", at(99)),
            LeaseAction::Renew
        );
        let other = seen(Some("other"), now);
        assert_eq!(step(Some(&other), "me", at(15)), LeaseAction::Leave);
        assert_eq!(step(Some(&other), "me", at(16)), LeaseAction::Take);
    }

    #[test]
    fn the_holder_stops_writing_before_another_may_take_over() {
        // A write that passes the leadership check at the last moment must arrive before the lease
        // expires.
        assert!(RENEW_TIMEOUT + CALL_TIMEOUT < LEASE_DURATION);
        // If one renewal times out, the next renewal must still come before leadership lapses.
        assert!(RENEW_INTERVAL + CALL_TIMEOUT + RETRY_INTERVAL < RENEW_TIMEOUT);
    }
}
