//! Splits the byte stream from a memcached store into replies, and reads the items in them.

use bytes::{Buf as _, Bytes, BytesMut};
use memchr::memchr;

use super::{number, words};
use crate::limits::MAX_LINE;

pub const END: &[u8] = b"END\r\n";

/// The error that a client gets in place of a reply that is too large.
///
/// Executed: yes.
pub const TOO_LARGE: &[u8] = b"SERVER_ERROR Dynomite: the answer is too large to be passed on: ask for fewer keys at once\r\n";

/// The store has sent a line after which its replies can no longer be matched with their requests.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unexpected reply of memcached")]
pub struct BrokenReply;

/// An incremental parser of the replies to classic commands and meta commands.
#[derive(Debug, Default)]
pub struct ReplyParser {
    /// The offset in the buffer at which the next line begins. It may be beyond the bytes that have
    /// arrived.
    position: usize,
    /// Whether the reply's last line has been seen, so that the reply ends at `position`.
    has_end: bool,
    /// Whether the reply is too large, so that its bytes are discarded as they arrive.
    dropping: bool,
    /// The number of `VALUE` lines before `position`; `last_hits` is their number in the last
    /// complete reply.
    hits: usize,
    last_hits: usize,
}

impl ReplyParser {
    /// Takes one reply from the front of `buffer`, or `None` when it has not fully arrived. A reply
    /// above `max_bytes` is skipped and replaced by [`TOO_LARGE`].
    pub fn parse(
        &mut self,
        buffer: &mut BytesMut,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, BrokenReply> {
        while !self.has_end
            && let Some(rest) = buffer.get(self.position..)
        {
            match first_line(rest) {
                Some(line) => self.pass(line).ok_or(BrokenReply)?,
                None if rest.len() > MAX_LINE => return Err(BrokenReply),
                None => break,
            }
        }
        self.dropping |= self.position > max_bytes;
        if self.dropping {
            let count = self.position.min(buffer.len());
            buffer.advance(count);
            self.position -= count;
        }
        if !self.has_end || self.position > buffer.len() {
            return Ok(None);
        }
        let Self {
            position,
            dropping,
            hits,
            ..
        } = std::mem::take(self);
        self.last_hits = if dropping { 0 } else { hits };
        Ok(Some(if dropping {
            Bytes::from_static(TOO_LARGE)
        } else {
            buffer.split_to(position).freeze()
        }))
    }

    /// The number of hits in the reply that [`parse`](Self::parse) has just returned.
    pub fn last_hits(&self) -> usize {
        self.last_hits
    }

    /// Advances `position` past a line and its value. `None` if the line makes the connection
    /// unusable.
    fn pass(&mut self, line: &[u8]) -> Option<()> {
        let (data, is_last) = if line.starts_with(b"VALUE ") {
            self.hits += 1;
            (data_length(words(line).nth(3)?)?, false)
        } else if line.starts_with(b"VA ") {
            (data_length(words(line).nth(1)?)?, true)
        } else if line.starts_with(b"ERROR")
            || line.starts_with(b"SERVER_ERROR out of memory writing")
        {
            // Treat the connection as broken. With the out-of-memory error, memcached also drops
            // its unsent replies to earlier requests.
            return None;
        } else {
            (
                0,
                !line.starts_with(b"STAT ") && !line.starts_with(b"ITEM "),
            )
        };
        self.position += line.len() + data;
        self.has_end = is_last;
        Some(())
    }

    /// How many more bytes must arrive to complete a reply whose last value has begun to arrive.
    pub fn missing(&self, buffer: &[u8]) -> usize {
        match self.position.saturating_sub(buffer.len()) {
            missing @ 1.. if !self.has_end => missing + END.len(),
            missing => missing,
        }
    }
}

/// The first line of `bytes`, including its line end.
pub fn first_line(bytes: &[u8]) -> Option<&[u8]> {
    memchr(b'\n', bytes).map(|end| &bytes[..=end])
}

fn data_length(word: &[u8]) -> Option<usize> {
    (number::<u32>(word)? as usize).checked_add(2)
}

pub fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"SERVER_ERROR") || reply.starts_with(b"CLIENT_ERROR")
}

/// One key that was found, in the reply to a `get` or a similar command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Item<'a> {
    pub key: &'a [u8],
    /// The `VALUE` line, including its line end.
    pub line: &'a [u8],
    /// The value, with its line end.
    pub data: &'a [u8],
}

/// The hits of a complete reply, in order.
pub fn items(mut reply: &[u8]) -> impl Iterator<Item = Item<'_>> {
    std::iter::from_fn(move || {
        let line = first_line(reply)?;
        let mut words = words(line.strip_prefix(b"VALUE ")?);
        let key = words.next()?;
        let (data, rest) = reply[line.len()..].split_at_checked(data_length(words.nth(1)?)?)?;
        reply = rest;
        Some(Item { key, line, data })
    })
}
