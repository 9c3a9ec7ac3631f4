//! Defines the handshake with the store. The engine's IO loop sends these commands over each new
//! store connection, before any request.

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::{Class, all};

pub(super) const UNKNOWN_NAME: &str = "dyno_unknown";

/// The store's answers to the handshake. A store answers even while it loads its data, but any
/// answer may be an error.
#[derive(Debug, Clone, Default)]
pub struct Greeting {
    pub commands: Bytes,
    pub hello: Bytes,
    pub server: Bytes,
    pub switches: Bytes,
    pub unknown: Bytes,
    /// `Some` if the store closes its connection when it gets an unknown command. It lists those of
    /// the probed commands (see [`trials`](Self::trials)) that made the store close the connection.
    /// For such a store, all other fields are empty.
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

    /// A command name that no store has. It is sent to learn how the store reacts to unknown
    /// commands.
    pub const UNKNOWN: &str = UNKNOWN_NAME;

    /// The commands to probe one by one, if the store closes its connection at unknown commands.
    /// These are the commands that clients could send to the store. Probing is safe, because
    /// without arguments they change nothing.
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

    /// Whether the store has reported this value for this setting.
    pub(super) fn has_setting(&self, name: &str, value: &str) -> bool {
        let words = reply::elements(&self.switches).unwrap_or_default();
        let words: Vec<_> = words.iter().filter_map(reply::string).collect();
        words.chunks(2).any(|pair| pair == [name, value])
    }

    /// Builds a greeting from the answers to [`QUESTIONS`](Self::QUESTIONS), in the same order.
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
