//! Implements Dynomite's variant of `MurmurHash2`, in which the seed depends on the length of the
//! key.

const M: u32 = 0x5bd1_e995;
const R: u32 = 24;

fn mix(word: u32) -> u32 {
    let k = word.wrapping_mul(M);
    (k ^ (k >> R)).wrapping_mul(M)
}

pub(super) fn murmur(key: &[u8]) -> u32 {
    // Truncate the length to 32 bits, as the original C code does.
    #[allow(clippy::cast_possible_truncation)]
    let length = key.len() as u32;
    let mut h = 0xdead_beef_u32.wrapping_mul(length) ^ length;

    let (words, tail) = key.as_chunks::<4>();
    for word in words {
        let word = u32::from_le_bytes(*word);
        h = h.wrapping_mul(M) ^ mix(word);
    }
    if !tail.is_empty() {
        for (index, byte) in tail.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * index);
        }
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    h ^ (h >> 15)
}
