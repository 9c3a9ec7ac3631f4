//! Reads the expiry times of keys, with `PEXPIRETIME` if the store has that command and otherwise
//! with `PTTL`.

use bytes::Bytes;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;

use super::commands::Commands;
use super::replies;
use crate::interface::Now;
use crate::rescale::work::Failure;
use crate::store::carrier::expiry_time;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    /// The key or the field does not exist.
    Gone,
    Never,
    /// Milliseconds since 1970.
    At(u64),
}

impl Expiry {
    pub(super) fn of_time(reply: &[u8]) -> Result<Self, Failure> {
        Ok(match replies::integer(reply)? {
            -1 => Self::Never,
            time => u64::try_from(time).map_or(Self::Gone, Self::At),
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExpiryReader {
    has_absolute_times: bool,
    has_expiring_fields: bool,
}

impl ExpiryReader {
    pub(super) fn probe() -> Commands {
        let mut reads = Commands::of(&[b"PEXPIRETIME", MOVE_KEY_PREFIX]);
        reads.push(&[b"HPEXPIRETIME", MOVE_KEY_PREFIX, b"FIELDS", b"1", b"field"]);
        reads
    }

    pub(super) fn from_probe(found: &[Bytes]) -> Result<Self, Failure> {
        Ok(Self {
            has_absolute_times: replies::knows_command(&found[0])?,
            has_expiring_fields: replies::knows_command(&found[1])?,
        })
    }

    pub(super) fn has_expiring_fields(self) -> bool {
        self.has_expiring_fields
    }

    pub(super) fn ask(self, key: &[u8], reads: &mut Commands) {
        if self.has_absolute_times {
            reads.push(&[b"PEXPIRETIME", key]);
        } else {
            reads.push(&[b"PTTL", key]);
        }
    }

    pub(super) fn read(self, now: Now, reply: &[u8]) -> Result<Expiry, Failure> {
        Ok(match Expiry::of_time(reply)? {
            Expiry::At(left) if !self.has_absolute_times => Expiry::At(expiry_time(now, left)),
            expiry => expiry,
        })
    }
}
