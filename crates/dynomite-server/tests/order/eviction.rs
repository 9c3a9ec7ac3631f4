//! Tests that a read in a follower datacenter counts as an access to the key at the home, which
//! decides what to evict. In these tests, only the home's stores have an eviction policy.

use std::time::Duration;

use dynomite_rig::{Reply, Ring, Shape, eventually, stores};

use super::following::ask;
use super::start_datacenters;

/// The result of an `OBJECT` subcommand for a key, from each store that has the key.
fn figures(ring: &Ring, name: &str, key: &str) -> Vec<u64> {
    let replies = ring.ask_stores(&["OBJECT", name, key]);
    let numbers = replies.iter().filter_map(|it| match it {
        Reply::Number(number) => Some(number.unsigned_abs()),
        _ => None,
    });
    numbers.collect()
}

#[test]
fn a_full_home_keeps_the_keys_that_only_another_datacenter_reads() {
    let Some(store) = stores::first() else { return };
    let both = start_datacenters(&store, Shape::ONE_NODE, Duration::ZERO);
    let (home, reader) = (&both.home, &mut both.following.client(0));
    home.configure_stores("maxmemory", "64mb");
    home.configure_stores("maxmemory-policy", "allkeys-lru");
    home.configure_stores("maxmemory-samples", "64");
    let writer = &mut home.client(0);
    let hot: Vec<_> = (0..30).map(|it| format!("hot{it}")).collect();
    for key in &hot {
        ask(writer, &format!("SET {key} v"));
    }
    for number in 0..100 {
        ask(writer, &format!("SETRANGE cold{number} 100000 v"));
    }
    let hot = hot.join(" ");
    let logged = || home.facts(0).position.unwrap().tally;
    let before = logged();
    eventually("the keys that are read are more recent", || {
        ask(reader, &format!("MGET {hot}"));
        figures(home, "IDLETIME", "cold99")[0] >= figures(home, "IDLETIME", "hot0")[0] + 2
    });
    assert_eq!(logged(), before);

    home.configure_stores("maxmemory", "8mb");
    eventually("the home evicts", || {
        ask(writer, "DBSIZE").parse::<u32>().unwrap() < 110
    });
    assert_eq!(ask(writer, &format!("EXISTS {hot}")), "30");
}

#[test]
fn local_reads_count_in_each_rack_and_at_each_token_of_the_home() {
    /// The LFU counter of a key that nobody has read.
    const NEW: u64 = 5;
    let Some(store) = stores::first() else {
        return;
    };
    let shape = Shape::new(2, &[u32::MAX / 2, u32::MAX]).writing_locally(Some(1 << 20));
    let both = start_datacenters(&store, shape, Duration::ZERO);
    let home = &both.home;
    both.following.set_level("dc_quorum");
    // With these settings, the LFU counter counts every access.
    home.configure_stores("lfu-log-factor", "0");
    home.configure_stores("lfu-decay-time", "0");
    home.configure_stores("maxmemory", "64mb");
    home.configure_stores("maxmemory-policy", "allkeys-lfu");
    let (writer, reader) = (&mut home.client(0), &mut both.following.client(3));
    ask(writer, "SET cold v");
    let reads = [("MGET", 50), ("GET", 1), ("GETEX", 1)];
    for (number, (name, times)) in reads.into_iter().cycle().take(9).enumerate() {
        let key = format!("hot{number}");
        ask(writer, &format!("SET {key} v"));
        let request = format!("EXISTS cold; {name}{}", format!(" {key}").repeat(times));
        let counts = || figures(home, "FREQ", &key);
        eventually(&format!("both racks count {name}"), || {
            ask(reader, &request);
            counts().iter().filter(|it| **it > NEW).count() == 2
        });
        assert!(counts().iter().all(|it| *it >= NEW + times as u64));
    }
    assert_eq!(figures(home, "FREQ", "cold"), [NEW; 2]);
    for keys in home.ask_stores(&["KEYS", "hot*"]) {
        assert!(!keys.list().is_empty(), "a token was not tested");
    }
}
