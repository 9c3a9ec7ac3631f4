//! Tests each workaround in the engine's table of store bugs, on each store that has the bug.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use dynomite_protocol::store::Vendor::{Redis, Valkey};
use dynomite_rig::{Shape, StopOnDrop, eventually, stores};
use rustix::process::Signal;

use crate::engine;
use crate::hunt::{Case, Disturbance, Ground, stores_since};
use crate::order::start_ring_with;

/// Checks that the stores end up equal after `writes`, and give these `answers` to `reads`.
/// Meanwhile one follower lags, a follower becomes the leader, and the former leader restarts from
/// its files. Short TTLs expire at each ` | ` in `writes`.
fn check(programs: &[PathBuf], writes: &str, reads: &str, answers: &str) {
    for program in programs {
        let mut ground = Ground::new(engine(), program);
        let symptoms = ground.run(&[Case::parse(writes)], Disturbance::Takeover);
        assert!(symptoms.is_empty(), "{}: {symptoms:?}", program.display());
        for rack in ground.ring().racks() {
            ground.ring().store(rack).expect(reads, answers);
        }
    }
}

#[test]
fn a_late_hpersist_keeps_its_field() {
    check(
        &stores_since(Redis, (7, 4)),
        "hset h e 1 f 1 g 1; hpexpire h 30 fields 1 e | hpexpire h 30 fields 1 f; hpersist h fields 2 e f; rename h i",
        "HMGET i e f; HTTL i FIELDS 1 f",
        r#"*[$-1 "1"]; *[:-1]"#,
    );
}

#[test]
fn a_counter_with_an_extended_lifetime_survives_a_restart() {
    check(
        &stores_since(Redis, (7, 4)),
        "hset h f 5; hpexpire h 30 fields 1 f; hincrby h f 1; hexpireat h 4102444800 fields 1 f",
        "HGET h f; HEXPIRETIME h FIELDS 1 f",
        r#""6"; *[:4102444800]"#,
    );
}

#[test]
fn a_write_to_existing_fields_survives_a_restart() {
    check(
        &stores_since(Redis, (8, 0)),
        "hsetex h px 30 fields 1 f old; hsetex h fxx fields 1 f new",
        "HGET h f",
        r#""new""#,
    );
}

#[test]
fn a_hash_has_one_lifetime_after_its_expired_field_was_deleted() {
    check(
        &stores_since(Valkey, (9, 0)),
        "hset h f 1 g 1; expireat h 4102444800; hpexpire h 30 fields 1 f; copy h i; copy h j | \
         hdel h f g; hset h n 1; hdel i f g; hdel j f g; rename j k; hset k n 1 | hset i n 1",
        "EXPIRETIME h; EXPIRETIME i; EXPIRETIME k; HKEYS h",
        r#":4102444800; :-1; :4102444800; *["n"]"#,
    );
}

#[test]
fn a_repeated_key_that_expires_at_once_spares_no_other_key() {
    check(
        &[stores_since(Redis, (8, 4)), stores_since(Valkey, (9, 1))].concat(),
        "mset a 1 b 1; msetex 3 b 2 a 2 a 3 xx pxat 5",
        "EXISTS a b",
        ":0",
    );
}

#[test]
fn an_expired_field_does_not_return() {
    check(
        &stores_since(Valkey, (9, 0)),
        "hsetex h px 30 fields 2 e 1 f 1; hset h g 1 | hexpire h 900 fields 2 e g; hpersist h fields 2 f g",
        "HKEYS h",
        r#"*["g"]"#,
    );
}

#[test]
fn a_key_that_is_named_like_an_option_reaches_the_followers() {
    check(
        &stores_since(Valkey, (9, 0)),
        "hsetex xx ex 900 fields 1 f 1; set other 1; hset fields f 1; hexpire fields 900 fields 1 f; hincrby fields f 1 | hsetex fNx fnx fields 1 f 2 | hsetex FXX fnx keepttl fields 1 f 3",
        "HGET xx f; GET other; HGET fNx f; HGET FXX f; EXISTS keepttl; HGET fields f",
        r#""1"; "1"; "2"; "3"; :0; "2""#,
    );
}

#[test]
fn a_hash_keeps_its_lifetime_when_its_only_field_is_replaced() {
    for (vendor, series, option) in [(Redis, (8, 0), "fnx"), (Valkey, (9, 0), "keepttl")] {
        check(
            &stores_since(vendor, series),
            &format!(
                "hsetex h px 30 fields 1 f 1; expireat h 4102444800 | hsetex h {option} fields 1 f 2"
            ),
            "HGET h f; EXPIRETIME h",
            r#""2"; :4102444800"#,
        );
    }
}

#[test]
fn a_copy_has_no_expired_fields() {
    check(
        &stores_since(Valkey, (9, 0)),
        "hsetex h px 30 fields 1 f 1 | copy h empty; hset h g 1; copy h i",
        "HLEN i; EXISTS empty",
        ":1; :0",
    );
}

#[test]
fn a_restored_key_whose_ttl_overflows_is_not_rejected() {
    let restore = format!(
        "redis.call('set',KEYS[1],1) redis.call('restore',KEYS[1],'{}',redis.call('dump',KEYS[1]),\
         'replace') return redis.call('persist',KEYS[1])",
        i64::MAX
    );
    for program in stores::releases() {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        let leader = ring.leader();
        let is_kept = ring.client(leader).ask(&["EVAL", &restore, "1", "k"]);
        ring.wait_until_in_sync();
        for rack in ring.racks() {
            let mut store = ring.store(rack);
            assert_eq!(store.ask(&["EXISTS", "k"]), is_kept, "{program:?}");
            let statistics = store.ask_text("INFO commandstats");
            let mut restores = statistics
                .split("cmdstat_")
                .filter(|it| it.starts_with("restore:"));
            assert!(
                restores.all(|it| it.contains("failed_calls=0")),
                "{program:?}"
            );
        }
    }
}

#[test]
fn a_rewritten_key_survives_the_latest_expiry_time() {
    let writes = format!(
        "zadd z 1 a 2 b 3 c; pexpireat z {} | zremrangebylex z [a [a",
        i64::MAX
    );
    check(&stores::releases(), &writes, "ZCARD z", ":2");
}

#[test]
fn a_sorted_list_has_one_order() {
    let members: Vec<_> = (0..200).map(|it| format!("m{it}")).collect();
    let writes = format!(
        "sadd s {}; sort s by weight:* alpha store l; lmove l first left left",
        members.join(" ")
    );
    check(&stores::each(), &writes, "LLEN l; LLEN first", ":199; :1");
}

#[test]
fn a_range_of_names_is_the_same_in_all_replicas() {
    let members: Vec<_> = (0..500)
        .map(|it| format!("{it} m{:03}", it * 37 % 500))
        .collect();
    let write = |key| {
        format!(
            "zadd {key} {}; zrangestore {key}-part {key} [m200 + bylex; zremrangebylex {key} [m200 [m400",
            members.join(" ")
        )
    };
    check(
        &stores::each(),
        &["a", "b", "c"].map(write).join("; "),
        "ZSCORE a m000",
        r#""0""#,
    );
}

#[test]
fn a_changed_vector_reaches_the_followers() {
    const CALL: &str = "return~redis.call('VADD',KEYS[1],'VALUES',1,ARGV[1],'e','NOQUANT')";
    for program in stores_since(Redis, (8, 0)) {
        // Also test a ring of two tokens, because there the engine adds a check of keys to each
        // script.
        for shape in [Shape::TWO_AT_ONE, Shape::new(2, &[1, u32::MAX])] {
            let ring = start_ring_with(&program, shape);
            let mut client = ring.client(0);
            client.expect(
                "VADD v VALUES 1 1 e NOQUANT SETATTR {}; EXPIREAT v 4102444800",
                ":1; :1",
            );
            let library = format!(
                "#!lua~name=l\nredis.register_function('f',function(KEYS,ARGV)~{CALL}~end)"
            );
            client.expect(&format!("FUNCTION LOAD {library}"), r#""l""#);
            for (request, value) in [
                ("VADD v VALUES 1 2 e NOQUANT", 2),
                (&format!("EVAL {CALL} 1 v 3"), 3),
                ("FCALL f 1 v 4", 4),
            ] {
                client.expect(request, ":0");
                let expected = format!(r#"*["{value}"]; "{{}}"; :1; :4102444800"#);
                let read = |node| {
                    ring.store(node)
                        .ask_text("VEMB v e; VGETATTR v e; VCARD v; EXPIRETIME v")
                };
                eventually("both replicas have the vector", || {
                    ring.nodes()
                        .into_iter()
                        .filter(|it| read(*it) == expected)
                        .count()
                        == 2
                });
            }
        }
    }
}

#[test]
fn a_vector_with_cas_survives_a_restart() {
    check(
        &stores_since(Redis, (8, 0)),
        "vadd v values 1 1 a | vadd v values 1 2 cas cas",
        "VISMEMBER v cas",
        ":1",
    );
}

#[test]
fn a_stream_is_trimmed_alike() {
    check(
        &stores_since(Redis, (8, 2)),
        "xadd s 1-1 f v; xadd s 2-1 f v; copy s t; xtrim s minid ~ 2 limit 0 delref; xadd t delref minid ~ 2 3-1 f v; copy t u; xtrim u maxlen 0 acked",
        "DEBUG RELOAD; XLEN s; XLEN t; XLEN u",
        "+OK; :1; :2; :0",
    );
}

#[test]
fn a_trim_leaves_no_node_without_entries() {
    let mut programs = stores::each();
    programs.retain(|it| !stores_since(Valkey, (9, 0)).contains(it));
    let nodes = |key| format!("EVAL return~redis.call('XINFO','STREAM','{key}')[4] 0");
    check(
        &programs,
        "xadd s 1-1 f v; xadd s 2-1 f v; xdel s 2-1; copy s t; xtrim s minid 2; xadd t minid = 2 3-1 f v",
        &format!(
            "DEBUG RELOAD; XLEN s; XLEN t; {}; {}",
            nodes("s"),
            nodes("t")
        ),
        "+OK; :0; :1; :0; :1",
    );
}

#[test]
fn a_string_grows_alike_when_a_bit_field_overflows() {
    check(
        &stores::each(),
        "del a; bitfield a overflow fail incrby u63 0 -1; expire a 900 | \
         bitfield b overflow fail incrby u8 0 -1; append b x; rename b c | \
         eval redis.call('bitfield','d','overflow','fail','incrby','u8',0,-1) 0",
        "STRLEN a; STRLEN c; STRLEN d",
        ":8; :2; :1",
    );
}

#[test]
fn a_deleted_entry_is_pending_in_no_replica() {
    check(
        &stores_since(Redis, (8, 2)),
        "xadd s 1-1 f v; xgroup create s g 0; xreadgroup group g c streams s >; xdel s 1-1 | xdelex s delref ids 1 1-1",
        "XPENDING s g - + 9",
        "*[]",
    );
}

#[test]
fn a_key_that_cannot_reach_the_followers_is_refused() {
    for program in stores_since(Valkey, (9, 0)) {
        let ring = start_ring_with(&program, Shape::TWO_AT_ONE);
        let mut client = ring.client(0);
        client.expect_error("HSETEX fxx\0a EX 900 FIELDS 1 f 1", "use HSET and HEXPIRE");
        client.expect("HSETEX box\0 EX 900 FIELDS 1 f 1; EXISTS fxx\0a", ":1; :0");
    }
}

#[test]
fn hpersist_of_another_type_harms_no_other_request() {
    for program in stores_since(Valkey, (9, 0)) {
        let ring = start_ring_with(&program, Shape::TWO_AT_ONE);
        let mut client = ring.client(0);
        client.expect("SET s 1; HSETEX h EX 900 FIELDS 1 f 1", "+OK; :1");
        for request in [
            "EVAL return~redis.pcall('HPERSIST','s','FIELDS',2,'f','g') 1 s",
            "HPERSIST s FIELDS 2 f g",
        ] {
            client.expect_error(request, "WRONGTYPE");
        }
        client.expect(
            "HPERSIST h FIELDS 2 f g; EVAL return~redis.call('INCR','s') 1 s",
            "*[:1 :-2]; :2",
        );
        let many = format!("HPERSIST h FIELDS 9000{}", " f".repeat(9000));
        assert!(client.ask_text(&many).starts_with("*[:-1 :-1"));
    }
}

#[test]
fn a_failed_increment_leaves_no_key() {
    check(
        stores::release("6.2").as_slice(),
        "hincrbyfloat h f inf; hincrbyfloat info f 1.5",
        "EXISTS h; HGET info f",
        r#":0; "1.5""#,
    );
}

#[test]
fn requests_that_would_end_kvrocks_get_errors() {
    let Some(program) = stores::kvrocks() else {
        return;
    };
    let ring = start_ring_with(&program, Shape::ONE_NODE);
    let mut client = ring.client(0);
    client.expect("SADD s 1 2", ":2");
    for request in [
        "SORT s BY w* ALPHA",
        "SORT_RO s ALPHA BY w*",
        "SORT s BY w* ALPHA STORE l",
    ] {
        client.expect_error(request, "without ALPHA");
    }
    client.expect_error("EVAL error({err='mine'}) 0", "mine");
    client.expect_error("EVAL redis.call('SET','k',false) 0", "must be strings");
    client.expect_error(
        "EVAL redis.call('TDIGEST.QUANTILE',KEYS[1],1) 1 t",
        "not supported",
    );
    client.expect("SORT s BY w*", r#"*["1" "2"]"#);
    client.expect("JSON.SET j $ [[],[7]]", "+OK");
    client.expect(
        "JSON.ARRINDEX j $[0] 7 -1 5; JSON.ARRINDEX j $[1] 7",
        "*[:-1]; *[:0]",
    );
    client.expect_error("JSON.ARRINDEX j $[*] 7", "one array at a time");
    client.expect(
        "SIADD i 1 2 3 01; SIREM i 1 1 1 1 1; SICARD i",
        ":3; :1; :2",
    );
    client.expect(
        "EVAL redis.call('SIREM','i',2,2,'02') 1 i; SICARD i",
        "$-1; :1",
    );
}

#[test]
fn a_full_store_restates_many_fields() {
    for program in stores_since(Redis, (7, 4)) {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        let (leader, count) = (ring.leader(), 10_000);
        let fields: Vec<_> = (0..count).map(|it| it.to_string()).collect();
        let (pairs, fields) = (
            fields.join(" v "),
            format!("FIELDS {count} {}", fields.join(" ")),
        );
        let mut client = ring.client(leader);
        client.ask_text(&format!("HSET h {pairs} v; HEXPIRE h 900 {fields}"));
        ring.configure_stores("maxmemory", "1");
        assert!(
            client
                .ask_text(&format!("HPERSIST h {fields}"))
                .starts_with("*[:1 :1")
        );
        for rack in ring.racks() {
            eventually("the store has written each field again", || {
                let calls = format!("cmdstat_hset:calls={},", count + 1);
                ring.store(rack)
                    .ask_text("INFO commandstats")
                    .contains(&calls)
            });
        }
    }
}

#[test]
fn corrected_writes_count_once_while_leaders_hand_over() {
    for program in stores_since(Redis, (7, 4)) {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        let (leader, stop) = (ring.leader(), AtomicBool::new(false));
        let others = ring.racks_without(leader);
        let count = |rack| {
            let (mut client, mut count) = (ring.client(rack), 0);
            while !stop.load(Ordering::Relaxed) {
                count += 1;
                let requests = format!(
                    "HINCRBY h {rack} 1; HEXPIRE h 900 FIELDS 1 {rack}; HPERSIST h FIELDS 1 {rack}"
                );
                client.expect(&requests, &format!(":{count}; *[:1]; *[:1]"));
            }
        };
        std::thread::scope(|scope| {
            let _stop = StopOnDrop(&stop);
            for &rack in &others {
                scope.spawn(move || count(rack));
            }
            eventually("both clients write", || {
                ring.store(leader).ask_text("HLEN h") == ":2"
            });
            ring.node(leader).get("/state/standby").unwrap();
            ring.leader_among(&others);
            ring.node(leader).get("/state/normal").unwrap();
            ring.leader();
        });
        ring.wait_until_in_sync();
        ring.wait_until_equal();
    }
}

/// Tests that acknowledged hash fields and stream deliveries survive the leader's death. The leader
/// is killed right after the acknowledgement, so the workaround for the store's bug must be in the
/// same log entry as the write.
#[test]
fn acknowledged_fields_and_deliveries_survive_a_killed_leader() {
    for program in [stores_since(Redis, (7, 4)), stores_since(Valkey, (9, 0))].concat() {
        let ring = start_ring_with(&program, Shape::THREE_AT_QUORUM);
        let leader = ring.leader();
        let (late, mut client) = (ring.racks_without(leader)[0], ring.client(leader));
        client.ask_text("XADD s 1-1 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >");
        client.ask_text(&["XREADGROUP GROUP g c STREAMS s 0"; 3].join("; "));
        ring.node(late).signal(Signal::STOP);
        client.ask_text(
            "MULTI; HSET h f 1 g 1; HPEXPIRE h 50 FIELDS 2 f g; HPERSIST h FIELDS 1 f; EXEC",
        );
        ring.kill(leader);
        eventually("the first lifetime is over", || {
            ring.store(leader).ask_text("HEXISTS h g") == ":0"
        });
        ring.node(late).signal(Signal::CONT);
        ring.leader();
        for rack in ring.racks() {
            ring.client(rack).expect("SET other 1", "+OK");
            ring.wait_until_in_sync();
            let answers = r#"*["1" $-1]; *[:1 "1-1" "1-1" *[*["c" "1"]]]"#;
            ring.store(rack)
                .expect("HMGET h f g; XPENDING s g", answers);
        }
    }
}
