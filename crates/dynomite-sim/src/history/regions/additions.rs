//! Checks that each increment, list element, hash field and set member takes effect exactly once,
//! and stays until a request removes it.
//!
//! The n-th increment of a key adds 4 to the power of n. So each digit of the sum in base 4 shows
//! how often one increment was applied.

use super::{Call, Sight};
use crate::history::check;

pub(super) const BASE: u64 = 4;

/// How many times `write` has taken effect in the value `text`; `None` for a write that adds
/// nothing.
fn count(write: &Call, text: &str) -> Option<u64> {
    let digit = |amount: &str| {
        let amount: u64 = amount.trim_start_matches('-').parse().ok()?;
        Some(text.parse().unwrap_or(0) / amount % BASE)
    };
    match write.word(0) {
        "INCR" => digit("1"),
        "INCRBY" | "DECRBY" => digit(write.word(2)),
        "HINCRBY" => digit(write.word(3)),
        "LPOP" | "HDEL" | "SREM" => None,
        _ => Some(text.split(',').filter(|it| *it == write.word(2)).count() as u64),
    }
}

pub(super) fn judge(writes: &[Call], sight: &Sight) -> Result<(), String> {
    let pops = || {
        writes
            .iter()
            .filter(|it| it.word(0) == "LPOP" && sight.may_show(it))
    };
    // Allow one missing element for each `LPOP` with an unknown outcome, because that pop may have
    // removed any element.
    let mut unknown_pops = pops().filter(|it| !it.is_acknowledged());
    for write in writes {
        let Some(count) = count(write, sight.text.unwrap_or_default()) else {
            continue;
        };
        let element = write.word(2);
        let pops = || pops().filter(|it| it.text() == Some(element));
        let popped = pops().filter(|it| sight.must_show(it)).count() as u64;
        check(count + popped <= 1, || format!("repeats {write}"))?;
        let removal = writes
            .iter()
            .find(|it| matches!(it.word(0), "HDEL" | "SREM") && it.word(2) == element);
        if count == 1 {
            let is_removed = removal.is_some_and(|it| sight.must_show(it) && write.precedes(it));
            check(!is_removed, || format!("has the removed {write}"))?;
        } else if sight.must_show(write) {
            let may_be_removed = removal.is_some_and(|it| sight.may_show(it))
                || pops().next().is_some()
                || unknown_pops.next().is_some();
            check(may_be_removed, || format!("lacks {write}"))?;
        }
    }
    Ok(())
}
