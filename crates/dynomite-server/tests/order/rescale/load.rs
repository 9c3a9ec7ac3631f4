//! Tests key migrations under load. The tests run alone, because load from other tests could cause
//! an election, which aborts a migration.

use std::thread;
use std::time::Duration;

use dynomite_rig::{
    BusyCollections, Load, NEW, OLD, alone, fill_range, stores, tag_of, wait_for_range,
};

use super::start_groups;

#[test]
fn no_write_fails_during_a_move() {
    const KEYS: usize = 200;
    let _alone = alone();
    let Some(store) = stores::first() else {
        return;
    };
    let mut groups = start_groups(&store, 3);
    fill_range(groups.client(OLD), KEYS, 10_240);
    let loads = [OLD, NEW].map(|it| Load::with_prefix(&groups.addresses(OLD), 150, &tag_of(it)));
    thread::sleep(Duration::from_millis(100));
    groups.begin(&[OLD, NEW]);
    groups.hand_over();
    drop(loads.map(Load::finish));
    wait_for_range(&groups, KEYS);
}

#[test]
fn busy_collections_keep_their_length() {
    let _alone = alone();
    let Some(store) = stores::first() else {
        return;
    };
    let mut groups = start_groups(&store, 3);
    BusyCollections::fill(&groups, 2).move_while_edited(&mut groups);
}
