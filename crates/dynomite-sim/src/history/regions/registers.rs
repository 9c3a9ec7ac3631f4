//! Checks that the last writer wins when datacenters replace or delete the same key, and that a
//! lock has at most one owner.

use super::{Call, Sight};
use crate::history::check;

fn value<'a>(write: &'a Call) -> Option<&'a str> {
    match write.word(0) {
        "DEL" | "UNLINK" => None,
        "PSETEX" => Some(write.word(3)),
        _ => Some(write.word(2)),
    }
}

pub(super) fn judge(writes: &[Call], sight: &Sight) -> Result<(), String> {
    let due = || writes.iter().filter(|it| sight.must_show(it));
    let mut sources = writes
        .iter()
        .filter(|it| value(it) == sight.text && sight.may_show(it));
    let is_untouched = sight.text.is_none() && due().next().is_none();
    check(
        is_untouched || sources.any(|source| !due().any(|it| source.precedes(it))),
        || "is not the result of the latest write".to_owned(),
    )
}

pub(super) fn judge_lock(calls: &[Call]) -> Result<(), String> {
    let owners = calls
        .iter()
        .filter(|it| it.is_owed() && it.text().is_some());
    check(owners.count() <= 1, || "the lock has two owners".to_owned())
}
