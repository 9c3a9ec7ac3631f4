//! Tests, with every store, the parts of leader-based replication that depend on how the store
//! replicates.

use dynomite_rig::{Reply, Ring, Shape, eventually, stores};

use crate::order::race::Race;
use crate::order::{databases, start_ring, start_ring_with};

#[test]
fn every_store_leads_follows_and_is_repaired() {
    for program in stores::each() {
        let mut ring = start_ring_with(&program, Shape::THREE_AT_QUORUM.relayed());
        println!("store: {}", program.display());
        clients_see_a_primary_at_every_node(&ring);
        a_key_expires_in_all_racks(&ring);
        random_effects_and_evictions_are_decided_once(&ring);
        a_leader_on_standby_hands_over(&ring);
        a_tail_is_repaired(&ring);
        a_key_expires_in_all_racks(&ring);
        for rack in ring.racks() {
            assert_eq!(ring.store(rack).info("sync_full"), "0", "copies of {rack}");
        }
        for donor_leads in [false, true] {
            let leader = ring.leader();
            let followers = ring.racks_without(leader);
            let donor = if donor_leads { leader } else { followers[1] };
            ring.replace(followers[0], &program);
            a_newcomer_copies_and_follows(&ring, followers[0], donor);
        }
    }
}

#[test]
fn a_leader_counts_the_writes_of_its_store() {
    let Some(ring) = start_ring(Shape::ONE_NODE) else {
        return;
    };
    let leader = ring.leader();
    write(&ring, leader, &[&["SET", "a", "1"], &["SET", "b", "2"]]);
    let info = ring.node(leader).info();
    let mut pool = info["dyn_o_mite"].as_object().unwrap().values();
    let store = pool.find(|it| it.is_object()).unwrap();
    assert_eq!(store["write_requests"], 2, "{store}");
    assert_eq!(store["write_responses"], 2, "{store}");
}

#[test]
fn a_repair_keeps_a_flush_that_came_together_with_a_damaged_key() {
    const SCRIPT: &str = "redis.call('FLUSHDB') redis.call('SET', KEYS[1], 'majority')";
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.relayed()) else {
        return;
    };
    let deposed = ring.leader();
    ring.set_level("dc_one");
    write(&ring, deposed, &[&["SET", "flushed", "old"]]);
    ring.wait_until_in_sync();
    ring.isolate(deposed);
    write(&ring, deposed, &[&["SET", "both", "minority"]]);
    let leader = ring.leader_among(&ring.racks_without(deposed));
    write(&ring, leader, &[&["EVAL", SCRIPT, "1", "both"]]);
    ring.mend();
    ring.leader();
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    assert_eq!(ring.store(deposed).ask(&["KEYS", "*"]).texts(), ["both"]);
}

#[test]
fn every_form_of_expiry_is_corrected_for_the_followers_clock() {
    const FORMS: &str = "SET k v EX 300; SETEX k 300 v; GETEX k EX 300; EXPIRE k 300; SET k v EXAT @; \
        GETEX k EXAT @; EXPIREAT k @; MSETEX 1 k v EX 300; MSETEX 2 pxat 1 k v EXAT @; \
        INCREX k EX 300; HEXPIRE h 300 FIELDS 1 f; HEXPIREAT h @ FIELDS 1 f; \
        HGETEX h EX 300 FIELDS 1 f; HSETEX h EX 300 FIELDS 1 f v; HSETEX h EXAT @ FIELDS 1 f v; \
        HSETEX h FIELDS 1 f v EX 300";
    for program in stores::releases() {
        let ring = start_ring_with(&program, Shape::TWO_AT_ONE.skewed(100_000));
        let mut tried = 0;
        for form in FORMS.split("; ") {
            let now: u64 = ring.store(ring.leader()).ask(&["TIME"]).texts()[0]
                .parse()
                .unwrap();
            let request = form.replace('@', &(now + 300).to_string());
            write(&ring, 0, &[&["SET", "k", "1"], &["HSET", "h", "f", "v"]]);
            // Skip a request that this store refuses, because most stores support only some of
            // these requests.
            if let Reply::Error(_) = ring.client(0).ask(&request.split(' ').collect::<Vec<_>>()) {
                continue;
            }
            tried += 1;
            ring.wait_until_in_sync();
            for mut store in [ring.store(0), ring.store(1)] {
                let left = if form.starts_with('H') {
                    store.ask(&["HTTL", "h", "FIELDS", "1", "f"]).list()[0].clone()
                } else {
                    store.ask(&["TTL", "k"])
                };
                assert!(
                    matches!(left, Reply::Number(150..=310)),
                    "{}: {form}: {left:?}",
                    program.display()
                );
            }
        }
        assert!(tried >= 7, "{tried} forms");
    }
}

fn clients_see_a_primary_at_every_node(ring: &Ring) {
    let leader = ring.leader();
    for rack in ring.racks_without(leader) {
        eventually("the follower's store is a replica", || {
            ring.store(rack).info("master_link_status") == "up"
        });
    }
    for rack in ring.racks() {
        assert_eq!(ring.client(rack).info("role"), "master", "rack {rack}");
    }
}

fn a_key_expires_in_all_racks(ring: &Ring) {
    let mut client = ring.client(ring.racks_without(ring.leader())[0]);
    assert_eq!(
        client.ask(&["SET", "long", "v", "EX", "1000"]),
        Reply::of("OK")
    );
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    assert_expires_within(ring, "long", 1000);

    // Watch the expiry with `DBSIZE`, which counts an expired key until the store deletes it.
    // Unlike a read, `DBSIZE` does not itself trigger that deletion.
    let before = ring.ask_stores(&["DBSIZE"]);
    let lock = ["SET", "short", "v", "NX", "PX", "100"];
    assert_eq!(client.ask(&lock), Reply::of("OK"));
    ring.wait_until_in_sync();
    eventually("every store has deleted the key", || {
        ring.ask_stores(&["DBSIZE"]) == before
    });
    assert_eq!(client.ask(&["GET", "short"]), Reply::Nil);
}

fn assert_expires_within(ring: &Ring, key: &str, seconds: i64) {
    for left in ring.ask_stores(&["TTL", key]) {
        let left: i64 = left.text().parse().unwrap();
        assert!((seconds / 2..=seconds).contains(&left), "{key}: {left} s");
    }
    // This also passes with Redis 6.2, which lacks `PEXPIRETIME`, because all stores then give the
    // same error.
    let moments = ring.ask_stores(&["PEXPIRETIME", key]);
    assert!(moments.iter().all(|it| *it == moments[0]), "{moments:?}");
}

fn random_effects_and_evictions_are_decided_once(ring: &Ring) {
    const SCRIPT: &str = "redis.call('RPUSH', KEYS[1], redis.call('TIME')[2]) \
        return redis.call('EXPIRE', KEYS[1], 1000)";
    let leader = ring.leader();
    let follower = ring.racks_without(leader)[0];
    write(
        ring,
        follower,
        &[
            &["EVAL", SCRIPT, "1", "times"],
            &["INCRBYFLOAT", "float", "0.1"],
            &["GETEX", "float", "EX", "1000"],
            &["SADD", "members", "a", "b", "c", "d", "e"],
            &["SPOP", "members", "2"],
            &["SORT", "members", "ALPHA", "STORE", "in-order"],
            &["XADD", "trimmed", "MAXLEN", "~", "1", "*", "field", "v"],
        ],
    );
    let configure = |bytes: &str, policy| {
        ring.configure_stores("maxmemory-policy", policy);
        ring.configure_stores("maxmemory", bytes);
    };
    // Set `maxmemory` well above the current usage, because the store's replication backlog counts
    // as used memory.
    let used: usize = ring.store(leader).info("used_memory").parse().unwrap();
    configure(&(used + (6 << 20)).to_string(), "volatile-ttl");
    let value = "v".repeat(256 << 10);
    let keys: Vec<String> = (0..32).map(|key| format!("cached:{key}")).collect();
    for key in &keys {
        write(ring, follower, &[&["SET", key, &value, "EX", "500"]]);
    }
    assert_ne!(ring.store(leader).info("evicted_keys"), "0");
    configure("0", "noeviction");
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    for key in &keys {
        write(ring, follower, &[&["DEL", key]]);
    }
}

/// Sends requests through a node. None may fail.
fn write(ring: &Ring, rack: usize, requests: &[&[&str]]) {
    for reply in ring.client(rack).pipeline(requests).unwrap() {
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    }
}

/// Warms up the node `newcomer` as its sidecar would, and checks that it then follows the leader.
/// Nobody writes during the copy, so no sidecar is needed to stop the copy at the right offset. The
/// later writes must come from the leader's log.
pub fn a_newcomer_copies_and_follows(ring: &Ring, newcomer: usize, donor: usize) {
    ring.copy(newcomer, ring, donor);
    ring.leader();
    // A replica records a possible loss if it still misses a peer when writes start to need a quorum.
    eventually("all replicas reach each other", || {
        let mut racks = ring.racks().into_iter();
        racks.all(|it| ring.facts(it).unheard_seconds.is_none())
    });
    ring.set_level("dc_quorum");
    write(ring, newcomer, &[&["INCR", "after-the-cut"]]);
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    let base = |rack| ring.facts(rack).position.unwrap().base;
    assert_eq!(base(newcomer), base(donor));
}

fn a_leader_on_standby_hands_over(ring: &Ring) {
    let leader = ring.leader();
    let others = ring.racks_without(leader);
    let standby = || {
        ring.node(leader).get("/state/standby").unwrap();
        ring.leader_among(&others);
    };
    let back = || {
        ring.node(leader).get("/state/normal").unwrap();
    };
    Race::new(ring, "standby", &others, 4).assert_fair(&[&standby, &back], &[]);
}

/// Checks that a deposed leader's unreplicated writes are reconciled after a partition. Both sides
/// write at `DC_ONE`, and the side with the majority must win each conflict.
fn a_tail_is_repaired(ring: &Ring) {
    let deposed = ring.leader();
    ring.set_level("dc_one");
    let write = |rack, requests: &[&[&str]]| write(ring, rack, requests);
    write(deposed, &[&["MSET", "kept", "old", "deleted", "old"]]);
    databases::write(
        ring.client(deposed),
        "SELECT 2; SET moved old; SELECT 4; SET flushed old",
    );
    ring.wait_until_in_sync();

    ring.isolate(deposed);
    write(
        deposed,
        &[
            &["RPUSH", "both", "minority"],
            &["SET", "minority", "alone", "EX", "1000"],
            &["DEL", "kept"],
            &["DEL", "deleted"],
        ],
    );
    databases::write(
        ring.client(deposed),
        "SELECT 1; INCR both; SELECT 2; MOVE moved 3; SELECT 4; SET lost 1",
    );
    // Remember whether loading works, because Redis 6.2 has no functions.
    let load = |rack, name: &str| {
        let code = format!("#!lua name={name}\nredis.register_function('{name}',function() end)");
        ring.client(rack).ask(&["FUNCTION", "LOAD", &code]) == Reply::of(name)
    };
    let has_functions = load(deposed, "minority");
    let leader = ring.leader_among(&ring.racks_without(deposed));
    load(leader, "majority");
    databases::write(
        ring.client(leader),
        "SELECT 3; SET moved new; SELECT 4; MULTI; FLUSHDB; SET lost 2; EXEC; SET minority 1",
    );
    write(
        leader,
        &[
            &["RPUSH", "both", "majority"],
            &["APPEND", "kept", "+new"],
            &["PEXPIRE", "kept", "1000000"],
        ],
    );
    ring.mend();
    ring.leader();
    ring.wait_until_in_sync();
    ring.wait_until_equal();

    let mut store = ring.store(deposed);
    assert_eq!(
        store.ask(&["LRANGE", "both", "0", "-1"]).texts(),
        ["majority"]
    );
    let values = store.ask(&["MGET", "kept", "minority", "deleted"]);
    assert_eq!(values.texts(), ["old+new", "alone", ""]);
    assert_expires_within(ring, "kept", 1000);
    assert_expires_within(ring, "minority", 1000);
    let libraries = ring.ask_stores(&["FUNCTION", "LIST"]);
    assert_eq!(libraries[deposed], libraries[leader]);
    store.expect("SELECT 16; GET both; SELECT 17; GET moved; SELECT 3; GET moved; SELECT 4; MGET flushed lost", r#"+OK; "1"; +OK; "old"; +OK; "new"; +OK; *[$-1 "2"]"#);
    assert_eq!(ring.facts(leader).conflicts, 5 + u64::from(has_functions));
    ring.set_level("dc_quorum");
}
