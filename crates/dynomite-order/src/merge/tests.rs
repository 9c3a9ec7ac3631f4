//! Tests which writes survive when a leader merges a joining replica's log after a partition. The
//! logs are written in a text notation.
//!
//! * `/` separates entries, and `,` separates the items of an entry.
//! * `7: ADD k 5` is request 7 with its *effect* (replicated command), which is also its answer.
//! * `7': ..` is a retry, and `7: - k` is a request without an effect.
//! * An effect without a request is an expiry.
//! * An entry with `!` lists no keys, like a quorum entry or an entry of release 0.5.
//! * In an effect, `k` is a key that it changes, and `<k` is a key that it reads.

use super::*;
use crate::interface::Attempt;

const UNKNOWN: Bytes = Bytes::from_static(b"?");

/// A text format for the effects in these tests. Each line is one atomic unit.
struct Lines {
    is_physical: bool,
}

const COMMANDS: Lines = Lines { is_physical: false };
const RECORDS: Lines = Lines { is_physical: true };

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.trim_ascii().split(|byte| *byte == b' ')
}

fn keys(line: &[u8], with_reads: bool) -> Vec<Bytes> {
    let names = words(line).map(|it| it.strip_prefix(b"<").filter(|_| with_reads).unwrap_or(it));
    let keys = names.filter(|it| it.iter().all(u8::is_ascii_lowercase));
    keys.map(Bytes::copy_from_slice).collect()
}

impl EffectFormat for Lines {
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a> {
        let lines = effects.split_inclusive(|byte| *byte == b'\n');
        Box::new(lines.map(|line| Unit {
            commands: vec![Bytes::copy_from_slice(line)],
            keys: keys(line, true),
            unbounded: line == b"FLUSH\n",
            ..Unit::default()
        }))
    }

    fn written_keys(&self, unit: &Unit) -> Vec<Bytes> {
        let line = unit.commands.first();
        line.map_or_else(|| unit.keys.clone(), |it| keys(it, false))
    }

    fn positions(&self, unit: &Unit) -> Vec<(Bytes, u128)> {
        match words(&unit.commands.concat()).collect::<Vec<_>>()[..] {
            [b"ADD", key, [id]] => vec![(Bytes::copy_from_slice(key), (*id).into())],
            _ => Vec::new(),
        }
    }

    fn is_physical(&self) -> bool {
        self.is_physical
    }

    fn undoing(&self, unit: &Unit) -> Option<Unit> {
        let command = [b"UNDO ", &unit.commands.concat()[..]].concat();
        self.is_physical.then(|| Unit {
            commands: vec![command.into()],
            ..Unit::default()
        })
    }

    fn survives_flush(&self, _: &Unit, key: &[u8]) -> bool {
        key == b"libraries"
    }

    fn shifted(&self, effects: &Bytes, _: i64) -> Bytes {
        effects.clone()
    }
}

fn entry(text: &str, id: EntryId) -> Entry {
    let (mut effects, mut answers) = (String::new(), BytesMut::new());
    let (mut named, mut retries) = (Vec::new(), Vec::new());
    for item in text.trim_start_matches('!').split(", ") {
        let (request, effect) = item.split_once(": ").unwrap_or(("", item));
        if !effect.starts_with('-') {
            effects.extend([effect, "\n"]);
        }
        if let Ok(id) = request.trim_end_matches('\'').parse() {
            let answer = if effect.ends_with('?') { "?" } else { effect };
            put_answer(&mut answers, 1, id, answer.as_bytes());
            let keys = keys(effect.as_bytes(), true);
            named.extend(keys.iter().map(|it| ((1, id), KeyHash::of(it))));
            retries.extend(request.ends_with('\'').then_some(((1, id), 1)));
        }
    }
    let mut entry = Entry {
        id,
        effects: effects.into(),
        answers: answers.freeze(),
        ..Entry::default()
    };
    if let Some(writes) = Writes::new(named.into_iter(), retries).filter(|_| !text.starts_with('!'))
    {
        entry.set_writes(&writes);
    }
    entry
}

fn entries(text: &str, counter: u64) -> Vec<Entry> {
    let term = Term { counter, leader: 1 };
    let texts = text.split(" / ").filter(|it| !it.is_empty());
    let numbered = texts.zip((1..).map(LogIndex));
    numbered
        .map(|(text, number)| entry(text, EntryId { term, number }))
        .collect()
}

fn offer_of(theirs: Vec<Entry>, takes_entries: bool) -> Join {
    let mut log = Log::default();
    for mut entry in theirs {
        entry.id.number = log.last() + 1;
        // Mark the entries as acknowledged only for a replica of release 0.5, because such a
        // replica sends only acknowledged entries.
        let is_told = !takes_entries;
        log.append(std::time::Duration::ZERO, entry);
        log.acknowledge(log.last(), is_told.into());
    }
    let mut join = Join {
        attempt: Attempt(log.last().0),
        ..Join::default()
    };
    offer(&mut join, &log, takes_entries);
    join
}

fn hints_of(join: &Join) -> Hints {
    Hints {
        unanswered: join.unanswered.iter().copied().collect(),
        still_waiting: join.unanswered.iter().map(|it| it.0).collect(),
        unknown: UNKNOWN,
        finds_shared_requests: true,
    }
}

/// Merges the joining replica's entries into the leader's log `ours`. Returns the commands that the
/// merge has added, and the number of lost writes.
fn merge_into(
    format: &Lines,
    ours: &mut Vec<Entry>,
    mut join: Join,
    gives_values: bool,
) -> (String, u64) {
    let hints = hints_of(&join);
    let mut suffix = Suffix::take(format, &mut join, 0, &UNKNOWN).unwrap();
    let merge = loop {
        match next_step(format, ours.iter(), &mut suffix, &hints) {
            Step::Merge(merge) => break merge,
            Step::Ask(keys) => {
                let keys = keys.iter().filter(|_| gives_values);
                let values = keys.flat_map(|it| [&b"VALUE "[..], it, b"\n"].concat());
                suffix.set_values(format, &values.collect());
            }
        }
    };
    let mut shown = Vec::new();
    for (units, repetition) in merge.batches {
        let effects: Bytes = units.iter().flat_map(|it| it.commands.concat()).collect();
        shown.extend(str::from_utf8(&effects).unwrap().lines().map(str::to_owned));
        ours.push(repetition.into_entry(effects, &UNKNOWN).0);
    }
    (shown.join(", "), merge.lost_writes)
}

/// Checks the result of a merge after a partition. Each case has the leader's entries, the joining
/// replica's entries, the commands that the merge should add, and the expected number of lost
/// writes.
fn check(format: &Lines, has_entries: bool, gives_values: bool, cases: &[(&str, &str, &str, u64)]) {
    for &(ours, theirs, effects, lost) in cases {
        let join = offer_of(entries(theirs, 0), has_entries);
        let mut log = entries(ours, 1);
        let merged = merge_into(format, &mut log, join.clone(), gives_values);
        assert_eq!(merged, (effects.to_owned(), lost), "{ours} | {theirs}");
        if has_entries {
            let again = merge_into(format, &mut log, join, gives_values);
            assert_eq!(again, (String::new(), 0), "again: {ours} | {theirs}");
        }
    }
}

#[test]
fn a_conflict_costs_its_key_and_the_keys_that_are_written_with_it() {
    let cases = [
        ("1: SET a", "2: SET a, 3: SET b", "SET b", 1),
        ("DEL a", "2: SET a", "", 1),
        ("DEL a", "DEL a, 2: SET b", "SET b", 0),
        ("1: - a", "2: SET a", "SET a", 0),
        ("1: SET a", "2: INC b / 3: SET a b / 4: INC b", "INC b", 2),
        ("FLUSH", "2: LOAD libraries, 3: SET a", "LOAD libraries", 1),
        ("1: UNLOAD libraries", "2: LOAD libraries", "", 1),
        // A key that one side has only read is no conflict.
        ("1: COPY <a b", "2: SET a", "SET a", 0),
        ("1: SET b", "2: COPY <a b / 3: SET a", "SET a", 1),
        ("1: SET a", "2: COPY <a b / 3: INC b", "VALUE b", 0),
        // A quorum write that never committed was never answered, so it is not merged.
        ("", "!2: SET a / 3: SET b / !4: SET c", "SET b", 0),
    ];
    check(&COMMANDS, true, true, &cases);
}

#[test]
fn a_shared_request_takes_effect_once_with_the_result_that_was_told() {
    let cases = [
        ("1: INC a", "1': INC a, 2: INC a", "INC a", 0),
        ("1: ADD a 9", "1': ADD a 5 / 2: ADD a 6", "VALUE a", 0),
        (
            "1: SET a b 9",
            "1': SET a 5 / 2: SET a c",
            "VALUE a, VALUE b, VALUE c",
            0,
        ),
        ("1: - a", "1': SET a / 2: INC a", "SET a, INC a", 0),
        ("1: SET a", "1': - a", "VALUE a", 0),
        // Both sides have made the same changes in a different order, so the leader copies the
        // value.
        ("1: SET a 1", "2: SET a 2, 1': SET a 1", "VALUE a", 0),
        (
            "1: PUSH a 1, 2: PUSH a 2",
            "2': PUSH a 2, 1': PUSH a 1",
            "VALUE a",
            0,
        ),
        // In these cases the leader has the retry, and the joining replica is on the deposed
        // leader's side.
        ("1': ADD a 6", "1: ADD a 5 / 2: ADD a 7", "ADD a 7", 0),
        ("1': - a", "1: SET a, 2: SET b", "SET b", 0),
        ("1': INC a", "2: INC a, 1: INC a, 3: - a", "INC a", 0),
        ("!1: SET a 6", "!1: SET a 5 / 2: INC a", "INC a", 0),
        // In these cases the retried request shares its entry with other clients' requests.
        (
            "3: SET b, 1: ADD a 9",
            "1': ADD a 5 / 2: SET b",
            "VALUE a",
            1,
        ),
        ("3: - a, 1: INC a", "1': INC a / 2: INC a", "INC a", 0),
        ("3: INC a, 1: INC a", "1': INC a / 2: INC a", "", 1),
        ("3: SET a 3, 1: - a", "1': SET a 1", "", 1),
        ("DEL b, 1: ADD a 9", "1': ADD a 5 / 2: INC b", "VALUE a", 1),
    ];
    check(&COMMANDS, true, true, &cases);
}

#[test]
fn a_told_result_gives_way_with_a_record_if_other_writes_rest_on_the_other_result() {
    let cases = [
        ("1: ADD a 8 / 3: ADD a 9", "1': ADD a 5", "", 1),
        ("1': ADD a 8", "1: ADD a 5 / 2: ADD a 6", "VALUE a", 1),
        // A result that was answered at quorum is never replaced.
        ("!1: ADD a 8", "!1: ADD a 5 / 2: ADD a 6", "", 1),
    ];
    check(&COMMANDS, true, true, &cases);
}

#[test]
fn without_values_the_later_writes_go_on_top_of_the_leaders_result() {
    let cases = [
        ("1: ADD a 4", "1': ADD a 5 / 2: ADD a 6", "ADD a 6", 1),
        ("1: ADD a 9", "1': ADD a 5 / 2: ADD a 6", "", 2),
    ];
    check(&COMMANDS, true, false, &cases);
}

#[test]
fn physical_effects_overwrite_the_leaders_execution() {
    let cases = [
        ("1: PUT a 1", "1': PUT a 1 / 2: PUT a 2", "PUT a 2", 0),
        (
            "1: PUT a 9",
            "1': PUT a 1 / 2: PUT a 2",
            "UNDO PUT a 9, PUT a 1, PUT a 2",
            0,
        ),
        ("1: PUT a 9", "1': - a", "", 1),
        ("", "!1: PUT a 1 / 2: PUT a 2", "PUT a 1, PUT a 2", 0),
        ("!1: PUT a 9", "!1: PUT a 1 / 2: PUT a 2", "", 1),
    ];
    check(&RECORDS, true, false, &cases);
}

#[test]
fn a_replica_of_release_0_5_is_merged_by_the_bytes_and_keys_of_its_effects() {
    let cases = [
        ("1: SET a", "2: SET a, 3: SET b", "SET b", 1),
        ("1: INC a, 3: SET b", "1: INC a / 2: INC a", "INC a", 0),
        ("1: INC a, 3: INC a", "1: INC a / 2: INC a", "", 1),
        ("!1: SET a 9", "1: SET a 5 / 2: INC a", "INC a", 0),
        // A leader of release 0.5 has already merged another replica from the joining side.
        (
            "!INC a, INC a, 2: -?",
            "1: INC a / 2: INC a / 3: INC a",
            "INC a",
            0,
        ),
    ];
    check(&COMMANDS, false, false, &cases);
    check(&COMMANDS, true, false, &cases[4..]);
    let overwritten = [(
        "1: PUT a 9",
        "1: PUT a 1 / 2: PUT a 2",
        "UNDO PUT a 9, PUT a 1, PUT a 2",
        0,
    )];
    check(&RECORDS, false, false, &overwritten);
}

#[test]
fn replicas_of_one_side_bring_their_prefixes_in_any_order_and_in_either_release() {
    let theirs = entries("1: INC a / 2: INC a, 3: SET b / 4: INC a", 0);
    for (first, second) in [(true, true), (true, false), (false, true), (false, false)] {
        for lengths in [[2, 3], [3, 2]] {
            let mut ours = Vec::new();
            let merged = [(lengths[0], first), (lengths[1], second)].map(|(length, is_new)| {
                let join = offer_of(theirs[..length].to_vec(), is_new);
                merge_into(&COMMANDS, &mut ours, join, is_new)
            });
            let effects = merged
                .iter()
                .map(|it| &it.0[..])
                .filter(|it| !it.is_empty());
            let all = (
                effects.collect::<Vec<_>>().join(", "),
                merged[0].1 + merged[1].1,
            );
            let expected = ("INC a, INC a, SET b, INC a".to_owned(), 0);
            assert_eq!(all, expected, "{first} {second} {lengths:?}");
        }
    }
}

#[test]
fn a_merge_that_ends_before_a_value_is_completed_by_the_next() {
    let join = offer_of(entries("1': ADD a 5 / 2: ADD a 6 / 3: ADD a 7", 0), true);
    let mut ours = entries("1: ADD a 4", 1);
    merge_into(&COMMANDS, &mut ours, join.clone(), true);
    ours.pop();
    let merged = merge_into(&COMMANDS, &mut ours, join, true);
    assert_eq!(merged, ("VALUE a".to_owned(), 0));
}

#[test]
fn a_write_that_two_losing_sides_have_executed_is_counted_once() {
    for (first, lost) in [("1: INC a, 2: INC a", [2, 0]), ("1: - a, 2: INC a", [1, 1])] {
        let mut ours = entries("9: DEL a", 2);
        let counts = [entries(first, 1), entries("1': INC a", 0)]
            .map(|theirs| merge_into(&COMMANDS, &mut ours, offer_of(theirs, true), true).1);
        assert_eq!(counts, lost, "{first}");
    }
}

#[test]
fn a_lost_value_counts_as_the_writes_that_only_it_has() {
    let writes = entries("1': ADD a 5 / 2: ADD a 6 / 3: ADD a 7 / 4: ADD a 8", 0);
    let after_merge_of = |length: usize| {
        let mut log = entries("1: ADD a 4", 1);
        let join = offer_of(writes[..length].to_vec(), true);
        merge_into(&COMMANDS, &mut log, join, true);
        log.split_off(1)
    };
    for (mut ours, lost) in [(Vec::new(), 4), (after_merge_of(2), 2)] {
        ours.extend(entries("9: DEL a", 2));
        let join = offer_of(after_merge_of(4), true);
        let merged = merge_into(&COMMANDS, &mut ours, join, true);
        assert_eq!(merged, (String::new(), lost));
    }
}

#[test]
fn the_last_writes_are_left_to_their_retries_if_no_client_knows_of_them() {
    let mut join = offer_of(entries("1: INC b / 2: INC c / 3: INC a", 0), true);
    join.unanswered = vec![((1, 1), 1), ((1, 3), 1)];
    let mut ours = entries("4: INC a", 1);
    let merged = merge_into(&COMMANDS, &mut ours, join, true);
    assert_eq!(merged, ("INC b, INC c".to_owned(), 0));
    assert_eq!(last_ids(ours[1..].iter()), [(1, 2)]);
}

#[test]
fn the_leader_asks_again_if_it_needs_further_values_by_the_time_of_the_answer() {
    let mut join = offer_of(entries("1': ADD a 5, 2': ADD b 5", 0), true);
    let (ours, hints) = (entries("1: ADD a 4 / 2: ADD b 4", 1), hints_of(&join));
    let mut suffix = Suffix::take(&COMMANDS, &mut join, 0, &UNKNOWN).unwrap();
    for (length, key) in [(1, "a"), (2, "b")] {
        let step = next_step(&COMMANDS, ours[..length].iter(), &mut suffix, &hints);
        assert!(
            matches!(&step, Step::Ask(keys) if *keys == [key]),
            "{step:?}"
        );
        suffix.set_values(&COMMANDS, &format!("VALUE {key}\n").into());
    }
    let step = next_step(&COMMANDS, ours.iter(), &mut suffix, &hints);
    assert!(matches!(step, Step::Merge(it) if it.lost_writes == 0 && it.batches[0].0.len() == 2));
}

#[test]
fn a_result_that_has_reached_both_sides_by_earlier_merges_is_no_loss() {
    let told = offer_of(entries("1': ADD a 7", 0), true);
    let (mut ours, mut theirs) = (Vec::new(), entries("1: ADD a 4", 1));
    for side in [&mut ours, &mut theirs] {
        merge_into(&COMMANDS, side, told.clone(), true);
    }
    theirs.extend(entries("2: DEL a / 3: ADD a 6", 2));
    let merged = merge_into(&COMMANDS, &mut ours, offer_of(theirs, true), true);
    assert_eq!(merged, ("VALUE a".to_owned(), 0));
}

#[test]
fn a_retry_finds_the_answer_of_the_execution_that_stays() {
    let join = offer_of(entries("1': SET a, 2: - a", 0), true);
    let mut ours = entries("1: - a", 1);
    assert_eq!(merge_into(&COMMANDS, &mut ours, join, true).0, "SET a");
    let answer = crate::log::answers_in(&ours[1].answers).next();
    assert_eq!(answer, Some((1, 1, "SET a".into())));
}
