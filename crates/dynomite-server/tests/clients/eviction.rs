//! Tests that a read in any rack counts as an access to the key in the leader's store, which
//! decides what to evict.

use dynomite_rig::eventually;

use crate::clients::grid::Grid;

#[test]
fn a_read_in_another_rack_counts_as_a_use_at_the_leader() {
    for grid in Grid::each(&[(2, 1)]) {
        let mut reader = grid.client(grid.leader() + 1);
        let set = |name: &str, value: &str| {
            for index in grid.all() {
                assert_eq!(
                    grid.store(index)
                        .ask(&["CONFIG", "SET", name, value])
                        .text(),
                    "OK"
                );
            }
        };
        let mut leader = grid.store(grid.leader());
        let mut at_leader = |database: u32, what: &str, key: &str| -> u64 {
            leader.expect(&format!("SELECT {database}"), "+OK");
            leader.ask(&["OBJECT", what, key]).text().parse().unwrap()
        };
        set("maxmemory", "64mb");
        set("maxmemory-policy", "allkeys-lru");
        reader.expect("MSET cold v hot v", "+OK");
        eventually("only the key that is read is recent", || {
            reader.ask_text("TYPE cold; EXISTS cold; GET hot");
            at_leader(0, "IDLETIME", "cold") >= at_leader(0, "IDLETIME", "hot") + 2
        });

        reader.expect("SELECT 1; SET hot v", "+OK; +OK");
        // With these settings, the LFU counter counts every access.
        set("lfu-log-factor", "0");
        set("lfu-decay-time", "0");
        set("maxmemory-policy", "allkeys-lfu");
        eventually("each read is counted", || {
            reader.expect("DEL hot; SET hot v", ":1; +OK");
            let before = at_leader(16, "FREQ", "hot");
            reader.ask_text(&format!("MGET{}", " hot".repeat(50)));
            eventually("the reads are reported", || {
                at_leader(16, "FREQ", "hot") > before
            });
            at_leader(16, "FREQ", "hot") == before + 50
        });
    }
}
