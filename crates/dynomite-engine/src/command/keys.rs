//! Finds the keys in a request.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};
use smallvec::SmallVec;

use super::{Class, Command, Keys, Scanned, Split};

impl Keys {
    /// The positions of the first and the last key, and the step between keys, as `COMMAND` reports
    /// them. Keys without a fixed position are left out.
    pub(crate) fn fixed_places(self) -> (i64, i64, i64) {
        match self {
            Self::First | Self::FirstAndStore | Self::CountedWithDestination => (1, 1, 1),
            Self::Second => (2, 2, 1),
            Self::FirstTwo => (1, 2, 1),
            Self::AllButLast => (1, -2, 1),
            Self::All => (1, -1, 1),
            Self::Pairs => (1, -1, 2),
            Self::Triples => (1, -1, 3),
            Self::FromSecond => (2, -1, 1),
            Self::Declared(first, last, step) => (first.into(), last.into(), step.into()),
            Self::CountedPairs | Self::Counted(_) | Self::Streams => (0, 0, 0),
        }
    }
}

impl Split {
    pub(crate) fn keys(self) -> Keys {
        match self {
            Self::Array | Self::Sum => Keys::All,
            Self::Pairs => Keys::Pairs,
            Self::Documents => Keys::AllButLast,
            Self::Samples => Keys::Triples,
        }
    }
}

/// The positions of the keys, in order. Returns `None` if the request is malformed, for example if
/// a key count is missing, or `STORE` has no destination.
pub fn keys_of(keys: Keys, request: &Request) -> Option<SmallVec<usize, 4>> {
    let count = request.len();
    let found: SmallVec<usize, 4> = match keys {
        Keys::First => SmallVec::from([1]),
        Keys::Second => SmallVec::from([2]),
        Keys::FirstTwo => SmallVec::from([1, 2]),
        Keys::All => (1..count).collect(),
        Keys::AllButLast => (1..count - 1).collect(),
        Keys::Pairs => (1..count).step_by(2).collect(),
        Keys::Triples => (1..count).step_by(3).collect(),
        Keys::CountedPairs => {
            let pairs = counted(request, 1)?.len();
            (2..2 + 2 * pairs).step_by(2).collect()
        }
        Keys::FromSecond => (2..count).collect(),
        Keys::Counted(at) => counted(request, at)?,
        Keys::CountedWithDestination => {
            let mut found = counted(request, 2)?;
            found.insert(0, 1);
            found
        }
        Keys::FirstAndStore => first_and_store(request)?,
        Keys::Streams => streams(request)?,
        Keys::Declared(first, last, step) => {
            let last = usize::try_from(last)
                .ok()
                .or(count.checked_add_signed(last.into()))?;
            (first.into()..=last).step_by(step.into()).collect()
        }
    };
    let whole = found.iter().all(|&at| at < count) && !found.is_empty();
    whole.then_some(found)
}

/// Like [`keys_of`], for any class of command that has keys.
pub fn all_keys_of(command: &Command, request: &Request) -> Option<SmallVec<usize, 4>> {
    match command.class {
        Class::Keyed(keys) | Class::Blocking(keys) => keys_of(keys, request),
        Class::Split(split) => keys_of(split.keys(), request),
        Class::Script => keys_of(Keys::Counted(2), request),
        Class::Scan(Scanned::Key) => keys_of(Keys::First, request),
        _ => None,
    }
}

/// The keys at the positions that [`all_keys_of`] finds.
pub(crate) fn key_args<'a>(
    command: &Command,
    request: &'a Request,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let places = all_keys_of(command, request).unwrap_or_default();
    places.into_iter().map(|at| request.arg(at))
}

/// The error that a store would return for a request whose keys cannot be found.
pub fn key_error(command: &Command, request: &Request) -> Bytes {
    let name = command.name;
    let count = match command.class {
        Class::Keyed(Keys::Counted(at)) | Class::Blocking(Keys::Counted(at)) => request.number(at),
        Class::Keyed(Keys::CountedWithDestination) | Class::Script => request.number(2),
        Class::Keyed(Keys::Streams)
            if stream_option(request, b"streams").is_some_and(|at| at + 1 < request.len()) =>
        {
            let id = if name == "xread" { '$' } else { '>' };
            return write::error_reply(&format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{id}' \
                 must be specified."
            ));
        }
        Class::Keyed(Keys::CountedPairs) if request.number(1).is_none_or(|it| it < 1) => {
            return write::error_reply("ERR invalid numkeys value");
        }
        _ => return write::error_reply("ERR syntax error"),
    };
    let is_script = command.class == Class::Script;
    let text = match count {
        Some(1..) if is_script || name == "sintercard" => {
            "ERR Number of keys can't be greater than number of args"
        }
        Some(1..) => "ERR syntax error",
        _ if name.ends_with("mpop") || name == "sintercard" => {
            "ERR numkeys should be greater than 0"
        }
        None if name.starts_with("fcall") => "ERR Bad number of keys provided",
        None => "ERR value is not an integer or out of range",
        Some(_) if is_script => "ERR Number of keys can't be negative",
        Some(_) => &format!("ERR at least 1 input key is needed for '{name}' command"),
    };
    write::error_reply(text)
}

fn counted(request: &Request, at: usize) -> Option<SmallVec<usize, 4>> {
    let count = usize::try_from(request.number(at)?).ok()?;
    let end = at.checked_add(1)?.checked_add(count)?;
    (count > 0 && end <= request.len()).then(|| (at + 1..end).collect())
}

/// Whether argument `at` is the option `word`. Like a store, this ignores case and compares only up
/// to the first NUL byte.
pub fn is(request: &Request, at: usize, word: &[u8]) -> bool {
    let split = request.arg(at).split_at_checked(word.len());
    split
        .is_some_and(|(head, rest)| head.eq_ignore_ascii_case(word) && matches!(rest, [] | [0, ..]))
}

fn first_and_store(request: &Request) -> Option<SmallVec<usize, 4>> {
    let mut found = SmallVec::from([1]);
    for at in 2..request.len() {
        if is(request, at, b"store") || is(request, at, b"storedist") {
            if at + 1 >= request.len() {
                return None;
            }
            found.push(at + 1);
        }
    }
    Some(found)
}

/// The option, `BY` or `GET`, with which a `SORT` reads other keys through a pattern.
pub fn sort_pattern(request: &Request) -> Option<&'static str> {
    let mut places = (2..request.len()).filter(|at| request.arg(at + 1).contains(&b'*'));
    places.find_map(|at| {
        ["BY", "GET"]
            .into_iter()
            .find(|it| is(request, at, it.as_bytes()))
    })
}

/// The position of the argument that has the destination database of a `MOVE` or `COPY`. If `DB` is
/// repeated, a store uses the last occurrence.
pub(crate) fn target_database(command: &Command, request: &Request) -> Option<usize> {
    match command.name {
        "move" => Some(2),
        "copy" => (4..request.len()).rfind(|at| is(request, at - 1, b"db")),
        _ => None,
    }
}

pub(super) fn is_set_with_expiry(request: &Request) -> bool {
    let words: [&[u8]; 4] = [b"pxat", b"exat", b"px", b"ex"];
    request.len() == 5 && words.iter().any(|word| is(request, 3, word))
}

/// The position of the option `word` in an `XREAD` or `XREADGROUP`. The search skips the names of
/// consumer groups, consumers and streams, because they may look like options.
pub fn stream_option(request: &Request, word: &[u8]) -> Option<usize> {
    let mut at = 1;
    while at < request.len() {
        if is(request, at, word) {
            return Some(at);
        }
        if is(request, at, b"streams") {
            return None;
        }
        at += if is(request, at, b"group") { 3 } else { 1 };
    }
    None
}

fn streams(request: &Request) -> Option<SmallVec<usize, 4>> {
    let start = 1 + stream_option(request, b"streams")?;
    let rest = request.len() - start;
    (rest > 0 && rest.is_multiple_of(2)).then(|| (start..start + rest / 2).collect())
}
