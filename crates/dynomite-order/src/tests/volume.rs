//! Tests that recorded samples of each file format on a volume can still be read, and that
//! corrupted files are detected.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{EntryId, LogIndex, Term};

use crate::backlog::{Finding, Job};
use crate::interface::{NodeId, Recipient};
use crate::log::{Entry, Run, Span};
use crate::output::Outbox;
use crate::volume::{Debt, HardState, PeerSerial, Volume};
use crate::{
    Backlog, BacklogJob, BacklogPiece, BacklogReader, Continuation, Cursor, Files, Output,
    VolumeJob, record, sample_file,
};

const HARD_STATE: &[u8] = include_bytes!("recorded/ballot");
const SEGMENT: &[u8] = include_bytes!("recorded/0000000000-9-0.log");
const SEGMENT_NAME: &str = "0000000000-9-0.log";
/// Recorded samples of a store's saved log position in formats 1 and 2, each with the count of
/// writes that it contains.
const POSITIONS: [(&str, u64); 2] = [
    (include_str!("recorded/bookmark"), 0),
    (include_str!("recorded/bookmark-2"), 120),
];

fn cursor(number: u64) -> Cursor {
    Cursor {
        history: 9,
        entry: EntryId {
            term: Term {
                counter: 2,
                leader: 7,
            },
            number: LogIndex(number),
        },
    }
}

fn run(after: u64, last: u64) -> Run {
    let entry = |number| Entry {
        id: cursor(number).entry,
        effects: format!("effect {number}").into(),
        ..Entry::default()
    };
    Run {
        after: cursor(after),
        entries: (after + 1..=last).map(entry).collect(),
    }
}

fn read(segment: &[u8], after: Cursor) -> Run {
    let mut files = BTreeMap::from([(SEGMENT_NAME.to_owned(), segment.to_vec())]);
    Backlog::open(&files)
        .carry_out(
            BacklogJob::new(Job::Read(Recipient::Own, after)),
            &mut files,
        )
        .map(entries)
        .unwrap()
}

fn entries(piece: BacklogPiece) -> Run {
    match piece.into_finding() {
        Finding::Entries(_, run) => run,
        Finding::Extension(event) => panic!("{event:?}"),
    }
}

/// Every damaged variant of `file`: with each byte flipped in turn, and truncated at each byte.
fn damaged(file: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..file.len()).flat_map(|at| {
        [
            [&file[..at], &[!file[at]], &file[at + 1..]].concat(),
            file[..at].to_vec(),
        ]
    })
}

#[test]
fn the_recorded_hard_state_opens_and_a_damaged_one_remembers_nothing() {
    let Cursor { history, entry } = cursor(4);
    let hard_state = HardState {
        promised: entry.term,
        debt: Some(Debt {
            history,
            up_to: Some(entry),
        }),
        data_id: 5,
    };
    assert_eq!(
        Volume::open(HARD_STATE.into()).hard_state().saved(),
        hard_state
    );
    let mut out = Outbox::default();
    Volume::open(Bytes::new()).save(hard_state, &mut out);
    assert_eq!(
        out.pop(),
        Some(Output::Volume(VolumeJob::SaveHardState(HARD_STATE.into())))
    );
    for file in damaged(HARD_STATE) {
        assert_eq!(
            Volume::open(file.into()).hard_state().saved(),
            HardState::default()
        );
    }
}

#[test]
fn the_recorded_hard_state_with_peers_opens_also_in_earlier_releases() {
    const RECORDED: &[u8] = include_bytes!("recorded/ballot-2");
    let peers = [PeerSerial {
        rack: 3,
        start: NodeId(8),
        serial: 21,
    }];
    let (mut volume, mut out) = (Volume::open(HARD_STATE.into()), Outbox::default());
    let hard_state = volume.hard_state().saved();
    volume.renew_serials(peers.into(), None);
    volume.save(hard_state, &mut out);
    assert_eq!(
        out.pop(),
        Some(Output::Volume(VolumeJob::SaveHardState(RECORDED.into())))
    );
    assert_eq!(Volume::open(RECORDED.into()).hard_state().peers(), peers);
    assert_eq!(
        record::unseal(&mut RECORDED.into()),
        Some((1_u64, hard_state))
    );
}

#[test]
fn the_recorded_position_of_a_durable_leader_outranks_its_followers_only_on_its_own_volume() {
    let text = include_str!("recorded/bookmark-3").trim_end();
    let found = AppliedPosition::parse(text.as_bytes()).unwrap();
    assert_eq!(found.text(), text);
    let own = found.seen_from(5).unwrap();
    assert!(own.has_all_confirmed() && own.rank() > cursor(u64::from(u32::MAX)).entry);
    let copy = found.seen_from(6).unwrap();
    assert_eq!(
        (copy.has_all_confirmed(), copy.rank()),
        (false, cursor(4).entry)
    );
    for end in 0..text.len() {
        assert_eq!(AppliedPosition::parse(&text.as_bytes()[..end]), None);
    }
}

/// An entry that repairs keys keeps its metadata in the field for answers. Older releases read that
/// as answers to the request id 0, and ignore it.
#[test]
fn the_recorded_marks_of_a_repair_open() {
    let mut entry = Entry::repairing(LogIndex(2), Bytes::new(), Bytes::new());
    entry.id = cursor(6).entry;
    entry.set_request_keys(&vec!["xx".into()]);
    assert_eq!(entry.answers, &include_bytes!("recorded/repair-marks")[..]);
    assert_eq!(
        entry.repairs(),
        Some(Span {
            after: LogIndex(2),
            last: LogIndex(5)
        })
    );
    assert_eq!(entry.request_keys(), ["xx"]);
}

#[test]
fn the_recorded_backlog_opens_and_a_damaged_one_ends_early() {
    let mut files = BTreeMap::new();
    let mut backlog = Backlog::open(&files);
    for run in [run(0, 2), run(2, 4)] {
        backlog.carry_out(BacklogJob::new(Job::Append(run)), &mut files);
    }
    assert_eq!(files[SEGMENT_NAME], SEGMENT);
    assert_eq!(read(SEGMENT, cursor(1)), run(1, 4));
    let mut of_other_leader = cursor(1);
    of_other_leader.entry.term.leader = 8;
    assert_eq!(read(SEGMENT, of_other_leader).entries, []);
    for file in damaged(SEGMENT) {
        assert!([run(0, 0), run(0, 2)].contains(&read(&file, cursor(0))));
    }
}

#[test]
fn the_recorded_positions_open() {
    for (text, writes) in POSITIONS {
        let applied_position = AppliedPosition::parse(text.trim_end().as_bytes()).unwrap();
        assert_eq!(
            (applied_position.data_id, applied_position.position.into()),
            (5, cursor(4))
        );
        assert_eq!(applied_position.position.tally.writes, writes);
        assert_eq!(applied_position.text(), text.trim_end());
    }
}

#[test]
fn uncommitted_entries_are_read_only_after_a_committed_entry_has_followed_them() {
    for (leader, last) in [(7, 5), (8, 2)] {
        let mut files = BTreeMap::new();
        let mut backlog = Backlog::open(&files);
        for job in [Job::Hold(run(2, 3)), Job::Hold(run(2, 4))] {
            backlog.carry_out(BacklogJob::new(job), &mut files);
        }
        let (mut backlog, mut next) = (Backlog::open(&files), run(4, 5));
        let mut carry_out = |job| {
            backlog
                .carry_out(BacklogJob::new(job), &mut files)
                .map(entries)
        };
        assert_eq!(
            carry_out(Job::Read(Recipient::Own, cursor(2))),
            Some(run(2, 2))
        );
        next.after.entry.term.leader = leader;
        carry_out(Job::Append(next));
        assert_eq!(
            carry_out(Job::Read(Recipient::Own, cursor(2))),
            Some(run(2, last))
        );
        assert_eq!(files.len(), 1);
    }
}

/// A fake volume: its files, and the number of bytes that the store leaves for the replication
/// backlog.
struct Small(BTreeMap<String, Vec<u8>>, u64);

impl Files for Small {
    fn list(&self) -> Vec<(String, u64)> {
        self.0.list()
    }

    fn free(&self) -> u64 {
        self.1
            .saturating_sub(self.list().iter().map(|it| it.1).sum())
    }

    fn read(&self, name: &str) -> Bytes {
        self.0.read(name)
    }

    fn append(&mut self, name: &str, pieces: &[Bytes]) -> bool {
        Files::append(&mut self.0, name, pieces)
    }

    fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }
}

#[test]
fn the_backlog_gives_way_as_the_volume_fills() {
    let mut volume = Small(BTreeMap::new(), 10_000);
    let mut backlog = Backlog::open(&volume);
    let appends = (0..200).map(|number| Job::Append(run(number, number + 1)));
    for job in [Job::Limit(8000)].into_iter().chain(appends) {
        backlog.carry_out(BacklogJob::new(job), &mut volume);
    }
    assert!((5000..6000).contains(&volume.free()), "{}", volume.free());
    volume.1 = 0;
    for _ in 0..8 {
        backlog.trim(&mut volume);
    }
    assert_eq!(volume.list(), []);
}

const STAMP: Stamp = Stamp {
    unix_millis: 1_795_194_192_345,
    layout: 7,
};

#[test]
fn the_recorded_stamp_opens_and_hides_no_other_mark() {
    let mut entry = Entry::default();
    entry.set_attachment(&5_u64);
    entry.set_request_keys(&vec!["xx".into()]);
    entry.set_tally(Tally::default());
    assert_eq!(entry.stamp(), None);
    let recorded = [&entry.answers[..], include_bytes!("recorded/stamp")].concat();
    entry.set_stamp(STAMP);
    assert_eq!(entry.answers, recorded);
    assert_eq!(
        (entry.stamp(), entry.tally(), entry.attachment()),
        (Some(STAMP), Some(Tally::default()), Some(5_u64))
    );
    assert_eq!(entry.request_keys(), ["xx"]);
}

fn reader(files: &impl Files) -> BacklogReader<impl Fn(&str) -> Result<Bytes, ()>> {
    BacklogReader::new(files.list(), move |name: &str| Ok(files.read(name)))
}

fn archived(number: u64, effects: &'static str, stamp: Option<Stamp>) -> ArchivedEntry {
    ArchivedEntry {
        id: cursor(number).entry,
        stamp,
        repairs: stamp.map(|_| 1),
        effects: effects.into(),
    }
}

#[test]
fn the_archive_tells_the_end_of_a_backlog_from_a_gap_and_a_fork() {
    use Continuation::{Behind, Broken, End, Entries};
    let entries = [3, 4, 7, 8].map(|it| archived(it, "effect", Some(STAMP)));
    let mut files = BTreeMap::from([
        sample_file(0, cursor(2), &entries[..2]),
        sample_file(1, cursor(6), &entries[2..3]),
    ]);
    let of_earlier_term = |number| {
        let mut other = cursor(number);
        other.entry.term.counter -= 1;
        other
    };
    for (after, expected) in [
        (cursor(1), Broken),
        (cursor(3), Entries(entries[1..2].into())),
        (cursor(4), Broken),
        (cursor(6), Entries(entries[2..3].into())),
        (cursor(7), End),
        (cursor(8), Behind),
        (of_earlier_term(3), Broken),
        (of_earlier_term(8), Broken),
        (
            Cursor {
                history: 1,
                ..cursor(3)
            },
            Broken,
        ),
    ] {
        assert_eq!(reader(&files).after(after), Ok(expected), "{after}");
    }
    let unreadable = BacklogReader::new(files.list(), |_: &str| Err(()));
    assert_eq!(unreadable.after(cursor(3)), Err(()));
    // Simulate a file that the engine is still writing. The reader must treat it as the end of the
    // log.
    let (name, next) = sample_file(2, cursor(7), &entries[3..]);
    for content in damaged(&next) {
        files.insert(name.clone(), content);
        assert_eq!(reader(&files).after(cursor(7)), Ok(End));
    }
}

#[test]
fn the_newest_stamp_counts_only_while_empty_entries_continue_it() {
    for (after, effects, counts) in [(3, "", true), (3, "effect", false), (4, "", false)] {
        let files = BTreeMap::from([
            sample_file(0, cursor(2), &[archived(3, "", Some(STAMP))]),
            sample_file(1, cursor(after), &[archived(after + 1, effects, None)]),
        ]);
        assert_eq!(
            reader(&files).newest_stamp(),
            Ok(counts.then_some((cursor(3), STAMP)))
        );
    }
}
