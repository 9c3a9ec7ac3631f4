//! Runs the task that searches the store for keys that need a Redis module which is about to be
//! removed.

use std::sync::Arc;
use std::time::Duration;

use dynomite_lifecycle::Event;
use dynomite_protocol::store::Modules;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use crate::driver_channels::SidecarView;
use crate::site::Site;
use crate::store::redis::modules::in_use;

const MIN_SEARCH_DELAY: Duration = Duration::from_secs(2);
/// After a search, the task sleeps this many times as long as the search took. The removal of a
/// module may be pending for days, so the searches must use only a small share of the time.
const SEARCH_DELAY_FACTOR: u32 = 10;

fn leaving(view: &SidecarView) -> Modules {
    view.desired
        .as_ref()
        .map_or(Modules::NONE, |it| it.leaving_modules)
}

/// Repeats the search while a module's removal is pending, until the sidecar's main loop exits. A
/// failed search reports nothing.
pub(super) async fn attend(
    site: Arc<Site>,
    mut view: watch::Receiver<SidecarView>,
    events: mpsc::Sender<Event>,
) {
    while let Ok(sought) = view
        .wait_for(|it| !leaving(it).is_empty())
        .await
        .map(|it| leaving(&it))
    {
        let began = Instant::now();
        if let Ok(found) = in_use(&site, sought).await {
            let _ = events.send(Event::ModulesSearched { sought, found }).await;
        }
        sleep(MIN_SEARCH_DELAY.max(SEARCH_DELAY_FACTOR * began.elapsed())).await;
    }
}
