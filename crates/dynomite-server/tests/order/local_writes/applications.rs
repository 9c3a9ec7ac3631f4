//! Tests real applications from `tests/applications` that run in both datacenters at once: caches,
//! a session store and a rate limiter.

use super::{settle, start_in_long_runs, wait_for_all};
use crate::applications::Application;

#[test]
fn sessions_and_rate_limits_work_on_both_sides_of_a_partition_in_long_runs() {
    run_through_a_partition(&["express-session", "rack-attack"]);
}

#[test]
fn djangos_caches_act_in_a_partition_as_the_manual_says_in_long_runs() {
    run_through_a_partition(&["django"]);
}

fn run_through_a_partition(names: &[&str]) {
    let Some(both) = start_in_long_runs() else {
        return;
    };
    let [home, following] = [&both.home, &both.following].map(|ring| ring.node(0).clients);
    for name in names {
        let mut application = Application::start(name, home, 1, &[("FOLLOWING_HOST", following)]);
        application.wait_for("halfway");
        settle(&both);
        both.cut();
        application.resume();
        application.wait_for("finished");
        wait_for_all(&both.following, "the writes are pending", |it| {
            it.pending > 0
        });
        settle(&both);
        application.resume();
        application.wait_for("result");
        application.finish();
    }
}
