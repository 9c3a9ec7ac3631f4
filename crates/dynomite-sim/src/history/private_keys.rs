//! Sends and checks pipelines for keys that only one client uses, so that every reply is known in
//! advance.
//!
//! The pipelines test what concurrent requests cannot: the order within a pipeline, commands with
//! keys of several tokens, transactions, and that deleted keys do not reappear.

use std::collections::{BTreeMap, BTreeSet};

use super::check;
use crate::key_name;
use crate::ring::{Operation, Ring};
use crate::store::Value;

const PREFIX: &str = "own";
const KEYS_OF_A_CLIENT: u64 = 12;

/// Sends a few requests for two of the client's keys, as one pipeline.
pub fn send_pipeline(ring: &mut Ring, client: usize) {
    let first = ring.random.below(KEYS_OF_A_CLIENT);
    let second = first + ring.random.between(1, KEYS_OF_A_CLIENT - 1);
    let history = super::key_part(ring);
    let [a, b] =
        [first, second].map(|it| format!("{PREFIX}{history}{client}.{}", it % KEYS_OF_A_CLIENT));
    let database = ring.any_database();
    let [a, b] = [&a, &b].map(|key| key_name::join(database, key));
    let mut requests = Vec::new();
    for _ in 0..ring.random.between(1, 4) {
        let value = format!("v{}", ring.operations.len() + requests.len());
        let append = format!("APPEND {a} {value}");
        requests.extend(match ring.random.below(8) {
            0 => vec![format!("MSET {a} {value} {b} {value}")],
            1 => vec![format!("DEL {a} {b}")],
            2 | 3 => vec![format!("MGET {a} {b}")],
            4 => vec![format!("GET {a}")],
            5 => vec!["MULTI".to_owned(), append, "EXEC".to_owned()],
            _ => vec![append],
        });
    }
    ring.pipeline(
        client,
        &requests.iter().map(String::as_str).collect::<Vec<_>>(),
    );
}

/// A model of the values that the keys would have in a single Redis server. A deleted key has the
/// empty value.
#[derive(Default)]
struct Model<'a> {
    values: BTreeMap<&'a str, String>,
    /// Keys with a failed write, which may still take effect at any time.
    unknown: BTreeSet<&'a str>,
}

impl<'a> Model<'a> {
    fn value(&mut self, key: &'a str) -> &mut String {
        self.values.entry(key).or_default()
    }

    /// Applies a request to the model, and returns the reply that the ring must give.
    fn execute(&mut self, request: &Operation, keys: &[&'a str]) -> String {
        match request.word(0) {
            "APPEND" => {
                let value = self.value(keys[0]);
                value.push_str(request.word(2));
                value.len().to_string()
            }
            "MSET" => {
                self.values
                    .extend(keys.iter().map(|key| (*key, request.word(2).to_owned())));
                "OK".to_owned()
            }
            "DEL" => {
                let old = keys.iter().map(|key| std::mem::take(self.value(key)));
                old.filter(|it| !it.is_empty()).count().to_string()
            }
            _ => {
                let values: Vec<_> = keys.iter().map(|key| self.value(key).clone()).collect();
                values.join(",")
            }
        }
    }
}

/// Checks that each reply in `history` is the reply that a single Redis server would give. If `end`
/// is set, the stores of that ring must also have that server's final values.
pub(super) fn judge(history: &[Operation], end: Option<&Ring>) -> Result<(), String> {
    let mut model = Model::default();
    for (index, request) in history.iter().enumerate() {
        let keys: Vec<&str> = request
            .request
            .split(' ')
            .filter(|it| it.starts_with(PREFIX))
            .collect();
        if keys.is_empty() {
            continue;
        }
        let outcome = &history[index + usize::from(request.text() == Some("QUEUED"))];
        let expected = model.execute(request, &keys);
        if !outcome.is_acknowledged() {
            if !request.word(0).ends_with("GET") {
                model.unknown.extend(keys);
            }
        } else if !keys.iter().any(|key| model.unknown.contains(key)) {
            check(outcome.text().unwrap_or_default() == expected, || {
                format!(
                    "wrong reply: {} must give {expected:?}: {outcome:?}",
                    request.request
                )
            })?;
        }
    }
    let Some(ring) = end else { return Ok(()) };
    for (key, value) in model.values {
        let found = ring.item(key).map(|it| &it.value);
        let expected = (!value.is_empty()).then_some(Value::Text(value));
        check(
            found == expected.as_ref() || model.unknown.contains(key),
            || match &expected {
                None => format!("deleted key is back: {key} is {found:?}"),
                Some(value) => format!("write lost or repeated: {key} is {found:?}, not {value:?}"),
            },
        )?;
    }
    Ok(())
}
