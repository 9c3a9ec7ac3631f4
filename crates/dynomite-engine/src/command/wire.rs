//! Reads the first arguments of a request that is already encoded as RESP.

/// Iterates over the arguments of an encoded request, from the start and without copying.
pub(crate) fn first_words(request: &[u8]) -> impl Iterator<Item = &[u8]> {
    fn line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let end = bytes.iter().position(|byte| *byte == b'\r')?;
        Some((&bytes[..end], bytes.get(end + 2..)?))
    }
    let mut rest = line(request).unwrap_or_default().1;
    std::iter::from_fn(move || {
        let (head, tail) = line(rest)?;
        let length = head
            .strip_prefix(b"$")?
            .iter()
            .try_fold(0_usize, |sum, digit| {
                sum.checked_mul(10)?
                    .checked_add(digit.checked_sub(b'0')?.into())
            })?;
        let (word, tail) = tail.split_at_checked(length)?;
        rest = tail.get(2..)?;
        Some(word)
    })
}

/// The name of a request's command. Several modules call this for every request, so three-letter
/// names such as `GET` and `SET` have a fast path.
#[inline]
pub(crate) fn name_in(request: &[u8]) -> &[u8] {
    match request {
        [_, _, b'\r', b'\n', b'$', b'3', b'\r', b'\n', _, _, _, ..] => &request[8..11],
        _ => first_words(request).next().unwrap_or_default(),
    }
}

#[inline]
pub(crate) fn is_named(request: &[u8], names: &[&str]) -> bool {
    let name = name_in(request);
    names
        .iter()
        .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
}
