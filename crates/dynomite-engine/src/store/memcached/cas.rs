//! Makes each CAS number valid only at the store that issued it.
//!
//! Every memcached counts from 1, so after a failover or a restart an old number could match
//! another value. Clients therefore see the store's numbers combined by XOR with a mask, which
//! differs for each engine and each of its connections to the store. A number with another mask
//! matches by chance once in 2^31 times.

use bytes::{Bytes, BytesMut};
use dynomite_order::{identify, identify_bytes};
use dynomite_protocol::memcached::reply::{END, first_line, items};
use dynomite_protocol::memcached::{number, words};

#[derive(Debug, Clone, Copy)]
pub(super) struct CasMask(u64);

impl CasMask {
    pub(super) fn new(incarnation: &str) -> Self {
        Self(identify_bytes(incarnation.as_bytes())).next()
    }

    /// Derives the next mask. It has only 31 bits, because some clients keep a CAS number in a
    /// float or in 32 bits. The client meta-memcache drops a larger number, and then writes
    /// unconditionally.
    pub(super) fn next(self) -> Self {
        Self(identify(&[self.0]) >> 33)
    }

    /// Masks or unmasks a number. Clients treat 0 as "no condition", so only 0 may map to 0.
    fn apply(self, cas: u64) -> u64 {
        if cas == 0 || cas == self.0 {
            cas
        } else {
            cas ^ self.0
        }
    }

    /// Appends a line that ends in a CAS number, with that number masked or unmasked.
    pub(super) fn write_line(self, line: &[u8], out: &mut BytesMut) {
        let start = line
            .iter()
            .rposition(|byte| *byte == b' ')
            .map_or(0, |at| at + 1);
        let cas: u64 = number(line[start..].trim_ascii_end()).unwrap_or_default();
        out.extend_from_slice(&line[..start]);
        out.extend_from_slice(format!("{}\r\n", self.apply(cas)).as_bytes());
    }

    /// Unmasks the CAS number in the flag `C` of a meta command.
    pub(super) fn uncover_meta(self, command: &Bytes) -> Bytes {
        self.with_flag_masked(command, 2, b'C')
            .unwrap_or_else(|| command.clone())
    }

    /// Masks or unmasks the number in the flag `letter`. The flags begin at field number `first` of
    /// the line. Returns `None` if the flag is absent.
    fn with_flag_masked(self, message: &[u8], first: usize, letter: u8) -> Option<Bytes> {
        let line = first_line(message)?;
        let mut blanks = memchr::memchr_iter(b' ', line).skip(first - 1);
        let start = blanks.find(|at| line[at + 1] == letter)? + 2;
        let digits = words(&line[start..]).next()?;
        let masked = self.apply(number(digits)?).to_string();
        let rest = &message[start + digits.len()..];
        Some([&line[..start], masked.as_bytes(), rest].concat().into())
    }

    /// Masks the CAS numbers in a reply, before a client sees it.
    pub(super) fn cover(self, reply: Bytes) -> Bytes {
        // Only the reply to a meta command begins with a code of two letters.
        if reply.get(2) == Some(&b' ') {
            return self.with_flag_masked(&reply, 1, b'c').unwrap_or(reply);
        }
        if items(&reply)
            .next()
            .is_none_or(|item| words(item.line).count() < 5)
        {
            return reply;
        }
        let mut out = BytesMut::with_capacity(reply.len() + 20);
        for item in items(&reply) {
            self.write_line(item.line, &mut out);
            out.extend_from_slice(item.data);
        }
        out.extend_from_slice(END);
        out.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_comes_back_and_no_item_shows_zero() {
        let mask = CasMask(5);
        for cas in 0..16 {
            assert_eq!(mask.apply(mask.apply(cas)), cas);
            assert_eq!(mask.apply(cas) == 0, cas == 0);
        }
    }
}
