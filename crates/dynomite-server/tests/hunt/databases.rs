//! Assigns databases to the cases of the fuzz test. That happens after the cases are generated, so
//! that a seed gives the same commands with one database and with several.

use super::case::{Case, Step, Wrapping};
use crate::clients::differential::syntax::Grammar;

const DATABASES: [u8; 5] = [0, 0, 1, 2, 3];
/// The only database that test cases may flush. A flush of another database would erase any
/// differences between replicas that other cases have caused.
const FLUSHED: u8 = 15;

/// Assigns random databases to the test cases. Most cases stay in one database, so that their
/// requests still affect the same keys.
pub(super) fn spread(cases: &mut [Case], random: &mut impl Grammar) {
    for case in cases {
        let first = random.pick(&DATABASES);
        let second = match random.below(24) {
            0 => FLUSHED,
            1..8 => random.pick(&DATABASES),
            _ => first,
        };
        if first == second {
            case.select(first);
        } else {
            alternate(case, [first, second], random);
        }
    }
}

/// Makes a test case alternate between two databases. It uses the same key names in both, and
/// transfers keys between them.
fn alternate(case: &mut Case, [mut here, mut there]: [u8; 2], random: &mut impl Grammar) {
    let is_watched = random.below(2) == 0;
    for mut step in std::mem::take(&mut case.steps) {
        step.database = here;
        if is_watched && step.wrapping == Wrapping::Transaction {
            step.wrapping = Wrapping::WatchedTransaction;
        }
        case.steps.push(step.clone());
        if random.below(4) > 0 {
            continue;
        }
        let flush = if here == FLUSHED {
            "[; flushdb [async]]"
        } else {
            ""
        };
        let syntax = format!("(|move $key {there}|copy $key $key db {there} [replace]) {flush}");
        let requests = random.requests(&syntax).into_iter();
        case.steps
            .extend(requests.map(|words| Step { words, ..step }));
        if random.below(4) > 0 {
            std::mem::swap(&mut here, &mut there);
        }
    }
}
