//! Finds where each RESP reply ends in a byte stream, and reads the parts of a reply.

use bytes::{Buf as _, Bytes, BytesMut};
use memchr::memchr;

use super::{ProtocolError, line};
use crate::limits::MAX_LENGTH_LINE;

/// The error that a client gets in place of a reply that is too large. It must not look like an
/// error that is worth retrying on another node. The request was executed, and another store would
/// give the same reply.
///
/// Executed: yes. Do not repeat a write. Read large values in smaller pieces.
pub const TOO_LARGE: &[u8] = b"-ERR Dynomite: The request was executed, but its answer is too \
    large to be passed on: ask for less at once\r\n";

/// A prefix that marks a reply as RESP3 on its way from a store to a client. The prefix is an empty
/// RESP3 attribute, so prefix and reply together are still one valid reply.
const RESP3_MARK: &[u8] = b"|0\r\n";

/// What the parser expects next within a reply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Inside {
    /// The first byte of an element.
    #[default]
    Head,
    /// The text of a status, an error, or another value of one line.
    Text,
    /// A bulk string, with this many bytes left.
    String(usize),
    /// The CR LF that ends a line or a bulk string.
    End,
}

/// Finds the end of replies in RESP2 or RESP3. It accepts any nesting, so that no reply of a store
/// forces the engine to close the connection. It reads each byte once, and its memory does not grow
/// with the number or depth of elements.
#[derive(Debug, Default)]
pub struct ReplyParser {
    position: usize,
    inside: Inside,
    /// How many elements of the reply follow the current element, at any depth.
    left: u64,
    /// Whether the reply is too large, so that its bytes are discarded as they arrive.
    dropping: bool,
}

impl ReplyParser {
    /// Takes the bytes of one reply from the front of `buffer`, or `None` when it has not fully
    /// arrived. A reply above `max_bytes` is skipped and replaced by [`TOO_LARGE`].
    pub fn parse(
        &mut self,
        buffer: &mut BytesMut,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, ProtocolError> {
        let whole = self.walk(buffer)?;
        let announced = match self.inside {
            Inside::String(left) => left,
            _ => 0,
        };
        self.dropping |= self.position.saturating_add(announced) > max_bytes;
        if self.dropping {
            buffer.advance(self.position);
            self.position = 0;
        }
        if !whole {
            return Ok(None);
        }
        let reply = if self.dropping {
            Bytes::from_static(TOO_LARGE)
        } else {
            buffer.split_to(self.position).freeze()
        };
        *self = Self::default();
        Ok(Some(reply))
    }

    /// How many bytes of the current bulk string have yet to arrive, including its line end.
    pub fn missing(&self) -> usize {
        match self.inside {
            Inside::String(left) => left.saturating_add(2),
            _ => 0,
        }
    }

    /// Advances element by element. Returns true at the end of the reply, false if bytes are
    /// missing.
    fn walk(&mut self, bytes: &[u8]) -> Result<bool, ProtocolError> {
        while self.element(bytes)? {
            if self.left == 0 {
                return Ok(true);
            }
            self.left -= 1;
        }
        Ok(false)
    }

    /// Advances past the current element. For an array, advances only past its header line. Returns
    /// false if bytes are missing.
    fn element(&mut self, bytes: &[u8]) -> Result<bool, ProtocolError> {
        loop {
            let rest = &bytes[self.position..];
            match self.inside {
                Inside::Head => match rest.first() {
                    None => return Ok(false),
                    Some(b'+' | b'-' | b'_' | b'#' | b',' | b'(') => {
                        self.position += 1;
                        self.inside = Inside::Text;
                    }
                    Some(&kind) => {
                        let Some(head) = head(kind, rest)? else {
                            return Ok(false);
                        };
                        self.position += head.length;
                        if let Some(string) = head.string {
                            self.inside = Inside::String(string);
                        } else {
                            let left = self.left.checked_add(head.children);
                            self.left = left.ok_or(ProtocolError::ArrayLength)?;
                            return Ok(true);
                        }
                    }
                },
                Inside::Text => {
                    let Some(end) = memchr(b'\r', rest) else {
                        self.position = bytes.len();
                        return Ok(false);
                    };
                    self.position += end;
                    self.inside = Inside::End;
                }
                Inside::String(left) => {
                    let here = left.min(rest.len());
                    self.position += here;
                    if here < left {
                        self.inside = Inside::String(left - here);
                        return Ok(false);
                    }
                    self.inside = Inside::End;
                }
                Inside::End => match rest {
                    [b'\r', b'\n', ..] => {
                        self.position += 2;
                        self.inside = Inside::Head;
                        return Ok(true);
                    }
                    [] | [b'\r'] => return Ok(false),
                    _ => return Err(ProtocolError::MissingEnd),
                },
            }
        }
    }
}

/// The header line of a RESP element that has a number, such as `$5` or `*3`.
struct ElementHead {
    /// The length of the header line in bytes.
    length: usize,
    /// The length of the string that follows the line, if one does.
    string: Option<usize>,
    /// The number of elements that follow as children of this element.
    children: u64,
}

/// Reads an element's header line from the front of `bytes`; `None` if it has not fully arrived.
fn head(kind: u8, bytes: &[u8]) -> Result<Option<ElementHead>, ProtocolError> {
    if let (b'$', Some((string, length))) = (kind, line::short_length(bytes, 1)) {
        return Ok(Some(ElementHead {
            length,
            string: Some(string),
            children: 0,
        }));
    }
    let wrong = match kind {
        b'*' | b'~' | b'%' | b'|' => ProtocolError::ArrayLength,
        b'$' | b':' | b'=' | b'!' => ProtocolError::BulkLength,
        other => return Err(ProtocolError::ReplyType(char::from(other))),
    };
    let Some(found) = line::find(bytes, 1, MAX_LENGTH_LINE, &wrong)? else {
        return Ok(None);
    };
    let mut head = ElementHead {
        length: found.next,
        string: None,
        children: 0,
    };
    let digits = &bytes[1..found.end];
    match (kind, line::number(digits)) {
        (b':', Some(_)) | (_, Some(-1)) => {}
        // Accept an integer that exceeds an `i64`. Kvrocks reports sizes as unsigned numbers, and
        // for a corrupt key they wrap around to huge values.
        (b':', None) if !digits.is_empty() && digits.iter().all(u8::is_ascii_digit) => {}
        (b'*' | b'~', Some(count)) => head.children = u64::try_from(count).map_err(|_| wrong)?,
        // An attribute has one extra element: the value that it describes, which follows its pairs.
        (b'%' | b'|', Some(pairs)) => {
            head.children = 2 * u64::try_from(pairs).map_err(|_| wrong)? + u64::from(kind == b'|');
        }
        (_, Some(length)) => head.string = Some(usize::try_from(length).map_err(|_| wrong)?),
        (_, None) => return Err(wrong),
    }
    Ok(Some(head))
}

pub fn is_error(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-')
}

/// Marks a reply that a store has written in RESP3. An error is the same in both protocols, and
/// stays unmarked.
pub fn mark_as_resp3(reply: Bytes) -> Bytes {
    if is_error(&reply) {
        reply
    } else {
        [RESP3_MARK, &reply].concat().into()
    }
}

/// The reverse of [`mark_as_resp3`]; `None` for a reply without the mark.
pub fn marked_resp3(reply: &Bytes) -> Option<Bytes> {
    reply
        .starts_with(RESP3_MARK)
        .then(|| reply.slice(RESP3_MARK.len()..))
}

pub fn integer(reply: &[u8]) -> Option<i64> {
    line::number(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
}

/// The content of a complete bulk string; `None` for any other reply.
pub fn string(reply: &Bytes) -> Option<Bytes> {
    let start = reply.iter().position(|&byte| byte == b'\n')? + 1;
    let is_string = reply.first() == Some(&b'$') && start + 2 <= reply.len();
    is_string.then(|| reply.slice(start..reply.len() - 2))
}

/// The elements of an array reply, each as its own bytes; `None` if the reply is not an array. The
/// reply must come from [`ReplyParser`].
pub fn elements(reply: &Bytes) -> Option<Vec<Bytes>> {
    if reply.first() != Some(&b'*') {
        return None;
    }
    let head = line::find(reply, 1, MAX_LENGTH_LINE, &ProtocolError::ArrayLength).ok()??;
    let count = usize::try_from(line::number(&reply[1..head.end])?).ok()?;
    let mut found = Vec::new();
    let mut start = head.next;
    for _ in 0..count {
        let mut element = ReplyParser {
            position: start,
            ..ReplyParser::default()
        };
        if !element.walk(reply).ok()? {
            return None;
        }
        found.push(reply.slice(start..element.position));
        start = element.position;
    }
    Some(found)
}

/// Splits a reply of any depth into a flat sequence of array header lines and non-array elements.
/// The reply must come from [`ReplyParser`].
pub fn pieces(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut parser = ReplyParser::default();
    std::iter::from_fn(move || {
        let start = parser.position;
        let arrived = parser.element(reply).ok()?;
        arrived.then(|| &reply[start..parser.position])
    })
}
