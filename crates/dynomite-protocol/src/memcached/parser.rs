//! Splits the byte stream from a memcached client into requests.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use memchr::memchr;

use super::MAX_COMMAND_LINE;
use super::command::{self, ChangeKind, Command, Request, TOO_LARGE};

const BAD_DATA: &str = "CLIENT_ERROR bad data chunk\r\n";
const LONG_LINE: &str =
    "CLIENT_ERROR Dynomite: the line is longer than 1 MiB: ask for fewer keys at once\r\n";
/// The error for a Redis client that connects to a memcached ring. Its code is not `ERR`, because
/// the engine would translate that code into a memcached error.
const NOT_REDIS: &str = "-DENIED Dynomite: this ring's store is memcached: \
                         connect with a client of memcached's text protocol\r\n";
const NOT_BINARY: &str =
    "Dynomite: the binary protocol is not supported: set the client to the text protocol";

/// The first byte of a request of the binary protocol, and the size of its header.
const BINARY_MAGIC: u8 = 0x80;
const BINARY_HEADER: usize = 24;

/// An incremental parser of requests. Invalid input also yields a request, whose command is the
/// error reply.
#[derive(Debug, Default)]
pub struct RequestParser {
    /// Whether the first bytes have shown that the client speaks the text protocol, and not RESP or
    /// the binary protocol.
    has_begun: bool,
    /// How many bytes of the buffer have already been searched for a line end.
    searched: usize,
    /// A request whose line has arrived, and the number of value bytes that are still to be read.
    incomplete: Option<(Request, usize)>,
}

impl RequestParser {
    /// Takes one request from the front of `buffer`; `None` if it has not fully arrived. A value is
    /// discarded as it arrives if it is larger than `max_value` bytes, or if its command line was
    /// invalid.
    pub fn parse(&mut self, buffer: &mut BytesMut, max_value: usize) -> Option<Request> {
        if self.incomplete.is_some() {
            return self.take_value(buffer);
        }
        match (self.has_begun, *buffer.first()?) {
            (false, b'*') => return Some(Command::Close(NOT_REDIS.into()).into()),
            (false, BINARY_MAGIC) => {
                return Some(Command::Close(binary_error(buffer.first_chunk()?)).into());
            }
            _ => self.has_begun = true,
        }
        let window = buffer.len().min(MAX_COMMAND_LINE);
        let Some(end) = memchr(b'\n', &buffer[self.searched..window]) else {
            self.searched = window;
            return (window == MAX_COMMAND_LINE).then(|| Command::Close(LONG_LINE.into()).into());
        };
        let line = buffer.split_to(std::mem::take(&mut self.searched) + end + 1);
        let (mut request, length) = command::read(line.freeze());
        let Some(length) = length else {
            return Some(request);
        };
        if length > max_value {
            request.command = match request.command {
                Command::Change(change) if change.kind == ChangeKind::Overwrite => {
                    Command::OversizedSet(change.key)
                }
                Command::Change(_) => Command::Answer(TOO_LARGE),
                refused => refused,
            };
        }
        self.incomplete = Some((request, length + 2));
        self.take_value(buffer)
    }

    fn take_value(&mut self, buffer: &mut BytesMut) -> Option<Request> {
        let (request, left) = self.incomplete.as_mut()?;
        if let Command::Change(change) = &mut request.command {
            if buffer.len() < *left {
                return None;
            }
            change.data = buffer.split_to(*left).freeze();
            if !change.data.ends_with(b"\r\n") {
                request.command = Command::Answer(BAD_DATA);
            }
        } else {
            let count = buffer.len().min(*left);
            buffer.advance(count);
            *left -= count;
            if *left > 0 {
                return None;
            }
        }
        self.incomplete.take().map(|(request, _)| request)
    }
}

/// Builds the "not supported" response for a client of the binary protocol. The response repeats
/// the request's opcode and opaque number, because the client would otherwise not show the error
/// text.
fn binary_error(header: &[u8; BINARY_HEADER]) -> Bytes {
    let mut out = BytesMut::from(&[0x81, header[1], 0, 0, 0, 0, 0, 0x83][..]);
    out.put_uint(NOT_BINARY.len() as u64, 4);
    out.put_slice(&header[12..16]);
    out.put_u64(0);
    out.put_slice(NOT_BINARY.as_bytes());
    out.freeze()
}
