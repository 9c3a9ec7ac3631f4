//! Reads a donor's store before any data is dropped, and refuses a store that is too new to copy.

use std::time::Duration;

use dynomite_lifecycle::DonorSight;
use dynomite_protocol::store::{Release, Unreadable};
use redis::{ConnectionAddr, RedisError};

use super::store_task::connect_own;
use super::tasks::ORDER_LIMIT;
use crate::site::Site;
use crate::store::info_reply::Info;
use crate::store::{StoreError, connect, describe, is_reply};

/// How long a busy store may delay the reading of its donor.
const RELEASE_LIMIT: Duration = Duration::from_secs(1);

/// Reads the donor over a new stream, so that the donor's sidecar decides each time.
///
/// `begins_copy` says whether the copy follows this reading. Only then must the own store answer: a
/// node also searches for a donor because its store hangs.
pub(crate) async fn read_donor(
    site: &Site,
    begins_copy: impl FnOnce() -> bool,
) -> Result<DonorSight, DonorError> {
    let tunnel = site.replication();
    let read = async {
        let address = ConnectionAddr::Tcp(tunnel.ip().to_string(), tunnel.port());
        let mut connection = connect(address).await?;
        let mut beside = connection.clone();
        let (ping, info) = (redis::cmd("PING"), redis::cmd("INFO"));
        let (ping, info) = tokio::join!(
            ping.query_async::<redis::Value>(&mut beside),
            info.query_async::<String>(&mut connection),
        );
        // A store that refuses writes also replies to PING with an error.
        let refuses = ping.err().filter(is_reply).map(|error| describe(&error));
        info.map(|text| (text, refuses))
    };
    let read = tokio::time::timeout(ORDER_LIMIT, read).await;
    let (text, refuses) = read.map_err(|_| DonorError::Timeout)??;
    let info = Info::parse(&text);
    // A store drops its data before it finds out that it cannot read the copy.
    match (own_release(site).await, info.release()) {
        (Ok(Some(own)), Some(donor)) => own.reads(donor)?,
        (Err(error), _) if begins_copy() => return Err(DonorError::OwnStore(error)),
        _ => {}
    }
    info.donor(refuses).ok_or(DonorError::NoReplication)
}

/// The release of this node's store; `None` for a store that names no version.
async fn own_release(site: &Site) -> Result<Option<Release>, StoreError> {
    let ask = async {
        let mut connection = connect_own(site).await?;
        redis::cmd("INFO")
            .query_async::<String>(&mut connection)
            .await
    };
    let text = tokio::time::timeout(RELEASE_LIMIT, ask).await;
    Ok(Info::parse(&text.map_err(|_| StoreError::Timeout)??).release())
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DonorError {
    #[error("the donor cannot be read: {}", describe(.0))]
    Redis(#[from] RedisError),
    #[error("the donor did not answer")]
    Timeout,
    #[error("{0} as spec.store.image")]
    Format(#[from] Unreadable),
    #[error("the donor's INFO says nothing of its replication")]
    NoReplication,
    #[error("this node's store did not say its version, so it may be too old for the copy: {0}")]
    OwnStore(StoreError),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::fakes::Fakes;
    use crate::run::tests::site_in;

    #[tokio::test]
    async fn a_node_with_a_silent_store_finds_a_donor_and_begins_no_copy() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut site = site_in(directory.path());
        let _fakes = Fakes::start(&mut site).await;
        read_donor(&site, || false)
            .await
            .expect("the donor answers");
        let read = read_donor(&site, || true).await;
        assert!(matches!(read, Err(DonorError::OwnStore(_))), "{read:?}");
    }
}
