//! Parses and validates the line of a memcached meta command (`mg`, `ms`, `md` or `ma`).
//!
//! The engine needs a reply to every command, so it never sends the flag `q` (quiet) to a store. It
//! also leaves out `b` (base64 key) and `O` (opaque token). It always adds `k` (return the key), so
//! that it can check the key in the reply. [`MetaForm`] builds the client's reply from the store's
//! reply.

use std::borrow::Cow;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::command::{BAD_LINE, checked, lifetime_of, value_length};
use super::{Change, ChangeKind, Command, MAX_OPAQUE, MetaForm, Request, is_key, number};

const BAD_KEY: &str = "CLIENT_ERROR error decoding key\r\n";
const BAD_TOKEN: &str = "CLIENT_ERROR bad token in command line format\r\n";
const BAD_FLAG: &str = "CLIENT_ERROR invalid flag\r\n";
const DUPLICATE: &str = "CLIENT_ERROR duplicate flag\r\n";
const LONG_OPAQUE: &str = "CLIENT_ERROR opaque token too long\r\n";

/// The prefix for storing binary keys, which meta commands can send in base64. If such a key would
/// be invalid in a classic command, it is stored as this prefix plus its base64 text (at most 248
/// bytes). So replication and warm-ups see only plain keys, even in older releases.
const ENCODED_KEY_PREFIX: &[u8] = b"\x01=";

/// An `mg` that reads state which differs between the replicas' stores, such as a CAS number or
/// which client may recache the item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    pub key: Bytes,
    pub line: Bytes,
    /// Whether the read counts as a use of the item, which delays its eviction.
    pub is_use: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Get,
    Set,
    Delete,
    Arithmetic,
}

impl Verb {
    pub(super) fn named(name: &[u8]) -> Option<Self> {
        [Self::Get, Self::Set, Self::Delete, Self::Arithmetic]
            .into_iter()
            .find(|verb| verb.name().as_bytes() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Get => "mg",
            Self::Set => "ms",
            Self::Delete => "md",
            Self::Arithmetic => "ma",
        }
    }

    fn flags(self) -> &'static str {
        match self {
            Self::Get => "b c f h k l q s t u v N O R T",
            Self::Set => "b c k q C F I M O T",
            Self::Delete => "b k q C I O T",
            Self::Arithmetic => "b c k q t v C D J M N O T",
        }
    }

    fn refusal(self, letter: char) -> Bytes {
        if !letter.is_ascii_alphabetic() {
            return BAD_FLAG.into();
        }
        let (name, flags) = (self.name(), self.flags());
        format!(
            "CLIENT_ERROR Dynomite: {name} does not support the flag {letter}: use only {flags}\r\n"
        )
        .into()
    }
}

/// Parses a line. Returns the request, and the length of the value that follows the line.
pub(super) fn read(verb: Verb, args: &[&[u8]]) -> (Request, Option<usize>) {
    let length = args.get(1).filter(|_| verb == Verb::Set);
    let length = length.and_then(|word| value_length(word));
    let request = request(verb, args, length);
    (
        request.unwrap_or_else(|error| Command::Refusal(error).into()),
        length,
    )
}

fn request(verb: Verb, args: &[&[u8]], length: Option<usize>) -> Result<Request, Bytes> {
    let (sent_key, flags, mut rest) = match (args, length) {
        ([key, _, flags @ ..], Some(length)) => (*key, flags, format!(" {length}")),
        ([key, flags @ ..], None) if verb != Verb::Set => (*key, flags, String::new()),
        _ => return Err(BAD_LINE.into()),
    };
    // Reject a repeated flag. That also limits the length of this loop, and of the line that the
    // store gets.
    for (index, flag) in flags.iter().enumerate() {
        if flags[..index].iter().any(|earlier| earlier[0] == flag[0]) {
            return Err(DUPLICATE.into());
        }
        write_flag(verb, flag[0].into(), &flag[1..], &mut rest)?;
    }
    let has_any = |letters: &[u8]| flags.iter().any(|flag| letters.contains(&flag[0]));
    let key = stored_key(checked(sent_key)?, has_any(b"b"))?;
    let change = |kind| Change::new(kind, verb.name().as_bytes(), &key, format_args!("{rest} k"));
    let has_condition = has_any(b"C") || has_any(b"M") && !flags.contains(&&b"MS"[..]);
    let command = match verb {
        Verb::Get if has_any(b"T") => Command::Change(change(ChangeKind::Touch).into()),
        Verb::Get if has_any(b"chltuNR") => {
            let Change { key, line, .. } = change(ChangeKind::Touch);
            let is_use = !has_any(b"u");
            Command::Inspect(Inspection { key, line, is_use }.into())
        }
        Verb::Get => Command::Get([b"get ", &key[..], b"\r\n"].concat().into()),
        Verb::Set | Verb::Delete if !has_condition => {
            Command::Change(change(ChangeKind::Overwrite).into())
        }
        _ => Command::Change(change(ChangeKind::Conditional).into()),
    };
    Ok(Request {
        form: Some(MetaForm::new(verb, sent_key, flags).into()),
        ..command.into()
    })
}

/// Checks a flag, and appends it in normalised form if the store needs the flag.
fn write_flag(verb: Verb, letter: char, token: &[u8], out: &mut String) -> Result<(), Bytes> {
    // Ignore the flags `P` and `L`. They are hints for a proxy, and memcached ignores them too.
    if matches!(letter, 'P' | 'L') {
        return Ok(());
    }
    if !verb.flags().contains(letter) {
        return Err(verb.refusal(letter));
    }
    let plain = match (verb, letter, token) {
        (_, 'O', _) if token.len() > MAX_OPAQUE => return Err(LONG_OPAQUE.into()),
        // Drop the flag `I` (mark as stale), because replication and warm-ups would lose the mark
        // and serve the item as fresh. So `md` with `I` deletes the item, as if the store had then
        // evicted it. And `ms` with `I` stores nothing if its CAS number is old.
        (_, 'O', _) | (_, 'b' | 'k' | 'q' | 'I', []) => return Ok(()),
        (Verb::Delete, 'T', _) if lifetime_of(token).is_some() => return Ok(()),
        (_, 'N' | 'R' | 'T', _) => lifetime_of(token).map(|it| it.to_string()),
        (_, 'C' | 'D' | 'J', _) => number::<u64>(token).map(|it| it.to_string()),
        (_, 'F', _) => number::<u32>(token).map(|it| it.to_string()),
        (Verb::Set, 'M', [mode @ (b'S' | b'E' | b'R' | b'A' | b'P')])
        | (Verb::Arithmetic, 'M', [mode @ (b'I' | b'+' | b'D' | b'-')]) => {
            Some(char::from(*mode).into())
        }
        (_, 'a'..='z', []) => Some(String::new()),
        _ => None,
    };
    // Ignore the result, because writing to a `String` cannot fail.
    let _ = write!(out, " {letter}{}", plain.ok_or(BAD_TOKEN)?);
    Ok(())
}

fn stored_key(sent: &[u8], is_base64: bool) -> Result<Cow<'_, [u8]>, &'static str> {
    if !is_base64 {
        return Ok(sent.into());
    }
    // The decoder accepts only canonical base64, so the same binary key always gives the same
    // stored key.
    let key = STANDARD.decode(sent).map_err(|_| BAD_KEY)?;
    Ok(if is_key(&key) {
        key.into()
    } else {
        [ENCODED_KEY_PREFIX, sent].concat().into()
    })
}
