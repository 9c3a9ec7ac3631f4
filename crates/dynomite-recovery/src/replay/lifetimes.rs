//! Converts relative TTLs in the log to absolute expiry times. Redis 6.2 replicates TTLs as
//! durations, so a replay would otherwise restart them all.

use bytes::BytesMut;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{ProtocolError, Request, RequestParser, write};
use dynomite_protocol::store::{Release, Vendor};
use jiff::Timestamp;

pub(super) fn are_relative(writer: Release) -> bool {
    writer.is_at_least(Vendor::Redis, (6, 2)) && !writer.is_at_least(Vendor::Redis, (7, 0))
}

/// Rewrites a stream of commands: after each command that sets a relative TTL, it adds a
/// `PEXPIREAT` with the absolute expiry time.
#[derive(Default)]
pub(super) struct Anchor {
    parser: RequestParser,
    incomplete: BytesMut,
}

impl Anchor {
    /// Copies `effects`, the next bytes of a log entry, to `out`, and adds the `PEXPIREAT`
    /// commands. TTLs count from `time`, the entry's timestamp.
    pub(super) fn write(
        &mut self,
        effects: &[u8],
        time: Timestamp,
        out: &mut Vec<u8>,
    ) -> Result<(), ProtocolError> {
        self.incomplete.extend_from_slice(effects);
        while let Some(effect) = self.parser.parse(&mut self.incomplete, &Limits::ANY_SIZE)? {
            out.extend_from_slice(effect.raw());
            if let Some(millis) = lifetime(&effect) {
                let end = millis.saturating_add(time.as_millisecond()).to_string();
                out.extend_from_slice(&write::strings_reply([
                    b"PEXPIREAT",
                    effect.arg(1),
                    end.as_bytes(),
                ]));
            }
        }
        Ok(())
    }
}

/// The TTL in milliseconds that a replicated command sets on its key, if any.
fn lifetime(effect: &Request) -> Option<i64> {
    let is = |name| effect.arg_is(0, name);
    let after = |from, word| Some((from..effect.len()).rfind(|&at| effect.arg_is(at, word))? + 1);
    let (at, unit) = if is("set") {
        after(3, "px")
            .zip(Some(1))
            .or(after(3, "ex").zip(Some(1000)))?
    } else if is("expire") || is("setex") {
        (2, 1000)
    } else if is("pexpire") || is("psetex") || is("restore") && after(4, "absttl").is_none() {
        (2, 1)
    } else {
        return None;
    };
    // Ignore a TTL of 0, because for `RESTORE` it means no expiry.
    Some(effect.number(at)?.saturating_mul(unit)).filter(|millis| *millis > 0)
}
