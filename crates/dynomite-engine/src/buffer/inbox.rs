//! Appends received bytes to a connection's input buffer, the *inbox*, with few copies.

use bytes::BytesMut;

/// Splits received bytes in two, to avoid a copy. The first piece has the `missing` bytes that
/// complete a partly received string. That string usually ends its message, so parsing it empties
/// the inbox. The second piece can then become the inbox without being copied.
pub(crate) fn pieces(mut bytes: BytesMut, missing: usize) -> impl Iterator<Item = BytesMut> {
    let first = (1..bytes.len()).contains(&missing);
    let first = first.then(|| bytes.split_to(missing));
    first.into_iter().chain([bytes])
}

pub(crate) fn append(inbox: &mut BytesMut, bytes: BytesMut) {
    if inbox.is_empty() {
        *inbox = bytes;
    } else {
        inbox.extend_from_slice(&bytes);
    }
}

/// Frees the memory of an empty inbox, which a large message may have grown.
pub(crate) fn release_if_empty(inbox: &mut BytesMut) {
    if inbox.is_empty() {
        *inbox = BytesMut::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_cut_only_where_a_string_ends_within_them() {
        for (missing, expected) in [(0, "abc"), (1, "a bc"), (3, "abc"), (9, "abc")] {
            let found: Vec<BytesMut> = pieces("abc".into(), missing).collect();
            assert_eq!(found, expected.split(' ').collect::<Vec<_>>());
        }
    }
}
