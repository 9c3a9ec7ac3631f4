//! The table of known store bugs and their workarounds. Each row names its test in
//! `dynomite-server/tests/order/store_faults.rs`.

use std::collections::BTreeSet;

use dynomite_protocol::resp::Request;
use dynomite_protocol::store::Vendor::{Redis, Valkey};
use dynomite_protocol::store::{Release, Vendor};

use super::super::effects::key_places;
use super::call_guard::{CallGuard, after_each, contains, rewrite};
use super::doubts::{Doubts, Part};
use crate::command::name_in;
use crate::lua::include_lua;
use crate::store::commands;

#[derive(Debug)]
pub(super) struct Fault {
    /// The first release of each vendor that has the bug. The workaround is harmless on a later
    /// release that has fixed the bug.
    since: &'static [(Vendor, (u16, u16))],
    pub(super) effects: &'static [&'static str],
    pub(super) needs_field_lifetimes: bool,
    pub(super) correction: fn(&Request, &mut Doubts) -> Verdict,
}

/// Whether the followers get the effect.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Keep,
    Drop,
}

impl Fault {
    pub(super) fn affects(&self, release: Release) -> bool {
        let mut since = self.since.iter();
        since.any(|&(vendor, series)| release.is_at_least(vendor, series))
    }
}

pub(super) const FAULTS: &[Fault] = &[
    // A replica or an append-only file that replays `HPERSIST` after the field's old TTL has run
    // out ignores the command.
    // Test: a_late_hpersist_keeps_its_field
    Fault {
        since: &[(Redis, (7, 4))],
        effects: &["hpersist"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            doubts.add(effect.arg(1), Part::Fields, fields(effect));
            Verdict::Keep
        },
    },
    // An append-only file that replays `HINCRBY` after the field's TTL has run out counts from 0.
    // That is visible only if the TTL was extended, so the workaround is triggered by the extension
    // and not by each increment.
    // Test: a_counter_with_an_extended_lifetime_survives_a_restart
    Fault {
        since: &[(Redis, (7, 4))],
        effects: &["hpexpireat"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            if !has_option(effect, "nx") && !has_option(effect, "lt") {
                doubts.add(effect.arg(1), Part::Counters, fields(effect));
            }
            Verdict::Keep
        },
    },
    // An append-only file that replays `HSETEX FXX` after a field's old TTL has run out writes
    // nothing.
    // Test: a_write_to_existing_fields_survives_a_restart
    Fault {
        since: &[(Redis, (8, 0))],
        effects: &["hsetex"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            if has_option(effect, "fxx") {
                doubts.add(effect.arg(1), Part::Fields, fields(effect));
            }
            Verdict::Keep
        },
    },
    // The leader skips expired fields, but the effect lists them. A replica deletes them, and loses
    // the key's TTL if that empties the hash. An effect with a single field is correct, because
    // that field must have changed.
    // Test: a_hash_has_one_lifetime_after_its_expired_field_was_deleted
    Fault {
        since: &[(Valkey, (9, 0))],
        effects: &["hdel", "hgetdel"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            if fields(effect).nth(1).is_some() {
                doubts.add(effect.arg(1), Part::ExpiredFields, fields(effect));
                doubts.add(effect.arg(1), Part::Existence, []);
            }
            Verdict::Keep
        },
    },
    // The leader skips expired fields here too, but these effects make a replica revive them.
    // Test: an_expired_field_does_not_return
    Fault {
        since: &[(Valkey, (9, 0))],
        effects: &["hpersist", "hpexpireat"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            if fields(effect).nth(1).is_some() {
                doubts.add(effect.arg(1), Part::ExpiredFields, fields(effect));
            }
            Verdict::Keep
        },
    },
    // The effect of `HSETEX` omits the key if the key's name is also the name of a condition, such
    // as `NX`.
    // Test: a_key_that_is_named_like_an_option_reaches_the_followers
    Fault {
        since: &[(Valkey, (9, 0))],
        effects: &["hsetex"],
        needs_field_lifetimes: false,
        correction: restate_lost_key,
    },
    // `HSETEX` first replicates an `HDEL` of the expired fields. If the hash has no other field, a
    // replica deletes the key and recreates it without its TTL.
    // Test: a_hash_keeps_its_lifetime_when_its_only_field_is_replaced
    Fault {
        since: &[(Redis, (8, 0)), (Valkey, (9, 0))],
        effects: &["hsetex"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            if doubts.follows_field_deletion() {
                doubts.add(effect.arg(1), Part::Lifetime, []);
            }
            Verdict::Keep
        },
    },
    // After `COPY`, the leader's copy has no expired fields. A replica's copy has them, and nothing
    // ever deletes them.
    // Test: a_copy_has_no_expired_fields
    Fault {
        since: &[(Valkey, (9, 0))],
        effects: &["copy"],
        needs_field_lifetimes: true,
        correction: |effect, doubts| {
            doubts.add_target(effect, Part::Hash);
            Verdict::Keep
        },
    },
    // If `MSETEX` lists a key twice with an expiry time in the past, the key expires in between,
    // and its `DEL` is replicated first. On a replica the condition `XX` then fails, so the other
    // keys keep their old values.
    // Test: a_repeated_key_that_expires_at_once_spares_no_other_key
    Fault {
        since: &[(Redis, (8, 4)), (Valkey, (9, 1))],
        effects: &["msetex"],
        needs_field_lifetimes: false,
        correction: |effect, doubts| {
            let count = effect.number(1).and_then(|it| usize::try_from(it).ok());
            let count = count.unwrap_or_default().min(effect.len());
            if (2 + 2 * count..effect.len()).any(|at| effect.arg_is(at, "xx")) {
                let keys: BTreeSet<_> = effect.args_from(2).step_by(2).take(count).collect();
                for key in keys.iter().filter(|_| keys.len() < count) {
                    doubts.add(key, Part::Value, []);
                }
            }
            Verdict::Keep
        },
    },
    // `SORT` is replicated as a command, so each store sorts for itself. Members of a set with
    // equal weights stay in the store's internal order, and a pattern may read a field that has
    // expired in only one store.
    // Test: a_sorted_list_has_one_order
    Fault {
        since: &[(Redis, (6, 2)), (Valkey, (7, 2))],
        effects: &["sort"],
        needs_field_lifetimes: false,
        correction: |effect, doubts| {
            if crate::command::sort_pattern(effect).is_some()
                && let Some(&at) = key_places(effect).last()
            {
                doubts.add(effect.arg(at), Part::Value, []);
            }
            Verdict::Keep
        },
    },
    // In a sorted set with different scores, a lexicographic range depends on the random shape of
    // the store's skip list.
    // Test: a_range_of_names_is_the_same_in_all_replicas
    Fault {
        since: &[(Redis, (6, 2)), (Valkey, (7, 2))],
        effects: &["zremrangebylex", "zrangestore"],
        needs_field_lifetimes: false,
        correction: |effect, doubts| {
            if effect.arg_is(0, "zremrangebylex") {
                doubts.add(effect.arg(1), Part::MixedScores, []);
            } else if (5..effect.len()).any(|at| effect.arg_is(at, "bylex")) {
                doubts.add(effect.arg(1), Part::Value, []);
            }
            Verdict::Keep
        },
    },
    // Top-K decays its counters randomly. A t-digest merges its values whenever it is read or
    // saved, so its content depends on when that happens. `DUMP` merges them, after which reads
    // change nothing.
    // Test: chance_and_the_clock_give_all_replicas_one_value, in `modules.rs`
    Fault {
        since: &[(Redis, (6, 2)), (Valkey, (7, 2))],
        effects: &["topk.add", "topk.incrby", "tdigest.add", "tdigest.merge"],
        needs_field_lifetimes: false,
        correction: |effect, doubts| {
            doubts.add(effect.arg(1), Part::Value, []);
            Verdict::Keep
        },
    },
    // Each store uses its own clock for a sample without a timestamp. The guard `TIMED_INCREMENT`
    // makes that rare.
    // Test: chance_and_the_clock_give_all_replicas_one_value, in `modules.rs`
    Fault {
        since: &[(Redis, (6, 2)), (Valkey, (7, 2))],
        effects: &["ts.add", "ts.incrby", "ts.decrby"],
        needs_field_lifetimes: false,
        correction: |effect, doubts| {
            let option = || (1..effect.len()).find(|&at| effect.arg_is(at, "timestamp"));
            let before = effect.arg_is(0, "ts.add").then_some(1).or_else(option);
            if before.is_none_or(|at| effect.arg_is(at + 1, "*")) {
                doubts.add(effect.arg(1), Part::Value, []);
            }
            Verdict::Keep
        },
    },
];

/// The rewrite of requests that this release needs, for the bugs that leave no usable effect.
pub(super) fn request_correction<const MODULES: usize>(release: Release) -> Rewrite {
    if release.is_at_least(Redis, (8, 0)) {
        |it| rewrite([LIBRARY_GUARDS, MODULE_GUARDS[MODULES]], it)
    } else if release.is_at_least(Valkey, (9, 1)) {
        |it| rewrite([&[SILENT_GROWTH, KEY_WITH_NUL], MODULE_GUARDS[MODULES]], it)
    } else if release.is_at_least(Valkey, (9, 0)) {
        |it| {
            rewrite(
                [
                    &[SILENT_GROWTH, KEY_WITH_NUL, SHORT_ANSWER],
                    MODULE_GUARDS[MODULES],
                ],
                it,
            )
        }
    } else if grows_silently(release) {
        |it| {
            rewrite(
                [
                    &[SILENT_GROWTH, EXACT_TRIM, EXACTLY_TRIMMING_ADD],
                    MODULE_GUARDS[MODULES],
                ],
                it,
            )
        }
    } else {
        |it| {
            rewrite(
                [
                    &[EMPTY_HASH, EXACT_TRIM, EXACTLY_TRIMMING_ADD],
                    MODULE_GUARDS[MODULES],
                ],
                it,
            )
        }
    }
}

/// The guards for function libraries. They do not depend on the current release, because a library
/// outlives the release that loaded it. Redis 8 has all of these bugs.
pub(super) const LIBRARY_GUARDS: &[CallGuard] = &[
    SILENT_GROWTH,
    VECTOR_UPDATE,
    STREAM_TRIM,
    TRIMMING_ADD,
    SILENT_RELEASE,
];

/// The guards for bugs of modules, which any release may load. There are three lists, because the
/// guards for `COPY` and `JSON.MSET` turn common requests into scripts. Rings without the affected
/// module need not pay for that.
#[rustfmt::skip]
pub(super) const MODULE_GUARDS: [&[CallGuard]; 3] = [
    &[TIMED_INCREMENT, TIMED_DECREMENT, COMPACTION_RULE, ITEM_WITH_NUL, COUNTED_ITEM_WITH_NUL, LOADED_FILTER],
    &[TIMED_INCREMENT, TIMED_DECREMENT, COMPACTION_RULE, ITEM_WITH_NUL, COUNTED_ITEM_WITH_NUL, COPIED_SERIES],
    &[
        TIMED_INCREMENT, TIMED_DECREMENT, COMPACTION_RULE, ITEM_WITH_NUL, COUNTED_ITEM_WITH_NUL, LOADED_FILTER,
        REPEATED_DOCUMENT,
    ],
];

/// Indexes into [`MODULE_GUARDS`].
pub(super) const WITH_OTHER_MODULES: usize = 0;
pub(super) const WITH_TIME_SERIES: usize = 1;
pub(super) const WITH_CRASHING_JSON: usize = 2;

pub(super) type Rewrite = fn(&[u8]) -> Option<Request>;

/// `VADD` replicates nothing when it changes an existing element. So the guard removes the element
/// and adds it again. Meanwhile a temporary second element keeps the set alive, with its settings
/// and its TTL. The guard also drops the option `CAS`, because a store crashes when it loads that
/// option from its append-only file.
// Tests: a_changed_vector_reaches_the_followers, a_vector_with_cas_survives_a_restart
const VECTOR_UPDATE: CallGuard = CallGuard {
    command: "vadd",
    is_needed: |_| true,
    takes_requests: true,
    body: include_lua!("calls/vector_update.lua"),
};

/// A trim with `DELREF` or `ACKED` can leave an empty node in the stream's radix tree, and then no
/// store can load the snapshot. With `MINID ~`, its effect also trims too little. So the guard
/// deletes the entries with `XDELEX` instead, after validating the options with a trim of a missing
/// key. It also does the work of [`EXACT_TRIM`].
// Test: a_stream_is_trimmed_alike
const STREAM_TRIM: CallGuard = CallGuard {
    command: "xtrim",
    is_needed: |it| {
        (contains(it, "delref") || contains(it, "acked"))
            && (contains(it, "minid") || contains(it, "maxlen"))
            || has_exact_minid(it)
    },
    takes_requests: true,
    body: include_lua!("calls/stream_trim.lua"),
};
const TRIMMING_ADD: CallGuard = CallGuard {
    command: "xadd",
    ..STREAM_TRIM
};

/// An exact trim by `MINID` leaves an empty node in the stream's radix tree if only deleted entries
/// follow in that node. So the guard extends the trim to the first entry that stays. Only Redis 8.8
/// refuses to load such a node, but it may replace an older release, or load its backup.
// Test: a_trim_leaves_no_node_without_entries
const EXACT_TRIM: CallGuard = CallGuard {
    is_needed: has_exact_minid,
    ..STREAM_TRIM
};
const EXACTLY_TRIMMING_ADD: CallGuard = CallGuard {
    command: "xadd",
    ..EXACT_TRIM
};

/// Whether the text may contain `MINID` without `~`. A longer name that contains these letters,
/// such as `adminId`, does not count.
fn has_exact_minid(text: &[u8]) -> bool {
    after_each(text, "minid").any(|rest| {
        let before = text[..text.len() - rest.len() - "minid".len()].last();
        !before.is_some_and(u8::is_ascii_alphabetic) && !rest.starts_with(b"\r\n$1\r\n~")
    })
}

/// `XDELEX DELREF` replicates nothing if it only removes pending entries. So the guard first
/// removes them with `XACK`, after validating the options with a call for a missing key.
// Test: a_deleted_entry_is_pending_in_no_replica
const SILENT_RELEASE: CallGuard = CallGuard {
    command: "xdelex",
    is_needed: |it| contains(it, "delref"),
    takes_requests: true,
    body: include_lua!("calls/silent_release.lua"),
};

/// `BITFIELD` creates or extends its string even if all its writes fail with an overflow, and then
/// replicates nothing.
// Test: a_string_grows_alike_when_a_bit_field_overflows
const SILENT_GROWTH: CallGuard = CallGuard {
    command: "bitfield",
    is_needed: |it| contains(it, "overflow") && contains(it, "fail"),
    // Lua would round the numbers in the answer, so direct requests are handled by `doubt_lengths`
    // instead.
    takes_requests: false,
    body: include_lua!("calls/silent_growth.lua"),
};

pub(super) fn grows_silently(release: Release) -> bool {
    release.is_at_least(Redis, (7, 0)) || release.is_at_least(Valkey, (7, 2))
}

/// Marks the length of each `BITFIELD` key as doubtful, also inside transactions and other wrapped
/// requests. A value that merely looks like `BITFIELD` does no harm.
pub(super) fn doubt_lengths(payload: &[u8], doubts: &mut Doubts) {
    let name = name_in(payload);
    let may_have_it = name.eq_ignore_ascii_case(b"bitfield") || name.starts_with(b"dyno_");
    if !may_have_it || !(SILENT_GROWTH.is_needed)(payload) {
        return;
    }
    let mut rest = payload;
    while let Some(after) = after_each(rest, "bitfield\r\n$").next() {
        let digits = after.iter().take(9).take_while(|it| it.is_ascii_digit());
        let (start, length) = digits.fold((2, 0), |(at, sum), it| {
            (at + 1, sum * 10 + usize::from(it - b'0'))
        });
        let Some(key) = after.get(start..start + length) else {
            return;
        };
        doubts.add(key, Part::Length, []);
        doubts.add(key, Part::Existence, []);
        rest = &after[start + length..];
    }
}

/// The store compares options only up to a NUL byte, so the effect of `HSETEX` also omits a key
/// that begins like an option followed by a NUL. Such a key cannot be guessed for a correction, so
/// the guard refuses it.
// Test: a_key_that_cannot_reach_the_followers_is_refused
const KEY_WITH_NUL: CallGuard = CallGuard {
    command: "hsetex",
    is_needed: |it| contains(it, "x\0"),
    takes_requests: true,
    body: include_lua!("calls/key_with_nul.lua"),
};

/// `HPERSIST` on a key of another type announces one answer for each field, but sends a single
/// error. That puts the connection out of sync. In a script, it breaks all later scripts until the
/// store restarts.
// Test: hpersist_of_another_type_harms_no_other_request
const SHORT_ANSWER: CallGuard = CallGuard {
    command: "hpersist",
    is_needed: |it| {
        !name_in(it).eq_ignore_ascii_case(b"hpersist")
            || commands(it).all(|request| request.len() <= MOST_WORDS_IN_LUA)
    },
    takes_requests: true,
    body: include_lua!("calls/short_answer.lua"),
};
const MOST_WORDS_IN_LUA: usize = 7900;

/// `HINCRBYFLOAT` by infinity fails, but leaves an empty hash in the leader's store.
// Test: a_failed_increment_leaves_no_key
const EMPTY_HASH: CallGuard = CallGuard {
    command: "hincrbyfloat",
    is_needed: |it| contains(it, "inf"),
    takes_requests: true,
    body: include_lua!("calls/empty_hash.lua"),
};

/// The guard adds the leader's time as an option. Correcting the key afterwards would replicate the
/// whole time series.
// Test: chance_and_the_clock_give_all_replicas_one_value, in `modules.rs`
const TIMED_INCREMENT: CallGuard = CallGuard {
    command: "ts.incrby",
    is_needed: |it| contains(it, ".incrby"),
    takes_requests: true,
    body: include_lua!("calls/timed_increment.lua"),
};
const TIMED_DECREMENT: CallGuard = CallGuard {
    command: "ts.decrby",
    is_needed: |it| contains(it, ".decrby"),
    ..TIMED_INCREMENT
};

/// The dump of a Top-K contains each item only up to its first NUL byte, but with its full length.
/// The next write then reads beyond that item, and may crash the store.
// Test: what_a_ring_cannot_keep_safe_is_refused, in `modules.rs`
const ITEM_WITH_NUL: CallGuard = CallGuard {
    command: "topk.add",
    is_needed: |it| contains(it, "topk.") && (it.contains(&0) || contains(it, "call")),
    takes_requests: true,
    body: "for i = 2, #a do if tostring(a[i]):find('%z') then return fail('ERR Dynomite: Top-K cannot save an item \
        with a NUL byte: send it as text, such as hexadecimal digits') end end return call(name, ...)",
};
const COUNTED_ITEM_WITH_NUL: CallGuard = CallGuard {
    command: "topk.incrby",
    ..ITEM_WITH_NUL
};

/// The copy of a time series shares memory with its source, if the source has no labels and was
/// loaded from a file or a dump. A replica then frees that memory twice, and does so again whenever
/// it loads its append-only file.
// Test: a_copy_is_guarded_only_beside_time_series, in `mod.rs`
const COPIED_SERIES: CallGuard = CallGuard {
    command: "copy",
    is_needed: |_| true,
    takes_requests: true,
    body: "if a[1] and R.call('TYPE', a[1]).ok == 'TSDB-TYPE' then return fail('ERR Dynomite: COPY of a time series \
        can crash the store: use DUMP and RESTORE') end return call(name, ...)",
};

/// `command/modules.rs` says why a ring refuses this command.
// Test: what_a_ring_cannot_keep_safe_is_refused, in `modules.rs`
const COMPACTION_RULE: CallGuard = CallGuard {
    command: "ts.createrule",
    is_needed: |it| contains(it, ".createrule"),
    takes_requests: false,
    body: "return fail('ERR Dynomite: TS.CREATERULE is not supported: use the option AGGREGATION when you read')",
};

/// `command/modules.rs` says why a ring refuses this command.
// Test: what_a_ring_cannot_keep_safe_is_refused, in `modules.rs`
const LOADED_FILTER: CallGuard = CallGuard {
    command: "bf.load",
    is_needed: |it| contains(it, ".load"),
    takes_requests: false,
    body: "return fail('ERR Dynomite: BF.LOAD is not supported: use DUMP and RESTORE')",
};

/// The version numbers that valkey-json 1.0.0, 1.0.1 and 1.0.2 report.
pub(super) const CRASHING_JSON: [u64; 3] = [10_000, 10_010, 10_002];

/// The releases in [`CRASHING_JSON`] check all paths of a `JSON.MSET` first, and crash the store if
/// an earlier write to the same key has removed a path. A function library outlives the module's
/// version, so the guard checks the version itself when it runs.
// Test: a_repeated_document_is_refused_only_where_it_could_crash_the_store, in `modules.rs`
const REPEATED_DOCUMENT: CallGuard = CallGuard {
    command: "json.mset",
    is_needed: |it| {
        let repeats_key = |request: Request| {
            let mut keys = BTreeSet::new();
            !request.args_from(1).step_by(3).all(|key| keys.insert(key))
        };
        contains(it, ".mset")
            && (!name_in(it).eq_ignore_ascii_case(b"json.mset") || commands(it).any(repeats_key))
    },
    takes_requests: true,
    body: include_lua!("calls/repeated_document.lua"),
};

/// Handles an `HSETEX` effect that has lost its key. It is unknown which key that was, so the
/// fields are rewritten in every key that is named like a condition.
fn restate_lost_key(effect: &Request, doubts: &mut Doubts) -> Verdict {
    let has_number = effect.number(2).is_some();
    // This is also a valid effect for the key `keepttl`.
    let is_ambiguous = effect.arg_is(1, "keepttl") && effect.arg_is(2, "fields");
    // The store cannot parse its own effect for a key named `fields`. `HINCRBY` causes that effect.
    let is_unreadable = effect.arg_is(1, "fields") && !has_number;
    if !has_number && !is_ambiguous && !is_unreadable {
        return Verdict::Keep;
    }
    let keys = ["nx", "xx", "fnx", "fxx"].into_iter().flat_map(spellings);
    let keys = keys.chain((!has_number).then(|| effect.arg(1).to_vec()));
    let word =
        (1 + usize::from(is_unreadable)..effect.len()).find(|&at| effect.arg_is(at, "fields"));
    let fields = || effect.args_from(word.unwrap_or(0) + 2).step_by(2);
    for key in keys {
        doubts.add(&key, Part::Fields, fields());
        doubts.add(&key, Part::ExpiredFields, fields());
        doubts.add(&key, Part::Existence, []);
    }
    // When the store loads that effect from its append-only file, it writes to the wrong key,
    // rejects the effect, or fails to start.
    doubts.add_file();
    Verdict::Drop
}

/// A word in every combination of lower-case and upper-case letters.
fn spellings(word: &str) -> impl Iterator<Item = Vec<u8>> {
    (0..1 << word.len()).map(move |capitals: u32| {
        let letter = |(at, letter): (usize, u8)| match capitals >> at & 1 {
            0 => letter,
            _ => letter.to_ascii_uppercase(),
        };
        word.bytes().enumerate().map(letter).collect()
    })
}

/// The argument positions of the fields and their values, and how many arguments each field has.
fn field_places(effect: &Request) -> (std::ops::Range<usize>, usize) {
    if effect.arg_is(0, "hdel") {
        return (2..effect.len(), 1);
    }
    let width = 1 + usize::from(effect.arg_is(0, "hsetex"));
    let word = (2..effect.len()).find(|&at| effect.arg_is(at, "fields"));
    let places = word.and_then(|at| {
        let count = usize::try_from(effect.number(at + 1)?).ok()?;
        Some(at + 2..effect.len().min(at + 2 + count.min(effect.len()) * width))
    });
    (places.unwrap_or(0..0), width)
}

fn fields(effect: &Request) -> impl Iterator<Item = &[u8]> {
    let (places, width) = field_places(effect);
    places.step_by(width).map(|at| effect.arg(at))
}

/// Whether the effect has this option. Some releases also accept options after the fields.
fn has_option(effect: &Request, option: &str) -> bool {
    let (places, _) = field_places(effect);
    let mut others = (2..places.start).chain(places.end.max(2)..effect.len());
    others.any(|at| effect.arg_is(at, option))
}
