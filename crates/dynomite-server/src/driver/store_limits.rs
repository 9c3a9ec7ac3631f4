//! Reads the store's limits on clients, such as `maxclients`, and lifts them in the store. The
//! engine enforces these limits on its own clients instead.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::resp::{Request, reply};
use dynomite_protocol::store::lifted_limits::{ClientLimits, PATTERN, lift_all};

use super::dialer::ask;
use crate::background::Polls;
use crate::driver_event::{DriverEvent, EventSender};
use crate::limits::STORE_LIMITS_INTERVAL;
use crate::socket::{AsyncSocket, Socket};

/// The `CONFIG SET` settings with which the engine has tried to lift a limit, and which the store
/// has rejected. They are not sent again on the same connection.
pub(super) type RejectedLifts = BTreeMap<&'static str, String>;

/// Reads the store's limits on clients, lifts them in the store, and returns them for the engine to
/// enforce. Returns `None` if the store refuses `CONFIG GET` for now, as during a long script.
pub(super) async fn take_over(
    store: &AsyncSocket,
    rejected: &mut RejectedLifts,
) -> io::Result<Option<ClientLimits>> {
    let answer = ask(store, Request::from_args(&["CONFIG", "GET", PATTERN]).raw()).await?;
    let Some(elements) = reply::elements(&answer) else {
        return Ok(None);
    };
    let text =
        |it: &Bytes| String::from_utf8_lossy(&reply::string(it).unwrap_or_default()).into_owned();
    let pairs = elements.as_chunks().0.iter();
    let settings = pairs
        .map(|[name, value]| (text(name), text(value)))
        .collect();
    for (name, value) in lift_all(&settings) {
        if rejected.get(name) == Some(&value) {
            continue;
        }
        let answer = ask(
            store,
            Request::from_args(&["CONFIG", "SET", name, &value]).raw(),
        )
        .await?;
        if answer.starts_with(b"-BUSY") || answer.starts_with(b"-LOADING") {
            break;
        } else if reply::is_error(&answer) {
            let error = Gist::of_answer(&answer);
            tracing::warn!(
                name, value, %error,
                "cannot lift a limit of the store, which may close the engine's connections: remove the limit"
            );
            rejected.insert(name, value);
        } else {
            tracing::info!(name, value, "lifted a limit of the store");
        }
    }
    Ok(Some(ClientLimits::read(&settings)))
}

/// Polls the store's limits, because the store sends no notification of a `CONFIG SET`. The
/// connection stays open, because a lowered `maxclients` would refuse a new connection.
pub(super) async fn watch(endpoint: Endpoint, polls: Polls, events: EventSender) {
    loop {
        if let Err(error) = watch_connection(&endpoint, &polls, &events).await {
            tracing::trace!(%error, "cannot ask the store for its limits");
        }
        tokio::time::sleep(dynomite_engine::limits::STORE_RECONNECT_DELAY).await;
    }
}

async fn watch_connection(
    endpoint: &Endpoint,
    polls: &Polls,
    events: &EventSender,
) -> io::Result<()> {
    let store = AsyncSocket::new(Socket::connect(endpoint).await?)?;
    let mut rejected = RejectedLifts::new();
    let mut last = None;
    loop {
        if let Some(limits) = take_over(&store, &mut rejected).await? {
            // Send the limits to the IO loop even if they are unchanged, unless the engine is idle.
            // Each new connection to the store also reports limits, which may have overwritten
            // these.
            if last.replace(limits) != Some(limits) || !polls.is_idle() {
                events.send(DriverEvent::StoreLimits(limits)).await;
            }
        }
        polls.pause(STORE_LIMITS_INTERVAL).await;
    }
}
