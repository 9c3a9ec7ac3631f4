//! Reads and writes the protocol between engines, which has one header line in front of each RESP
//! message.
//!
//! ```text
//!    $2014$ <id> <type> <flags> <version> <same_dc> *<n> <data: n bytes> *<payload length>\r\n<RESP>
//! ```
//!
//! The payload ends where its RESP ends. We write the payload length but never trust it, because
//! Netflix's engine writes a wrong length when it forwards a message from another datacenter.
//!
//! In unencrypted messages, Netflix's engine writes one letter as `data`, and ignores the field
//! when it reads. Our engines use the field for the sequence number of a write (see
//! [`crate::received`]) and for control messages:
//!
//! ```text
//!   connects                                         accepts
//!      │ PING, data n: "I number my writes" ───────────▶│   Netflix's engine only answers the PING
//!      │◀───────────── Numbers, data n: "so do I" ──────│
//!      │ Numbers, data r<ring> ────────────────────────▶│   the ring's name, if it has one
//!      │ Numbers, data i<token>:<given>:<incarnation> ─▶│   token, last number, coordinator
//!      │ writes, data w<number> ───────────────────────▶│
//!      │ Numbers, data g<given> ───────────────────────▶│   when a write could not be sent
//!      │◀─────────────────────── Numbers, data c<time> ─│   "my clock says"
//!      │◀────────────────────── Numbers, data k<count> ─│   "so many clients are connected to me"
//!      │ Numbers, data s<time> ────────────────────────▶│   "by your clock, the next messages leave
//!      │                                                │   at this time or later"
//!      │ Numbers, data x<bits> ────────────────────────▶│   the hints for the next request
//! ```
//!
//! On a connection between datacenters, the first message asks for the peer's datacenter, because
//! the configured list of peers may be wrong:
//!
//! ```text
//!      │ PING, data h: "of which datacenter are you?" ─▶│
//!      │◀──────────────── Numbers, data h<datacenter> ──│
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut, BytesMut};

use crate::limits::{MAX_INCARNATION, MAX_PEER_DATA, MAX_PEER_GARBAGE, MAX_PEER_HEADER, MAX_RING};
use crate::resp::write;
use crate::token::Token;

/// The first word of every message between peers.
pub const MAGIC: &[u8] = b"$2014$";

/// The message type number of [`Kind::Numbers`]. It is the first number that Netflix's engine does
/// not use.
const NUMBERS: u8 = 14;
/// The message type number of [`Kind::Order`].
const ORDER: u8 = 15;

/// The maximum length of a header that this module writes, in bytes.
const LONGEST_LINE: usize = 128 + MAX_RING;
const _: () = assert!(MAX_INCARNATION <= MAX_RING);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A request that the receiver executes in its local store, without checking who owns the key.
    Request,
    /// A request that the receiver distributes to the racks of its datacenter. It answers with the
    /// reply of the key's owner in its own rack.
    Forward,
    /// The answer to a `Request` or `Forward`, with the same id.
    Response,
    /// A control message without payload, only between our engines.
    Numbers,
    /// A message of the Raft-like protocol that replicates writes, as one RESP string. It is sent
    /// only to engines that have announced their support with a [`Tag::Order`].
    Order,
    /// Any other message type, such as gossip. Such a message has no RESP payload, and is ignored.
    Other(u8),
}

impl Kind {
    fn from_number(number: u8) -> Self {
        match number {
            3 => Self::Request,
            4 => Self::Forward,
            5 => Self::Response,
            NUMBERS => Self::Numbers,
            ORDER => Self::Order,
            other => Self::Other(other),
        }
    }

    fn number(self) -> u8 {
        match self {
            Self::Request => 3,
            Self::Forward => 4,
            Self::Response => 5,
            Self::Numbers => NUMBERS,
            Self::Order => ORDER,
            Self::Other(other) => other,
        }
    }
}

/// The information that our engines put in the `data` field of a message header.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Tag {
    /// No information. Netflix's engine never sends any.
    #[default]
    None,
    /// Announces that the sender gives its writes sequence numbers. It is the first message of each
    /// side.
    Offer,
    /// The name of the connecting node's ring. The receiver needs it because an IP address can be
    /// reused by another ring. It is sent in a separate message, which older engines ignore.
    Ring(Box<str>),
    /// Identifies the coordinator, the node that received the writes from clients and numbers them.
    /// It is sent before the first sequence number.
    Introduction(Box<Introduction>),
    Number(u64),
    /// The coordinator has assigned all sequence numbers up to this one. A write with such a number
    /// that has not arrived yet will never arrive.
    Given(u64),
    /// The clock of the node that accepted the connection, in milliseconds since its start.
    Clock(u64),
    /// The next messages were sent at or after this time, by the accepting node's clock.
    Sent(u64),
    /// Asks for the other side's datacenter.
    Where,
    /// The answer to `Where`.
    Here(Box<str>),
    /// How many clients are connected to the node that accepted the connection.
    Clients(u64),
    /// How many writes the accepting node's store has missed.
    Missing(u64),
    /// The accepting node supports leader-based replication, and is in this state. It sends this
    /// tag before its `Offer`, and after each change of the state.
    Order(OrderState),
    /// Hints that apply to the next request.
    Hints(ExecutionHints),
}

/// Optimisations that are allowed for one request, as decided by the node that received it from the
/// client. Each engine on the request's path passes the hints on. An engine of an older release
/// drops them, and the request then runs without the optimisations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExecutionHints {
    /// The store may reply in RESP3. Such a reply [is marked](crate::resp::reply::mark_as_resp3).
    pub takes_resp3: bool,
    /// The request is a read that may run on a separate store connection, so that later requests
    /// can overtake it. Its client has no other request in flight.
    pub runs_aside: bool,
}

impl ExecutionHints {
    pub const NONE: Self = Self {
        takes_resp3: false,
        runs_aside: false,
    };

    fn from_bits(bits: u64) -> Self {
        Self {
            takes_resp3: bits & 1 != 0,
            runs_aside: bits & 2 != 0,
        }
    }

    fn bits(self) -> u64 {
        u64::from(self.takes_resp3) | u64::from(self.runs_aside) << 1
    }
}

/// Whether a replica accepts requests that go through the leader of its token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OrderState {
    /// The replica uses leaderless replication. The node that receives a write sends it to each
    /// replica directly.
    #[default]
    Off,
    /// The replica uses leader-based replication but cannot serve now, so the sender should try
    /// another rack.
    Unavailable,
    Serving,
}

/// Tells the receiver which node assigns the sequence numbers of the writes on a connection, and
/// for which token. That node is the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introduction {
    /// The token whose writes are numbered.
    pub token: Token,
    /// The highest sequence number assigned so far; 0 before the first write.
    pub given: u64,
    /// The coordinator's incarnation, which identifies one run of its engine: letters, digits, `-`
    /// and `_`.
    pub incarnation: String,
}

impl Tag {
    /// Reads a `data` field; unknown content is [`Tag::None`].
    fn read(data: &[u8]) -> Self {
        let tag = match data.first() {
            Some(b'n') if data.len() == 1 => Some(Self::Offer),
            Some(b'w') => number(&data[1..]).map(Self::Number),
            Some(b'g') => number(&data[1..]).map(Self::Given),
            Some(b'c') => number(&data[1..]).map(Self::Clock),
            Some(b's') => number(&data[1..]).map(Self::Sent),
            Some(b'k') => number(&data[1..]).map(Self::Clients),
            Some(b'm') => number(&data[1..]).map(Self::Missing),
            Some(b'x') => number(&data[1..]).map(|it| Self::Hints(ExecutionHints::from_bits(it))),
            Some(b'o') => match &data[1..] {
                b"0" => Some(Self::Order(OrderState::Off)),
                b"2" => Some(Self::Order(OrderState::Serving)),
                _ => Some(Self::Order(OrderState::Unavailable)),
            },
            Some(b'r') => ring(&data[1..]).map(|ring| Self::Ring(ring.into())),
            Some(b'h') if data.len() == 1 => Some(Self::Where),
            Some(b'h') => ring(&data[1..]).map(|name| Self::Here(name.into())),
            Some(b'i') => Introduction::read(&data[1..]).map(|who| Self::Introduction(who.into())),
            _ => None,
        };
        tag.unwrap_or_default()
    }
}

/// Whether this is a valid ring name: 1 to [`MAX_RING`] visible ASCII characters.
pub fn is_ring(name: &str) -> bool {
    (1..=MAX_RING).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
}

fn ring(text: &[u8]) -> Option<&str> {
    std::str::from_utf8(text).ok().filter(|name| is_ring(name))
}

fn number(digits: &[u8]) -> Option<u64> {
    let add = |sum: u64, digit: &u8| {
        let digit = digit.is_ascii_digit().then(|| u64::from(digit - b'0'))?;
        sum.checked_mul(10)?.checked_add(digit)
    };
    digits
        .iter()
        .try_fold(0, add)
        .filter(|_| !digits.is_empty())
}

impl Introduction {
    fn read(text: &[u8]) -> Option<Self> {
        let mut words = std::str::from_utf8(text).ok()?.splitn(3, ':');
        let token = Token(words.next()?.parse().ok()?);
        let given = words.next()?.parse().ok()?;
        let incarnation = words.next()?;
        let fits = (1..=MAX_INCARNATION).contains(&incarnation.len());
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        (fits && incarnation.bytes().all(is_plain)).then(|| Self {
            token,
            given,
            incarnation: incarnation.to_owned(),
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The message's ID, which is unique within the sending process. A response has the ID of its
    /// request.
    pub id: u64,
    pub kind: Kind,
    pub encrypted: bool,
    pub same_dc: bool,
    pub tag: Tag,
}

/// A header with its `data` as bytes, for code that passes messages on without reading their tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawHeader {
    pub id: u64,
    pub kind: Kind,
    pub encrypted: bool,
    pub same_dc: bool,
    pub data: Vec<u8>,
    /// The length of the payload. It is reliable only in encrypted messages.
    pub payload: u64,
}

impl RawHeader {
    pub fn write(&self, out: &mut BytesMut) {
        let mut line = HeaderLine::begin(self.id, self.kind, self.encrypted, self.same_dc);
        line.number(self.data.len() as u64);
        line.put(b" ");
        line.move_to(out);
        out.put_slice(&self.data);
        line.end(self.payload);
        line.move_to(out);
    }
}

/// The peer has sent bytes that are not the peer protocol. The connection cannot be used any
/// longer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerProtocolError {
    #[error("no message in {MAX_PEER_GARBAGE} bytes")]
    Garbage,
}

/// A message header under construction. It is formatted by hand because every message has one, and
/// `format!` would cost more than all other work on a small message.
///
/// The buffer size, [`LONGEST_LINE`], is enough for four numbers of twenty digits, a name and the
/// separators.
struct HeaderLine {
    bytes: [u8; LONGEST_LINE],
    len: usize,
}

impl HeaderLine {
    /// Writes the start of a header, up to where the length of its `data` field follows.
    fn begin(id: u64, kind: Kind, encrypted: bool, same_dc: bool) -> Self {
        let mut line = Self {
            bytes: [0; LONGEST_LINE],
            len: 0,
        };
        line.put(b"   $2014$ ");
        line.number(id);
        line.put(b" ");
        line.number(u64::from(kind.number()));
        line.put(if encrypted { b" 1" } else { b" 0" });
        line.put(if same_dc { b" 1 1 *" } else { b" 1 0 *" });
        line
    }

    /// Writes the end of a header, which follows its `data` field and has the payload length.
    fn end(&mut self, payload: u64) {
        self.put(b" *");
        self.number(payload);
        self.put(b"\r\n");
    }

    fn move_to(&mut self, out: &mut BytesMut) {
        out.put_slice(&self.bytes[..self.len]);
        self.len = 0;
    }

    fn put(&mut self, bytes: &[u8]) {
        let end = self.len + bytes.len();
        self.bytes[self.len..end].copy_from_slice(bytes);
        self.len = end;
    }

    fn number(&mut self, number: u64) {
        self.put(write::digits(number, &mut [0; 20]));
    }

    /// Writes a `data` field that consists of a letter and a number, preceded by the field's
    /// length.
    fn counted(&mut self, letter: u8, number: u64) {
        let digits = number.checked_ilog10().map_or(1, |log| log + 1);
        self.number(u64::from(1 + digits));
        self.put(&[b' ', letter]);
        self.number(number);
    }

    /// Writes a `data` field that consists of a letter and a name, preceded by the field's length.
    fn named(&mut self, letter: &[u8], name: &str) {
        let name = &name.as_bytes()[..name.len().min(MAX_RING)];
        self.number(1 + name.len() as u64);
        self.put(letter);
        self.put(name);
    }

    fn tag(&mut self, tag: &Tag) {
        match tag {
            Tag::None => self.put(b"1 d"),
            Tag::Offer => self.put(b"1 n"),
            Tag::Number(number) => self.counted(b'w', *number),
            Tag::Given(number) => self.counted(b'g', *number),
            Tag::Clock(millis) => self.counted(b'c', *millis),
            Tag::Sent(millis) => self.counted(b's', *millis),
            Tag::Clients(count) => self.counted(b'k', *count),
            Tag::Missing(count) => self.counted(b'm', *count),
            Tag::Order(state) => self.counted(b'o', *state as u64),
            Tag::Hints(hints) => self.counted(b'x', hints.bits()),
            Tag::Where => self.put(b"1 h"),
            Tag::Ring(ring) => self.named(b" r", ring),
            Tag::Here(datacenter) => self.named(b" h", datacenter),
            Tag::Introduction(who) => {
                let name = who.incarnation.as_bytes();
                let name = &name[..name.len().min(MAX_INCARNATION)];
                let text = format!("i{}:{}:", who.token, who.given);
                self.number((text.len() + name.len()) as u64);
                self.put(b" ");
                self.put(text.as_bytes());
                self.put(name);
            }
        }
    }
}

/// Appends a header for a payload of `payload` bytes in clear text.
pub fn write_header(out: &mut BytesMut, header: &Header, payload: usize) {
    let mut line = HeaderLine::begin(header.id, header.kind, false, header.same_dc);
    line.tag(&header.tag);
    line.end(payload as u64);
    line.move_to(out);
}

/// Finds headers in a stream. Any bytes before [`MAGIC`] are skipped.
#[derive(Debug, Default)]
pub struct HeaderParser {
    garbage: usize,
}

impl HeaderParser {
    /// Removes the next header from the front of `buffer`. The buffer then starts with the payload,
    /// if this kind of message has one. Returns `None` if the header has not fully arrived.
    pub fn parse(&mut self, buffer: &mut BytesMut) -> Result<Option<Header>, PeerProtocolError> {
        self.next(buffer, |fields, data| Header {
            id: fields.id,
            kind: fields.kind,
            encrypted: fields.encrypted,
            same_dc: fields.same_dc,
            // Do not parse the `data` of an encrypted message as a tag, because it may hold an
            // encryption key.
            tag: if fields.encrypted {
                Tag::None
            } else {
                Tag::read(data)
            },
        })
    }

    /// As [`parse`](Self::parse), but keeps the `data` and the length of the payload.
    pub fn parse_raw(
        &mut self,
        buffer: &mut BytesMut,
    ) -> Result<Option<RawHeader>, PeerProtocolError> {
        self.next(buffer, |fields, data| RawHeader {
            id: fields.id,
            kind: fields.kind,
            encrypted: fields.encrypted,
            same_dc: fields.same_dc,
            data: data.to_vec(),
            payload: fields.payload,
        })
    }

    fn next<T>(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&Fields, &[u8]) -> T,
    ) -> Result<Option<T>, PeerProtocolError> {
        loop {
            let Some(at) = find(buffer, MAGIC) else {
                // Keep the last few bytes, because they may be the beginning of `MAGIC`.
                let keep = buffer.len().min(MAGIC.len() - 1);
                self.skip(buffer, buffer.len() - keep)?;
                return Ok(None);
            };
            if at > 0 {
                self.skip(buffer, at)?;
            }
            match fields(buffer) {
                Ok(fields) => {
                    let header = read(&fields, &buffer[fields.data.clone()]);
                    buffer.advance(fields.length);
                    self.garbage = 0;
                    return Ok(Some(header));
                }
                Err(Stop::End) if buffer.len() < MAX_PEER_HEADER + MAX_PEER_DATA => {
                    return Ok(None);
                }
                Err(_) => self.skip(buffer, MAGIC.len())?,
            }
        }
    }

    fn skip(&mut self, buffer: &mut BytesMut, count: usize) -> Result<(), PeerProtocolError> {
        self.garbage += buffer[..count].iter().filter(|&&byte| byte != b' ').count();
        buffer.advance(count);
        if self.garbage > MAX_PEER_GARBAGE {
            return Err(PeerProtocolError::Garbage);
        }
        Ok(())
    }
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes
        .windows(wanted.len())
        .position(|window| window == wanted)
}

/// The parsed fields of the header at the front of a buffer.
struct Fields {
    id: u64,
    kind: Kind,
    encrypted: bool,
    same_dc: bool,
    data: Range<usize>,
    payload: u64,
    /// The length of the header in bytes.
    length: usize,
}

enum Stop {
    End,
    Wrong,
}

/// Parses a header from bytes that begin with [`MAGIC`].
fn fields(bytes: &[u8]) -> Result<Fields, Stop> {
    let mut cursor = Cursor {
        bytes,
        at: MAGIC.len(),
    };
    let id = cursor.field()?;
    let kind = cursor.field()?;
    let flags = cursor.field()?;
    let _version = cursor.field()?;
    let same_dc = cursor.field()?;
    cursor.expect(b' ')?;
    cursor.expect(b'*')?;
    let data = usize::try_from(cursor.number()?).map_err(|_| Stop::Wrong)?;
    if data > MAX_PEER_DATA {
        return Err(Stop::Wrong);
    }
    cursor.expect(b' ')?;
    let data = cursor.at..cursor.at + data;
    cursor.at = data.end;
    cursor.expect(b' ')?;
    cursor.expect(b'*')?;
    let payload = cursor.number()?;
    cursor.expect(b'\r')?;
    cursor.expect(b'\n')?;
    Ok(Fields {
        id,
        kind: Kind::from_number(u8::try_from(kind).map_err(|_| Stop::Wrong)?),
        encrypted: flags & 1 == 1,
        same_dc: same_dc != 0,
        data,
        payload,
        length: cursor.at,
    })
}

struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Cursor<'_> {
    fn expect(&mut self, byte: u8) -> Result<(), Stop> {
        match self.bytes.get(self.at) {
            Some(&found) if found == byte => {
                self.at += 1;
                Ok(())
            }
            Some(_) => Err(Stop::Wrong),
            None => Err(Stop::End),
        }
    }

    /// Reads a space and a number.
    fn field(&mut self) -> Result<u64, Stop> {
        self.expect(b' ')?;
        self.number()
    }

    /// Reads a number of at least one digit. Fails with `Stop::End` until the byte after its last
    /// digit has arrived.
    fn number(&mut self) -> Result<u64, Stop> {
        let start = self.at;
        let mut value = 0_u64;
        while let Some(byte) = self.bytes.get(self.at) {
            if !byte.is_ascii_digit() {
                return (self.at > start).then_some(value).ok_or(Stop::Wrong);
            }
            value = value
                .checked_mul(10)
                .and_then(|value| value.checked_add(u64::from(byte - b'0')))
                .ok_or(Stop::Wrong)?;
            self.at += 1;
        }
        Err(Stop::End)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$1\r\nv\r\n";

    fn headers(chunks: &[&[u8]]) -> Vec<Header> {
        let mut parser = HeaderParser::default();
        let mut buffer = BytesMut::new();
        let mut found = Vec::new();
        for chunk in chunks {
            buffer.extend_from_slice(chunk);
            while let Some(header) = parser.parse(&mut buffer).unwrap() {
                found.push(header);
            }
        }
        found
    }

    #[test]
    fn a_message_is_written_as_captured_from_the_real_engine() {
        let mut out = BytesMut::new();
        let header = Header {
            id: 1,
            kind: Kind::Request,
            encrypted: false,
            same_dc: true,
            tag: Tag::None,
        };
        write_header(&mut out, &header, SET.len());
        out.extend_from_slice(SET);
        assert_eq!(
            out.as_ref(),
            b"   $2014$ 1 3 0 1 1 *1 d *29\r\n*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$1\r\nv\r\n"
        );
        let mut out = BytesMut::new();
        let reply = Header {
            kind: Kind::Response,
            ..header
        };
        write_header(&mut out, &reply, 5);
        assert_eq!(out.as_ref(), b"   $2014$ 1 5 0 1 1 *1 d *5\r\n");
    }

    #[test]
    fn headers_are_found_however_the_stream_is_cut_and_whatever_stands_between() {
        let stream: &[u8] = b"garbage $2014 $2014$ x   $2014$ 7 3 0 1 1 *1 d *60\r\n+x\r\n\
            $2014$ 18446744073709551615 4 1 2 0 *3 a c *0\r\n$2014$ 9 7 0 1 1 *1 a *45\r\n";
        let expected = [
            Header {
                id: 7,
                kind: Kind::Request,
                encrypted: false,
                same_dc: true,
                tag: Tag::None,
            },
            Header {
                id: u64::MAX,
                kind: Kind::Forward,
                encrypted: true,
                same_dc: false,
                tag: Tag::None,
            },
            Header {
                id: 9,
                kind: Kind::Other(7),
                encrypted: false,
                same_dc: true,
                tag: Tag::None,
            },
        ];
        for cut in 0..stream.len() {
            let (first, second) = stream.split_at(cut);
            assert_eq!(headers(&[first, second]), expected, "cut at {cut}");
        }
        let single: Vec<&[u8]> = stream.chunks(1).collect();
        assert_eq!(headers(&single), expected);
    }

    #[test]
    fn a_peer_that_never_sends_a_message_is_given_up_without_keeping_its_bytes() {
        let mut parser = HeaderParser::default();
        let mut buffer = BytesMut::new();
        let chunk = vec![b'x'; 64 * 1024];
        let mut fed = 0;
        loop {
            buffer.extend_from_slice(&chunk);
            fed += chunk.len();
            if parser.parse(&mut buffer).is_err() {
                break;
            }
            assert!(buffer.len() < MAGIC.len() && fed <= MAX_PEER_GARBAGE);
        }
    }

    #[test]
    fn an_endless_header_is_skipped() {
        let mut bytes = b"$2014$ 1 3 0 1 1 *1 d *".to_vec();
        bytes.extend(std::iter::repeat_n(b'0', MAX_PEER_HEADER + MAX_PEER_DATA));
        bytes.extend(b" $2014$ 2 5 0 1 1 *1 d *5\r\n");
        let found = headers(&[&bytes]);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].id, 2);
    }

    fn tag() -> impl Strategy<Value = Tag> {
        let introduction = (any::<u32>(), any::<u64>(), "[0-9a-zA-Z_-]{1,64}");
        prop_oneof![
            Just(Tag::None),
            Just(Tag::Offer),
            "[!-~]{1,128}".prop_map(|ring| Tag::Ring(ring.into())),
            any::<u64>().prop_map(Tag::Number),
            any::<u64>().prop_map(Tag::Given),
            any::<u64>().prop_map(Tag::Clock),
            any::<u64>().prop_map(Tag::Sent),
            introduction.prop_map(|(token, given, incarnation)| {
                let token = Token(token);
                Tag::Introduction(Box::new(Introduction {
                    token,
                    given,
                    incarnation,
                }))
            }),
        ]
    }

    fn with_data(data: &str) -> Tag {
        let message = format!("$2014$ 1 3 0 1 1 *{} {data} *0\r\n", data.len());
        headers(&[message.as_bytes()])[0].tag.clone()
    }

    #[test]
    fn data_that_is_not_ours_says_nothing() {
        for data in [
            "d",
            "a",
            "",
            "n1",
            "w",
            "w-1",
            "wx",
            "w18446744073709551616",
            "g",
            "r",
            "rdefault/a ring",
            "i",
            "i1:2",
            "i1:2:",
            "i1:2:a b",
            "i4294967296:2:a",
            "i1:x:a",
        ] {
            assert_eq!(with_data(data), Tag::None, "{data:?}");
        }
        assert_eq!(with_data(&format!("i1:2:{}", "a".repeat(65))), Tag::None);
        assert_eq!(with_data(&format!("r{}", "a".repeat(129))), Tag::None);
        assert_eq!(with_data("rns/ring"), Tag::Ring("ns/ring".into()));
        assert_eq!(with_data("n"), Tag::Offer);
        assert_eq!(with_data("w7"), Tag::Number(7));
    }

    #[test]
    fn the_data_of_an_encrypted_message_is_a_key() {
        let found = headers(&[b"$2014$ 1 3 1 1 1 *2 w7 *0\r\n"]);
        assert_eq!((found[0].encrypted, &found[0].tag), (true, &Tag::None));
    }

    proptest! {
        #[test]
        fn a_raw_header_is_read_again_with_any_data(
            id: u64, encrypted: bool, same_dc: bool, payload: u64,
            data in prop::collection::vec(any::<u8>(), 0..=MAX_PEER_DATA))
        {
            let header = RawHeader { id, kind: Kind::Forward, encrypted, same_dc, data, payload };
            let mut out = BytesMut::new();
            header.write(&mut out);
            prop_assert_eq!(HeaderParser::default().parse_raw(&mut out), Ok(Some(header)));
            prop_assert!(out.is_empty());
        }

        #[test]
        fn a_tag_is_read_again_wherever_the_stream_is_cut(tag in tag(), same_dc: bool) {
            let kind = if matches!(tag, Tag::Number(_)) { Kind::Request } else { Kind::Numbers };
            let header = Header { id: 3, kind, encrypted: false, same_dc, tag };
            let mut out = BytesMut::new();
            write_header(&mut out, &header, 0);
            for cut in 0..=out.len() {
                let (first, second) = out.split_at(cut);
                prop_assert_eq!(headers(&[first, second]), std::slice::from_ref(&header));
            }
        }

        #[test]
        fn a_written_header_is_read_again(id: u64, forward: bool, same_dc: bool, payload in 0..100_usize) {
            let kind = if forward { Kind::Forward } else { Kind::Response };
            let header = Header { id, kind, encrypted: false, same_dc, tag: Tag::None };
            let mut out = BytesMut::new();
            write_header(&mut out, &header, payload);
            prop_assert_eq!(headers(&[&out]), vec![header]);
        }

        #[test]
        fn no_bytes_make_the_parser_fail_to_return(
            bytes in prop::collection::vec(prop::sample::select(b"$2014 *d\r\n35".to_vec()), 0..120))
        {
            let _ = headers(&[&bytes]);
        }
    }
}
