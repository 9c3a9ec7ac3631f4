//! Tests the client behaviour that is specific to a ring of Kvrocks. The module `differential`
//! compares all commands.

mod commands;
mod scripts;
mod trims;

use dynomite_rig::{Dir, Store, stores};

use crate::clients::grid::{BOTH_KINDS, Grid};
use crate::start_node;

/// Runs all checks for Kvrocks. They share their rings, because a new ring needs seconds to elect a
/// leader.
#[test]
fn a_ring_of_kvrocks_serves_its_clients() {
    let Some(program) = stores::kvrocks() else {
        return;
    };
    for shape in BOTH_KINDS {
        let grid = Grid::start(&program, shape);
        commands::scans_and_counts_find_every_key(&grid);
        commands::every_command_of_the_store_is_routed_or_refused(&grid);
        commands::mistakes_harm_only_their_request(&grid);
        commands::answers_differ_from_redis_as_the_manual_says(&grid);
        commands::a_reset_empties_a_digest_in_a_transaction_too(&grid);
        commands::watches_notice_destinations(&grid);
        commands::writes_wake_blocked_clients(&grid);
        trims::trims_keep_to_their_threshold_and_limit(&grid);
        trims::limited_trims_act_like_plain_commands(&grid);
        scripts::reads_write_nothing(&grid);
        scripts::scripts_do_not_affect_each_other(&grid);
        scripts::messages_reach_subscribers(&grid);
        scripts::scripts_have_the_rights_of_their_user(&grid);
        if shape.1 > 1 {
            scripts::scripts_keep_to_their_node(&grid);
        }
        grid.wait_until_equal();
        grid.client(1).expect("FLUSHALL ASYNC; KEYS *", "+OK; *[]");
        grid.wait_until_equal();
    }
}

#[test]
fn an_engine_says_that_its_store_is_of_another_kind() {
    let stores = [(stores::kvrocks(), 0, 2), (stores::first(), 2, 0)];
    for (program, wrong, right) in stores {
        let Some(program) = program else { continue };
        let dir = Dir::fresh();
        let _store = Store::start(&program, &dir, "n");
        let node = start_node(&dir, "n", "r", &format!("  data_store: {wrong}\n"));
        node.wait_for_log(&format!("set data_store to {right}"));
        assert_eq!(node.info()["store_connected"], false);
    }
}
