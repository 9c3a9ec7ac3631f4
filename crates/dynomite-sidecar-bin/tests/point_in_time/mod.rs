//! Tests point-in-time recovery. A ring archives its writes while the test injects faults. The test
//! then restores the ring to chosen points in time.

mod arm64;
mod idle_ring;
mod modules;
mod writer;
mod wrong_deletion;

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use dynomite_api::contract::RestorePart;
use dynomite_rig::{
    Archive, Base, Dir, NodeProcess, Programs, Scratch, SidecarRing, StopOnDrop, Store,
    an_hour_ago, stores,
};
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::transfer::SnapshotDecoder;
use jiff::Timestamp;

use writer::Writer;

/// The node to which the test's clients connect. It is in the last rack, and the test never kills
/// it.
const COORDINATOR: usize = 5;
const MILLISECOND: Duration = Duration::from_millis(1);

struct Scene {
    ring: SidecarRing,
    scratch: Scratch,
    archive: Archive,
    programs: Programs,
    dir: Dir,
}

#[test]
fn each_time_gives_exactly_the_writes_up_to_it() {
    let Some(programs) = stores::first().and_then(|it| SidecarRing::programs(super::SIDECAR, it))
    else {
        return;
    };
    let mut scene = Scene::start(programs);
    let writers = [
        Writer::new(&scene.ring, 0, &[0, 1, 3]),
        Writer::new(&scene.ring, 1, &[0]),
    ];
    let (bases, mut times) = scene.while_writing(&writers, |scene| {
        let (bases, from) = scene.archive.back_up(&mut scene.ring);
        (bases, [vec![from], scene.suffer_faults(&writers)].concat())
    });
    let before_flush = Timestamp::now() - MILLISECOND;
    scene.ring.client(COORDINATOR).expect("FLUSHALL", "+OK");
    let after_flush = Timestamp::now();
    Archive::wait_for(&mut scene.ring, after_flush);
    assert_eq!(scene.archive.heads().len(), 2, "a chain has broken");

    // Add the times just before and just after one write. A restore to the first time must not have
    // the write, and a restore to the second time must have it.
    let write = &writers[0].writes()[writers[0].count() - 10];
    times.extend([write.sent - MILLISECOND, write.acknowledged]);
    for time in &times {
        scene.derive(&bases, &writers, *time);
    }
    for base in &bases {
        let part = scene
            .archive
            .derive(&scene.ring, &scene.scratch, base, after_flush);
        assert_eq!(entry(&part).counts().total(), 0);
    }

    scene.restore(&bases, &writers, before_flush);
    assert_eq!(
        scene.archive.heads().len(),
        4,
        "a restore begins new chains"
    );
    let (new_bases, later) = scene.while_writing(&writers, |scene| {
        let (bases, _) = scene.archive.back_up(&mut scene.ring);
        (bases, scene.after_more_writes(&writers))
    });
    wrong_deletion::undo(&mut scene, &new_bases);
    // Undo the previous restore by restoring to an earlier time. This must work, because the
    // archive keeps the writes from before a restore.
    scene.restore(&bases, &writers, times[1]);
    assert_eq!(
        scene.archive.heads().len(),
        6,
        "a restore begins new chains"
    );
    scene.derive(&new_bases, &writers, later);
}

impl Scene {
    fn start(programs: Programs) -> Self {
        let mut ring = SidecarRing::start(programs.clone(), 2, |it| {
            it.log.yields = it.node.rack == "dc1-c";
            it.engine
                .settings
                .insert("allow_flush".into(), "true".into());
        });
        let archive = Archive::start(&mut ring, 1);
        let mut scene = Self {
            ring,
            scratch: Scratch::start(&programs),
            archive,
            programs,
            dir: Dir::fresh(),
        };
        scene.leaders();
        scene
    }

    /// Waits until all nodes serve, and the leaders of both tokens are in the first two racks.
    /// Returns these leaders.
    fn leaders(&mut self) -> Vec<usize> {
        let leaders = |ring: &SidecarRing| (0..4).filter(|it| ring.leads(*it)).collect::<Vec<_>>();
        self.ring.wait_until("each group has one leader", |ring| {
            let all_serve = ring.nodes().all(|it| ring.serving(it).is_some());
            all_serve && matches!(leaders(ring)[..], [one, other] if one % 2 != other % 2)
        });
        leaders(&self.ring)
    }

    fn while_writing<T>(&mut self, writers: &[Writer], act: impl FnOnce(&mut Self) -> T) -> T {
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            let _stop = StopOnDrop(is_over);
            for writer in writers {
                let mut client = self.ring.client(COORDINATOR);
                scope.spawn(move || {
                    while !is_over.load(Ordering::Relaxed) {
                        writer.write(&mut client);
                    }
                });
            }
            act(self)
        })
    }

    fn after_more_writes(&mut self, writers: &[Writer]) -> Timestamp {
        let goals: Vec<_> = writers.iter().map(|it| (it, it.count() + 20)).collect();
        self.ring.wait_until("writes go on", |_| {
            goals.iter().all(|(it, goal)| it.count() >= *goal)
        });
        Timestamp::now()
    }

    /// Injects faults, and returns times during and between them.
    fn suffer_faults(&mut self, writers: &[Writer]) -> Vec<Timestamp> {
        self.archive.switch_bucket();
        self.ring.wait_until("uploads fail in both groups", |ring| {
            let failure = |node| ring.report(node)?.archive.as_ref()?.failure.as_ref();
            ring.groups()
                .all(|group| ring.replicas(group).any(|it| failure(it).is_some()))
        });
        self.after_more_writes(writers);
        // Kill the leaders while the bucket is down. They never upload their last writes, so the
        // next leaders must upload those writes.
        let leaders = self.leaders();
        self.ring.switch(&leaders, false);
        let times = [Timestamp::now(), self.after_more_writes(writers)];
        self.archive.switch_bucket();
        self.ring.switch(&leaders, true);
        self.ring.wait_until_all_serve();
        Archive::wait_for(&mut self.ring, Timestamp::now());
        // Kill only the engine or the store of each leader. So the restarted nodes become leaders
        // while the sidecars of the old leaders keep running.
        for (leader, process) in self
            .leaders()
            .into_iter()
            .zip([NodeProcess::Engine, NodeProcess::Store])
        {
            self.ring.kill(leader, process);
        }
        self.after_more_writes(writers);
        self.leaders();
        times.into()
    }

    /// For each token, replays the archived writes up to `time` on top of the base backup. Checks
    /// and returns the resulting snapshots.
    fn derive(&self, bases: &[Base], writers: &[Writer], time: Timestamp) -> Vec<RestorePart> {
        let derive = |(base, writer): (_, &Writer)| {
            let part = self.archive.derive(&self.ring, &self.scratch, base, time);
            writer.check(&mut self.load(&part).client(), time, true);
            part
        };
        bases.iter().zip(writers).map(derive).collect()
    }

    /// Starts a standalone store from a snapshot. The store's clock is set back, so that no key has
    /// expired yet.
    fn load(&self, part: &RestorePart) -> Store {
        let (entry, key) = (entry(part), EncryptionKey::new(Archive::KEY));
        let context = format!("{}/{}", part.context, entry.token);
        let mut decoder =
            SnapshotDecoder::of(&entry, context.as_bytes(), Some(&key), Timestamp::now()).unwrap();
        let object = fs::read(self.archive.file(&part.key)).unwrap();
        let (mut rest, mut rdb) = (&object[..], Vec::new());
        while !rest.is_empty() {
            decoder.push(&mut rest, &mut rdb).unwrap();
        }
        while decoder.finish(&mut rdb).unwrap().is_none() {}
        fs::write(self.dir.join("derived.rdb"), rdb).unwrap();
        let command = an_hour_ago(Command::new(&self.programs.store), &self.dir);
        Store::spawn(command, &self.dir, "derived", 0, "")
            .ready()
            .unwrap()
    }

    fn restore(&mut self, bases: &[Base], writers: &[Writer], time: Timestamp) {
        let parts = self.derive(bases, writers, time);
        self.archive.restore(&mut self.ring, &parts);
        for writer in writers {
            writer.check(&mut self.ring.client(COORDINATOR), time, false);
        }
        Archive::wait_for(&mut self.ring, Timestamp::now());
    }
}

fn entry(part: &RestorePart) -> Snapshot {
    serde_json::from_value(part.entry.clone().unwrap()).unwrap()
}
