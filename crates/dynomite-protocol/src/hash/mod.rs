//! Hashes a key to its token, with one of the hash functions that `dynomite.yml` can select. Also
//! implements hash tags.

mod additive;
mod crc;
mod jenkins;
mod murmur;

use std::str::FromStr;

use md5::{Digest, Md5};

use crate::token::Token;

/// A hash function that `dynomite.yml` can select.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Hash {
    OneAtATime,
    /// `md5`: uses the first four bytes of the digest.
    Md5,
    /// `crc16`: uses the CRC-16 table, but with a 32-bit accumulator.
    Crc16,
    /// `crc32`: uses only 15 bits of the checksum.
    Crc32,
    /// `crc32a`: uses the whole checksum.
    Crc32a,
    /// `fnv1_64`, truncated to 32 bits
    Fnv1_64,
    /// `fnv1a_64`, computed in 32 bits
    Fnv1a64,
    Fnv1_32,
    Fnv1a32,
    Hsieh,
    #[default]
    Murmur,
    Jenkins,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnknownHash {
    /// Netflix's engine accepts the name `murmur3`, but computes an undefined token with it. So no
    /// existing ring can depend on this hash, and there is nothing to be compatible with.
    #[error(
        "hash `murmur3` places keys at random in Netflix's engine and is refused: use `murmur`"
    )]
    Murmur3,
    #[error(
        "hash `{0}` is unknown: use murmur, one_at_a_time, md5, crc16, crc32, crc32a, fnv1_64, \
         fnv1a_64, fnv1_32, fnv1a_32, hsieh or jenkins"
    )]
    Unknown(String),
}

impl FromStr for Hash {
    type Err = UnknownHash;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match text {
            "one_at_a_time" => Self::OneAtATime,
            "md5" => Self::Md5,
            "crc16" => Self::Crc16,
            "crc32" => Self::Crc32,
            "crc32a" => Self::Crc32a,
            "fnv1_64" => Self::Fnv1_64,
            "fnv1a_64" => Self::Fnv1a64,
            "fnv1_32" => Self::Fnv1_32,
            "fnv1a_32" => Self::Fnv1a32,
            "hsieh" => Self::Hsieh,
            "murmur" => Self::Murmur,
            "jenkins" => Self::Jenkins,
            "murmur3" => return Err(UnknownHash::Murmur3),
            other => return Err(UnknownHash::Unknown(other.chars().take(40).collect())),
        })
    }
}

impl Hash {
    pub fn token(self, key: &[u8]) -> Token {
        Token(match self {
            Self::OneAtATime => additive::one_at_a_time(key),
            Self::Md5 => {
                let digest = Md5::digest(key);
                u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]])
            }
            Self::Crc16 => crc::crc16(key),
            Self::Crc32 => (crc::crc32(key) >> 16) & 0x7fff,
            Self::Crc32a => crc::crc32(key),
            Self::Fnv1_64 => additive::fnv1_64(key),
            Self::Fnv1a64 => additive::fnv1a_64(key),
            Self::Fnv1_32 => additive::fnv1_32(key),
            Self::Fnv1a32 => additive::fnv1a_32(key),
            Self::Hsieh => additive::hsieh(key),
            Self::Murmur => murmur::murmur(key),
            Self::Jenkins => jenkins::jenkins(key),
        })
    }
}

/// The two characters that enclose the hashed part of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HashTag {
    pub open: u8,
    pub close: u8,
}

impl HashTag {
    /// The part of `key` to hash. That is the text between the first opening character and the next
    /// closing character. A key without such a tag is hashed whole.
    ///
    /// A key with an empty tag is hashed whole too, as in Redis Cluster. Netflix's engine instead
    /// sends such a key to whichever node received the request, and crashes on a write.
    pub fn hashed_part(self, key: &[u8]) -> &[u8] {
        let Some(open) = key.iter().position(|&byte| byte == self.open) else {
            return key;
        };
        let rest = &key[open + 1..];
        match rest.iter().position(|&byte| byte == self.close) {
            Some(length) if length > 0 => &rest[..length],
            _ => key,
        }
    }
}

/// How a ring hashes keys to tokens. All its nodes must agree on both fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Placement {
    pub hash: Hash,
    pub hash_tag: Option<HashTag>,
}

impl Placement {
    pub fn token(&self, key: &[u8]) -> Token {
        let part = self.hash_tag.map_or(key, |tag| tag.hashed_part(key));
        self.hash.token(part)
    }
}

#[cfg(test)]
mod tests;
