//! Parses the filters of `CLIENT LIST` and `CLIENT KILL` as Redis and Valkey do, and applies them
//! to formatted `CLIENT LIST` lines.

use std::collections::BTreeSet;

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use crate::error_text;
use crate::error_text::shown;

/// The size limit of a request with filters; `MAX_TESTS` limits their number. A filter stays in
/// memory while its request waits, and each of its tests runs for every client of the ring.
const MAX_FILTER_BYTES: usize = 64 * 1024;

const MAX_TESTS: usize = 16;

const NO_NUMBER: &str = "ERR client-id should be greater than 0";

#[derive(Debug)]
enum FieldTest {
    Equals(String),
    AnyOf(BTreeSet<u64>),
    AtLeast(u64),
    HasLetters(BTreeSet<char>),
    HasHost(String),
}

impl FieldTest {
    fn holds(&self, value: &str) -> bool {
        match self {
            Self::Equals(wanted) => value == wanted,
            Self::AnyOf(numbers) => value.parse().is_ok_and(|it| numbers.contains(&it)),
            Self::AtLeast(least) => value.parse().is_ok_and(|it: u64| it >= *least),
            Self::HasLetters(letters) => letters.iter().all(|letter| value.contains(*letter)),
            Self::HasHost(wanted) => value
                .rsplit_once(':')
                .is_some_and(|(host, _)| host.trim_matches(['[', ']']) == wanted),
        }
    }
}

/// A parsed filter. Each element has the name of a `CLIENT LIST` field, a test of that field, and
/// the result that the test must have.
#[derive(Debug)]
pub(crate) struct ClientFilter(Vec<(String, FieldTest, bool)>);

impl ClientFilter {
    /// Parses the filters in `request`. `own` is the ID of the client that has sent the request.
    pub(super) fn new(request: &Request, own: u64) -> Result<Self, Bytes> {
        let syntax = || write::error_reply("ERR syntax error");
        let number = |at| request.number(at).map(i64::cast_unsigned);
        let letters = |text: &str| FieldTest::HasLetters(text.chars().collect());
        let (mut tests, mut at) = (Vec::new(), 2);
        let kills = request.arg_is(1, "kill");
        let mut skips_own = kills;
        while at + 1 < request.len() {
            if tests.len() == MAX_TESTS || request.raw().len() > MAX_FILTER_BYTES {
                return Err(error_text::about(
                    &format!("client {}", shown(request.arg(1))),
                    "ERR Dynomite: COMMAND has too many filters: send fewer",
                ));
            }
            let word = shown(request.arg(at)).to_ascii_lowercase();
            let name = word.strip_prefix("not-").unwrap_or(&word);
            let value = String::from_utf8_lossy(request.arg(at + 1)).into_owned();
            let given = number(at + 1).ok_or_else(|| match name {
                "id" if kills => write::error_reply(NO_NUMBER),
                "id" => write::error_reply("ERR Invalid client ID"),
                _ => write::error_reply(&format!("ERR {name} is not an integer or out of range")),
            });
            let is_positive = request.number(at + 1).is_none_or(|it| it > 0);
            at += 2;
            let (field, test, result) = match (name, value.to_ascii_lowercase().as_str()) {
                ("id", _) if kills && !is_positive => return Err(write::error_reply(NO_NUMBER)),
                ("id", _) => {
                    let mut numbers = BTreeSet::from([given?]);
                    while let Some(next) = number(at) {
                        numbers.insert(next);
                        at += 1;
                    }
                    ("id", FieldTest::AnyOf(numbers), true)
                }
                ("type", kind @ ("normal" | "pubsub")) => ("flags", letters("P"), kind == "pubsub"),
                ("type", "master" | "primary") => ("flags", letters("M"), true),
                ("type", "replica" | "slave") => ("flags", letters("S"), true),
                ("type", _) => {
                    let text = format!("ERR Unknown client type '{}'", shown(value.as_bytes()));
                    return Err(write::error_reply(&text));
                }
                ("skipme", choice @ ("yes" | "no")) if name == word => {
                    skips_own = choice == "yes";
                    continue;
                }
                // Refuse an empty value. It may come from an unset variable in a shell script, and
                // must not kill every client.
                (_, "") if kills => {
                    return Err(write::error_reply("ERR give each filter a value"));
                }
                ("maxage" | "idle", _) if kills && !is_positive => {
                    let text = format!("ERR {name} should be greater than 0");
                    return Err(write::error_reply(&text));
                }
                ("maxage", _) => ("age", FieldTest::AtLeast(given?), true),
                ("idle", _) => (name, FieldTest::AtLeast(given?), true),
                ("flags" | "capa", _) => (name, letters(&value), true),
                ("ip", _) => ("addr", FieldTest::HasHost(value), true),
                ("addr" | "laddr" | "user" | "name" | "lib-name" | "lib-ver" | "db", _) => {
                    (name, FieldTest::Equals(value), true)
                }
                _ => return Err(syntax()),
            };
            tests.push((field.to_owned(), test, result != word.starts_with("not-")));
        }
        if skips_own {
            tests.push(("id".to_owned(), FieldTest::AnyOf([own].into()), false));
        }
        (at == request.len())
            .then_some(Self(tests))
            .ok_or_else(syntax)
    }

    /// The user names that the filter refers to.
    pub(super) fn users(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|(field, test, _)| match test {
            FieldTest::Equals(name) if field == "user" => Some(name.as_str()),
            _ => None,
        })
    }

    pub(crate) fn accepts(&self, line: &str) -> bool {
        self.0.iter().all(|(name, test, result)| {
            let mut fields = line.split_ascii_whitespace();
            let value = fields.find_map(|it| it.strip_prefix(name.as_str())?.strip_prefix('='));
            test.holds(value.unwrap_or_default()) == *result
        })
    }

    pub(crate) fn answer(&self, lines: &str) -> Bytes {
        let wanted: String = lines
            .split_inclusive('\n')
            .filter(|line| self.accepts(line))
            .collect();
        write::bulk_reply(wanted.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_must_pass_every_filter() {
        let line = "id=7 addr=[::1]:5 name=Web age=9 idle=2 flags=Pt user=app lib-name=x\n";
        for (words, expected) in [
            ("ID 3 7 TYPE PubSub", Some(true)),
            ("ID 3 TYPE pubsub", Some(false)),
            ("TYPE normal", Some(false)),
            ("NOT-TYPE normal NAME Web IP ::1 FLAGS tP", Some(true)),
            ("NAME x", Some(false)),
            ("MAXAGE 9 IDLE 2 LIB-NAME x SKIPME no", Some(true)),
            ("IDLE 3", Some(false)),
            ("SKIPME yes", Some(false)),
            ("ID x", None),
            ("USER", None),
        ] {
            let words: Vec<&str> = ["CLIENT", "LIST"]
                .into_iter()
                .chain(words.split(' '))
                .collect();
            let filter = ClientFilter::new(&Request::from_args(&words), 7).ok();
            assert_eq!(filter.map(|it| it.accepts(line)), expected, "{words:?}");
        }
    }

    #[test]
    fn only_a_list_takes_an_empty_value() {
        for name in ["name", "flags", "not-user"] {
            for (verb, is_taken) in [("list", true), ("kill", false)] {
                let request = Request::from_args(&["client", verb, name, ""]);
                assert_eq!(ClientFilter::new(&request, 1).is_ok(), is_taken, "{name}");
            }
        }
    }
}
