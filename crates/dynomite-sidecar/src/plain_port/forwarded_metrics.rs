//! Adds the engine's and the store's own counters to the metrics page.
//!
//! Both are queried on each scrape; nothing is cached. A process that does not answer in time is
//! left out, and the sidecar's own metrics are still served.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::engine_rest;
use crate::store::Store;

/// Timeout for reading the metrics of the engine and of the store. It is shorter than a scraper's
/// timeout.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// The prefix of our engine's metrics. Lines without it are dropped, because another engine, such
/// as Netflix's, may answer `/metrics` with anything.
const ENGINE: &str = "dynomite_engine_";

/// Appends the metrics of engine and store to a page.
pub(super) async fn add_to(page: &mut String, admin: SocketAddr, store: &dyn Store, socket: &Path) {
    let engine = tokio::time::timeout(SCRAPE_TIMEOUT, engine_rest::get(admin, "/metrics"));
    let store = tokio::time::timeout(SCRAPE_TIMEOUT, store.metrics(socket));
    let (engine, store) = tokio::join!(engine, store);
    if let Ok(Ok(theirs)) = engine {
        pass_on(page, &String::from_utf8_lossy(&theirs));
    }
    page.extend(store.ok().flatten());
}

fn name(line: &str) -> &str {
    let words = ["# HELP ", "# TYPE "];
    let rest = words.iter().find_map(|word| line.strip_prefix(word));
    let rest = rest.unwrap_or(line);
    rest.split([' ', '{']).next().unwrap_or_default()
}

/// Appends the engine's metrics. Leaves out those that the sidecar exports itself, because a
/// duplicate metric makes the whole page invalid.
fn pass_on(page: &mut String, theirs: &str) {
    let on_page: BTreeSet<String> = page.lines().map(|line| name(line).to_owned()).collect();
    for line in theirs.lines() {
        let name = name(line);
        if name.starts_with(ENGINE) && !on_page.contains(name) {
            page.extend([line, "\n"]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_adds_its_own_metrics_and_nothing_else() {
        let mut page = "# HELP dynomite_engine_state S\ndynomite_engine_state 1\n".to_owned();
        let theirs = "# HELP dynomite_engine_state S\ndynomite_engine_state{a=\"b\"} 0\n\
            # TYPE dynomite_engine_clients gauge\ndynomite_engine_clients 3\n\
            dynomite_node_ready 1\nOK\n";
        pass_on(&mut page, theirs);
        assert!(
            page.ends_with(
                "_state 1\n# TYPE dynomite_engine_clients gauge\ndynomite_engine_clients 3\n"
            ),
            "{page}"
        );
    }
}
