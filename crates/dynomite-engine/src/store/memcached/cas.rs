//! CAS numbers that are valid only at the store that gave them.
//!
//! Every memcached counts from 1, so after a failover or a restart an old number could match another
//! value. Clients therefore see the store's numbers mixed with a mask, which differs for each engine
//! and each of its connections to the store. A number with another mask matches nothing.

use bytes::{Bytes, BytesMut};
use dynomite_order::{identify, identify_bytes};
use dynomite_protocol::memcached::reply::{END, items};
use dynomite_protocol::memcached::{number, words};

#[derive(Debug, Clone, Copy)]
pub(super) struct CasMask(u64);

impl CasMask {
    pub(super) fn new(incarnation: &str) -> Self {
        Self(identify_bytes(incarnation.as_bytes())).next()
    }

    /// The mask has 63 bits, because some clients read CAS numbers as signed.
    pub(super) fn next(self) -> Self {
        Self(identify(&[self.0]) >> 1)
    }

    /// Appends a line that ends in a CAS number, with the mask put on or taken off.
    pub(super) fn write_line(self, line: &[u8], out: &mut BytesMut) {
        let start = line
            .iter()
            .rposition(|byte| *byte == b' ')
            .map_or(0, |at| at + 1);
        let cas: u64 = number(line[start..].trim_ascii_end()).unwrap_or_default();
        out.extend_from_slice(&line[..start]);
        out.extend_from_slice(format!("{}\r\n", cas ^ self.0).as_bytes());
    }

    /// Any reply, with its CAS numbers as clients see them.
    pub(super) fn cover(self, reply: Bytes) -> Bytes {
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
