//! Transfers a key between Redis or Valkey stores, possibly of different releases. This is used to
//! repair a diverged replica, to rescale, and to reconcile writes that a datacenter other than the
//! home has acknowledged.
//!
//! ```text
//!   DUMP ─▶ restore() ─▶ a message, the log or a journal ─▶ Recipient ─▶ RESTORE
//! ```
//!
//! Only the receiving engine knows its store's release, so that engine converts the value. Each
//! command is converted to exactly one command. So a transaction keeps its number of answers, and a
//! value replaces the old value atomically.

use std::fmt;
use std::sync::LazyLock;

use bytes::Bytes;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::rdb::{Conversion, DEFAULT_PRODUCER_LIMIT, Dump, Obstacle};
use dynomite_protocol::resp::{Request, write};
use dynomite_protocol::store::Release;
use memchr::memmem::{self, Finder};

use super::own::limits::REPAIR_BYTES;
use super::{Block, commands, is_block};
use crate::error_text::shown;
use crate::interface::Now;

const REMEDY: &str = "give all stores the same release";

/// The expiry time of a key for which `PTTL` has answered `left`. The answer is older than `now`, so
/// the sum can exceed the latest time that a store accepts.
pub(crate) fn expiry_time(now: Now, left: u64) -> u64 {
    (now.unix_millis + left).min(i64::MAX.unsigned_abs())
}

/// The `RESTORE` command that sets a key to a dumped value. `expiry` is in milliseconds since 1970,
/// or 0 for no TTL.
pub(crate) fn restore(key: &[u8], dump: &[u8], expiry: u64) -> Bytes {
    let expiry = expiry.to_string();
    write::strings_reply([
        b"RESTORE",
        key,
        expiry.as_bytes(),
        dump,
        b"REPLACE",
        b"ABSTTL",
    ])
}

pub(crate) fn restore_libraries(dump: &[u8]) -> Bytes {
    write::strings_reply([b"FUNCTION", &b"RESTORE"[..], dump, b"FLUSH"])
}

/// A value that the receiving store's release cannot represent.
#[derive(Debug)]
pub(crate) struct Unfit {
    release: Release,
    obstacle: Obstacle,
    key: Hidden<String>,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} cannot take {}: {REMEDY}",
            self.release, self.obstacle
        )
    }
}

impl Unfit {
    /// The error reply. The key is in quotes, so that a `Gist`, the redacted form for logs,
    /// leaves it out.
    pub(super) fn reply(&self) -> Bytes {
        // Executed: no. If the error says that a release of the store "cannot take" a value, the
        // value comes from a newer release. Follow the advice in the error.
        write::error_reply(&format!("ERR Dynomite: {self} '{}'", self.key.reveal()))
    }

    /// Splits an error from [`Self::reply`] into its message and its key; `None` for any other
    /// answer.
    pub(crate) fn split_reply(answer: &[u8]) -> Option<(&[u8], &[u8])> {
        let (error, rest) =
            answer.split_at(memmem::find(answer, REMEDY.as_bytes())? + REMEDY.len());
        Some((error, rest.strip_prefix(b" '")?.strip_suffix(b"'\r\n")?))
    }
}

/// Converts dumped values for the release of the store that receives them. The default converts
/// nothing.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Recipient {
    release: Option<Release>,
}

impl Recipient {
    pub(super) fn new(release: Option<Release>) -> Self {
        Self { release }
    }

    /// Converts the dumped values in replicated commands. A value that cannot be converted is left
    /// unchanged, so the store rejects it and does not count as having it.
    pub(super) fn adapt_effects(self, effects: &mut Bytes) {
        if may_restore(effects)
            && let (_, Some(unfit)) = self.adapt(effects)
        {
            tracing::warn!(why = %unfit, "cannot convert a value of another replica");
        }
    }

    /// Converts the dumped value in one command, if it has one.
    pub(super) fn adapt_command(self, command: &mut Bytes) -> Result<(), Unfit> {
        if !may_restore(command) {
            return Ok(());
        }
        self.adapt(command).1.map_or(Ok(()), Err)
    }

    /// Converts the dumped values in a write of a rescale. The write may be a transaction, and may
    /// also contain pieces of a large key.
    pub(super) fn adapt_move(self, mut write: Bytes) -> Result<Bytes, Unfit> {
        let Some((mut block, _)) = is_block(&write).then(|| Block::read(&write)).flatten() else {
            return self.adapt_command(&mut write).map(|()| write);
        };
        match self.adapt(&mut block.requests) {
            (_, Some(unfit)) => Err(unfit),
            (true, None) => Ok(block.write()),
            (false, None) => Ok(write),
        }
    }

    /// Converts the commands in place. Returns whether any command has changed, and the first value
    /// that could not be converted.
    fn adapt(self, all: &mut Bytes) -> (bool, Option<Unfit>) {
        let Some(release) = self.release else {
            return (false, None);
        };
        let mut conversion = Conversion::new(release.format(), REPAIR_BYTES);
        let (mut out, mut has_changed, mut unfit) = (Vec::new(), false, None);
        for mut command in commands(all) {
            match substitute(&command, release, &mut conversion) {
                Ok(None) => {}
                Ok(Some(other)) => (command, has_changed) = (other, true),
                Err(obstacle) => {
                    let key = if command.arg_is(0, "function") {
                        b""
                    } else {
                        command.arg(1)
                    };
                    unfit.get_or_insert_with(|| Unfit {
                        release,
                        obstacle,
                        key: Hidden::from(shown(key)),
                    });
                }
            }
            out.push(command.raw().clone());
        }
        if has_changed {
            *all = out.concat().into();
        }
        (has_changed, unfit)
    }
}

/// Whether the commands contain the string `RESTORE`. This runs on every replicated command, so it
/// parses and copies nothing.
fn may_restore(commands: &[u8]) -> bool {
    const LENGTH: &[u8] = b"$7\r\n";
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(LENGTH));
    let mut rest = commands;
    while let Some(at) = FINDER.find(rest) {
        rest = &rest[at + LENGTH.len()..];
        if rest
            .get(..7)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"restore"))
        {
            return true;
        }
    }
    false
}

/// The command to send to this release instead of `command`; `None` if it needs no change.
fn substitute(
    command: &Request,
    release: Release,
    conversion: &mut Conversion,
) -> Result<Option<Request>, Obstacle> {
    let (format, is) = (release.format(), |name| command.arg_is(0, name));
    // If both the store's release and the dump's format are unknown, assume that the format is the
    // store's own.
    let is_readable = |it: &Dump<'_>| {
        format.covers(it.format()) || release.is_unknown() && !it.format().is_known()
    };
    let unreadable = |at| Dump::of(command.arg(at)).filter(|it| !is_readable(it));
    let nothing = || Request::from_args(&["PING"]);
    if is("restore")
        && let Some(dump) = unreadable(3)
    {
        Ok(Some(command.with_arg(3, &conversion.value(dump)?)))
    } else if is("function")
        && command.arg_is(1, "restore")
        && let Some(dump) = unreadable(2)
    {
        let payload = conversion.libraries(dump)?;
        Ok(Some(
            payload.map_or_else(nothing, |it| command.with_arg(2, &it)),
        ))
    } else if !format.has_field_lifetimes() && is("hpexpireat") {
        Err(Obstacle::FieldLifetimes)
    } else if !format.has_stream_producers() && !release.is_unknown() && is("xcfgset") {
        let is_default =
            [3, 5].map(|at| command.number(at)) == [Some(DEFAULT_PRODUCER_LIMIT.into()); 2];
        is_default
            .then(|| Some(nothing()))
            .ok_or(Obstacle::Producers)
    } else if format.has_stream_counters() {
        Ok(None)
    } else {
        Ok(without_stream_counters(command))
    }
}

fn without_stream_counters(command: &Request) -> Option<Request> {
    let counters = if command.arg_is(0, "xsetid") {
        3..command.len()
    } else if command.arg_is(0, "xgroup") {
        let at = (5..command.len()).find(|at| command.arg_is(*at, "entriesread"))?;
        at..at + 2
    } else {
        return None;
    };
    let kept = (0..command.len()).filter(|at| !counters.contains(at));
    Some(Request::from_args(
        &kept.map(|at| command.arg(at)).collect::<Vec<_>>(),
    ))
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::hidden::Gist;
    use dynomite_protocol::rdb::checksum;
    use dynomite_protocol::store::Vendor;

    use super::*;

    fn redis(version: &str) -> Recipient {
        Recipient::new(Some(Release::new(Some(Vendor::Redis), version)))
    }

    fn value(content: &[u8], format: u8) -> Bytes {
        let checked = [content, &[format, 0]].concat();
        restore(
            b"the 'key'",
            &[&checked[..], &checksum(&checked).to_le_bytes()].concat(),
            5,
        )
    }

    #[test]
    fn effects_that_the_store_reads_keep_their_memory() {
        for (version, effects) in [
            ("7.2.0", write::strings_reply(["SET", "restore", "$7\r\n"])),
            ("7.2.0", value(b"\0\xc0\x07", 11)),
            ("99.0.0", value(b"\0\xc0\x07", 70)),
        ] {
            let mut adapted = effects.clone();
            redis(version).adapt_effects(&mut adapted);
            assert_eq!(adapted.as_ptr(), effects.as_ptr());
        }
    }

    #[test]
    fn an_unfit_value_costs_no_other_value() {
        let among_arrays = |middle| [value(&[28], 14), middle, value(&[28], 14)].concat();
        let mut effects = among_arrays(value(b"\0\xc0\x07", 14)).into();
        redis("7.2.0").adapt_effects(&mut effects);
        assert_eq!(effects, among_arrays(value(b"\0\x017", 11)));
    }

    #[test]
    fn a_refusal_names_the_release_and_only_quotes_the_key() {
        let reply = redis("7.2.4")
            .adapt_move(value(&[28], 14))
            .unwrap_err()
            .reply();
        assert_eq!(Unfit::split_reply(&reply).unwrap().1, b"the 'key'");
        let gist = Gist::of_answer(&reply).to_string();
        assert!(
            gist.contains("Redis 7.2.4 cannot take") && !gist.contains("key"),
            "{gist}"
        );
    }
}
