//! Tests the timestamped log entries that the archive for point-in-time recovery reads from the
//! engines' replication backlogs.

use dynomite_api::contract::{ArchiveOrder, BackupPlace, Provider};
use dynomite_engine::archive::writes;
use dynomite_order::Continuation;
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::DesiredOrder;
use dynomite_sim::ring::Reply;
use dynomite_sim::time::ms;
use test_tier::seeds;

use crate::testbed::{Plan, Testbed};

pub(super) fn order() -> ArchiveOrder {
    ArchiveOrder {
        place: BackupPlace {
            store: "main".to_owned(),
            provider: Provider::Local {
                path: "/backups".to_owned(),
                volume: None,
            },
            prefix: String::new(),
            credentials: String::new(),
            proxy: None,
        },
        interval_seconds: 10,
        compress: false,
        encryption_key: None,
        may_idle: false,
    }
}

pub(super) fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        desired: Some(DesiredOrder {
            archives: true,
            ..DesiredOrder::default()
        }),
        ..Plan::lasting(3)
    }
}

impl Testbed {
    pub(super) fn newest_stamp(&self, node: usize) -> Option<(Cursor, Stamp)> {
        self.nodes[node]
            .disk
            .backlog_reader()
            .newest_stamp()
            .unwrap()
    }

    /// The log entries after `cursor` that the archive could read for this node's token. They may
    /// come from the replication backlog of any replica.
    pub(super) fn archived(&self, node: usize, mut cursor: Cursor) -> Vec<ArchivedEntry> {
        let next = |node: usize, cursor| match self.nodes[node].disk.backlog_reader().after(cursor)
        {
            Ok(Continuation::Entries(entries)) => Some(entries),
            _ => None,
        };
        let mut all = Vec::new();
        while let Some(entries) = self.replicas(node).find_map(|it| next(it, cursor)) {
            cursor.entry = entries.last().unwrap().id;
            all.extend(entries);
        }
        all
    }
}

#[test]
fn an_idle_ring_stamps_each_second_and_its_roll_copies_nothing() {
    let mut world = Testbed::new(plan(1));
    world.run(ms(2000));
    let (start, _) = world.newest_stamp(0).unwrap();
    world.run(ms(5000));
    let idle = world.archived(0, start);
    assert!((4..=6).contains(&idle.len()), "{idle:?}");
    assert!(idle.iter().all(|it| it.stamp.is_some()));
    for node in world.all() {
        world.stop(node);
        world.restart(node);
        world.settle(ms(5000));
    }
    assert_eq!(world.copies, 0);
}

#[test]
fn stopped_and_killed_leaders_leave_each_write_in_some_backlog() {
    for seed in seeds(0..3) {
        let mut world = Testbed::new(plan(seed));
        world.run(ms(2000));
        let (start, _) = world.newest_stamp(0).unwrap();
        for end in [Testbed::kill, Testbed::stop, Testbed::kill] {
            let leader = world.leader(0).unwrap();
            let clients = world.clients_at([(leader + 1) % 3]);
            for step in [end, Testbed::restart] {
                world.work(&clients, ms(400), |_, _| "INCR n".to_owned());
                step(&mut world, leader);
            }
            world.settle(ms(10_000));
            world.run(ms(1000));
        }
        let entries = world.archived(0, start);
        let stamped = entries.iter().filter(|it| it.stamp.is_some());
        let count = stamped.flat_map(|it| writes(&it.effects)).count();
        let expected = Reply::of(count.to_string());
        assert_eq!(world.ask(0, "GET n"), expected, "seed {seed}");
    }
}
