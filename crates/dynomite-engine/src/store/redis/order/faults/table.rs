//! Lists the known store bugs and their workarounds. A workaround usually marks a part of a key in
//! `Doubts`, so that the leader writes that part again. Each row names its test in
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

/// Whether the followers get a command that the leader's store has replicated.
#[derive(Debug)]
pub(super) enum Verdict {
    Keep,
    Drop,
    /// The followers get this command instead.
    Replace(Request),
}

impl Fault {
    pub(super) fn affects(&self, release: Release) -> bool {
        let mut since = self.since.iter();
        since.any(|&(vendor, series)| release.is_at_least(vendor, series))
    }
}

pub(super) const FAULTS: &[Fault] = &[
    // Rewrite the fields, because a replica or an append-only file ignores an `HPERSIST` that it
    // replays after the field's old TTL has run out.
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
    // A store counts from 0 if it replays `HINCRBY` from its append-only file after the field's TTL
    // has run out. That is visible only if the TTL was extended. So rewrite the counters after an
    // extension, and not after each increment.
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
    // Rewrite the fields, because a store writes nothing if it replays `HSETEX FXX` from its
    // append-only file after a field's old TTL has run out.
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
    // The leader's store skips expired fields, but lists them in the replicated command. A replica
    // deletes these fields, and loses the key's TTL if that empties the hash. A command with a
    // single field needs no workaround, because that field must have changed.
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
    // The leader's store skips expired fields, but lists them in these replicated commands too. A
    // replica then revives the fields, so delete them again.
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
    // The store replicates `HSETEX` without its key if the key's name is also the name of a
    // condition, such as `NX`.
    // Test: a_key_that_is_named_like_an_option_reaches_the_followers
    Fault {
        since: &[(Valkey, (9, 0))],
        effects: &["hsetex"],
        needs_field_lifetimes: false,
        correction: restate_lost_key,
    },
    // `HSETEX` first replicates an `HDEL` of the expired fields. If the hash has no other field, a
    // replica deletes the key and recreates it without its TTL. So rewrite the TTL.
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
    // After `COPY`, the new hash has no expired fields on the leader. On a replica it has them, and
    // nothing ever deletes them. So rewrite the new hash.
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
    // If `MSETEX` lists a key twice with an expiry time in the past, the key expires between the
    // two writes. The store replicates that `DEL` before the `MSETEX`. On a replica the condition
    // `XX` then fails, and the other keys keep their old values. So rewrite all the keys.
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
    // `RESTORE` does not check whether its TTL overflows. Some builds then keep the key until their
    // next active expiry cycle, and replicate a negative expiry time, which no store accepts. So
    // let the followers keep the key until the leader deletes it, and rewrite the append-only file.
    // Test: a_restored_key_whose_ttl_overflows_is_not_rejected
    Fault {
        since: &[(Redis, (7, 0)), (Valkey, (7, 2))],
        effects: &["restore"],
        needs_field_lifetimes: false,
        correction: |effect, doubts| {
            if !effect.arg(2).starts_with(b"-") {
                return Verdict::Keep;
            }
            doubts.add_file();
            Verdict::Replace(effect.with_arg(2, i64::MAX.to_string().as_bytes()))
        },
    },
    // Rewrite the result of `SORT`, because each store sorts for itself and may get a different
    // result. Set members with equal weights stay in the store's internal order. A pattern may also
    // read a field that has expired in only one store.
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
    // Rewrite the result, because stores may disagree on a lexicographic range. In a sorted set
    // with different scores, the range depends on the random shape of the store's skip list.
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
    // Rewrite the whole key, because these types are not deterministic. Top-K decays its counters
    // randomly. A t-digest merges its values whenever it is read or saved, so its content depends
    // on when that happens. The rewrite's `DUMP` merges the values, after which reads change
    // nothing.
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
    // Rewrite the time series after a sample without a timestamp, because each store would use its
    // own clock. This is rare, because `TIMED_INCREMENT` adds a timestamp to the request.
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

/// Returns the function that rewrites requests for this store release. It wraps risky commands in
/// Lua code (*guards*), for the bugs that cannot be corrected from the replicated commands.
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

/// The guards that are added to function libraries. They do not depend on the store's current
/// release, because a library stays loaded after an upgrade. Redis 8 has all of these bugs.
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

/// Guards against a bug of `VADD`, which replicates nothing when it changes an existing element.
/// The guard's Lua code removes the element and adds it again. Meanwhile a temporary second element
/// keeps the set alive, with its settings and its TTL. The guard also drops the option `CAS`,
/// because a store crashes when it loads that option from its append-only file.
// Tests: a_changed_vector_reaches_the_followers, a_vector_with_cas_survives_a_restart
const VECTOR_UPDATE: CallGuard = CallGuard {
    command: "vadd",
    is_needed: |_| true,
    takes_requests: true,
    body: include_lua!("calls/vector_update.lua"),
};

/// Guards against bugs of a stream trim with `DELREF` or `ACKED`. Such a trim can leave an empty
/// node in the stream's radix tree, and then no store can load the snapshot. With `MINID ~`,
/// replicas also trim too little. So the guard's Lua code deletes the entries with `XDELEX`
/// instead. It first validates the options by trimming a key that does not exist. It also does the
/// work of [`EXACT_TRIM`].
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

/// Guards against a bug of an exact trim by `MINID`. The trim leaves an empty node in the stream's
/// radix tree if the rest of that node has only deleted entries. So the guard extends the trim to
/// the first entry that stays. Only Redis 8.8 refuses to load an empty node. Older releases need
/// the guard too, because Redis 8.8 may later load their files or backups.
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

/// Guards against a bug of `XDELEX DELREF`, which replicates nothing if it only removes pending
/// entries. The guard's Lua code validates the options on a key that does not exist, and then
/// removes the pending entries with `XACK` before the real call.
// Test: a_deleted_entry_is_pending_in_no_replica
const SILENT_RELEASE: CallGuard = CallGuard {
    command: "xdelex",
    is_needed: |it| contains(it, "delref"),
    takes_requests: true,
    body: include_lua!("calls/silent_release.lua"),
};

/// Guards against a bug of `BITFIELD`. If all its writes fail with an overflow, it still creates or
/// extends its string, but replicates nothing.
// Test: a_string_grows_alike_when_a_bit_field_overflows
const SILENT_GROWTH: CallGuard = CallGuard {
    command: "bitfield",
    is_needed: |it| contains(it, "overflow") && contains(it, "fail"),
    // Do not turn direct requests into scripts, because Lua would round the numbers in the answer.
    // `doubt_lengths` handles those requests instead.
    takes_requests: false,
    body: include_lua!("calls/silent_growth.lua"),
};

pub(super) fn grows_silently(release: Release) -> bool {
    release.is_at_least(Redis, (7, 0)) || release.is_at_least(Valkey, (7, 2))
}

/// Marks the length of each `BITFIELD` key for rewriting, also inside transactions and other
/// wrapped requests. This is a plain text search. A value that merely looks like `BITFIELD` does no
/// harm.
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

/// Refuses `HSETEX` for a key that begins with an option's name and a NUL byte. The store compares
/// options only up to a NUL, so it mistakes the key for an option and omits it from the replicated
/// command. The engine could not guess the key afterwards to correct the replicas.
// Test: a_key_that_cannot_reach_the_followers_is_refused
const KEY_WITH_NUL: CallGuard = CallGuard {
    command: "hsetex",
    is_needed: |it| contains(it, "x\0"),
    takes_requests: true,
    body: include_lua!("calls/key_with_nul.lua"),
};

/// Guards against a bug of `HPERSIST` on a key that is not a hash. The store announces one answer
/// for each field, but sends a single error. That puts the connection out of sync. In a script, it
/// breaks all later scripts until the store restarts.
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

/// Guards against a bug of `HINCRBYFLOAT`. An increment by infinity fails, but leaves an empty hash
/// in the leader's store.
// Test: a_failed_increment_leaves_no_key
const EMPTY_HASH: CallGuard = CallGuard {
    command: "hincrbyfloat",
    is_needed: |it| contains(it, "inf"),
    takes_requests: true,
    body: include_lua!("calls/empty_hash.lua"),
};

/// Adds the leader's time to `TS.INCRBY` as its timestamp, so that the replicas do not use their
/// own clocks. Correcting the key afterwards would replicate the whole time series.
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

/// Refuses Top-K items that contain a NUL byte. `DUMP` saves such an item only up to the NUL, but
/// with its full length. The next write to the restored key then reads beyond the item, and may
/// crash the store.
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

/// Refuses `COPY` of a time series. The copy shares memory with its source, if the source has no
/// labels and was loaded from a file or a dump. A replica then frees that memory twice, and does so
/// again whenever it loads its append-only file.
// Test: a_copy_is_guarded_only_beside_time_series, in `mod.rs`
const COPIED_SERIES: CallGuard = CallGuard {
    command: "copy",
    is_needed: |_| true,
    takes_requests: true,
    body: "if a[1] and R.call('TYPE', a[1]).ok == 'TSDB-TYPE' then return fail('ERR Dynomite: COPY of a time series \
        can crash the store: use DUMP and RESTORE') end return call(name, ...)",
};

/// Refuses `TS.CREATERULE` inside scripts too. `command/modules.rs` says why a ring refuses this
/// command.
// Test: what_a_ring_cannot_keep_safe_is_refused, in `modules.rs`
const COMPACTION_RULE: CallGuard = CallGuard {
    command: "ts.createrule",
    is_needed: |it| contains(it, ".createrule"),
    takes_requests: false,
    body: "return fail('ERR Dynomite: TS.CREATERULE is not supported: use the option AGGREGATION when you read')",
};

/// Refuses `BF.LOAD` inside scripts too, because valkey-bloom replicates it as an insertion of the
/// whole payload as one item.
// Test: what_a_ring_cannot_keep_safe_is_refused, in `modules.rs`
const LOADED_FILTER: CallGuard = CallGuard {
    command: "bf.load",
    is_needed: |it| contains(it, ".load"),
    takes_requests: false,
    body: "return fail('ERR Dynomite: BF.LOAD is not supported: use DUMP and RESTORE')",
};

/// The versions of valkey-json in which `JSON.MSET` can crash the store: 1.0.0, 1.0.1 and 1.0.2, as
/// the module reports them.
pub(super) const CRASHING_JSON: [u64; 3] = [10_000, 10_010, 10_002];

/// Guards against a `JSON.MSET` that lists a key twice. The versions in [`CRASHING_JSON`] check all
/// paths first, and crash the store if the first write removes the path of the second. The guard's
/// Lua code checks the module's version when it runs, because a function library stays loaded after
/// an upgrade.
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

/// Handles an `HSETEX` that the store has replicated without its key. The key must have the name of
/// a condition such as `NX`, but it is unknown which. So the leader rewrites the fields in every
/// key with such a name.
fn restate_lost_key(effect: &Request, doubts: &mut Doubts) -> Verdict {
    let has_number = effect.number(2).is_some();
    // This form may have lost its key, but it is also a correct command for a key named `keepttl`.
    let is_ambiguous = effect.arg_is(1, "keepttl") && effect.arg_is(2, "fields");
    // For a key named `fields`, the store replicates `HINCRBY` as an `HSETEX` that no store can
    // parse.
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
    // Have the append-only file rewritten too. When the store loads the broken command from that
    // file, it writes to the wrong key, rejects the command, or fails to start.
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

/// The argument positions of a hash command's fields and their values, and how many arguments each
/// field has.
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

/// Whether a replicated hash command has this option. Some releases also accept options after the
/// fields.
fn has_option(effect: &Request, option: &str) -> bool {
    let (places, _) = field_places(effect);
    let mut others = (2..places.start).chain(places.end.max(2)..effect.len());
    others.any(|at| effect.arg_is(at, option))
}
