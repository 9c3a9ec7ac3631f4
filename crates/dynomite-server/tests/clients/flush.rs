//! Tests that `FLUSHDB` and `FLUSHALL` empty either every store of a ring, or no store.

use dynomite_rig::{eventually, stores};

use crate::clients::grid::Grid;

#[test]
fn a_flush_empties_the_ring_at_its_place_among_the_writes() {
    for grid in Grid::each(&[(1, 2), (2, 2)]) {
        let program = &stores::first().unwrap();
        let (_store, mut bare) = grid.bare_store(program, "bare");
        for node in grid.all() {
            let mut client = grid.client(node);
            for flush in ["FLUSHDB", "FLUSHALL ASYNC", "FLUSHDB sync", "FLUSHALL no"] {
                let requests = format!("MSET a 1 b 2 c 3 d 4; {flush}; SET e 5; EXISTS a b c d e");
                client.expect(&requests, &bare.ask_text(&requests));
            }
        }
        grid.client(0).expect("FLUSHDB", "+OK");
        eventually("every store is empty", || {
            grid.all()
                .all(|node| grid.store(node).ask(&["DBSIZE"]).text() == "0")
        });
    }
}

#[test]
fn a_transaction_may_flush_a_ring_of_one_token() {
    for grid in Grid::each(&[(2, 1)]) {
        grid.client(1).expect(
            "SET a 1; MULTI; FLUSHDB; SET b 2; EXEC; KEYS *",
            "+OK; +OK; +QUEUED; +QUEUED; *[+OK +OK]; *[\"b\"]",
        );
        grid.wait_until_equal();
    }
}
