//! Tests the migration of a range of keys from one token's replicas to another's, as in a rescale.
//! The tests do the operator's part.

pub(super) mod content;

mod clients;
pub(super) mod failures;
mod load;
pub(super) mod values;

use std::path::Path;

use dynomite_rig::{Connection, Groups, Reply};

use crate::engine;

fn start_groups(store: &Path, racks: usize) -> Groups {
    println!("store: {}", store.display());
    Groups::start(&engine(), store, racks)
}

/// Sends requests that have `; ` between them, and returns their replies.
fn ask_all(client: &mut Connection, requests: &str) -> Vec<Reply> {
    let requests = requests.split("; ").map(|it| it.split(' ').collect());
    let requests: Vec<Vec<_>> = requests.collect();
    let requests: Vec<_> = requests.iter().map(Vec::as_slice).collect();
    client.pipeline(&requests).unwrap()
}

/// Sends the requests, and returns the last reply. A request may fail only if the store does not
/// have its command.
#[track_caller]
pub(super) fn ask(client: &mut Connection, requests: &str) -> Reply {
    let mut replies = ask_all(client, requests);
    for reply in &replies {
        if let Reply::Error(error) = reply {
            assert!(error.contains("unknown command"), "{requests}: {error}");
        }
    }
    replies.pop().unwrap()
}

/// Sends a request for each number from 1 to `count`, with the number in the place of `#`.
fn repeat(client: &mut Connection, count: usize, request: &str) {
    let requests: Vec<_> = (1..=count)
        .map(|it| request.replace('#', &it.to_string()))
        .collect();
    for some in requests.chunks(500) {
        ask(client, &some.join("; "));
    }
}

/// A deterministic generator of pseudo-random numbers. Each call returns a number below its
/// argument.
fn dice(mut state: u64) -> impl FnMut(usize) -> usize {
    move |below| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(state >> 33).unwrap() % below
    }
}
