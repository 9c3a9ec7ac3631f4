//! memcached's text protocol.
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

/// Bytes of a key, as in memcached.
pub const MAX_KEY: usize = 250;

/// Bytes of a command line. Only a `get` of many keys comes near it.
pub const MAX_COMMAND_LINE: usize = 1024 * 1024;

/// Keys of one `gat`. Each is a write of its own, and carries its value to all replicas.
pub const MAX_TOUCHED_KEYS: usize = 256;

/// Bytes of the token that the flag `O` of a meta command returns.
pub const MAX_OPAQUE: usize = 32;

/// memcached reads an expiry time above this many seconds as a Unix time, not as a TTL.
pub const MAX_RELATIVE_TTL_SECONDS: u64 = 30 * 24 * 60 * 60;

/// The words of one line, which may include its line end.
pub fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    line.split(|byte| *byte == b' ')
        .filter(|word| !word.is_empty())
}

/// Like memcached, this accepts most control characters. NUL and CR could end a store's line.
pub fn is_key(key: &[u8]) -> bool {
    (1..=MAX_KEY).contains(&key.len())
        && !key
            .iter()
            .any(|byte| matches!(byte, 0 | b'\r' | b'\n' | b' '))
}

/// A decimal number that fits its type.
pub fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
