//! Wraps a write that a rescale sends in a fencing token, called a *stamp*. The stamp has the ring
//! map's epoch (its version number) and a leader's term. A leader executes the write only if both
//! match its own:
//!
//! ```text
//!   dyno_stamped <epoch and term> <the write>
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use dynomite_protocol::order::Term;
use dynomite_protocol::resp::write;

/// The beginning of a stamped request. No store knows this command, so the write is not executed if
/// an engine passes the request on without unwrapping it.
const HEAD: &[u8] = b"*3\r\n$12\r\ndyno_stamped\r\n$24\r\n";

/// A fencing token for a write of a rescale. It consists of the epoch (version number) of a
/// leader's ring map, and the term in which that leader was elected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub epoch: u64,
    /// `None` if the leader of any term may execute the write.
    pub term: Option<Term>,
}

impl Stamp {
    pub(crate) fn put_on(self, payload: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(payload.len() + 80);
        let term = self.term.unwrap_or_default();
        out.put_slice(HEAD);
        for number in [self.epoch, term.counter, term.leader] {
            out.put_u64_le(number);
        }
        out.put_slice(b"\r\n");
        write::bulk(&mut out, payload);
        out.freeze()
    }

    /// Unwraps a stamped request into its stamp and its write; `None` for any other request.
    pub(super) fn take_off(payload: &Bytes) -> Option<(Self, Bytes)> {
        let mut rest = payload.strip_prefix(HEAD)?.strip_suffix(b"\r\n")?;
        let mut number = || rest.try_get_u64_le().ok();
        let (epoch, counter, leader) = (number()?, number()?, number()?);
        let term = Some(Term { counter, leader }).filter(|it| it.is_elected());
        let write = rest.splitn(3, |&byte| byte == b'\n').nth(2)?;
        Some((Self { epoch, term }, payload.slice_ref(write)))
    }

    pub(super) fn is_valid_at(self, leader: Self) -> bool {
        self.epoch == leader.epoch && (self.term.is_none() || self.term == leader.term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_in_a_stamp_or_its_write_do_not_confuse_the_reader() {
        for term in [
            None,
            Some(Term {
                counter: 10,
                leader: 0x0a0d,
            }),
        ] {
            let (stamp, write) = (
                Stamp { epoch: 10, term },
                Bytes::from("*1\r\n$4\r\nPING\r\n"),
            );
            assert_eq!(Stamp::take_off(&write), None);
            assert_eq!(Stamp::take_off(&stamp.put_on(&write)), Some((stamp, write)));
        }
    }
}
