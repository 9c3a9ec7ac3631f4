//! Parses and validates a memcached command line.
//!
//! All clients share one connection to a store. If a store rejects the command line of a `set`, it
//! executes the value as commands, and other clients would get those replies. So every line is
//! checked here, and is sent to a store only in a normalised form.

use std::fmt::{Arguments, Write as _};
use std::num::IntErrorKind;

use bytes::{Bytes, BytesMut};
use smallvec::SmallVec;

use super::{Inspection, MAX_TOUCHED_KEYS, MetaForm, is_key, meta, number, words};

pub const TOO_LARGE: &str = "SERVER_ERROR object too large for cache\r\n";

const UNKNOWN: &str = "ERROR\r\n";
pub(super) const BAD_LINE: &str = "CLIENT_ERROR bad command line format\r\n";
const BAD_DELETE: &str = "CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]\r\n";
const BAD_DELTA: &str = "CLIENT_ERROR invalid numeric delta argument\r\n";
const BAD_LIFETIME: &str = "CLIENT_ERROR invalid exptime argument\r\n";
const MANY_KEYS: &str =
    "CLIENT_ERROR Dynomite: gat takes at most 256 keys: send several requests\r\n";
const DEBUGGING: &str = "CLIENT_ERROR Dynomite: me is not supported: use mg\r\n";
const ADMINISTRATION: &str = "CLIENT_ERROR Dynomite: this command would reach only one store \
                              of the ring: change the settings of all stores instead\r\n";
/// Executed: no. Send `stats` without an argument, or with one of those.
const OTHER_STATS: &str =
    "CLIENT_ERROR Dynomite: stats takes only settings, items, slabs, sizes and cachedump\r\n";
const DELAYED_FLUSH: &str = "CLIENT_ERROR Dynomite: a node that restarts would miss a delayed \
                             flush_all: send it without a delay\r\n";
/// Executed: no. Point the HTTP client or health check at the sidecar's port.
const HTTP: &str = "CLIENT_ERROR Dynomite: HTTP is not spoken here\r\n";

/// One complete request of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub command: Command,
    /// The client reads no answer, not even an error.
    pub noreply: bool,
    /// The reply format that the client asked for with its flags. Only memcached's meta commands,
    /// such as `mg`, have one.
    pub form: Option<Box<MetaForm>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A `get`, with its command line.
    Get(Bytes),
    /// A `gets`, with its command line.
    Gets(Bytes),
    Inspect(Box<Inspection>),
    /// A `gat` or `gats`, split into one write for each key.
    GetAndTouch(Vec<Change>),
    Change(Box<Change>),
    /// A `set` of this key whose value was skipped because it is too large.
    OversizedSet(Bytes),
    Flush,
    /// A `stats`, with its command line.
    Stats(Bytes),
    Version,
    /// A request that the engine answers with this fixed text, which is usually an error.
    Answer(&'static str),
    /// A request that the engine refuses with this error, which quotes a part of the request.
    Refusal(Bytes),
    /// Send this reply, then close the connection.
    Close(Bytes),
}

/// A command that changes one key, or all keys if `key` is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub kind: ChangeKind,
    pub key: Bytes,
    /// The command line to send to a store, without `noreply`.
    pub line: Bytes,
    /// The value with its line end; empty for a command without a value.
    pub data: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// `set`, `delete` and `flush_all`, whose result does not depend on the previous value.
    Overwrite,
    /// `touch` and `gat`, which depend on the existing item, but can safely be repeated.
    Touch,
    /// `cas`, `incr` and the others that must be executed at most once.
    Conditional,
}

impl Change {
    /// Creates a write whose command line is `name key rest`.
    pub(super) fn new(kind: ChangeKind, name: &[u8], key: &[u8], rest: Arguments<'_>) -> Self {
        let mut line = BytesMut::with_capacity(key.len() + 64);
        for piece in [name, b" ", key] {
            line.extend_from_slice(piece);
        }
        // Ignore the result, because writing to a memory buffer cannot fail.
        let _ = write!(line, "{rest}\r\n");
        let line = line.freeze();
        Self {
            kind,
            key: line.slice(name.len() + 1..=name.len() + key.len()),
            line,
            data: Bytes::new(),
        }
    }

    /// Creates a `delete` with a trailing `0`, so that the key is not the last argument. Otherwise,
    /// memcached 1.6.40 and later would mistake a key named `noreply` for the option, and would not
    /// reply.
    pub fn delete(key: &[u8]) -> Self {
        Self::new(ChangeKind::Overwrite, b"delete", key, format_args!(" 0"))
    }

    pub fn flush() -> Self {
        Self::new(ChangeKind::Overwrite, b"flush_all", b"", format_args!("0"))
    }

    pub fn set(key: &[u8], flags: u32, lifetime: i32, data: Bytes) -> Self {
        let length = data.len().saturating_sub(2);
        Self {
            data,
            ..Self::new(
                ChangeKind::Overwrite,
                b"set",
                key,
                format_args!(" {flags} {lifetime} {length}"),
            )
        }
    }
}

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self {
            command,
            noreply: false,
            form: None,
        }
    }
}

impl Command {
    /// Roughly how many bytes of memory the command holds.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Get(line) | Self::Gets(line) => line.len(),
            Self::Inspect(inspection) => inspection.line.len(),
            Self::GetAndTouch(changes) => changes.iter().map(|it| it.line.len()).sum(),
            Self::Change(change) => change.line.len() + change.data.len(),
            _ => 0,
        }
    }
}

/// Parses a line. Returns the request, and the length of the value that follows the line.
pub(super) fn read(line: Bytes) -> (Request, Option<usize>) {
    if is_plain_get(&line) {
        return (Command::Get(line).into(), None);
    }
    let all: SmallVec<&[u8], 8> = words(&line).collect();
    let Some((&name, args)) = all.split_first() else {
        return (Command::Answer(UNKNOWN).into(), None);
    };
    if let Some(verb) = meta::Verb::named(name) {
        return meta::read(verb, args);
    }
    let is_storage = matches!(
        name,
        b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas"
    );
    let may_be_silent = match name {
        // Treat `noreply` as the option only if it is not the sole argument, because a key may have
        // that name.
        b"delete" | b"incr" | b"decr" | b"touch" => args.len() > 1,
        b"flush_all" | b"verbosity" | b"cache_memlimit" => true,
        _ => is_storage,
    };
    let noreply = may_be_silent && matches!(args, [.., b"noreply"]);
    let args = &args[..args.len() - usize::from(noreply)];
    let (command, length) = if is_storage {
        (storage(name, args), args.get(3))
    } else {
        (without_value(name, args), None)
    };
    let command = command.unwrap_or_else(Command::Answer);
    (
        Request {
            command,
            noreply,
            form: None,
        },
        length.and_then(|word| value_length(word)),
    )
}

/// Whether the line is a valid `get` that can be sent to a store unchanged. This is the most
/// frequent request.
fn is_plain_get(line: &[u8]) -> bool {
    let keys = line
        .strip_prefix(b"get ")
        .and_then(|it| it.strip_suffix(b"\r\n"));
    keys.is_some_and(|keys| {
        keys.split(|byte| *byte == b' ')
            .all(|key| checked(key).is_ok())
    })
}

pub(super) fn checked(key: &[u8]) -> Result<&[u8], &'static str> {
    is_key(key).then_some(key).ok_or(BAD_LINE)
}

/// Parses an expiry time. A time after January 2038 is clamped to the latest time that memcached
/// can parse. Refusing the write would leave the old value in place, and a client that sends
/// `noreply` would not notice.
pub(super) fn lifetime_of(word: &[u8]) -> Option<i32> {
    match std::str::from_utf8(word).ok()?.parse::<i32>() {
        Ok(lifetime) => Some(lifetime),
        Err(_) if !word.iter().skip(1).all(u8::is_ascii_digit) => None,
        Err(error) => match error.kind() {
            IntErrorKind::PosOverflow => Some(i32::MAX),
            IntErrorKind::NegOverflow => Some(-1),
            _ => None,
        },
    }
}

pub(super) fn value_length(word: &[u8]) -> Option<usize> {
    number::<i32>(word)
        .filter(|length| *length <= i32::MAX - 2)?
        .try_into()
        .ok()
}

fn storage(name: &[u8], args: &[&[u8]]) -> Result<Command, &'static str> {
    let cas = match (name == b"cas", args) {
        (true, [_, _, _, _, cas]) => format!(" {}", number::<u64>(cas).ok_or(BAD_LINE)?),
        (false, [_, _, _, _]) => String::new(),
        _ => return Err(UNKNOWN),
    };
    let key = checked(args[0])?;
    let flags: u32 = number(args[1]).ok_or(BAD_LINE)?;
    let lifetime = lifetime_of(args[2]).ok_or(BAD_LINE)?;
    let length = value_length(args[3]).ok_or(BAD_LINE)?;
    let kind = if name == b"set" {
        ChangeKind::Overwrite
    } else {
        ChangeKind::Conditional
    };
    let change = Change::new(
        kind,
        name,
        key,
        format_args!(" {flags} {lifetime} {length}{cas}"),
    );
    Ok(Command::Change(change.into()))
}

fn without_value(name: &[u8], args: &[&[u8]]) -> Result<Command, &'static str> {
    Ok(match (name, args) {
        (b"get", [_, ..]) => Command::Get(joined(name, args)?),
        (b"gets", [_, ..]) => Command::Gets(joined(name, args)?),
        (b"gat" | b"gats", [lifetime, keys @ ..]) => get_and_touch(name, lifetime, keys)?,
        (b"delete", [key] | [key, b"0"]) => Command::Change(Change::delete(checked(key)?).into()),
        (b"delete", [_, _] | [_, _, _]) => return Err(BAD_DELETE),
        (b"incr" | b"decr", [key, delta]) => {
            let (key, delta) = (checked(key)?, number::<u64>(delta).ok_or(BAD_DELTA)?);
            Command::Change(
                Change::new(ChangeKind::Conditional, name, key, format_args!(" {delta}")).into(),
            )
        }
        (b"touch", [key, lifetime]) => {
            let (key, lifetime) = (checked(key)?, lifetime_of(lifetime).ok_or(BAD_LIFETIME)?);
            Command::Change(
                Change::new(ChangeKind::Touch, name, key, format_args!(" {lifetime}")).into(),
            )
        }
        (b"flush_all", []) => Command::Flush,
        (b"flush_all", [delay]) => match number::<i32>(delay).ok_or(BAD_LIFETIME)? {
            ..=0 => Command::Flush,
            _ => return Err(DELAYED_FLUSH),
        },
        (b"stats", [] | [b"settings" | b"items" | b"slabs" | b"sizes"] | [b"cachedump", _, _]) => {
            Command::Stats(joined(name, args)?)
        }
        (b"stats", [b"reset" | b"conns" | b"detail" | b"extstore", ..]) => return Err(OTHER_STATS),
        (b"version", _) => Command::Version,
        (b"verbosity", [_]) => Command::Answer("OK\r\n"),
        (b"quit", _) => Command::Close(Bytes::new()),
        // Answer the no-op `mn` here, without asking a store. Replies are sent in request order, so
        // `MN` still follows the replies to all earlier commands of a pipeline.
        (b"mn", _) => Command::Answer("MN\r\n"),
        (b"me", _) => return Err(DEBUGGING),
        (b"cache_memlimit" | b"shutdown" | b"slabs" | b"lru" | b"lru_crawler" | b"watch", _) => {
            return Err(ADMINISTRATION);
        }
        // Close the connection on an HTTP request, before its body is read. Otherwise a web page
        // could make a browser send commands in that body.
        (_, [.., last]) if last.starts_with(b"HTTP/") => Command::Close(HTTP.into()),
        _ => return Err(UNKNOWN),
    })
}

fn get_and_touch(name: &[u8], lifetime: &[u8], keys: &[&[u8]]) -> Result<Command, &'static str> {
    let lifetime = lifetime_of(lifetime).ok_or(BAD_LIFETIME)?;
    let head = [name, format!(" {lifetime}").as_bytes()].concat();
    let touch = |key: &&[u8]| {
        Ok(Change::new(
            ChangeKind::Touch,
            &head,
            checked(key)?,
            format_args!(""),
        ))
    };
    match keys.len() {
        0 => Ok(Command::Answer("END\r\n")),
        1..=MAX_TOUCHED_KEYS => keys
            .iter()
            .map(touch)
            .collect::<Result<_, _>>()
            .map(Command::GetAndTouch),
        _ => Err(MANY_KEYS),
    }
}

fn joined(name: &[u8], args: &[&[u8]]) -> Result<Bytes, &'static str> {
    let mut line = BytesMut::from(name);
    for arg in args {
        line.extend_from_slice(b" ");
        line.extend_from_slice(checked(arg)?);
    }
    line.extend_from_slice(b"\r\n");
    Ok(line.freeze())
}
