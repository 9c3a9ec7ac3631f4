//! Tests the tasks on a log archive: listing the restorable periods, searching for a restore time,
//! and retention. By default the ring has two tokens, and archives one segment per hour.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::layout::{BackupId, BackupObject, Directory};
use crate::manifest::tests::manifest;
use crate::retention::{Policy, RetentionOrder};
use crate::task::tests::MemoryBucket;
use crate::task::{BackupChoice, BackupSearch, BucketTask, TaskOutput};

const HOUR: u64 = 3_600_000;
const BASE: &str = "ring.base.00c0ffee-0";

fn at(hour: u64) -> Timestamp {
    time_of(hour * HOUR)
}

struct Ring {
    bucket: MemoryBucket,
    place: Place,
    heads: Vec<(Chain, Head)>,
    now: u64,
    groups: Vec<u32>,
    /// How many log entries each replica group writes in an hour. Each entry gets its own archive
    /// segment.
    hourly: u64,
}

impl Ring {
    fn new() -> Self {
        Self::of(vec![7, 8], 1, 7)
    }

    fn of(groups: Vec<u32>, hourly: u64, page: usize) -> Self {
        let mut ring = Self {
            bucket: MemoryBucket::default(),
            place: chain().place,
            heads: Vec::new(),
            now: 0,
            groups,
            hourly,
        };
        ring.bucket.page = Some(page);
        ring.break_chains();
        ring
    }

    /// Leaves a gap in the archived log. The current chains of segments end, and new chains begin
    /// an hour later.
    fn break_chains(&mut self) {
        self.now += 1;
        let name = ChainName::after(self.heads.first().map(|(it, _)| it.name), 0);
        let head = Head::begin(cursor(1, self.now * self.hourly), stamp(self.now * HOUR));
        self.heads = (self.groups.iter().copied().map(Token))
            .map(|group| {
                (
                    Chain {
                        group,
                        name,
                        ..chain()
                    },
                    head,
                )
            })
            .collect();
    }

    fn write_until(&mut self, hour: u64) {
        while self.now < hour {
            self.now += 1;
            for (chain, head) in &mut self.heads {
                for number in (self.now - 1) * self.hourly + 1..=self.now * self.hourly {
                    head.extend(&entry(1, number, number * HOUR / self.hourly + 1, b"x"))
                        .expect("no break");
                    let key = chain.segment_key(&head.seal(0, false, false));
                    self.bucket.objects.insert(key, String::new());
                }
                self.bucket
                    .objects
                    .insert(chain.head_key(), head.write(chain));
            }
        }
    }

    /// Advances to this hour, and stores a backup. The name `derived` creates a backup that counts
    /// as rebuilt from the archived log.
    fn backup(&mut self, hour: u64, name: &str) -> Directory {
        self.write_until(hour);
        let (place, id) = (
            self.place.clone(),
            BackupId::new(at(hour), 0, name).expect("an id"),
        );
        let mut manifest = manifest(&self.groups);
        (manifest.format_version, manifest.ring.uid) = (3, place.uid().to_owned());
        (manifest.backup.id, manifest.backup.started_at) = (id.to_string(), at(hour));
        manifest.backup.time = (name == "derived").then(|| at(1));
        let directory = Directory { place, id };
        for snapshot in &mut manifest.snapshots {
            snapshot.stored.bytes = 400;
            snapshot.log = (name != "derived")
                .then(|| sample::position(snapshot.token, hour * self.hourly, at(hour)));
            self.bucket
                .objects
                .insert(format!("{directory}{}", snapshot.object), String::new());
        }
        let text = String::from_utf8(manifest.write().expect("a manifest")).expect("text");
        self.bucket
            .objects
            .insert(directory.key(BackupObject::Manifest), text);
        directory
    }

    fn lose_segment(&mut self, hour: u64) {
        let lost = format!("{}{:016x}", self.heads[1].0.segments(), hour * self.hourly);
        self.bucket.objects.retain(|key, _| !key.starts_with(&lost));
    }

    fn count(&self, part: &str) -> usize {
        self.bucket
            .objects
            .keys()
            .filter(|it| it.contains(part))
            .count()
    }

    fn windows(&mut self) -> Vec<Window> {
        let order = WindowsOrder {
            ring: self.place.clone(),
            damaged: BTreeSet::new(),
            round: 0,
        };
        match self.bucket.run(&BucketTask::Windows(order)) {
            Ok(TaskOutput::Windows(windows)) => windows,
            other => panic!("{other:?}"),
        }
    }

    fn hours(&mut self) -> Vec<[u64; 2]> {
        let hour = |time: Timestamp| time.as_millisecond().unsigned_abs() / HOUR;
        self.windows()
            .iter()
            .map(|it| [it.from, it.until].map(hour))
            .collect()
    }

    /// Searches for a restore time. Returns the base backup's directory and the time found.
    fn search(
        &mut self,
        hour: Option<u64>,
        damaged: &[&Directory],
    ) -> Result<(String, Timestamp), TimeRefusal> {
        let search = TimeSearch {
            prefix: self.place.prefix().to_owned(),
            under: "team/backups/shop/ring/".to_owned(),
            own_uid: self.place.uid().to_owned(),
            damaged: damaged.iter().map(ToString::to_string).collect(),
            time: hour.map(at),
        };
        match self.bucket.run(&BucketTask::SearchTime(search)) {
            Ok(TaskOutput::Moment(moment)) => moment.map(|it| (it.directory, it.time)),
            other => panic!("{other:?}"),
        }
    }

    /// Runs the deletion of expired backups and log segments, with a retention period of 16 hours.
    /// A period of 0 stands for a ring that archives no log.
    fn retain(
        &mut self,
        count: Option<u32>,
        change: impl FnOnce(&mut RetentionOrder, &mut LogRetention),
    ) -> BTreeSet<Directory> {
        let mut log = LogRetention {
            period: SignedDuration::from_hours(16),
            replayed: BTreeSet::new(),
        };
        let mut order = RetentionOrder {
            ring: self.place.clone(),
            policy: count.map(|_| Policy { count, age: None }),
            log: None,
            now: at(self.now),
            in_use: BTreeSet::new(),
            running: BTreeSet::new(),
            refuted: BTreeSet::new(),
            recorded: BTreeSet::new(),
            can_expire: false,
        };
        change(&mut order, &mut log);
        order.log = (!log.period.is_zero()).then_some(log);
        match self.bucket.run(&BucketTask::Retain(Box::new(order))) {
            Ok(TaskOutput::Retained(report)) => report.gone,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn windows_end_at_holes_and_a_search_names_the_nearest_times() {
    let mut ring = Ring::new();
    assert_eq!(ring.search(None, &[]), Err(TimeRefusal::NoWindow));
    let [old, new] = [2, 10].map(|hour| ring.backup(hour, "a"));
    ring.write_until(20);
    assert_eq!(ring.hours(), [[2, 20]]);
    assert_eq!(ring.windows()[0].base.log_bytes, 2 * 10 * 400);
    assert_eq!(ring.search(None, &[]), Ok((new.to_string(), at(20))));
    assert_eq!(ring.search(None, &[&new]), Ok((old.to_string(), at(20))));
    assert_eq!(ring.search(Some(9), &[]), Ok((old.to_string(), at(9))));
    assert_eq!(
        ring.search(Some(21), &[]),
        Err(TimeRefusal::Later { until: at(20) })
    );
    ring.lose_segment(6);
    let (before, after) = (Some(at(5)), Some(at(10)));
    assert_eq!(
        ring.search(Some(7), &[]),
        Err(TimeRefusal::Outside { before, after })
    );
    ring.lose_segment(20);
    assert_eq!(
        ring.search(None, &[]),
        Err(TimeRefusal::Cut { until: at(19) })
    );
    ring.bucket.objects.remove(&ring.heads[0].0.head_key());
    ring.bucket
        .objects
        .insert(ring.heads[1].0.head_key(), "{".to_owned());
    assert_eq!(ring.hours(), [[2, 5], [10, 19]]);
    assert!(ring.windows()[1].base.is_cut);
}

#[test]
fn listings_grow_with_the_new_segments_and_not_with_the_week() {
    // The long test run archives a segment every ten seconds. The short run has a tenth of the
    // segments, in pages of a tenth of the size, and so needs just as many listings.
    let (hourly, page) = if test_tier::is_long() {
        (360, 999)
    } else {
        (36, 99)
    };
    let mut ring = Ring::of((1..=12).collect(), hourly, page);
    let base = ring.backup(2, BASE);
    ring.write_until(7 * 24);
    let listings = |ring: &mut Ring| std::mem::take(&mut ring.bucket.listings);
    let found = ring.search(Some(167), &[]);
    assert_eq!(found, Ok((base.to_string(), at(167))));
    let of_restore = listings(&mut ring);
    assert_eq!(ring.hours(), [[2, 168]]);
    let of_first_survey = listings(&mut ring);
    ring.write_until(169);
    assert_eq!(ring.hours(), [[2, 169]]);
    let of_survey = listings(&mut ring);
    ring.retain(None, |_, log| log.period = SignedDuration::from_hours(168));
    let of_retention = listings(&mut ring);
    println!(
        "listings: {of_restore} for a restore, {of_first_survey} for a first survey, {of_survey} for the next, {of_retention} for retention"
    );
    assert!(of_restore.max(of_survey).max(of_retention) <= 100);
    let bytes = ring.windows()[0].base.log_bytes;
    assert!(bytes.abs_diff(12 * 167 * hourly * 400) < 400, "{bytes}");
}

#[test]
fn surveys_find_a_hole_in_what_they_have_listed_and_its_repair() {
    let mut ring = Ring::new();
    ring.backup(2, "a");
    ring.write_until(100);
    assert_eq!(ring.hours(), [[2, 100]]);
    let whole = ring.bucket.objects.clone();
    for hour in [4, 50, 51, 100] {
        ring.lose_segment(hour);
        let is_found = |ring: &mut Ring| ring.hours() == [[2, hour - 1]];
        assert!((0..9).any(|_| is_found(&mut ring)), "{hour}");
        assert!((0..9).all(|_| is_found(&mut ring)), "{hour}");
        let cut = TimeRefusal::Cut {
            until: at(hour - 1),
        };
        assert!(hour == 100 || ring.search(None, &[]) == Err(cut), "{hour}");
        ring.bucket.objects.clone_from(&whole);
        assert!((0..9).any(|_| ring.hours() == [[2, 100]]), "{hour}");
    }
}

#[test]
fn a_first_search_finds_a_hole_soon_after_its_base() {
    for (hour, is_found) in [(3, false), (62, true), (80, true), (99, false)] {
        let mut ring = Ring::new();
        ring.backup(60, "a");
        ring.write_until(100);
        ring.lose_segment(hour);
        let expected = if is_found {
            Err(TimeRefusal::Cut {
                until: at(hour - 1),
            })
        } else {
            Ok(at(100))
        };
        assert_eq!(ring.search(None, &[]).map(|it| it.1), expected, "{hour}");
    }
}

#[test]
fn a_base_in_cold_storage_opens_no_window() {
    for spares_small_objects in [true, false] {
        let mut ring = Ring::new();
        let [old, _] = [2, 10].map(|hour| ring.backup(hour, "a").to_string());
        ring.write_until(20);
        let is_moved = |key: &&String| {
            key.starts_with(&old) && !(spares_small_objects && key.contains(".json"))
        };
        ring.bucket.cold = ring
            .bucket
            .objects
            .keys()
            .filter(is_moved)
            .cloned()
            .collect();
        assert_eq!(ring.hours(), [[10, 20]]);
    }
}

#[test]
fn latest_is_refused_while_a_newer_chain_has_no_base() {
    let mut ring = Ring::new();
    ring.backup(2, "a");
    ring.write_until(4);
    ring.break_chains();
    let base = ring.backup(7, "a");
    assert_eq!(
        ring.search(None, &[&base]),
        Err(TimeRefusal::Cut { until: at(4) })
    );
    assert_eq!(ring.hours(), [[2, 4], [7, 7]]);
}

#[test]
fn latest_is_refused_after_a_restore_that_no_write_has_followed() {
    let mut ring = Ring::new();
    ring.backup(2, "a");
    ring.write_until(4);
    ring.break_chains();
    let first = Cursor {
        history: 2,
        ..cursor(1, 1)
    };
    let (chain, head) = (&ring.heads[0].0, Head::begin(first, stamp(4 * HOUR + 9000)));
    ring.bucket
        .objects
        .insert(chain.head_key(), head.write(chain));
    assert_eq!(
        ring.search(None, &[]),
        Err(TimeRefusal::Cut { until: at(4) })
    );
}

#[test]
fn a_clock_that_ran_ahead_hides_no_break() {
    let mut ring = Ring::new();
    ring.bucket.written_at = Some(at(4));
    ring.backup(2, "a");
    ring.write_until(4);
    for (chain, head) in &mut ring.heads {
        head.until = at(99);
        ring.bucket
            .objects
            .insert(chain.head_key(), head.write(chain));
    }
    ring.break_chains();
    ring.backup(8, "a");
    assert_eq!(ring.hours(), [[2, 5], [8, 8]]);
}

#[test]
fn the_base_of_a_ring_that_was_created_again_is_not_the_latest_data() {
    let mut ring = Ring::new();
    ring.backup(2, "a");
    ring.place = Place::new("team/backups", "shop", "ring", "new").expect("a place");
    ring.backup(3, BASE);
    let found = ring.bucket.run(&BucketTask::Search(BackupSearch {
        prefix: "team/backups".to_owned(),
        under: "team/backups/shop/ring/".to_owned(),
        own_uid: "new".to_owned(),
        selector: BackupChoice::Latest,
        damaged: BTreeSet::new(),
    }));
    assert!(found.is_err_and(|it| it.reason == "AmbiguousSource"));
}

#[test]
fn bases_push_no_backup_out_when_the_log_is_turned_off() {
    let mut ring = Ring::new();
    for (hour, name) in [(2, "a"), (3, BASE), (4, BASE), (5, "a")] {
        ring.backup(hour, name);
    }
    let gone = ring.retain(Some(2), |_, log| log.period = SignedDuration::ZERO);
    assert_eq!(gone, BTreeSet::new());
}

#[test]
fn a_derived_backup_is_chosen_only_by_its_name() {
    let mut ring = Ring::new();
    let taken = ring.backup(2, "a");
    ring.backup(3, "derived");
    ring.place = Place::new("team/backups", "shop", "ring", "new").expect("a place");
    let derived = ring.backup(4, "derived");
    assert_eq!(ring.search(None, &[]), Ok((taken.to_string(), at(4))));
    for (selector, expected) in [
        (BackupChoice::Latest, &taken),
        (BackupChoice::AsOf(Timestamp::MAX), &taken),
        (BackupChoice::Id("derived".to_owned()), &derived),
    ] {
        let found = ring.bucket.run(&BucketTask::Search(BackupSearch {
            prefix: "team/backups".to_owned(),
            under: "team/backups/shop/ring/".to_owned(),
            own_uid: "new".to_owned(),
            selector,
            damaged: BTreeSet::new(),
        }));
        assert!(
            matches!(found, Ok(TaskOutput::Chosen(it)) if it.directory == expected.to_string())
        );
    }
}

#[test]
fn without_a_policy_only_the_log_and_its_own_backups_go() {
    let mut ring = Ring::new();
    ring.backup(2, "manual");
    let derived = ring.backup(3, "derived");
    ring.break_chains();
    let automatic = [5, 8, 10, 29].map(|hour| ring.backup(hour, BASE));
    ring.backup(30, "derived");
    let gone = ring.retain(None, |_, log| {
        log.replayed.insert(automatic[0].clone());
    });
    assert_eq!(gone, [derived, automatic[1].clone()].into());
    assert_eq!((ring.hours(), ring.count("/heads/")), (vec![[5, 30]], 2));
    // Marking a backup to be kept must not keep the archived log after it. The newest restorable
    // period must be kept, however old it is.
    ring.retain(None, |order, _| {
        (order.now, order.in_use) = (at(999), [automatic[0].clone()].into());
    });
    assert_eq!(ring.hours(), [[29, 30]]);
    assert_eq!(["manifest", "/segments/"].map(|it| ring.count(it)), [4, 2]);
}

#[test]
fn the_log_shrinks_although_the_policy_keeps_one_backup() {
    let mut ring = Ring::new();
    for hour in 2..=40 {
        ring.backup(hour, "hourly");
        ring.retain(Some(1), |_, _| {});
    }
    assert_eq!(ring.hours(), [[24, 40]]);
    assert_eq!(
        ["manifest", "/segments/"].map(|it| ring.count(it)),
        [9, 2 * 17]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn retention_loses_no_time_of_the_period(events in prop::collection::vec(0..12_u8, 10..40)) {
        let mut ring = Ring::new();
        for event in events {
            ring.write_until(ring.now + 1);
            match event {
                0 => ring.break_chains(),
                1 => ring.lose_segment(ring.now),
                2 => drop(ring.backup(ring.now, "derived")),
                3..8 => drop(ring.backup(ring.now, "a")),
                _ => {}
            }
        }
        let restorable = |ring: &mut Ring| -> Vec<u64> {
            let hours = ring.hours().into_iter().flat_map(|[from, until]| from..=until);
            hours.filter(|hour| hour + 16 >= ring.now).collect()
        };
        let before = restorable(&mut ring);
        ring.retain(Some(1), |_, _| {});
        prop_assert_eq!(restorable(&mut ring), before);
    }
}
