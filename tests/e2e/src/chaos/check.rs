//! Checks whether the data in each rack can be the result of the operations that the test clients
//! have recorded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::history::{History, Operation, OperationEffect, OperationOutcome, RackData, Value};

/// How many violations the result describes in detail. Further violations are only counted.
const COMPLAINTS: usize = 20;

/// The result of checking the racks' data against the recorded operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryVerdict {
    /// The number of operations that were acknowledged.
    pub acknowledged: usize,
    /// The number of operations with an unknown outcome.
    pub unknown: usize,
    /// The number of keys that were checked.
    pub keys: usize,
    /// Descriptions of the first violations; empty if there are none.
    pub complaints: Vec<String>,
    /// The total number of violations, including those that are not listed in `complaints`.
    pub complained: usize,
}

impl HistoryVerdict {
    fn complain(&mut self, words: String) {
        self.complained += 1;
        if self.complaints.len() < COMPLAINTS {
            self.complaints.push(words);
        }
    }
}

impl fmt::Display for HistoryVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} keys, {} acknowledged operations, {} of unknown outcome, {} complaints",
            self.keys, self.acknowledged, self.unknown, self.complained
        )?;
        for complaint in &self.complaints {
            write!(f, "\n  {complaint}")?;
        }
        Ok(())
    }
}

/// Checks each rack's data against the history. `racks` maps a rack's name to its data.
pub fn check(history: &History, racks: &BTreeMap<String, RackData>) -> HistoryVerdict {
    let mut verdict = HistoryVerdict::default();
    let mut by_key: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        match operation.outcome {
            OperationOutcome::Acknowledged => verdict.acknowledged += 1,
            OperationOutcome::Unknown => verdict.unknown += 1,
        }
        by_key.entry(&operation.key).or_default().push(operation);
    }
    verdict.keys = by_key.len();
    for (key, operations) in by_key {
        let mut first: Option<(&str, &Value)> = None;
        for (rack, state) in racks {
            let value = state.get(key).unwrap_or(&Value::Absent);
            if let Some((other, seen)) = first {
                if seen != value {
                    verdict.complain(format!(
                        "{key} differs: {rack} has {}, {other} has {}",
                        short(value),
                        short(seen)
                    ));
                }
                continue;
            }
            first = Some((rack, value));
            if let Err(why) = possible(&operations, value) {
                verdict.complain(format!("{key} in {rack}: {why}"));
            }
        }
    }
    verdict
}

/// Formats a value, truncated to fit on a line.
fn short(value: &Value) -> String {
    let text = format!("{value:?}");
    match text.char_indices().nth(80) {
        Some((at, _)) => format!("{}... ({} characters)", &text[..at], text.len()),
        None => text,
    }
}

fn possible(operations: &[&Operation], value: &Value) -> Result<(), String> {
    match operations.first().map(|operation| operation.what) {
        Some(OperationEffect::Add(_)) => counter(operations, value),
        Some(OperationEffect::Insert(_)) => set(operations, value),
        Some(OperationEffect::Append(_)) => list(operations, value),
        Some(OperationEffect::Set(_) | OperationEffect::Delete) | None => {
            register(operations, value)
        }
    }
}

fn counter(operations: &[&Operation], value: &Value) -> Result<(), String> {
    let sum = |only_acknowledged: bool| -> u64 {
        let counted = operations
            .iter()
            .filter(|o| !only_acknowledged || o.outcome == OperationOutcome::Acknowledged);
        counted
            .map(|operation| match operation.what {
                OperationEffect::Add(amount) => amount,
                _ => 0,
            })
            .sum()
    };
    let (least, most) = (sum(true), sum(false));
    let found = match value {
        Value::Number(number) => *number,
        Value::Absent => 0,
        other => return Err(format!("is {}, not a counter", short(other))),
    };
    if found < least {
        Err(format!("{found}, but {least} was acknowledged"))
    } else if found > most {
        Err(format!("{found}, but only {most} was ever added"))
    } else {
        Ok(())
    }
}

fn elements(operations: &[&Operation], wanted: Option<OperationOutcome>) -> Vec<u64> {
    let chosen = operations
        .iter()
        .filter(|operation| wanted.is_none_or(|wanted| operation.outcome == wanted));
    chosen
        .filter_map(|operation| match operation.what {
            OperationEffect::Insert(element)
            | OperationEffect::Append(element)
            | OperationEffect::Set(element) => Some(element),
            OperationEffect::Add(_) | OperationEffect::Delete => None,
        })
        .collect()
}

fn set(operations: &[&Operation], value: &Value) -> Result<(), String> {
    let found = match value {
        Value::Set(found) => found.as_slice(),
        Value::Absent => &[],
        other => return Err(format!("is {}, not a set", short(other))),
    };
    membership(operations, found)
}

/// Checks the elements `found` in a set or list against the operations that added elements. Each
/// acknowledged element must be there exactly once. An element whose write has an unknown outcome
/// may be there at most once. No other element is allowed.
fn membership(operations: &[&Operation], found: &[u64]) -> Result<(), String> {
    let there: BTreeSet<u64> = found.iter().copied().collect();
    if there.len() != found.len() {
        let mut seen = BTreeSet::new();
        let twice = found.iter().find(|element| !seen.insert(**element));
        return Err(format!("element {twice:?} is there twice"));
    }
    let tried: BTreeSet<u64> = elements(operations, None).into_iter().collect();
    if let Some(stranger) = there.difference(&tried).next() {
        return Err(format!("element {stranger} was never written"));
    }
    let acknowledged = elements(operations, Some(OperationOutcome::Acknowledged));
    match acknowledged.iter().find(|element| !there.contains(element)) {
        Some(lost) => Err(format!("element {lost} was acknowledged and is gone")),
        None => Ok(()),
    }
}

fn list(operations: &[&Operation], value: &Value) -> Result<(), String> {
    let found = match value {
        Value::List(found) => found.as_slice(),
        Value::Absent => &[],
        other => return Err(format!("is {}, not a list", short(other))),
    };
    membership(operations, found)?;
    let order: BTreeMap<u64, usize> = elements(operations, None)
        .into_iter()
        .enumerate()
        .map(|(place, element)| (element, place))
        .collect();
    let places: Vec<_> = found.iter().filter_map(|e| order.get(e)).collect();
    if places.is_sorted() {
        Ok(())
    } else {
        Err("its elements are not in the order in which they were appended".to_owned())
    }
}

/// Checks that `value` comes from the last acknowledged operation, or from a later operation of
/// unknown outcome.
fn register(operations: &[&Operation], value: &Value) -> Result<(), String> {
    let last = operations
        .iter()
        .rposition(|operation| operation.outcome == OperationOutcome::Acknowledged);
    let outcome = |operation: &Operation| match operation.what {
        OperationEffect::Set(value) => Value::Number(value),
        _ => Value::Absent,
    };
    let mut allowed: Vec<Value> = operations[last.unwrap_or_default()..]
        .iter()
        .map(|operation| outcome(operation))
        .collect();
    if last.is_none() {
        allowed.push(Value::Absent);
    }
    if allowed.contains(value) {
        Ok(())
    } else {
        Err(format!(
            "is {}, allowed: {}",
            short(value),
            allowed.iter().map(short).collect::<Vec<_>>().join(" or ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(what: OperationEffect, outcome: OperationOutcome) -> Operation {
        Operation {
            key: "k".to_owned(),
            what,
            outcome,
            begun: 0,
            took: 0,
        }
    }

    fn done(what: OperationEffect) -> Operation {
        operation(what, OperationOutcome::Acknowledged)
    }

    fn unknown(what: OperationEffect) -> Operation {
        operation(what, OperationOutcome::Unknown)
    }

    fn complaints(operations: &[Operation], racks: &[Value]) -> usize {
        let history = History {
            operations: operations.to_vec(),
        };
        let racks = racks.iter().enumerate().map(|(number, value)| {
            let state = RackData::from([("k".to_owned(), value.clone())]);
            (format!("rack-{number}"), state)
        });
        check(&history, &racks.collect()).complained
    }

    #[test]
    fn a_counter_lies_between_acknowledged_and_attempted() {
        let history = [
            done(OperationEffect::Add(2)),
            unknown(OperationEffect::Add(3)),
            done(OperationEffect::Add(1)),
        ];
        for (value, expected) in [
            (Value::Number(2), 1),
            (Value::Number(3), 0),
            (Value::Number(6), 0),
            (Value::Number(7), 1),
            (Value::Absent, 1),
            (Value::List(vec![3]), 1),
        ] {
            assert_eq!(
                complaints(&history, std::slice::from_ref(&value)),
                expected,
                "{value:?}"
            );
        }
    }

    #[test]
    fn a_set_has_what_was_acknowledged_and_nothing_strange() {
        let history = [
            done(OperationEffect::Insert(1)),
            unknown(OperationEffect::Insert(2)),
        ];
        for (value, expected) in [
            (Value::Set(vec![1]), 0),
            (Value::Set(vec![1, 2]), 0),
            (Value::Set(vec![2]), 1),
            (Value::Set(vec![1, 3]), 1),
            (Value::Absent, 1),
        ] {
            assert_eq!(
                complaints(&history, std::slice::from_ref(&value)),
                expected,
                "{value:?}"
            );
        }
    }

    #[test]
    fn a_list_has_each_element_once_and_in_order() {
        let history = [
            done(OperationEffect::Append(1)),
            done(OperationEffect::Append(2)),
            unknown(OperationEffect::Append(3)),
        ];
        for (value, expected) in [
            (Value::List(vec![1, 2]), 0),
            (Value::List(vec![1, 2, 3]), 0),
            (Value::List(vec![2, 1]), 1),
            (Value::List(vec![1, 2, 2]), 1),
            (Value::List(vec![1]), 1),
            (Value::List(vec![1, 2, 9]), 1),
        ] {
            assert_eq!(
                complaints(&history, std::slice::from_ref(&value)),
                expected,
                "{value:?}"
            );
        }
    }

    #[test]
    fn a_register_holds_the_last_acknowledged_value_or_a_later_one() {
        let history = [
            done(OperationEffect::Set(1)),
            unknown(OperationEffect::Set(2)),
            done(OperationEffect::Set(3)),
            unknown(OperationEffect::Delete),
        ];
        for (value, expected) in [
            (Value::Number(3), 0),
            (Value::Absent, 0),
            (Value::Number(2), 1),
            (Value::Number(1), 1),
        ] {
            assert_eq!(
                complaints(&history, std::slice::from_ref(&value)),
                expected,
                "{value:?}"
            );
        }
        assert_eq!(
            complaints(&[unknown(OperationEffect::Set(1))], &[Value::Absent]),
            0
        );
        // A deleted value must not come back.
        let deleted = [done(OperationEffect::Set(1)), done(OperationEffect::Delete)];
        assert_eq!(complaints(&deleted, &[Value::Number(1)]), 1);
    }

    #[test]
    fn racks_must_not_differ() {
        let history = [
            done(OperationEffect::Set(1)),
            unknown(OperationEffect::Set(2)),
        ];
        let differing = [Value::Number(1), Value::Number(1), Value::Number(2)];
        assert_eq!(complaints(&history, &differing), 1);
        assert_eq!(complaints(&history, &differing[..2]), 0);
    }
}
