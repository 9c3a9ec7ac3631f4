//! Parses requests and replies of memcached's text protocol.
//!
//! | files | contents |
//! |---|---|
//! | `parser` | finds a client's requests in a stream |
//! | `command` | parses and validates a command line |
//! | `meta`, `meta_form` | the same for `mg`, `ms`, `md` and `ma`; the format of their replies |
//! | `reply` | finds a store's replies in a stream, and reads their items |

mod command;
mod meta;
mod meta_form;
mod parser;
pub mod reply;

pub use command::{Change, ChangeKind, Command, Request, TOO_LARGE};
pub use meta::Inspection;
pub use meta_form::MetaForm;
pub use parser::RequestParser;

/// The maximum length of a key in bytes, as in memcached.
pub const MAX_KEY: usize = 250;

/// The maximum length of a command line in bytes. Only a `get` of many keys comes near it.
pub const MAX_COMMAND_LINE: usize = 1024 * 1024;

/// The maximum number of keys in one `gat`. Each key becomes a separate write, which sends the
/// key's value to all replicas.
pub const MAX_TOUCHED_KEYS: usize = 256;

/// The maximum length of the opaque value that a meta command echoes with the flag `O`.
pub const MAX_OPAQUE: usize = 32;

/// memcached reads an expiry time above this many seconds as a Unix time, not as a TTL.
pub const MAX_RELATIVE_TTL_SECONDS: u64 = 30 * 24 * 60 * 60;

/// Splits a line at its spaces. A trailing line end is ignored.
pub fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    line.split(|byte| *byte == b' ')
        .filter(|word| !word.is_empty())
}

/// Whether these bytes are a valid key. Like memcached, this accepts most control characters. It
/// rejects NUL and CR, because a store could take them as the end of the command line.
pub fn is_key(key: &[u8]) -> bool {
    (1..=MAX_KEY).contains(&key.len())
        && !key
            .iter()
            .any(|byte| matches!(byte, 0 | b'\r' | b'\n' | b' '))
}

/// Parses a decimal number; `None` if it is malformed or does not fit `T`.
pub fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
