//! Runs the *fill* of a warm-up: the key-by-key copy for a store without a replication stream
//! (memcached). During the copy, checks that the donor and this node's engine have received the
//! same writes.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use dynomite_api::contract::{CutPoint, Received};
use dynomite_lifecycle::{CommandId, CutObservation, Event, FillProgress};
use jiff::Timestamp;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::driver_channels::SidecarView;
use crate::peer_client::PeerClient;
use crate::site::Site;
use crate::store::{FillWatch, answer};
use crate::{engine_rest, tunnel};

/// The copy fails if the donor lacks one of this node's writes for this long, or if either node's
/// engine is unreachable for this long.
const LAG_TIMEOUT: Duration = Duration::from_secs(10);
const LAG_BACKOFF: Duration = Duration::from_millis(20);

pub(super) struct RunningFill<'a> {
    pub(super) id: CommandId,
    pub(super) site: &'a Site,
    pub(super) client: &'a PeerClient,
    pub(super) view: &'a watch::Receiver<SidecarView>,
    pub(super) events: &'a mpsc::Sender<Event>,
}

impl RunningFill<'_> {
    pub(super) async fn run(self, began: Timestamp) -> Event {
        let mut view = self.view.clone();
        let is_over = |view: &SidecarView| {
            view.report
                .warm_up
                .as_ref()
                .is_none_or(|it| it.started_at != began)
        };
        tokio::select! {
            // Check first whether the warm-up is over: a late command must not empty a store that
            // is already serving.
            biased;
            _ = view.wait_for(is_over) => Event::Failed(self.id, "the warm-up has ended".to_owned()),
            outcome = self.fill() => answer(self.id, outcome),
        }
    }

    async fn fill(&self) -> io::Result<()> {
        // Give the engine the donor's current offset as a lower bound for the timestamps of writes.
        // The engine never sees the timestamps of the copied items, so it could otherwise mistake a
        // delayed write for a newer one.
        let floor = format!(
            "/capture/floor/{}",
            with_retries(|| self.cut()).await?.offset
        );
        engine_rest::get(self.site.admin(), &floor)
            .await
            .map_err(|error| of_engine(&error))?;
        let store = self.view.borrow().store();
        store.fill(self.site, self).await
    }

    async fn own_writes(&self) -> io::Result<Received> {
        match engine_rest::read_received(self.site.admin()).await {
            Ok(received) => received
                .ok_or_else(|| io::Error::other("this node's engine does not number its writes")),
            Err(error) => Err(of_engine(&error)),
        }
    }

    /// Reads the donor's current position (a cutover point). The position includes only writes that
    /// the donor's store has executed.
    async fn cut(&self) -> io::Result<Box<CutPoint>> {
        let wanted = tunnel::wanted(&self.view.borrow());
        let (donor, ask) = wanted.ok_or_else(|| io::Error::other("it is no longer a donor"))?;
        match self
            .client
            .cut(&donor, &ask)
            .await
            .map_err(io::Error::other)?
        {
            CutObservation::Cut(cut) => Ok(cut),
            CutObservation::Unnumbered { why } => Err(io::Error::other(why)),
        }
    }
}

#[async_trait]
impl FillWatch for RunningFill<'_> {
    async fn await_donor(&self) -> io::Result<()> {
        let own = with_retries(|| self.own_writes()).await?;
        await_writes(&own, || async { Ok(self.cut().await?.received) }).await
    }

    async fn report(&self, progress: FillProgress) {
        // Ignore a failed send, which means that the sidecar is shutting down.
        let _ = self.events.send(Event::Filling(self.id, progress)).await;
    }
}

fn of_engine(error: &engine_rest::EngineError) -> io::Error {
    io::Error::other(format!("this node's engine: {error}"))
}

async fn await_writes<F>(own: &Received, read_donor: impl Fn() -> F) -> io::Result<()>
where
    F: Future<Output = io::Result<Received>>,
{
    let donor = with_retries(|| async {
        let donor = read_donor().await?;
        match donor.awaits(own) {
            0 => Ok(donor),
            count => Err(io::Error::other(format!(
                "it lacks {count} writes that this node has"
            ))),
        }
    })
    .await?;
    match own.lacks(&donor) {
        0 => Ok(()),
        count => Err(io::Error::other(format!(
            "this node has missed {count} writes meanwhile"
        ))),
    }
}

/// Retries `attempt` for up to `LAG_TIMEOUT`, so that a single lost connection does not force a new
/// full copy.
async fn with_retries<T, F: Future<Output = io::Result<T>>>(
    attempt: impl Fn() -> F,
) -> io::Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < LAG_TIMEOUT => {
                tokio::time::sleep(LAG_BACKOFF + began.elapsed() / 4).await;
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writes(numbers: &[u64]) -> Received {
        let mut received = Received::default();
        for number in numbers {
            received.source_mut("c").arrived(*number);
        }
        received
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_donor_is_awaited() {
        let began = Instant::now();
        let donor = || async {
            match began.elapsed().as_secs() {
                0 => Ok(writes(&[1])),
                1 => Err(io::ErrorKind::ConnectionReset.into()),
                _ => Ok(writes(&[1, 2, 3])),
            }
        };
        await_writes(&writes(&[1, 2]), donor).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_either_side_has_missed_ends_the_fill() {
        let (whole, gapped) = (writes(&[1, 2, 3]), writes(&[1, 3]));
        for (own, donor, why) in [
            (&whole, &gapped, "it lacks 1"),
            (&gapped, &whole, "has missed 1"),
        ] {
            let error = await_writes(own, || async { Ok(donor.clone()) })
                .await
                .unwrap_err();
            assert!(error.to_string().contains(why), "{error}");
        }
    }
}
