//! Decodes the collections that Redis packs into one string: listpacks, ziplists and intsets.

/// The lengths of listpack elements that store releases encode differently. See [`length_behind`].
const AMBIGUOUS_LENGTHS: [u64; 3] = [16_383, 2_097_151, 268_435_455];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownEncoding;

/// The lengths of a listpack element's header and payload; `None` until the header is complete.
pub fn listpack_head(held: &[u8]) -> Result<Option<(u64, u64)>, UnknownEncoding> {
    let Some(&first) = held.first() else {
        return Ok(None);
    };
    let second = held.get(1).copied().map(u64::from);
    Ok(match first {
        0..0x80 => Some((1, 0)),
        0x80..0xc0 => Some((1, u64::from(first & 0x3f))),
        0xc0..0xe0 => Some((1, 1)),
        0xe0..0xf0 => second.map(|low| (2, u64::from(first & 0x0f) << 8 | low)),
        0xf0 => held.get(1..5).map(|size| {
            let size = size.iter().rev();
            (5, size.fold(0, |all, &byte| all << 8 | u64::from(byte)))
        }),
        0xf1 => Some((1, 2)),
        0xf2 => Some((1, 3)),
        0xf3 => Some((1, 4)),
        0xf4 => Some((1, 8)),
        _ => return Err(UnknownEncoding),
    })
}

/// Like [`listpack_head`], for a ziplist element. `held` must start after the field with the
/// previous element's length.
pub fn ziplist_encoding(held: &[u8]) -> Result<Option<(u64, u64)>, UnknownEncoding> {
    let Some(&first) = held.first() else {
        return Ok(None);
    };
    let second = held.get(1).copied().map(u64::from);
    Ok(match first {
        0..0x40 => Some((1, u64::from(first))),
        0x40..0x80 => second.map(|low| (2, u64::from(first & 0x3f) << 8 | low)),
        0x80 => held.get(1..5).map(|size| {
            let size = size.iter();
            (5, size.fold(0, |all, &byte| all << 8 | u64::from(byte)))
        }),
        0xc0 => Some((1, 2)),
        0xd0 => Some((1, 4)),
        0xe0 => Some((1, 8)),
        0xf0 => Some((1, 3)),
        0xfe => Some((1, 1)),
        0xf1..=0xfd => Some((1, 0)),
        _ => return Err(UnknownEncoding),
    })
}

/// Encodes the length that follows a listpack element, and returns the bytes and their count. Redis
/// reads this length backwards. Each byte has seven bits, and all but the first byte have the high
/// bit set.
///
/// For three particular lengths, older releases write a leading zero byte, and Redis 8.8 and Valkey
/// 9.1 do not. `first` is the first byte of the length as it was stored, and selects the form.
pub fn length_behind(length: u64, first: u8) -> ([u8; 5], usize) {
    let count = match length {
        0..=127 => 1,
        128..=16_383 => 2,
        16_384..=2_097_151 => 3,
        2_097_152..=268_435_455 => 4,
        _ => 5,
    } + usize::from(first == 0 && AMBIGUOUS_LENGTHS.contains(&length));
    let mut bytes = [0; 5];
    for (at, byte) in bytes[..count].iter_mut().enumerate() {
        let bits = (length >> (7 * (count - 1 - at))) & 0x7f;
        let more = if at == 0 { 0 } else { 0x80 };
        *byte = u8::try_from(bits).unwrap_or(0) | more;
    }
    (bytes, count)
}

/// Whether store releases differ in how they encode the length that follows this listpack element.
/// The check adds five bytes, which is the header size of so large an element.
pub(super) fn is_ambiguous(element: &[u8]) -> bool {
    AMBIGUOUS_LENGTHS.contains(&(element.len() as u64 + 5))
}

/// Decodes a signed little-endian number of up to eight bytes.
pub(super) fn little(bytes: &[u8]) -> i64 {
    let bytes_of = bytes.iter().rev();
    let number = bytes_of.fold(0_u64, |number, &byte| number << 8 | u64::from(byte));
    let unused = 64 - 8 * u32::try_from(bytes.len().min(8)).unwrap_or(8);
    number
        .wrapping_shl(unused)
        .cast_signed()
        .wrapping_shr(unused)
}

pub(super) fn digits(number: i64) -> Vec<u8> {
    number.to_string().into_bytes()
}

pub(super) fn intset(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let width = usize::try_from(little(bytes.get(..4)?)).ok()?;
    let integers = bytes.get(8..)?;
    if !matches!(width, 2 | 4 | 8) || !integers.len().is_multiple_of(width) {
        return None;
    }
    let integers = integers.chunks_exact(width);
    Some(integers.map(|integer| digits(little(integer))).collect())
}

/// The payload of the element at the start of `bytes`, and the bytes after the payload.
fn payload(bytes: &[u8], (head, length): (u64, u64)) -> Option<(&[u8], &[u8])> {
    let bytes = bytes.get(usize::try_from(head).ok()?..)?;
    bytes.split_at_checked(usize::try_from(length).ok()?)
}

pub(super) fn listpack(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut rest = bytes.get(6..)?;
    let mut all = Vec::new();
    loop {
        let first = *rest.first()?;
        if first == 0xff {
            return Some(all);
        }
        let (head, length) = listpack_head(rest).ok()??;
        let (content, behind) = payload(rest, (head, length))?;
        all.push(match first {
            0..0x80 => digits(i64::from(first)),
            0xc0..0xe0 => {
                // The number has 13 bits, of which the highest is the sign. The two shifts extend
                // that sign.
                let number = i64::from(first & 0x1f) << 8 | i64::from(*content.first()?);
                digits(number << 51 >> 51)
            }
            0xf1..=0xf4 => digits(little(content)),
            _ => content.to_vec(),
        });
        rest = behind.get(length_behind(head + length, *behind.first()?).1..)?;
    }
}

pub(super) fn ziplist(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut rest = bytes.get(10..)?;
    let mut all = Vec::new();
    loop {
        rest = match *rest.first()? {
            0xff => return Some(all),
            0xfe => rest.get(5..)?,
            _ => rest.get(1..)?,
        };
        let first = *rest.first()?;
        let (content, behind) = payload(rest, ziplist_encoding(rest).ok()??)?;
        all.push(match first {
            0..=0x80 => content.to_vec(),
            0xf1..=0xfd => digits(i64::from(first & 0x0f) - 1),
            _ => digits(little(content)),
        });
        rest = behind;
    }
}
