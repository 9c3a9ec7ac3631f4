//! Finds the end of an answer that may not be valid RESP.
//!
//! A store copies some texts into its errors without escaping their line breaks, such as the text
//! of Lua's `error()`. The second line would be taken for the answer to the next request, which may
//! be another client's. So the engine sends a marker request, the *fence*, after each request that
//! can get such an error:
//!
//! ```text
//!   EVAL "error(ARGV[1])" 0 "a\r\n+b"    -ERR user_script:1: a                       ┐ one answer
//!                                        +b script: ...                              ┘
//!   dynomite_fence_<secret>              -ERR unknown command 'dynomite_fence_<secret>'
//! ```
//!
//! The fence is an unknown command, because a store repeats the name of an unknown command in its
//! error, whatever state it is in. `ECHO` would not do: it gets `-BUSY` while a script runs, and
//! clients could read its secret in `SLOWLOG`.

use std::fmt::Write as _;

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_protocol::limits::{MAX_LINE, MAX_REPLY};
use dynomite_protocol::resp::{ReplyParser, Request, reply};
use memchr::{memchr, memmem, memrchr};
use sha1::{Digest as _, Sha1};

use super::out_of_step::OutOfStep;
use crate::command::is_named;

pub(crate) const FENCE_PREFIX: &str = "dynomite_fence_";
pub(crate) const ECHO_PREFIX: &str = "dynomite_echo_";

const FENCED_COMMANDS: &[&str] = &[
    "eval",
    "evalsha",
    "eval_ro",
    "evalsha_ro",
    "fcall",
    "fcall_ro",
    "function",
    "script",
];

/// The start of the error that replaces an array with stray line breaks, such as the answer to
/// `EXEC`.
///
/// Executed: yes. Do not repeat a write. The rest of the error is the store's answer.
const EXECUTED: &[u8] =
    b"-ERR Dynomite: The request was executed, but an error in its answer has line ends: ";

/// Whether the store's answer to this RESP-encoded request may contain stray line breaks.
pub(super) fn needs_fence(request: &[u8]) -> bool {
    is_named(request, FENCED_COMMANDS)
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Fence {
    name: Bytes,
    pub(super) request: Bytes,
}

impl Fence {
    /// Creates the fence, an unknown command that marks the end of an answer. Its secret name is
    /// derived from `incarnation`, a random id of this process that neither clients nor scripts can
    /// see.
    pub(crate) fn new(incarnation: &str) -> Self {
        let mut name = FENCE_PREFIX.to_owned();
        for byte in &Sha1::digest(incarnation)[..8] {
            let _ = write!(name, "{byte:02x}");
        }
        Self {
            request: Request::from_args(&[&name]).raw().clone(),
            name: name.into(),
        }
    }

    /// Whether the fence has a secret name. The default fence has no name, and is for connections
    /// that carry no client requests.
    pub(super) fn is_secret(&self) -> bool {
        !self.name.is_empty()
    }

    pub(super) fn is_answered_by(&self, frame: &[u8]) -> bool {
        reply::is_error(frame) && memmem::find(frame, &self.name).is_some()
    }

    /// The text for the `ECHO` with this number, which checks that requests and answers are still
    /// paired. A client may read one text in `SLOWLOG`, but cannot compute the next text from it.
    pub(super) fn echo_text(&self, number: u64) -> Vec<u8> {
        let digest = Sha1::new_with_prefix(&self.name).chain_update(number.to_be_bytes());
        let digest = digest.finalize();
        let letters = digest[..16].iter().map(|byte| b'a' + byte % 16);
        ECHO_PREFIX.bytes().chain(letters).collect()
    }
}

/// Reads the answers on one connection to a store. If a marker request (a [`Fence`]) follows a
/// request, reads up to the marker's answer.
#[derive(Debug, Default)]
pub(super) struct AnswerReader {
    parser: ReplyParser,
    /// The input has been searched up to this offset, without finding the fence's name or the text
    /// of an `ECHO` marker.
    searched: usize,
    /// How many bytes of the answer before a fence were dropped, because that answer is too large.
    dropped: usize,
}

impl AnswerReader {
    /// The next answer, once it has fully arrived.
    pub(super) fn read(&mut self, inbox: &mut BytesMut) -> Result<Option<Bytes>, OutOfStep> {
        let parsed = self.parser.parse(inbox, MAX_REPLY);
        parsed.map_err(|_| OutOfStep::Unreadable)
    }

    /// Like [`Self::read`], for a request that is followed by the marker request `fence`. `echo` is
    /// the expected answer to the next `ECHO` after that marker.
    pub(super) fn read_fenced(
        &mut self,
        inbox: &mut BytesMut,
        fence: &Fence,
        echo: Option<&[u8]>,
    ) -> Result<Option<Bytes>, OutOfStep> {
        self.read_to_fence(inbox, &fence.name, echo, MAX_REPLY)
    }

    pub(super) fn missing(&self) -> usize {
        self.parser.missing()
    }

    fn read_to_fence(
        &mut self,
        inbox: &mut BytesMut,
        name: &[u8],
        echo: Option<&[u8]>,
        limit: usize,
    ) -> Result<Option<Bytes>, OutOfStep> {
        let fresh = &inbox[self.searched..];
        let found = memmem::find(fresh, name);
        // Fail if the `ECHO` is answered before the fence, because the fence's answer was then
        // lost. The answers to later requests would otherwise become part of this answer.
        let before = &fresh[..found.unwrap_or(fresh.len())];
        if echo.is_some_and(|echo| memmem::find(before, echo).is_some()) {
            return Err(OutOfStep::Marker);
        }
        let Some(found) = found else {
            let overlap = name.len().max(echo.map_or(0, <[u8]>::len));
            self.searched = inbox.len().saturating_sub(overlap);
            if self.dropped + self.searched > limit {
                inbox.advance(self.searched);
                self.dropped += std::mem::take(&mut self.searched);
            }
            return Ok(None);
        };
        self.searched += found;
        let Some(rest) = memchr(b'\n', &inbox[self.searched..]) else {
            return Ok(None);
        };
        let fence_end = self.searched + rest + 1;
        let answer_end = memrchr(b'\n', &inbox[..self.searched]).map_or(0, |at| at + 1);
        let answer = inbox.split_to(answer_end);
        inbox.advance(fence_end - answer_end);
        match std::mem::take(self).dropped + answer.len() {
            0 => Err(OutOfStep::Marker),
            size if size > limit => Ok(Some(Bytes::from_static(reply::TOO_LARGE))),
            _ => as_one_frame(answer).map(Some),
        }
    }
}

/// Returns the answer unchanged if it is one RESP frame. Otherwise returns an error that has the
/// answer's text, with spaces in place of the line breaks.
fn as_one_frame(mut answer: BytesMut) -> Result<Bytes, OutOfStep> {
    let first = match ReplyParser::default().parse(&mut answer, usize::MAX) {
        Ok(Some(frame)) if answer.is_empty() => return Ok(frame),
        parsed => parsed.ok().flatten().unwrap_or_default(),
    };
    // Treat the connection as out of sync only if the first frame has no free text. A client can
    // forge any frame inside a line of text, and must not be able to close the connection that all
    // clients share.
    let has_text = reply::pieces(&first).any(|it| matches!(it, [b'+' | b'-' | b'(', ..]));
    if !has_text && (first == answer || memmem::find(&first, ECHO_PREFIX.as_bytes()) == Some(5)) {
        return Err(OutOfStep::Marker);
    }
    let mut bytes = first.iter().chain(&answer[..]).take(MAX_LINE).peekable();
    let mut line = Vec::new();
    if bytes.peek() != Some(&&b'-') {
        line.extend_from_slice(EXECUTED);
    }
    line.extend(bytes.map(|&byte| if b"\r\n".contains(&byte) { b' ' } else { byte }));
    Ok([line.trim_ascii_end(), b"\r\n"].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds an answer and its end marker (the fence) in chunks of every size, and checks that the
    /// next answer is not consumed.
    fn check(sent: &str, limit: usize, expected: &[u8]) {
        let name = Fence::new("run").name;
        let fence = [b"-ERR unknown command '", &name[..], b"', with args\r\n"].concat();
        let stream = [sent.as_bytes(), &fence, b"+next\r\n"].concat();
        for size in 1..=stream.len() {
            let (mut reader, mut inbox) = (AnswerReader::default(), BytesMut::new());
            let mut answer = None;
            for piece in stream.chunks(size) {
                inbox.extend_from_slice(piece);
                answer = answer.or_else(|| {
                    reader
                        .read_to_fence(&mut inbox, &name, None, limit)
                        .unwrap()
                });
            }
            assert_eq!(answer.unwrap(), expected, "{sent:?} in pieces of {size}");
            assert_eq!(reader.read(&mut inbox).unwrap().unwrap(), "+next\r\n");
        }
    }

    #[test]
    fn one_frame_stays_as_it_is() {
        for sent in [":1\r\n", "-ERR a\r\n", "*2\r\n$4\r\na\r\nb\r\n-ERR\r\n"] {
            check(sent, MAX_REPLY, sent.as_bytes());
        }
    }

    #[test]
    fn other_bytes_become_one_error_line() {
        check("-ERR a\r\n+b\r\n", MAX_REPLY, b"-ERR a  +b\r\n");
        check("-ERR a\r\n$900\r\n", MAX_REPLY, b"-ERR a  $900\r\n");
        check("-ERR a\rb\r\n", MAX_REPLY, b"-ERR a b\r\n");
        let expected = [EXECUTED, b"*2  -a  *9  :1\r\n"].concat();
        check("*2\r\n-a\r\n*9\r\n:1\r\n", MAX_REPLY, &expected);
    }

    #[test]
    fn an_answer_above_the_limit_is_dropped() {
        check(&format!("+{}\r\n", "x".repeat(200)), 100, reply::TOO_LARGE);
    }

    #[test]
    fn only_scripts_and_functions_get_a_fence() {
        let is_fenced = |name: &str| needs_fence(Request::from_args(&[name, "eval"]).raw());
        assert_eq!(["EVAL", "fcall_ro", "Script"].map(is_fenced), [true; 3]);
        assert_eq!(["GET", "SET", "EXPIRE", "evals"].map(is_fenced), [false; 4]);
    }
}
