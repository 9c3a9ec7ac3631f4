//! Parses Redis requests. A request is an array of bulk strings, or an inline command.

use bytes::{Buf, Bytes, BytesMut};
use smallvec::SmallVec;

use super::{ProtocolError, line, write};
use crate::limits::{Limits, MAX_LENGTH_LINE, MAX_LINE, MAX_REPLY};

/// The position of an argument in the request's bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Span {
    start: u32,
    length: u32,
}

impl Span {
    /// The numbers always fit into 32 bits, because [`RequestParser::parse`] limits a request to
    /// less than 4 GiB.
    fn new(start: usize, length: usize) -> Self {
        Self {
            start: u32::try_from(start).unwrap_or(u32::MAX),
            length: u32::try_from(length).unwrap_or(0),
        }
    }
}

/// One complete request: its bytes as received, and the position of each argument in them.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Request {
    raw: Bytes,
    args: SmallVec<Span, 6>,
}

// `Debug` is written by hand and prints only lengths, because the arguments are users' data.
impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lengths = self.args.iter().map(|it| it.length);
        f.write_str("Request with the lengths ")?;
        f.debug_list().entries(lengths).finish()
    }
}

impl Request {
    pub fn from_args<A: AsRef<[u8]>>(args: &[A]) -> Self {
        const FRAME_BYTES: usize = 12;
        // Reserve the full size now. Growing the buffer after a large argument would copy that
        // argument, and double the capacity.
        let bytes: usize = args.iter().map(|it| it.as_ref().len() + FRAME_BYTES).sum();
        let mut out = BytesMut::with_capacity(bytes + FRAME_BYTES);
        write::array(&mut out, args.len());
        let mut spans = SmallVec::with_capacity(args.len());
        for arg in args {
            let arg = arg.as_ref();
            write::bulk(&mut out, arg);
            spans.push(Span::new(out.len() - 2 - arg.len(), arg.len()));
        }
        Self {
            raw: out.freeze(),
            args: spans,
        }
    }

    #[must_use]
    pub fn with_arg(&self, index: usize, arg: &[u8]) -> Self {
        let mut args: Vec<&[u8]> = self.args_from(0).collect();
        args[index] = arg;
        Self::from_args(&args)
    }

    /// A copy of the arguments from `index` on. Unlike a clone, it keeps no receive buffer alive.
    #[must_use]
    pub fn copy_from(&self, index: usize) -> Self {
        Self::from_args(&self.args_from(index).collect::<Vec<_>>())
    }

    pub fn raw(&self) -> &Bytes {
        &self.raw
    }

    /// Number of arguments, the command's name included. Never 0 for a parsed request.
    #[inline]
    pub fn len(&self) -> usize {
        self.args.len()
    }

    pub fn is_empty(&self) -> bool {
        self.args.is_empty()
    }

    /// Argument `index`; 0 is the command's name. Empty when there is none.
    #[inline]
    pub fn arg(&self, index: usize) -> &[u8] {
        match self.args.get(index) {
            Some(span) => &self.raw[span.start as usize..][..span.length as usize],
            None => &[],
        }
    }

    /// Whether argument `index` is this word, ignoring case.
    #[inline]
    pub fn arg_is(&self, index: usize, word: &str) -> bool {
        self.arg(index).eq_ignore_ascii_case(word.as_bytes())
    }

    pub fn args_from(&self, index: usize) -> impl Iterator<Item = &[u8]> {
        (index..self.args.len()).map(|index| self.arg(index))
    }

    pub fn number(&self, index: usize) -> Option<i64> {
        line::number(self.arg(index))
    }
}

/// An incremental parser of requests. Nothing is parsed twice, so a request that arrives byte by
/// byte costs no more than a request that arrives at once.
#[derive(Debug, Default)]
pub struct RequestParser {
    position: usize,
    expected: usize,
    /// The offset in the buffer at which the partly received argument will end.
    awaited: usize,
    args: SmallVec<Span, 6>,
    /// Set if the request is too large. Its bytes are then discarded as they arrive.
    skipped: Option<Skipped>,
}

#[derive(Debug, Default)]
struct Skipped {
    arguments: usize,
    /// Remaining bytes of the current argument, CR LF included.
    left: usize,
}

impl RequestParser {
    /// Takes one request from the front of `buffer`, or `None` when it has not fully arrived.
    pub fn parse(
        &mut self,
        buffer: &mut BytesMut,
        limits: &Limits,
    ) -> Result<Option<Request>, ProtocolError> {
        while self.expected == 0 {
            match buffer.first() {
                None => return Ok(None),
                Some(b'*') => {
                    if !self.array_header(buffer, limits)? {
                        return Ok(None);
                    }
                }
                Some(_) => match inline(buffer)? {
                    Inline::Incomplete => return Ok(None),
                    Inline::Blank => {}
                    Inline::Request(request) => return Ok(Some(request)),
                },
            }
        }
        while self.skipped.is_none() && self.args.len() < self.expected {
            if !self.argument(buffer, limits)? {
                return Ok(None);
            }
        }
        if self.skipped.is_some() {
            if !self.skip(buffer)? {
                return Ok(None);
            }
            *self = Self::default();
            return Err(ProtocolError::TooLarge(limits.max_bytes));
        }
        let raw = buffer.split_to(self.position).freeze();
        let args = std::mem::take(&mut self.args);
        (self.position, self.expected, self.awaited) = (0, 0, 0);
        Ok(Some(Request { raw, args }))
    }

    /// How many bytes of the current argument have yet to arrive in `buffer`.
    pub fn missing(&self, buffer: &[u8]) -> usize {
        self.awaited.saturating_sub(buffer.len())
    }

    /// Reads `*count`; arrays without elements are skipped, as Redis does.
    fn array_header(
        &mut self,
        buffer: &mut BytesMut,
        limits: &Limits,
    ) -> Result<bool, ProtocolError> {
        if let Some((count @ 1.., next)) = line::short_length(buffer, 1)
            && count <= limits.max_args
        {
            (self.expected, self.position) = (count, next);
            return Ok(true);
        }
        let Some(found) = line::find(buffer, 1, MAX_LENGTH_LINE, &ProtocolError::LengthLine)?
        else {
            return Ok(false);
        };
        let count = line::number(&buffer[1..found.end]).ok_or(ProtocolError::ArrayLength)?;
        if count <= 0 {
            buffer.advance(found.next);
            return Ok(true);
        }
        self.expected = usize::try_from(count)
            .ok()
            .filter(|&count| count <= limits.max_args)
            .ok_or(ProtocolError::ArrayLength)?;
        self.position = found.next;
        Ok(true)
    }

    /// Drops the rest of a request. Returns false while more of it is to come.
    fn skip(&mut self, buffer: &mut BytesMut) -> Result<bool, ProtocolError> {
        let Some(skipped) = &mut self.skipped else {
            return Ok(true);
        };
        buffer.advance(std::mem::take(&mut self.position));
        loop {
            let count = skipped.left.min(buffer.len());
            buffer.advance(count);
            skipped.left -= count;
            if skipped.left > 0 {
                return Ok(false);
            }
            if skipped.arguments == self.expected {
                return Ok(true);
            }
            match buffer.first() {
                None => return Ok(false),
                Some(b'$') => {}
                Some(&other) => return Err(ProtocolError::ExpectedBulk(char::from(other))),
            }
            let found = line::find(buffer, 1, MAX_LENGTH_LINE, &ProtocolError::BulkLength)?;
            let Some(found) = found else {
                return Ok(false);
            };
            skipped.left = bulk_length(&buffer[1..found.end])? + 2;
            skipped.arguments += 1;
            buffer.advance(found.next);
        }
    }

    fn argument(&mut self, buffer: &[u8], limits: &Limits) -> Result<bool, ProtocolError> {
        match buffer.get(self.position) {
            None => return Ok(false),
            Some(b'$') => {}
            Some(&other) => return Err(ProtocolError::ExpectedBulk(char::from(other))),
        }
        let start = self.position + 1;
        let (length, start) = match line::short_length(buffer, start) {
            Some(line) => line,
            None => match line::find(buffer, start, MAX_LENGTH_LINE, &ProtocolError::BulkLength)? {
                Some(found) => (bulk_length(&buffer[start..found.end])?, found.next),
                None => return Ok(false),
            },
        };
        let end = start + length;
        if end + 2 > limits.max_bytes.min(u32::MAX as usize) {
            self.skipped = Some(Skipped {
                arguments: self.args.len(),
                left: 0,
            });
            return Ok(true);
        }
        match buffer.get(end..end + 2) {
            None => {
                self.awaited = end + 2;
                Ok(false)
            }
            Some(b"\r\n") => {
                self.args.push(Span::new(start, length));
                self.position = end + 2;
                Ok(true)
            }
            Some(_) => Err(ProtocolError::MissingEnd),
        }
    }
}

/// Parses the length of an argument. A length that no store would accept is a protocol error.
fn bulk_length(digits: &[u8]) -> Result<usize, ProtocolError> {
    line::number(digits)
        .and_then(|length| usize::try_from(length).ok())
        .filter(|&length| length <= MAX_REPLY)
        .ok_or(ProtocolError::BulkLength)
}

enum Inline {
    Incomplete,
    Blank,
    Request(Request),
}

/// Parses an inline command, which has its arguments on one line. Users type such commands, and
/// `redis-cli --pipe` may send them from a file.
fn inline(buffer: &mut BytesMut) -> Result<Inline, ProtocolError> {
    let window = &buffer[..buffer.len().min(MAX_LINE)];
    let Some(length) = window.iter().position(|&byte| byte == b'\n') else {
        if window.len() == MAX_LINE {
            return Err(ProtocolError::LineTooLong);
        }
        return Ok(Inline::Incomplete);
    };
    let text = buffer.split_to(length + 1);
    let words = words(&text)?;
    if words.is_empty() {
        return Ok(Inline::Blank);
    }
    Ok(Inline::Request(Request::from_args(&words)))
}

/// Splits an inline command into its arguments. An argument in double quotes may contain backslash
/// escapes. In single quotes, the only escape is `\'`.
fn words(line: &[u8]) -> Result<Vec<Vec<u8>>, ProtocolError> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while let Some(&first) = rest.first() {
        let mut word = Vec::new();
        if matches!(first, b'"' | b'\'') {
            rest = quoted(&rest[1..], first, &mut word)?;
        } else {
            // Redis also accepts quotes inside an argument: a"b c" is one argument.
            while let Some(&byte) = rest.first().filter(|byte| !byte.is_ascii_whitespace()) {
                rest = &rest[1..];
                if matches!(byte, b'"' | b'\'') {
                    rest = quoted(rest, byte, &mut word)?;
                    break;
                }
                word.push(byte);
            }
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Ok(words)
}

/// Reads to the closing quote, and returns what follows it.
fn quoted<'a>(
    mut rest: &'a [u8],
    quote: u8,
    word: &mut Vec<u8>,
) -> Result<&'a [u8], ProtocolError> {
    loop {
        let (&byte, behind) = rest.split_first().ok_or(ProtocolError::Quotes)?;
        rest = behind;
        match (byte, rest.first()) {
            (b'\\', Some(&next)) if quote == b'"' || next == b'\'' => {
                rest = &rest[1..];
                let hex = || std::str::from_utf8(rest.get(..2)?).ok();
                let code = hex().and_then(|digits| u8::from_str_radix(digits, 16).ok());
                match (next, code) {
                    (b'x', Some(code)) if quote == b'"' => {
                        word.push(code);
                        rest = &rest[2..];
                    }
                    _ if quote == b'\'' => word.push(next),
                    _ => word.push(unescaped(next)),
                }
            }
            (byte, next) if byte == quote => {
                let ends = next.is_none_or(u8::is_ascii_whitespace);
                return if ends {
                    Ok(rest)
                } else {
                    Err(ProtocolError::Quotes)
                };
            }
            _ => word.push(byte),
        }
    }
}

fn unescaped(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        other => other,
    }
}
