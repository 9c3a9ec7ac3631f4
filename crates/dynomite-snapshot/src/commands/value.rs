//! Decodes the values of an RDB file. For a value that cannot be decoded, the result is `None`, and
//! the caller writes a `RESTORE` command instead.

use dynomite_protocol::rdb::{Collection, ValueReader};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Value {
    String(Vec<u8>),
    /// A collection, as the command `verb` that adds elements and the arguments of that command.
    /// Each element has `width` arguments.
    Elements {
        verb: &'static [u8],
        width: usize,
        all: Vec<Vec<u8>>,
    },
}

/// Decodes the RDB string at the start of `bytes`.
pub(super) fn text(bytes: &[u8], limit: usize) -> Option<Vec<u8>> {
    ValueReader::new(bytes, limit).text()
}

/// Decodes a complete value with the type byte `encoding`, if it has at most `limit` bytes.
pub(super) fn decode(encoding: u8, bytes: &[u8], limit: usize) -> Option<Value> {
    let mut bytes = ValueReader::new(bytes, limit);
    if encoding == 0 {
        let text = bytes.text()?;
        return bytes.at_end().then_some(Value::String(text));
    }
    let collection = Collection::of(encoding)?;
    let verb: &[u8] = match collection {
        Collection::List => b"RPUSH",
        Collection::Set => b"SADD",
        Collection::SortedSet => b"ZADD",
        Collection::Hash => b"HSET",
    };
    let (mut all, width) = (Vec::new(), collection.width());
    bytes.elements(encoding, |it| {
        all.push(it);
        Some(())
    })?;
    if verb == b"ZADD" {
        // Swap each pair, because an RDB has the member first, but `ZADD` has the score first.
        all.as_chunks_mut::<2>()
            .0
            .iter_mut()
            .for_each(|pair| pair.swap(0, 1));
    }
    // Treat an empty collection as undecodable, because no command that adds elements creates one.
    let fine = bytes.at_end() && !all.is_empty() && all.len().is_multiple_of(width);
    fine.then_some(Value::Elements { verb, width, all })
}
