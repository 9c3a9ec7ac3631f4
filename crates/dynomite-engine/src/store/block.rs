//! Wraps a whole transaction, or a `WATCH`, in one request that has one answer. Such a request is
//! called a *block*:
//!
//! ```text
//!   dyno_block <verb> <name of the watch> <count of its WATCH commands> <requests>
//! ```
//!
//! So a block is numbered, held back, retried and logged like any other request. No store knows
//! this command: if no engine unpacks the block before it reaches the store, it fails as a whole.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser, write};

use super::fence::needs_fence;
use crate::command;
use crate::command::first_words;
use crate::command::{Access, Class, Command};

const NAME: &str = "dyno_block";

const HEAD: &[u8] = b"*5\r\n$10\r\ndyno_block\r\n";

/// The suffix of a watch's name. It shows that the sending engine understands the reply
/// [`WATCH_LATER`](crate::error_text::WATCH_LATER), and will retry the `WATCH`. Release 0.5 would
/// pass that reply to its client.
pub(crate) const MAY_WAIT: &str = "+";

/// A block (a wrapped transaction or `WATCH`) is routed as one of these commands. No client can
/// send them.
pub(crate) static READS: Command = command::row(NAME, 5, Access::Read, Class::Store);

pub(crate) static WRITES: Command = command::row(NAME, 5, Access::Write, Class::Store);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    /// Executes the requests between `MULTI` and `EXEC`.
    Exec,
    /// The block's only request is a `WATCH`.
    Watch,
    Unwatch,
}

impl Verb {
    fn word(self) -> &'static [u8] {
        match self {
            Self::Exec => b"exec",
            Self::Watch => b"watch",
            Self::Unwatch => b"unwatch",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Block {
    pub verb: Verb,
    /// The name that identifies the client's watch. Empty for a transaction without `WATCH`.
    pub watch: Bytes,
    pub count: u64,
    pub requests: Bytes,
}

/// What the code that reads the store's answers must know about the requests inside a [`Block`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BlockContent {
    pub(super) requests: u64,
    pub(super) needs_fence: bool,
    pub(super) takes_resp3: bool,
}

pub(crate) fn is_block(payload: &[u8]) -> bool {
    payload.starts_with(HEAD)
}

/// Whether a request is a client's first `WATCH` before a transaction, and the engine that sent it
/// can retry it later.
pub(super) fn is_deferrable(payload: &[u8]) -> bool {
    let mut words = first_words(payload).skip(1);
    is_block(payload)
        && words.next() == Some(Verb::Watch.word())
        && (words.next()).is_some_and(|name| name.ends_with(MAY_WAIT.as_bytes()))
        && words.next() == Some(b"1")
}

/// The encoded requests inside a block (a wrapped transaction or `WATCH`), not validated; `None` if
/// the payload is not a block.
pub(super) fn requests_in(payload: &[u8]) -> Option<&[u8]> {
    is_block(payload).then(|| first_words(payload).nth(4))?
}

/// The command as which a block from a peer is routed: a write for a transaction, otherwise a read.
/// The block's content is validated later, just before it is sent to the store.
pub(crate) fn command_of_block(request: &Request) -> &'static Command {
    if request.arg(1) == Verb::Exec.word() {
        &WRITES
    } else {
        &READS
    }
}

impl Block {
    pub(crate) fn write(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.requests.len() + 160);
        out.extend_from_slice(HEAD);
        let count = self.count.to_string();
        for arg in [
            self.verb.word(),
            &self.watch,
            count.as_bytes(),
            &self.requests,
        ] {
            write::bulk(&mut out, arg);
        }
        out.freeze()
    }

    /// Parses and validates a wrapped transaction or `WATCH`. Returns `None` if its requests could
    /// put a store's connection out of sync or change the connection's state.
    pub(super) fn read(payload: &Bytes) -> Option<(Self, BlockContent)> {
        let parse = |bytes: &mut BytesMut| {
            RequestParser::default()
                .parse(bytes, &Limits::ANY_SIZE)
                .ok()?
        };
        let whole = parse(&mut BytesMut::from(&payload[..]))?;
        let mut verbs = [Verb::Exec, Verb::Watch, Verb::Unwatch].into_iter();
        let verb = verbs.find(|verb| verb.word() == whole.arg(1))?;
        let (mut rest, mut content) = (BytesMut::from(whole.arg(4)), BlockContent::default());
        while !rest.is_empty() {
            let before = rest.len();
            let request = parse(&mut rest)?;
            // Accept only canonical RESP, because other forms may not get exactly one answer.
            if request.raw().len() != before - rest.len() || !may_contain(verb, &request) {
                return None;
            }
            content.requests += 1;
            content.needs_fence |= needs_fence(request.raw());
        }
        let block = Self {
            verb,
            watch: Bytes::copy_from_slice(whole.arg(2)),
            count: u64::try_from(whole.number(3)?).ok()?,
            requests: whole.raw().slice_ref(whole.arg(4)),
        };
        (verb != Verb::Watch || content.requests == 1).then_some((block, content))
    }
}

fn may_contain(verb: Verb, request: &Request) -> bool {
    let Some(command) = command::lookup(request.arg(0)).map(|it| it.for_request(request)) else {
        // Allow an unknown command in a transaction, because the sending engine knows it from its
        // own store's command list. A store without that command aborts the whole transaction.
        return verb == Verb::Exec;
    };
    match (verb, command.class) {
        (Verb::Watch, _) => command.name == "watch",
        (Verb::Unwatch, _)
        | (_, Class::Own | Class::Transaction | Class::PubSub | Class::Refused(_)) => false,
        (Verb::Exec, _) => command.objection(request).is_none(),
    }
}

/// The answer to a transaction. `EXECABORT` gives no reason, so it is replaced by the first error
/// of the queued commands.
pub(super) fn outcome(last: Bytes, first_error: Option<Bytes>) -> Bytes {
    first_error
        .filter(|_| last.starts_with(b"-EXECABORT"))
        .unwrap_or(last)
}

#[cfg(test)]
pub(super) fn of(verb: Verb, watch: &str, count: u64, requests: &[&str]) -> Block {
    let raw = |words: &&str| Request::from_args(&words.split(' ').collect::<Vec<_>>());
    Block {
        verb,
        watch: Bytes::copy_from_slice(watch.as_bytes()),
        count,
        requests: requests
            .iter()
            .flat_map(|it| raw(it).raw().clone())
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_read_as_it_was_written() {
        for (block, requests) in [
            (of(Verb::Exec, "", 0, &["SET a 1", "PING"]), 2),
            (of(Verb::Exec, "w:1", 2, &[]), 0),
            (of(Verb::Watch, "w:1", 1, &["WATCH a b"]), 1),
        ] {
            assert!(is_block(&block.write()));
            let (read, content) = Block::read(&block.write()).unwrap();
            assert_eq!((read, content.requests), (block, requests));
        }
    }

    #[test]
    fn a_block_has_no_command_that_changes_the_connection() {
        for words in ["EXEC", "SELECT 1", "RESET", "SHUTDOWN", "SCRIPT DEBUG yes"] {
            let block = of(Verb::Exec, "", 0, &["GET a", words]);
            assert_eq!(Block::read(&block.write()), None, "{words}");
        }
        let cut_off = Block {
            requests: Bytes::from_static(b"*2\r\n$3\r\nGET\r\n"),
            ..of(Verb::Exec, "", 0, &[])
        };
        assert_eq!(Block::read(&cut_off.write()), None);
        let no_watch = of(Verb::Watch, "w:1", 1, &["GET a"]);
        assert_eq!(Block::read(&no_watch.write()), None);
    }
}
