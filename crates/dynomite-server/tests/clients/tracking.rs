//! Tests client-side caching (`CLIENT TRACKING`): a write through any node must invalidate the
//! cached value.

use dynomite_rig::{Connection, eventually, strings};

use crate::clients::grid::Grid;

const ALL: &str = ">[\"invalidate\" _]";

fn of_key(key: &str) -> String {
    format!(">[\"invalidate\" *[\"{key}\"]]")
}

fn tracking(grid: &Grid, node: usize, options: &str) -> Connection {
    let mut client = grid.client(node);
    client.ask_text("HELLO 3");
    client.expect(&format!("CLIENT TRACKING {options}"), "+OK");
    client
}

/// Sends the requests, and returns the answer to the last of them. It skips invalidation messages
/// before that answer, because they concern earlier reads.
fn read(client: &mut Connection, requests: &str) -> String {
    client.send_text(requests);
    let answers = std::iter::repeat_with(|| client.answer());
    let mut answers = answers.filter(|answer| !answer.starts_with('>'));
    answers.nth(requests.split("; ").count() - 1).unwrap()
}

#[test]
fn a_cache_at_any_node_follows_writes_through_any_node() {
    for grid in Grid::each(&[(2, 2)]) {
        for node in grid.all() {
            let (mut cache, mut writer) = (tracking(&grid, node, "ON"), grid.client(node + 1));
            for (number, tag) in grid.tags().iter().cycle().take(20).enumerate() {
                let key = format!("{tag}{node}");
                let request = match number % 3 {
                    0 => format!("MULTI; GET {key}; EXEC"),
                    _ => format!("GET {key}"),
                };
                let mut cached = read(&mut cache, &request);
                writer.expect(&format!("SET {key} {number}"), "+OK");
                // Accept the old value for now, because a follower may lag. The follower must then
                // send an invalidation after that answer.
                while strings(&cached) != [number.to_string()] {
                    let message = cache.answer();
                    assert!(message.starts_with(">[\"invalidate\""), "{message}");
                    if message == of_key(&key) || message == ALL {
                        cached = read(&mut cache, &request);
                    }
                }
            }
        }
    }
}

#[test]
fn options_choose_the_keys_and_a_gap_in_the_reports_invalidates_all() {
    for grid in Grid::each(&[(1, 2)]) {
        let (tag, mut writer) = (grid.tags().remove(1), grid.client(1));
        let (cached, other) = (format!("{tag}a"), format!("{tag}b"));
        let mut optin = tracking(&grid, 0, "ON OPTIN");
        optin.ask_text(&format!("CLIENT CACHING yes; GET {cached}; GET {other}"));
        let mut optout = tracking(&grid, 0, "ON OPTOUT");
        optout.ask_text(&format!("CLIENT CACHING no; GET {other}; GET {cached}"));
        let mut by_prefix = tracking(&grid, 0, "ON");
        by_prefix.ask_text(&format!(
            "GET {other}; CLIENT TRACKING OFF; CLIENT TRACKING ON BCAST PREFIX {cached}"
        ));
        let (mut listener, mut redirected) = (grid.client(0), grid.client(0));
        let number = listener.ask_text("CLIENT ID").split_off(1);
        listener.ask_text("SUBSCRIBE __redis__:invalidate");
        let redirect = format!("CLIENT TRACKING ON REDIRECT {number}");
        redirected.expect(&format!("{redirect}; GET {cached}"), "+OK; $-1");

        writer.ask_text(&format!("SET {other} 1; SET {cached} 1"));
        for client in [&mut optin, &mut optout, &mut by_prefix] {
            assert_eq!(client.answer(), of_key(&cached));
        }
        let message = format!("*[\"message\" \"__redis__:invalidate\" *[\"{cached}\"]]");
        assert_eq!(listener.answer(), message);

        let mut store = grid.store(1);
        let reporter = |list: String| {
            let line = list.lines().find(|line| line.contains("resp=3"))?;
            Some(line.split(['=', ' ']).nth(1)?.to_owned())
        };
        // Skip this check for Redis 6.2, whose `CLIENT LIST` lacks the RESP version by which the
        // test finds the engine's connection.
        if let Some(id) = reporter(store.ask(&["CLIENT", "LIST"]).text()) {
            store.ask(&["CLIENT", "KILL", "ID", &id]);
            assert_eq!(optin.answer(), ALL);
        }
        drop((optin, optout, by_prefix, redirected));
        eventually("the store no longer reports", || {
            store.info("tracking_clients") == "0"
        });
    }
}
