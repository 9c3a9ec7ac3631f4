//! memcached's text protocol.
//!
//! | files | contents |
//! |---|---|
//! | `parser` | finds a client's requests in a stream |
//! | `command` | what a command line means |
//! | `reply` | finds a store's replies in a stream, and reads their items |

mod command;
mod parser;
pub mod reply;

pub use command::{Change, ChangeKind, Command, Request, TOO_LARGE};
pub use parser::RequestParser;

/// Bytes of a key, as in memcached.
pub const MAX_KEY: usize = 250;

/// Bytes of a command line. Only a `get` of many keys comes near it.
pub const MAX_COMMAND_LINE: usize = 1024 * 1024;

/// Keys of one `gat`. Each is a write of its own, and carries its value to all replicas.
pub const MAX_TOUCHED_KEYS: usize = 256;

/// Seconds above which memcached reads a lifetime as a Unix time.
pub const MAX_RELATIVE_LIFETIME: u64 = 30 * 24 * 60 * 60;

/// The words of one line, which may include its line end.
pub fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    line.split(|byte| *byte == b' ')
        .filter(|word| !word.is_empty())
}

/// A decimal number that fits its type.
pub fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
