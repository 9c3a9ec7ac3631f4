//! What the driver asks over a new connection to the store, before the store gets a request.

use bytes::Bytes;

pub(super) const UNKNOWN_NAME: &str = "dyno_unknown";

/// The store's answers. A store gives them even while it loads, but any of them may be an error.
#[derive(Debug, Clone, Default)]
pub struct Greeting {
    pub commands: Bytes,
    pub hello: Bytes,
    pub server: Bytes,
    pub switches: Bytes,
    pub unknown: Bytes,
}

impl Greeting {
    pub const QUESTIONS: [&[&str]; 5] = [
        &["COMMAND"],
        &["HELLO"],
        &["INFO", "server"],
        &["CONFIG", "GET", "enable-*"],
        &[UNKNOWN_NAME],
    ];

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
        }
    }
}
