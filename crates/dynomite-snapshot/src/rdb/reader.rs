//! Parses an RDB incrementally, and reports where its records begin and end.
//!
//! ```text
//!          header          opcode: aux, select ...      items read
//!   Header ───────▶ Opcode ───────────────────▶ Items ─────────────▶ Opcode
//!                     │  ▲  expiry, idle, freq    ▲ │
//!                     │  └────────────────────────┘ │ type: name, then value
//!                     └── EOF ──▶ Checksum ──▶ Ended
//! ```
//!
//! The `grammar` module lists the items of each record. The reader keeps its position in that
//! grammar on a small stack, so that a chunk of input may end anywhere.

use std::collections::BTreeSet;

use super::event::{RdbEvent, RdbKey, RecordKind};
use super::grammar::{self, Item, Use};
use super::text::Text;
use super::{Checksum, RdbError, RdbFault, ValueType, Version, crc64};
use crate::limits::MAX_AUX_FIELDS;
use dynomite_protocol::store::DataType;

/// The size of the scratch buffer. It fits the longest item that is read in one piece, which is a
/// sorted set's score as text.
const SCRATCH: usize = 256;

/// Parses one RDB. After an error it must not be used any more.
pub struct Reader {
    at: u64,
    version: Option<Version>,
    digest: crc_fast::Digest,
    state: ReaderState,
    scratch: [u8; SCRATCH],
    filled: usize,
    frames: Vec<Frame>,
    text: Option<Text>,
    prelude: Prelude,
    record: RecordKind,
    /// Whether an expiry time, idle time or frequency was read, and its key has not been read yet.
    prefixed: bool,
    database: u32,
    key: RdbKey,
    /// The name and the value of the auxiliary RDB field that is being read.
    fields: [Vec<u8>; 2],
    numbers: [u64; 2],
    module_ids: BTreeSet<u64>,
    has_index_on_json: bool,
    /// How many of `fields` or `numbers` are filled.
    parts: usize,
}

/// The part of the RDB file that the reader expects next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReaderState {
    Header,
    Opcode,
    Items,
    Checksum,
    Ended,
}

/// An entry of the reader's stack: a sequence of grammar items, and the reader's position in it.
#[derive(Debug, Clone, Copy)]
struct Frame {
    items: &'static [Item],
    at: usize,
    /// How many repetitions of the items remain, including the current repetition.
    left: u64,
}

/// An [`RdbEvent`] without its borrowed data.
enum Signal {
    Header(Version),
    Began,
    Key,
    Ended,
    Finished(Checksum),
}

/// How much of a string's length prefix has been read.
#[derive(Debug, Clone, Copy)]
enum Prelude {
    /// Nothing has been read yet. Next comes a length, or the marker of a special encoding (integer
    /// or LZF).
    Form,
    Compressed,
    /// The compressed length was read, and the uncompressed length follows.
    Length(u64),
}

/// The start of an RDB string: either its length, or the marker of a special encoding (integer or
/// LZF).
enum Length {
    Of(u64),
    Special(u8),
}

impl Default for Reader {
    fn default() -> Self {
        Self::new()
    }
}

impl Reader {
    pub fn new() -> Self {
        Self {
            at: 0,
            version: None,
            digest: crc64(),
            state: ReaderState::Header,
            scratch: [0; SCRATCH],
            filled: 0,
            frames: Vec::with_capacity(8),
            text: None,
            prelude: Prelude::Form,
            record: RecordKind::End,
            prefixed: false,
            database: 0,
            key: RdbKey {
                database: 0,
                kind: ValueType::String,
                encoding: 0,
                name: Vec::new(),
                whole: true,
                expiry: None,
                begin: 0,
                value: 0,
            },
            fields: [Vec::new(), Vec::new()],
            numbers: [0; 2],
            module_ids: BTreeSet::new(),
            has_index_on_json: false,
            parts: 0,
        }
    }

    pub fn offset(&self) -> u64 {
        self.at
    }

    pub fn version(&self) -> Option<Version> {
        self.version
    }

    /// The names of the Redis module data types in the input so far. A store needs their modules to
    /// load the file.
    pub fn module_types(&self) -> BTreeSet<String> {
        let ids = self.module_ids.iter().copied();
        let mut names: BTreeSet<_> = ids.map(DataType::name_in).collect();
        if self.has_index_on_json && names.contains(DataType::INDEXES) {
            names.insert(DataType::JSON.to_owned());
        }
        names
    }

    /// Reads up to the next event, and returns how many bytes of `input` were consumed. If there is
    /// no event, all of `input` was consumed.
    pub fn read(&mut self, input: &[u8]) -> Result<(usize, Option<RdbEvent<'_>>), RdbError> {
        let (taken, signal) = self.step(input)?;
        if !self.is_past_end() || matches!(signal, Some(Signal::Began)) {
            self.digest.update(&input[..taken]);
        }
        Ok((taken, signal.map(|signal| self.event(&signal))))
    }

    /// Reads all of `input`, and passes every event to `tell`. It is faster than
    /// [`read`](Self::read) for small values, because it updates the checksum once for the whole
    /// input and not for each event.
    pub fn read_all(
        &mut self,
        input: &[u8],
        mut tell: impl FnMut(RdbEvent<'_>) -> Result<(), RdbError>,
    ) -> Result<(), RdbError> {
        let mut rest = input;
        let mut undigested = if self.is_past_end() { &[] } else { input };
        loop {
            let (taken, signal) = self.step(rest)?;
            rest = &rest[taken..];
            if self.is_past_end() && !undigested.is_empty() {
                // The end opcode was just read. Add the bytes up to here to the checksum, and no
                // later bytes, because those are the stored checksum itself.
                self.digest
                    .update(&undigested[..undigested.len() - rest.len()]);
                undigested = &[];
            }
            let Some(signal) = signal else {
                self.digest.update(undigested);
                return Ok(());
            };
            tell(self.event(&signal))?;
        }
    }

    /// Whether the reader is past the end opcode, the last byte that the checksum covers.
    fn is_past_end(&self) -> bool {
        matches!(self.state, ReaderState::Checksum | ReaderState::Ended)
    }

    /// Reads up to the next event, without updating the checksum.
    fn step(&mut self, input: &[u8]) -> Result<(usize, Option<Signal>), RdbError> {
        let mut rest = input;
        let result = self.advance(&mut rest);
        let taken = input.len() - rest.len();
        let fault = |fault| RdbError {
            at: self.at + taken as u64,
            fault,
        };
        let signal = result.map_err(fault)?;
        self.at += taken as u64;
        if matches!(signal, Some(Signal::Key)) {
            self.key.value = self.at;
        }
        Ok((taken, signal))
    }

    /// Call this after the last byte. Fails if the RDB is incomplete.
    pub fn finish(&self) -> Result<(), RdbError> {
        if self.state == ReaderState::Ended {
            return Ok(());
        }
        Err(RdbError {
            at: self.at,
            fault: RdbFault::Truncated,
        })
    }

    fn event(&self, signal: &Signal) -> RdbEvent<'_> {
        match *signal {
            Signal::Header(version) => RdbEvent::Header(version),
            Signal::Began => RdbEvent::Began(self.record),
            Signal::Key => RdbEvent::Key(&self.key),
            Signal::Finished(checksum) => RdbEvent::Finished(checksum),
            Signal::Ended => match self.record {
                RecordKind::Entry => RdbEvent::KeyEnded(&self.key),
                RecordKind::Aux => RdbEvent::Aux {
                    name: &self.fields[0],
                    value: &self.fields[1],
                },
                RecordKind::Select => RdbEvent::Database(self.database),
                RecordKind::Resize => RdbEvent::Resize {
                    keys: self.numbers[0],
                    expiring: self.numbers[1],
                },
                record => RdbEvent::Ended(record),
            },
        }
    }

    /// Reads until an event occurs or the input is used up.
    fn advance(&mut self, input: &mut &[u8]) -> Result<Option<Signal>, RdbFault> {
        loop {
            match self.state {
                ReaderState::Header => {
                    if !self.gather(input, Version::LENGTH) {
                        return Ok(None);
                    }
                    let text = &self.scratch[..Version::LENGTH];
                    let version = Version::parse_any(text).ok_or(RdbFault::Version)?;
                    if !version.is_known() {
                        return Err(RdbFault::Newer(version));
                    }
                    self.version = Some(version);
                    self.next(ReaderState::Opcode);
                    return Ok(Some(Signal::Header(version)));
                }
                ReaderState::Opcode => {
                    if !self.gather(input, 1) {
                        return Ok(None);
                    }
                    let first = !self.prefixed;
                    self.next(ReaderState::Items);
                    self.opcode(self.scratch[0])?;
                    if first {
                        return Ok(Some(Signal::Began));
                    }
                }
                ReaderState::Items => {
                    if let Some(item) = self.top() {
                        if !self.item(item, input)? {
                            return Ok(None);
                        }
                        if matches!(item, Item::Text(Use::Name)) {
                            return Ok(Some(Signal::Key));
                        }
                    } else {
                        self.state = ReaderState::Opcode;
                        if !self.prefixed {
                            return Ok(Some(Signal::Ended));
                        }
                    }
                }
                ReaderState::Checksum => return self.checksum(input),
                ReaderState::Ended if input.is_empty() => return Ok(None),
                ReaderState::Ended => return Err(RdbFault::Trailing),
            }
        }
    }

    fn checksum(&mut self, input: &mut &[u8]) -> Result<Option<Signal>, RdbFault> {
        let written = self.version.is_some_and(Version::has_checksum);
        if written && !self.gather(input, 8) {
            return Ok(None);
        }
        let stored = if written { self.little(8) } else { 0 };
        self.next(ReaderState::Ended);
        let checksum = Checksum::check(stored, self.digest.finalize())?;
        Ok(Some(Signal::Finished(checksum)))
    }

    /// Begins to read the record that starts with the byte `code`, which is an opcode or a value
    /// type.
    fn opcode(&mut self, code: u8) -> Result<(), RdbFault> {
        let version = self.version.unwrap_or(Version::Redis(1));
        let prefix = match code {
            243 if matches!(version, Version::Redis(13..)) => Some(grammar::KEY_METADATA),
            252 => Some(grammar::EXPIRY),
            253 => Some(grammar::EXPIRY_SECONDS),
            248 => Some(grammar::IDLE),
            249 => Some(grammar::FREQUENCY),
            _ => None,
        };
        if !self.prefixed {
            // Note the offset of the record's first byte, because a key's expiry time precedes the
            // key and counts as part of it.
            self.key.begin = self.at;
            self.key.expiry = None;
        }
        if let Some(items) = prefix {
            self.prefixed = true;
            self.record = RecordKind::Entry;
            self.push(items, 1);
            return Ok(());
        }
        let (record, items) = match code {
            243 if matches!(version, Version::Valkey(_)) => {
                (RecordKind::Slot, grammar::SLOT_IMPORT)
            }
            244 => (RecordKind::Slot, grammar::SLOT),
            245 => (RecordKind::Function, grammar::FUNCTION),
            247 => (RecordKind::ModuleAux, grammar::MODULE_AUX),
            250 => (RecordKind::Aux, grammar::AUX),
            251 => (RecordKind::Resize, grammar::RESIZE),
            254 => (RecordKind::Select, grammar::SELECT),
            255 => (RecordKind::End, grammar::NOTHING),
            _ => {
                let (kind, items) = grammar::value(version, code).ok_or(RdbFault::Opcode(code))?;
                self.key.kind = kind;
                self.key.encoding = code;
                self.key.database = self.database;
                self.key.name.clear();
                self.push(items, 1);
                self.prefixed = false;
                (RecordKind::Entry, grammar::NAME)
            }
        };
        if self.prefixed {
            return Err(RdbFault::NoKey);
        }
        self.record = record;
        self.parts = 0;
        self.fields.iter_mut().for_each(Vec::clear);
        self.push(items, 1);
        if record == RecordKind::End {
            self.state = ReaderState::Checksum;
        }
        Ok(())
    }

    fn push(&mut self, items: &'static [Item], left: u64) {
        if left > 0 && !items.is_empty() {
            self.frames.push(Frame { items, at: 0, left });
        }
    }

    /// The grammar item to read next; `None` at the end of the RDB record.
    fn top(&mut self) -> Option<Item> {
        loop {
            let frame = self.frames.last_mut()?;
            if let Some(item) = frame.items.get(frame.at) {
                return Some(*item);
            }
            frame.at = 0;
            frame.left -= 1;
            if frame.left == 0 {
                self.frames.pop();
            }
        }
    }

    /// Advances past the current grammar item.
    fn done(&mut self) {
        self.filled = 0;
        if let Some(frame) = self.frames.last_mut() {
            frame.at += 1;
        }
    }

    fn next(&mut self, state: ReaderState) {
        self.filled = 0;
        self.state = state;
    }

    /// Reads one grammar item. Returns `false` if it needs more input.
    fn item(&mut self, item: Item, input: &mut &[u8]) -> Result<bool, RdbFault> {
        match item {
            Item::Text(purpose) => return self.text(purpose, input),
            Item::Bytes(length) => {
                if !self.gather(input, length) {
                    return Ok(false);
                }
                self.done();
            }
            Item::Expiry(length) => {
                if !self.gather(input, length) {
                    return Ok(false);
                }
                let bytes = self.little(length);
                self.key.expiry = Some(match length {
                    4 => i64::from(u32::try_from(bytes).unwrap_or(0).cast_signed()) * 1000,
                    _ => bytes.cast_signed(),
                });
                self.done();
            }
            Item::Score => return self.score(input),
            Item::Length
            | Item::Number
            | Item::ModuleId
            | Item::Many(_)
            | Item::ManyAfter(..)
            | Item::OneOf(_)
            | Item::Node
            | Item::Module => {
                let Some(number) = self.number(input)? else {
                    return Ok(false);
                };
                self.counted(item, number)?;
            }
        }
        Ok(true)
    }

    /// Handles the `number` that was read at the start of a grammar item, such as a count or a tag.
    /// Pushes the items that must follow onto the stack.
    fn counted(&mut self, item: Item, number: u64) -> Result<(), RdbFault> {
        // Stay on a Redis module's value until its end marker 0, because the value has any number
        // of fields.
        let goes_on = matches!(item, Item::Module) && number != 0;
        if !goes_on {
            self.done();
        }
        match item {
            Item::Number => self.remember(number)?,
            Item::ModuleId if self.module_ids.len() < MAX_AUX_FIELDS => {
                self.module_ids.insert(number);
            }
            Item::Many(items) => self.push(items, number),
            Item::ManyAfter(head, items) => {
                self.push(items, number);
                self.push(head, 1);
            }
            Item::OneOf(forms) => {
                let form = usize::try_from(number).ok().and_then(|tag| forms.get(tag));
                self.push(form.ok_or(RdbFault::Tag(number))?, 1);
            }
            Item::Node => match number {
                1 => self.push(grammar::PLAIN_NODE, 1),
                2 => self.push(grammar::PACKED_NODE, 1),
                _ => return Err(RdbFault::Node(number)),
            },
            Item::Module => match number {
                0 => {}
                1 | 2 => self.push(grammar::MODULE_INTEGER, 1),
                3 => self.push(grammar::MODULE_FLOAT, 1),
                4 => self.push(grammar::MODULE_DOUBLE, 1),
                5 if self.record == RecordKind::ModuleAux => {
                    self.fields[0].clear();
                    self.push(grammar::MODULE_AUX_STRING, 1);
                }
                5 => self.push(grammar::MODULE_STRING, 1),
                _ => return Err(RdbFault::Module(number)),
            },
            _ => {}
        }
        Ok(())
    }

    fn remember(&mut self, number: u64) -> Result<(), RdbFault> {
        if self.record == RecordKind::Select {
            self.database = u32::try_from(number).map_err(|_| RdbFault::Number(number))?;
        }
        if let Some(place) = self.numbers.get_mut(self.parts) {
            *place = number;
            self.parts += 1;
        }
        Ok(())
    }

    /// Reads a sorted set's score in text form. The first byte is the text's length, or stands for
    /// NaN or an infinity.
    fn score(&mut self, input: &mut &[u8]) -> Result<bool, RdbFault> {
        if !self.gather(input, 1) {
            return Ok(false);
        }
        let length = usize::from(self.scratch[0]);
        if length < 253 {
            if !self.gather(input, 1 + length) {
                return Ok(false);
            }
            let text = std::str::from_utf8(&self.scratch[1..=length]);
            let number = text.ok().and_then(|text| text.parse::<f64>().ok());
            number.ok_or(RdbFault::Score)?;
        }
        self.done();
        Ok(true)
    }

    fn text(&mut self, purpose: Use, input: &mut &[u8]) -> Result<bool, RdbFault> {
        if self.text.is_none() {
            let Some(text) = self.begin_text(purpose, input)? else {
                return Ok(false);
            };
            self.text = Some(text);
        }
        let kept = match purpose {
            Use::Aux => &mut self.fields[self.parts.min(1)],
            Use::Definition => &mut self.fields[0],
            _ => &mut self.key.name,
        };
        let Some(text) = &mut self.text else {
            return Ok(false);
        };
        if !text.push(input, kept)? {
            return Ok(false);
        }
        let whole = self.text.take().map_or(Ok(true), Text::finish)?;
        match purpose {
            Use::Name => self.key.whole = whole,
            Use::Aux => self.parts += 1,
            Use::Definition => self.has_index_on_json |= self.fields[0] == grammar::ON_JSON,
            _ => {}
        }
        self.done();
        Ok(true)
    }

    /// Reads the length prefix of a string. A string that is encoded as an integer is kept as its
    /// decimal digits.
    fn begin_text(&mut self, purpose: Use, input: &mut &[u8]) -> Result<Option<Text>, RdbFault> {
        loop {
            match self.prelude {
                Prelude::Form => {}
                Prelude::Compressed => {
                    let Some(length) = self.number(input)? else {
                        return Ok(None);
                    };
                    self.prelude = Prelude::Length(length);
                    continue;
                }
                Prelude::Length(compressed) => {
                    let Some(length) = self.number(input)? else {
                        return Ok(None);
                    };
                    self.prelude = Prelude::Form;
                    return Text::compressed(compressed, length, purpose).map(Some);
                }
            }
            let Some(length) = self.peek_length(input)? else {
                return Ok(None);
            };
            match length {
                Length::Of(length) => {
                    self.filled = 0;
                    return Text::plain(length, purpose).map(Some);
                }
                Length::Special(form @ 0..=2) => {
                    if !matches!(purpose, Use::Skip | Use::Name | Use::Aux | Use::Definition) {
                        return Err(RdbFault::Encoding(form));
                    }
                    if !self.gather(input, 1 + (1 << form)) {
                        return Ok(None);
                    }
                    self.keep_digits(form, purpose);
                    self.filled = 0;
                    return Text::plain(0, purpose).map(Some);
                }
                Length::Special(3) => {
                    self.filled = 0;
                    self.prelude = Prelude::Compressed;
                }
                Length::Special(form) => return Err(RdbFault::Encoding(form)),
            }
        }
    }

    fn keep_digits(&mut self, form: u8, purpose: Use) {
        let bytes = &self.scratch[1..=1 << form];
        let number = match *bytes {
            [byte] => i64::from(byte.cast_signed()),
            [low, high] => i64::from(i16::from_le_bytes([low, high])),
            [a, b, c, d] => i64::from(i32::from_le_bytes([a, b, c, d])),
            _ => 0,
        };
        let digits = number.to_string().into_bytes();
        match purpose {
            Use::Name => self.key.name = digits,
            Use::Aux => self.fields[self.parts.min(1)] = digits,
            _ => {}
        }
    }

    /// Reads a number in RDB's length encoding. Fails on the marker of a special string encoding.
    fn number(&mut self, input: &mut &[u8]) -> Result<Option<u64>, RdbFault> {
        match self.peek_length(input)? {
            None => Ok(None),
            Some(Length::Of(number)) => {
                self.filled = 0;
                Ok(Some(number))
            }
            Some(Length::Special(_)) => Err(RdbFault::Length(self.scratch[0])),
        }
    }

    /// Reads a length or the marker of a special string encoding, without clearing the scratch
    /// buffer. The caller may still append the bytes of an encoded integer after the marker.
    fn peek_length(&mut self, input: &mut &[u8]) -> Result<Option<Length>, RdbFault> {
        if !self.gather(input, 1) {
            return Ok(None);
        }
        let first = self.scratch[0];
        let size = match first {
            0..0x40 | 0xc0.. => 1,
            0x40..0x80 => 2,
            0x80 => 5,
            0x81 => 9,
            _ => return Err(RdbFault::Length(first)),
        };
        if !self.gather(input, size) {
            return Ok(None);
        }
        let head = u64::from(first & 0x3f);
        let rest = &self.scratch[1..size];
        Ok(Some(match first {
            0xc0.. => Length::Special(first & 0x3f),
            0x80 | 0x81 => Length::Of(big_endian(0, rest)),
            _ => Length::Of(big_endian(head, rest)),
        }))
    }

    /// Fills the scratch buffer up to `length` bytes. Returns `false` if the input runs out first.
    fn gather(&mut self, input: &mut &[u8], length: usize) -> bool {
        let missing = length.saturating_sub(self.filled);
        let (piece, rest) = input.split_at(missing.min(input.len()));
        self.scratch[self.filled..self.filled + piece.len()].copy_from_slice(piece);
        self.filled += piece.len();
        *input = rest;
        self.filled >= length
    }

    fn little(&self, length: usize) -> u64 {
        let bytes = self.scratch[..length].iter().rev();
        bytes.fold(0, |number, &byte| number << 8 | u64::from(byte))
    }
}

fn big_endian(head: u64, bytes: &[u8]) -> u64 {
    let bytes = bytes.iter();
    bytes.fold(head, |number, &byte| number << 8 | u64::from(byte))
}
