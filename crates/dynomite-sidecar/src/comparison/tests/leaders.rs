//! Tests which value wins when a key differs between the leader and its followers, in a ring of
//! real engines.

use dynomite_api::contract::COMPARE_VALUE_MAX;
use dynomite_rig::{Engine, Reply, Ring, Shape, SidecarRing, eventually};

use super::*;

struct LedRing {
    ring: Ring,
    replicas: TestReplicas<()>,
}

impl LedRing {
    fn start(server: &Path) -> Option<Self> {
        // Find the binaries from this test's path. Cargo puts them beside the folder `build`, which
        // contains the tests.
        let tests = std::env::current_exe().unwrap();
        let build = tests.ancestors().find(|it| it.ends_with("build")).unwrap();
        let programs = SidecarRing::programs(build.to_str()?, server.to_owned())?;
        let ring = Ring::start(
            &Engine::new(programs.engine),
            server,
            Shape::THREE_AT_QUORUM.relayed(),
        );
        let authority = Authority::new();
        let replica = |at: usize| {
            let member = &ring.members()[at];
            let replica =
                Replica::new(&authority, at, &member.store.socket, Some(&member.node), ());
            replica.view.send_modify(|view| {
                view.report.proof.since = Some(Timestamp::now());
                view.report.engine.as_mut().unwrap().order = Some(ring.facts(at));
                if stores::is_kvrocks(server) {
                    Arc::make_mut(view.desired.as_mut().unwrap()).store.kind = StoreKind::Kvrocks;
                }
            });
            replica
        };
        let replicas = TestReplicas((0..3).map(replica).collect());
        Some(Self { ring, replicas })
    }

    fn write(&self, requests: &str) {
        let answers = self.ring.client(0).ask_text(requests);
        assert!(!answers.contains("ERR"), "{answers}");
        self.ring.wait_until_in_sync();
    }

    /// Changes the data of one Redis store without replicating the change, as a wrongly replicated
    /// write would have done while that store was a follower.
    fn spoil(&self, at: usize, requests: &str) {
        let script = "redis.set_repl(redis.REPL_NONE) redis.call(unpack(ARGV))";
        let mut store = self.ring.store(at);
        store.ask_text("CONFIG SET replica-read-only no");
        for request in requests.split("; ") {
            if request.starts_with("SELECT") {
                store.ask_text(request);
                continue;
            }
            let words: Vec<_> = ["EVAL", script, "0"]
                .into_iter()
                .chain(request.split(' '))
                .collect();
            assert_eq!(store.ask(&words), Reply::Nil);
        }
    }

    /// Forces an election, and returns the new leader, which has written nothing yet.
    fn change_leader(&self) -> usize {
        let former = self.ring.leader();
        self.ring.isolate(former);
        self.ring.leader_among(&self.ring.racks_without(former));
        self.ring.mend();
        self.ring.wait_until_in_sync();
        self.ring.leader()
    }

    fn term(&self) -> Term {
        self.ring.facts(self.ring.leader()).position.unwrap().term
    }

    fn read(&self, requests: &str) -> [String; 3] {
        self.ring.wait_until_in_sync();
        [0, 1, 2].map(|at| self.ring.store(at).ask_text(requests))
    }

    fn outvoted(&self) -> Vec<usize> {
        (0..3)
            .filter(|at| self.replicas.0[*at].comparer.state().outvoted.is_some())
            .collect()
    }
}

/// Prepares a ring, and compares its replicas. A busy machine can cause an election, which
/// legitimately changes the winning value. So `prepare` returns the expected term, and the run is
/// repeated if the term changes.
async fn compared<T>(
    server: &Path,
    prepare: impl Fn(&LedRing) -> (Term, T),
) -> Option<(LedRing, CompareTally, T)> {
    for _ in 0..5 {
        let led = LedRing::start(server)?;
        let (term, prepared) = prepare(&led);
        let found = led.replicas.compare(1, true).await;
        if led.term() == term {
            return Some((led, found, prepared));
        }
    }
    panic!("the ring keeps no leader");
}

#[tokio::test]
async fn a_leader_beats_both_followers_only_in_the_keys_that_it_has_written() {
    const WRITES: &str =
        "HSET #hash f 1 g 1; SET #lock 1 EX 9000; SET #lost 1; SET #gone 1; DEL #gone";
    const FAULTS: &str = "HDEL #hash f; PERSIST #lock; DEL #lost; SET #gone 1";
    let reads = ["old", "new"]
        .map(|it| "HGET #hash f; GET #lost; GET #gone; TTL #hash".replace('#', it))
        .join("; ");
    // Repeat the reads in database 1, which is number 16 in the store. It has the same key names,
    // but there the new leader writes the other half of the keys.
    let reads = format!("{reads}; SELECT 16; {reads}");
    let in_both = |text: &str, database: u8, [here, there]: [&str; 2]| {
        let [here, there] = [here, there].map(|it| text.replace('#', it));
        format!("{here}; SELECT {database}; {there}")
    };
    let prepare = |led: &LedRing| {
        led.replicas.0.iter().for_each(Replica::hold_databases);
        led.write(&in_both(WRITES, 1, ["old", "new"]));
        led.change_leader();
        let (term, leader) = (led.term(), led.ring.leader());
        led.write(&in_both(WRITES, 1, ["new", "old"]));
        led.write("COPY oldhash copy");
        let right = led.read(&reads);
        led.spoil(leader, &in_both(FAULTS, 16, ["old", "new"]));
        for follower in led.ring.racks_without(leader) {
            led.spoil(follower, &in_both(FAULTS, 16, ["new", "old"]));
        }
        (term, right)
    };
    for server in stores::each() {
        let Some((led, found, right)) = compared(&server, prepare).await else {
            return;
        };
        assert_eq!((found.different, found.left), (16, 0), "{server:?}");
        assert_eq!(led.read(&reads), right, "{server:?}");
        for key in ["oldlock", "newlock"] {
            for left in led.ring.ask_stores(&["TTL", key]) {
                assert!(matches!(left, Reply::Number(8000..=9000)), "{left:?}");
            }
        }
        assert_eq!(led.outvoted(), [0; 0]);
    }
}

#[tokio::test]
async fn a_key_with_the_latest_expiry_time_is_repaired() {
    let prepare = |led: &LedRing| {
        let term = led.term();
        led.write(&format!("SET key 1; PEXPIREAT key {}", i64::MAX));
        for follower in led.ring.racks_without(led.ring.leader()) {
            led.spoil(follower, "DEL key");
        }
        (term, ())
    };
    for server in stores::each() {
        let Some((led, found, ())) = compared(&server, prepare).await else {
            return;
        };
        assert_eq!((found.different, found.repaired), (1, 1), "{server:?}");
        assert_eq!(led.read("GET key"), [r#""1""#; 3], "{server:?}");
    }
}

#[tokio::test]
async fn a_field_returns_that_has_expired_only_at_the_followers() {
    let prepare = |led: &LedRing| {
        let term = led.term();
        led.write("HSET h f 1 g 1");
        for follower in led.ring.racks_without(led.ring.leader()) {
            led.spoil(follower, "HPEXPIRE h 20 FIELDS 1 f");
            let mut store = led.ring.store(follower);
            eventually("the field has expired", || {
                store.ask(&["HGET", "h", "f"]) == Reply::Nil
            });
        }
        (term, ())
    };
    for server in stores::releases() {
        if knows(&Store::start(&server, &[]), "hpexpire")
            && let Some((led, ..)) = compared(&server, prepare).await
        {
            led.ring.wait_until_in_sync();
            assert_eq!(
                led.ring.ask_stores(&["HGET", "h", "f"]),
                ["1"; 3].map(Reply::of),
                "{server:?}"
            );
        }
    }
}

#[tokio::test]
async fn followers_copy_their_leader_for_a_key_that_cannot_be_rewritten() {
    for server in stores::first().into_iter().chain(stores::kvrocks()) {
        let is_kvrocks = stores::is_kvrocks(&server);
        let prepare = |led: &LedRing| {
            let (term, followers) = (led.term(), led.ring.racks_without(led.ring.leader()));
            let bytes = if is_kvrocks { 1 } else { COMPARE_VALUE_MAX };
            led.write(&format!("SETRANGE key {bytes} x"));
            for &follower in &followers {
                if is_kvrocks {
                    led.ring.store(follower).ask_text("DEL key");
                } else {
                    led.spoil(follower, "DEL key");
                }
            }
            (term, followers)
        };
        let Some((led, found, followers)) = compared(&server, prepare).await else {
            return;
        };
        assert_eq!((found.different, found.repaired), (1, 0), "{server:?}");
        assert_eq!(led.outvoted(), followers, "{server:?}");
    }
}

#[tokio::test]
async fn a_repair_fails_after_a_write_an_election_or_a_refusal_of_the_store() {
    let Some(led) = stores::first().and_then(|it| LedRing::start(&it)) else {
        return;
    };
    let (site, key) = (&led.replicas.0[0].comparer.site, Key(b"key".to_vec()));
    let watch = async || KeyWatch::at_leader(site, &key).await.unwrap();
    let is_overtaken = |it: &Result<(), _>| matches!(it, Err(CompareError::WrittenMeanwhile));
    let (deletion, copy) = (watch().await, watch().await);
    led.write("SET key new");
    let written = led.read("GET key");
    assert!(is_overtaken(&deletion.delete().await));
    assert!(is_overtaken(&copy.confirm().await));

    let refused = watch().await.restore(b"damaged", None).await;
    assert!(refused.is_err());

    let former = led.ring.leader();
    let others = led.ring.racks_without(former);
    let site = &led.replicas.0[others[0]].comparer.site;
    let deletion = KeyWatch::at_leader(site, &key).await.unwrap();
    led.ring.isolate(former);
    led.ring.leader_among(&others);
    assert!(is_overtaken(&deletion.delete().await));
    led.ring.mend();
    assert_eq!(led.read("GET key"), written);
}

#[tokio::test]
async fn a_follower_with_another_definition_of_an_index_takes_a_copy() {
    let Some(server) = stores::release("8.8") else {
        return;
    };
    let module = dynomite_rig::TestModule::search();
    for (schema, different) in [("a", 0), ("other", 1)] {
        let prepare = |led: &LedRing| {
            let (term, follower) = (led.term(), led.ring.racks_without(led.ring.leader())[0]);
            led.write("FT.CREATE i SCHEMA a; FT.CREATE j SCHEMA a");
            let change = format!(
                "CONFIG SET replica-read-only no; FT.DROPINDEX i; FT.CREATE i SCHEMA {schema}"
            );
            led.ring.store(follower).expect(&change, "+OK; +OK; +OK");
            (term, follower)
        };
        let Some((led, found, follower)) = compared(&module.within(&server), prepare).await else {
            return;
        };
        assert_eq!((found.different, found.repaired), (different, 0));
        assert_eq!(
            led.outvoted(),
            Vec::from_iter((different > 0).then_some(follower))
        );
    }
}
