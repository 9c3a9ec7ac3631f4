//! Tests rings whose stores have the Redis Search module. The tests use a fake module, whose
//! `FT.SEARCH` counts all keys.

use std::path::Path;
use std::time::Duration;

use dynomite_rig::{Connection, Ring, Shape, TestModule, eventually, stores};

use crate::clients::grid::Grid;
use crate::order::each_store::a_newcomer_copies_and_follows;
use crate::order::{start_datacenters, start_ring_with};

const CREATE: &str = "FT.CREATE i SCHEMA a";

fn with_search(check: impl FnOnce(&Path)) {
    if let Some(store) = stores::release("8.8") {
        check(&TestModule::search().within(&store));
    }
}

fn calls(store: &mut Connection, command: &str) -> u64 {
    let stats = store.ask_text("INFO commandstats").to_lowercase();
    let count = stats.split_once(&format!("cmdstat_{command}:calls="));
    count.map_or(0, |it| it.1.split(',').next().unwrap().parse().unwrap())
}

fn wait_for_indexes(ring: &Ring, names: &str) {
    eventually("all stores have these indexes", || {
        let mut racks = ring.racks().into_iter();
        racks.all(|it| ring.store(it).ask_text("FT._LIST") == names)
    });
}

#[test]
fn the_leader_answers_every_query_and_an_index_survives_a_failover_and_a_copy() {
    with_search(|program| {
        let mut ring = start_ring_with(program, Shape::THREE_AT_ONE);
        let first = ring.leader();
        let others = ring.racks_without(first);
        let mut client = ring.client(others[0]);
        client.expect(&format!("{CREATE}; SET a 1; FT.SEARCH i *"), "+OK; +OK; :1");
        client.expect("FT.CURSOR READ i 1; FT.CURSOR READ i 1", ":1; :2");
        client.expect_error("FT.SEARCH none *", "Index not found");
        client.expect_error("FT.INFO none", "Index not found");
        for other in &others {
            assert_eq!(calls(&mut ring.store(*other), "ft.search"), 0);
        }
        ring.replace(first, program);
        let next = ring.leader_among(&others);
        client.expect("SET b 1; FT.SEARCH i *", "+OK; :2");
        a_newcomer_copies_and_follows(&ring, first, next);
        wait_for_indexes(&ring, "*[+i]");
        client.expect("SET i 1; FT.DROPINDEX i DD; EXISTS i", "+OK; +OK; :0");
        wait_for_indexes(&ring, "*[]");
    });
}

#[test]
fn a_query_holds_up_only_its_own_client() {
    with_search(|program| {
        for racks in [3, 1] {
            let grid = Grid::start(program, (racks, 1));
            let mut store = grid.store(if racks > 1 { grid.leader() } else { 0 });
            let mut searcher = grid.client(0);
            searcher.send_text(&format!("{CREATE}; FT.SEARCH i wait; SET later 1"));
            eventually("the store has the query", || {
                store.info("blocked_clients") == "1"
            });
            grid.client(0).expect("SET a 1; FT.SEARCH i *", "+OK; :1");
            store.expect("INDEX.RELEASE", "+OK");
            assert_eq!(searcher.answers(3), "+OK; :1; +OK");
        }
    });
}

#[test]
fn an_incomplete_index_answers_no_query() {
    with_search(|program| {
        for (racks, protocol) in [(3, 2), (3, 3), (1, 2)] {
            let grid = Grid::start(program, (racks, 1));
            let mut store = grid.store(if racks > 1 { grid.leader() } else { 0 });
            let (mut client, mut other) = (grid.client(0), grid.client(0));
            client.ask_text(&format!("HELLO {protocol}"));
            client.expect(
                &format!("SET a 1; {CREATE}; FT.CREATE j SCHEMA a"),
                "+OK; +OK; +OK",
            );
            store.expect("INDEX.STATE i 1", "+OK");
            client.send_text("FT.SEARCH i *");
            eventually("the query waits", || calls(&mut store, "ft.info") > 2);
            other.expect("FT.SEARCH j *", ":1");
            assert!(other.ask_text("FT.INFO i").contains("+indexing :1"));
            store.expect("INDEX.STATE i 0", "+OK");
            assert_eq!(client.answer(), ":1");
            assert_eq!(calls(&mut store, "ft.search"), 3);

            store.expect("INDEX.STATE i 2", "+OK");
            client.expect_error("FT.SEARCH i *", "The index is incomplete");
        }
    });
}

#[test]
fn a_new_leader_answers_no_query_while_it_scans() {
    with_search(|program| {
        let ring = start_ring_with(program, Shape::THREE_AT_QUORUM);
        let first = ring.leader();
        let others = ring.racks_without(first);
        let mut client = ring.client(others[0]);
        client.expect(&format!("SET a 1; {CREATE}; FT.SEARCH i *"), "+OK; +OK; :1");
        wait_for_indexes(&ring, "*[+i]");
        for other in &others {
            ring.store(*other).expect("INDEX.STATE i 1", "+OK");
        }
        ring.kill(first);
        let next = ring.leader_among(&others);
        client.expect_error("FT.SEARCH i *", "LOADING Dynomite: The index is still");
        ring.store(next).expect("INDEX.STATE i 0", "+OK");
        client.expect("FT.SEARCH i *", ":1");
    });
}

#[test]
fn a_leader_that_has_changed_an_index_alone_is_merged_and_then_copied() {
    with_search(|program| {
        for (change, alone) in [
            ("FT.CREATE j SCHEMA a", "*[+i +j]"),
            ("FT.DROPINDEX i", "*[]"),
        ] {
            let ring = start_ring_with(program, Shape::THREE_AT_ONE.relayed());
            ring.client(0).expect(CREATE, "+OK");
            ring.wait_until_in_sync();
            // Retry, because a leader that has already noticed its isolation does not execute the
            // change to the index.
            let deposed = (0..5).find_map(|_| change_alone(&ring, change, alone));
            let deposed = deposed.expect("a leader executes the change");
            ring.client(deposed).expect("INCR kept", ":1");
            let leader = ring.leader_among(&ring.racks_without(deposed));
            ring.mend();
            eventually("the former leader needs a copy", || {
                ring.facts(deposed).needs_copy
            });
            ring.store(leader).expect("GET kept", "\"1\"");
            ring.node(deposed).get("/state/standby").unwrap();
            a_newcomer_copies_and_follows(&ring, deposed, leader);
            wait_for_indexes(&ring, "*[+i]");
            assert_eq!(ring.facts(deposed).losses.unwrap_or_default(), []);
        }
    });
}

/// Isolates the leader, and sends it a change to the search indexes. If its store has executed the
/// change, returns that leader, which is still isolated.
fn change_alone(ring: &Ring, change: &str, names: &str) -> Option<usize> {
    let leader = ring.leader();
    let mut client = ring.client(leader);
    ring.isolate(leader);
    let answer = client.ask_text(change);
    assert!(answer.starts_with('-'), "{answer}");
    if ring.store(leader).ask_text("FT._LIST") == names {
        return Some(leader);
    }
    ring.mend();
    ring.wait_until_in_sync();
    None
}

#[test]
fn a_repair_keeps_the_change_of_an_index_beside_a_repaired_key() {
    with_search(|program| {
        let ring = start_ring_with(program, Shape::THREE_AT_ONE.relayed());
        let deposed = ring.leader();
        let mut client = ring.client(deposed);
        client.expect(&format!("{CREATE}; SET i 1"), "+OK; +OK");
        ring.wait_until_in_sync();
        ring.isolate(deposed);
        client.expect("SET i 2", "+OK");
        let leader = ring.leader_among(&ring.racks_without(deposed));
        ring.client(leader).expect("FT.DROPINDEX i DD", "+OK");
        ring.mend();
        ring.wait_until_in_sync();
        ring.wait_until_equal();
        wait_for_indexes(&ring, "*[]");
    });
}

#[test]
fn what_would_make_an_answer_wrong_is_refused() {
    with_search(|program| {
        let grid = Grid::start(program, (3, 1));
        let mut client = grid.client(0);
        let library = "#!lua~name=l\nredis.register_function('f',function(k,a)~return~redis.call(unpack(a))~end)";
        client.expect(&format!("FUNCTION LOAD {library}"), "\"l\"");
        for (request, words) in [
            ("FT.CREATE i TEMPORARY 5 SCHEMA a", "own timer"),
            ("FT.CREATE i SKIPINITIALSCAN SCHEMA a", "indexes all keys"),
            ("FT.DICTADD d word", "replicates only indexes"),
            ("_FT._CREATEIFNX i SCHEMA a", "not supported"),
            ("COPY a b DB 3", "mix their keys up"),
            ("MOVE a 3", "mix their keys up"),
            ("EVAL return~redis.call('SELECT',3) 0", "out of range"),
            ("EVAL return~redis.call('FT.DICTADD') 0", "in scripts"),
            (
                "EVAL return~redis.call('_FT._DROPINDEXIFX','i') 0",
                "in scripts",
            ),
            ("EVAL return~redis.call(ARGV[1]) 0 ft._list", "in scripts"),
            ("FCALL f 0 FT.CREATE i SCHEMA a", "in scripts"),
            ("SELECT 3", "mix their keys up"),
        ] {
            client.expect_error(request, words);
        }
        let mut client = grid.client(0);
        let answers = client.ask_text(&format!("MULTI; {CREATE}; EXEC"));
        assert!(answers.contains("not supported inside MULTI"), "{answers}");
        client.expect("FT._LIST", "*[]");

        // Write directly to the store, to imitate keys that database 3 had before the module was
        // added.
        grid.store(grid.leader()).ask_text("SELECT 3; SET a 1");
        eventually("the leader knows of the other database", || {
            let answers = client.ask_text(&format!("{CREATE}; FT.DROPINDEX i"));
            answers.contains("empty those databases")
        });
        let spread = Grid::start(program, (3, 2));
        spread
            .client(0)
            .expect_error(CREATE, "all keys on one node");
    });
}

#[test]
fn a_store_without_the_safe_settings_offers_no_search_and_keeps_its_databases() {
    with_search(|program| {
        let ring = start_ring_with(program, Shape::THREE_AT_QUORUM);
        ring.configure_stores("search-on-timeout", "return");
        ring.store(0).ask_text("CLIENT KILL TYPE normal");
        eventually("the engine has greeted its store again", || {
            let answer = ring.client(0).ask_text("FT._LIST");
            answer.contains("search-on-timeout fail")
        });
        ring.client(0).expect("SELECT 3", "+OK");
    });
}

#[test]
fn a_query_needs_the_right_to_all_keys_and_a_change_is_a_write() {
    with_search(|program| {
        let grid = Grid::start(program, (3, 1));
        grid.set_users(
            "user default on nopass ~* +@all\nuser reader on nopass ~* +@all -@write\n\
             user viewer on nopass %R~* +@all\nuser app on nopass ~app:* +@all",
        );
        let mut client = grid.client(0);
        client.expect(CREATE, "+OK");
        for user in ["reader", "viewer"] {
            client.expect(&format!("AUTH {user} any; FT.SEARCH i *"), "+OK; :0");
            assert!(client.ask_text("FT.CURSOR READ i 1").starts_with(':'));
            client.expect_error("FT.CREATE j SCHEMA a", "NOPERM");
            client.expect_error("FT.DROPINDEX i DD", "NOPERM");
        }
        client.expect("AUTH app any", "+OK");
        client.expect_error("FT.SEARCH i *", "NOPERM");
        client.expect_error("EVAL return~redis.call('FT.SEARCH','i','*') 0", "script");
    });
}

#[test]
fn a_following_region_has_the_indexes_after_a_switchover() {
    with_search(|program| {
        let mut both = start_datacenters(program, Shape::THREE_AT_ONE, Duration::ZERO);
        let mut client = both.following.client(0);
        // Expect 2, because the fake module counts all keys, and the initial warm-up of this
        // datacenter has left one test key.
        client.expect(&format!("{CREATE}; SET a 1; FT.SEARCH i *"), "+OK; +OK; :2");
        wait_for_indexes(&both.following, "*[+i]");
        both.home
            .store(both.home.leader())
            .ask_text("INDEX.STATE i 2");
        client.expect_error("FT.SEARCH i *", "The index is incomplete");
        both.switch_over();
        client.expect("SET b 1; FT.SEARCH i *", "+OK; :3");
    });
}
