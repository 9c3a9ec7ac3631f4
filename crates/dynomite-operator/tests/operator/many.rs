//! Tests the API calls, CPU time and memory that an operator needs when it starts with many rings.

use std::time::Duration;

use dynomite_operator::leadership::Leadership;
use serde_json::json;
use tokio::time::sleep;

use super::server::Server;
use super::{ROUNDS_MAX, STATUS_PAUSE, look_at, named, operator, show};

/// The number of rings. With `DYNOMITE_TEST_LONG`, it is as many as one operator is designed for.
const RINGS: usize = 60;
const RINGS_LONG: usize = 1000;
/// How many API calls a starting operator makes for one ring. It reads seven Secrets and the
/// network policy.
const CALLS: usize = 8;
/// The most CPU time that the first reconcile of one ring may take, in an unoptimised build.
const MAX_RECONCILE_CPU_DURATION: Duration = Duration::from_millis(100);
/// The memory allowed for each ring, in bytes. `OTHERS` allows for the other tests that run in this
/// process meanwhile.
const HELD: usize = 256 << 10;
const OTHERS: usize = 64 << 20;

/// The CPU time that this thread has used.
fn spent() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("can be read");
    let nanoseconds = text.split(' ').next().and_then(|word| word.parse().ok());
    Duration::from_nanos(nanoseconds.expect("a number"))
}

/// The memory of this process, bytes.
fn resident() -> usize {
    let text = std::fs::read_to_string("/proc/self/statm").expect("can be read");
    let pages = text
        .split(' ')
        .nth(1)
        .and_then(|word| word.parse::<usize>().ok());
    pages.expect("a number") * 4096
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_starts_among_many_rings_is_ready_in_bounded_time_and_memory() {
    let long = test_tier::is_long();
    let rings = if long { RINGS_LONG } else { RINGS };
    let server = Server::default();
    let names: Vec<String> = (0..rings).map(|ring| format!("ring-{ring}")).collect();
    for name in &names {
        let mut cluster = named(name, &["dc1-a", "dc1-b", "dc1-c"]);
        cluster["spec"]["nodesPerRack"] = json!(1);
        server.put("dynomiteclusters", cluster);
    }
    let first = operator(&server, Leadership::unlimited());
    let mut before = usize::MAX;
    for _ in 0..ROUNDS_MAX {
        if server.writes() == before {
            break;
        }
        before = server.writes();
        sleep(STATUS_PAUSE).await;
        show(&server, &first);
        for name in &names {
            look_at(&first, name).await.expect("a look");
        }
    }
    assert_eq!(server.writes(), before, "it settles");

    let (calls, memory, begun) = (server.calls(), resident(), spent());
    let next = operator(&server, Leadership::unlimited());
    show(&server, &next);
    for name in &names {
        look_at(&next, name).await.expect("a look");
    }
    let (asked, took) = (server.calls() - calls, spent().saturating_sub(begun));
    let held = resident().saturating_sub(memory);
    println!("{rings} rings: {asked} calls, {took:?} of processor time, {held} bytes more");
    drop(first);
    assert_eq!(server.writes(), before, "all is as it should be");
    assert_eq!(asked, CALLS * rings);
    let looks = u32::try_from(rings).expect("few");
    assert!(took < MAX_RECONCILE_CPU_DURATION * looks, "{took:?}");
    assert!(held < HELD * rings + OTHERS, "{held} bytes");
}
