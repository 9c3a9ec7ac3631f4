//! What the driver asks over a new connection to the store, before the store gets a request.

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::{Class, all};

pub(super) const UNKNOWN_NAME: &str = "dyno_unknown";

/// The store's answers. A store gives them even while it loads, but any of them may be an error.
#[derive(Debug, Clone, Default)]
pub struct Greeting {
    pub commands: Bytes,
    pub hello: Bytes,
    pub server: Bytes,
    pub switches: Bytes,
    pub unknown: Bytes,
    /// Present if the store closes its connection at an unknown command: those of the [trials](Self::trials) at
    /// which it does so. Such a store gives no other answer.
    pub fatal_commands: Option<Vec<&'static str>>,
}

impl Greeting {
    pub const QUESTIONS: [&[&str]; 5] = [
        &["COMMAND"],
        &["HELLO"],
        &["INFO", "server"],
        &[
            "CONFIG",
            "GET",
            "enable-*",
            "search-on-*",
            "aof-use-rdb-preamble",
        ],
        &[UNKNOWN_NAME],
    ];

    /// No store has this command.
    pub const UNKNOWN: &str = UNKNOWN_NAME;

    /// The commands that a store may get from clients, and that change nothing without arguments.
    pub fn trials() -> impl Iterator<Item = &'static str> {
        let of_store = all().filter(|it| {
            matches!(
                it.class,
                Class::Keyed(_)
                    | Class::Split(_)
                    | Class::WholeRing(_)
                    | Class::Scan(_)
                    | Class::Store
            )
        });
        of_store.map(|it| it.name).chain(["config", "acl"])
    }

    /// Whether the store has given this value for this setting.
    pub(super) fn has_setting(&self, name: &str, value: &str) -> bool {
        let words = reply::elements(&self.switches).unwrap_or_default();
        let words: Vec<_> = words.iter().filter_map(reply::string).collect();
        words.chunks(2).any(|pair| pair == [name, value])
    }

    /// Takes the answers to [`QUESTIONS`](Self::QUESTIONS), in their order.
    pub fn new(answers: impl IntoIterator<Item = Bytes>) -> Self {
        let mut answers = answers.into_iter();
        let mut next = || answers.next().unwrap_or_default();
        Self {
            commands: next(),
            hello: next(),
            server: next(),
            switches: next(),
            unknown: next(),
            fatal_commands: None,
        }
    }
}
