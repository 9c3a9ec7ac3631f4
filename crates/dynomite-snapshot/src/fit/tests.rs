use super::*;
use crate::manifest::tests::{manifest, of_kvrocks};

use dynomite_protocol::hash::HashTag;

const HALF: u32 = 1 << 31;

fn target_ring(tokens: &[u32]) -> TargetRing {
    TargetRing {
        store_kind: StoreKind::Redis,
        tokens: tokens.iter().copied().map(Token).collect(),
        placement: Placement::default(),
        first_group: None,
        takes_untagged: true,
        reads: Some(Version::Redis(10)),
        stores: [Release::new(None, "7.0.15")].into(),
        only: BTreeSet::new(),
        memory: Room::Bytes(10_000_000),
        disk: Room::Bytes(10_000_000),
        key_ids: BTreeSet::from(["2026".to_owned()]),
    }
}

fn objects(load: &PlannedLoad) -> Vec<&str> {
    let parts = load.parts.iter();
    parts.map(|part| part.object.as_str()).collect()
}

#[test]
fn same_tokens_load_their_snapshot_as_it_is() {
    let plan = fits(&manifest(&[5, HALF]), &target_ring(&[HALF, 5])).expect("fits");
    assert_eq!(plan.nodes.len(), 2);
    for (node, object) in plan
        .nodes
        .iter()
        .zip(["5-0.rdb.zst.enc", "2147483648-0.rdb.zst.enc"])
    {
        assert_eq!(objects(node), [object]);
        assert_eq!(node.keep, None);
        assert_eq!(
            (node.download, node.raw, node.memory),
            (400_000, 1_000_000, 2_000_000)
        );
    }
}

#[test]
fn one_node_loads_alone() {
    let mut target_ring = target_ring(&[5, HALF]);
    target_ring.only = BTreeSet::from([Token(5)]);
    let plan = fits(&manifest(&[5, HALF]), &target_ring).expect("fits");
    assert_eq!(plan.nodes.len(), 1);
    assert_eq!(plan.nodes[0].token, Token(5));
    target_ring.only = BTreeSet::from([Token(6)]);
    let misfits = fits(&manifest(&[5, HALF]), &target_ring);
    assert_eq!(misfits, Err(vec![Misfit::Token(Token(6))]));
}

#[test]
fn another_number_of_nodes_shares_the_snapshots() {
    // In the backup, token 0 owns all hashes above `HALF`, and token `HALF` owns 1 to `HALF`. The
    // target ring's third node, at `HALF / 2`, takes over half of the second range.
    let plan = fits(&manifest(&[0, HALF]), &target_ring(&[0, HALF / 2, HALF])).expect("fits");
    assert_eq!(objects(&plan.nodes[0]), ["0-0.rdb.zst.enc"]);
    assert_eq!(objects(&plan.nodes[1]), ["2147483648-0.rdb.zst.enc"]);
    assert_eq!(plan.nodes[1].raw, 500_000);
    assert_eq!(plan.nodes[2].memory, 1_000_000);
    assert!(plan.nodes.iter().all(|node| node.keep.is_some()));
    // With fewer nodes, the only node loads all snapshots.
    let plan = fits(&manifest(&[0, HALF]), &target_ring(&[77])).expect("fits");
    assert_eq!(objects(&plan.nodes[0]).len(), 2);
    assert_eq!(plan.nodes[0].memory, 4_000_000);
}

#[test]
fn all_obstacles_are_reported_at_once() {
    let mut manifest = manifest(&[0, HALF]);
    manifest.snapshots[1].rdb = Some(Version::Redis(11));
    manifest.snapshots[1].source.store_version = "7.2.4".to_owned();
    manifest.ring.hash_tag = Some("{}".to_owned());
    let mut target_ring = target_ring(&[0, HALF]);
    target_ring.memory = Room::Bytes(1_500_000);
    target_ring.disk = Room::Unknown("the node does not answer".to_owned());
    target_ring.key_ids.clear();
    let misfits = fits(&manifest, &target_ring).expect_err("much is against it");
    let texts: Vec<String> = misfits.iter().map(ToString::to_string).collect();
    assert_eq!(texts.len(), 6, "{texts:#?}");
    for text in [
        "the same hash and hashTag",
        "`2026` is missing",
        "REDIS0011, and the ring's store reads up to REDIS0010 (Redis 7.0.15)",
        "a store of version 7.2.4",
        "has Redis 7.2 or later",
        "token 0 needs about 2000000 bytes of memory and has 1500000",
        "token 2147483648 needs about 2000000",
        "how much disk the nodes have (the node does not answer)",
    ] {
        assert!(texts.iter().any(|found| found.contains(text)), "{text}");
    }
    let tag = HashTag {
        open: b'{',
        close: b'}',
    };
    target_ring.placement.hash_tag = Some(tag);
    assert_eq!(fits(&manifest, &target_ring).expect_err("less").len(), 5);
}

#[test]
fn a_ring_with_a_hash_tag_reads_every_object_of_a_backup_without_one() {
    let tagged = |tokens: &[u32]| {
        let mut target_ring = target_ring(tokens);
        let (open, close) = (b'{', b'}');
        target_ring.placement.hash_tag = Some(HashTag { open, close });
        target_ring
    };
    let (backup, mut ring) = (manifest(&[0, HALF]), tagged(&[0, HALF]));
    let plan = fits(&backup, &ring).expect("it fits");
    assert!(plan.adds_hash_tag);
    for load in &plan.nodes {
        assert!(load.parts.len() == 2 && load.keep.is_some());
    }
    let file = |token| File {
        object: format!("{token}"),
        token: Some(Token(token)),
        bytes: 100,
        rdb: Version::Redis(10),
        memory_bytes: None,
    };
    let plan = fits_files(&[file(0), file(HALF)], &ring).expect("files fit too");
    assert!(plan.adds_hash_tag && plan.nodes.iter().all(|load| load.parts.len() == 2));
    ring.takes_untagged = false;
    assert!(fits(&backup, &ring).is_err());
    let plan = fits(&manifest(&[7]), &tagged(&[7])).expect("one token has all keys");
    assert!(!plan.adds_hash_tag && plan.nodes[0].keep.is_none());
}

#[test]
fn a_store_that_was_full_gets_its_own_data_back() {
    let memory = |has| TargetRing {
        memory: Room::Bytes(has),
        ..target_ring(&[5, HALF])
    };
    let manifest = manifest(&[5, HALF]);
    for (has, fit) in [(1_999_999, true), (1_780_000, true), (1_770_000, false)] {
        assert_eq!(fits(&manifest, &memory(has)).is_ok(), fit, "{has}");
    }
    // Unlike the memory limit, the disk limit allows no excess.
    let mut target_ring = target_ring(&[5, HALF]);
    target_ring.disk = Room::Bytes(999_999);
    assert!(fits(&manifest, &target_ring).is_err());
}

#[test]
fn snapshots_of_different_stores_can_be_loaded_but_not_put_together() {
    let mut manifest = manifest(&[0, HALF]);
    manifest.snapshots[0].rdb = Some(Version::Valkey(80));
    manifest.snapshots[1].rdb = Some(Version::Redis(12));
    let mut target_ring = target_ring(&[77]);
    target_ring.reads = Some(Version::Valkey(80));
    let misfits = fits(&manifest, &target_ring).expect_err("mixed");
    assert!(
        misfits
            .iter()
            .any(|found| matches!(found, Misfit::Mixed { .. }))
    );
    manifest.snapshots[1].rdb = Some(Version::Redis(11));
    let plan = fits(&manifest, &target_ring).expect("fits");
    // The newest RDB version comes first, because its header covers the other versions.
    assert_eq!(objects(&plan.nodes[0])[0], "0-0.rdb.zst.enc");
}

fn file(token: Option<u32>) -> File {
    File {
        object: format!("dump-{token:?}.rdb"),
        token: token.map(Token),
        bytes: 1000,
        rdb: Version::Redis(9),
        memory_bytes: None,
    }
}

#[test]
fn file_of_any_store_is_shared_out() {
    let plan = fits_files(&[file(None)], &target_ring(&[0, HALF])).expect("fits");
    for node in &plan.nodes {
        assert_eq!((node.parts[0].owned.clone(), node.raw), (None, 500));
        assert!(node.keep.is_some());
    }
    // Files without tokens may each have keys of every token, so every node must read both files.
    let plan = fits_files(&[file(None), file(None)], &target_ring(&[0, HALF])).expect("fits");
    assert!(
        plan.nodes
            .iter()
            .all(|node| node.parts.len() == 2 && node.raw == 1000)
    );
    assert!(fits_files(&[file(None), file(Some(1))], &target_ring(&[0])).is_err());
    assert!(fits_files(&[file(Some(1)), file(Some(1))], &target_ring(&[0])).is_err());
    assert!(fits_files(&[], &target_ring(&[0])).is_err());
    assert!(fits_files(&[file(None)], &target_ring(&[])).is_err());
}

#[test]
fn files_of_the_old_manager_are_loaded_as_they_are() {
    let files = [file(Some(0)), file(Some(HALF))];
    let plan = fits_files(&files, &target_ring(&[0, HALF])).expect("fits");
    assert!(plan.nodes.iter().all(|node| node.keep.is_none()));
    let plan = fits_files(&files, &target_ring(&[0, HALF / 2, HALF])).expect("fits");
    assert_eq!(objects(&plan.nodes[1]), [files[1].object.as_str()]);
}

#[test]
fn an_archive_needs_its_kind_its_tokens_and_disk_but_no_memory() {
    let backup = of_kvrocks();
    let ring = |tokens: &[u32], version| TargetRing {
        store_kind: StoreKind::Kvrocks,
        stores: [Release::new(Some(Vendor::Kvrocks), version)].into(),
        memory: Room::Bytes(1),
        ..target_ring(tokens)
    };
    for version in ["2.14.0", "2.15.1"] {
        let plan = fits(&backup, &ring(&[7], version)).expect("fits");
        assert_eq!(plan.nodes[0].keep, None);
    }
    let same = ring(&[7], "2.14.0");
    let small = TargetRing {
        disk: Room::Bytes(1000),
        ..same.clone()
    };
    for (outcome, advice) in [
        (
            fits(&backup, &target_ring(&[7])),
            "spec.store.kind: kvrocks",
        ),
        (fits(&manifest(&[7]), &same), "spec.store.kind: redis"),
        (fits_files(&[], &same), "spec.store.kind: redis"),
        (fits(&backup, &ring(&[7, HALF], "2.14.0")), "its tokens, 7"),
        (
            fits(&backup, &ring(&[7], "2.13.0")),
            "2.14.0 or a later release",
        ),
        (fits(&backup, &small), "bytes of disk"),
    ] {
        let misfits = outcome.expect_err(advice);
        assert!(
            misfits.len() == 1 && misfits[0].to_string().contains(advice),
            "{misfits:?}"
        );
    }
}

#[test]
fn the_first_group_reads_the_objects_with_other_databases_and_needs_room_for_them() {
    let tokens = [0, HALF / 2, HALF];
    let mut backup = manifest(&tokens);
    let counts = backup.snapshots[0].counts();
    backup.snapshots[0].keys = [(3, counts.clone()), (16, counts)].into();
    let mut ring = target_ring(&tokens);
    assert_eq!(fits(&backup, &ring).expect("fits").unreachable, 20_000);
    ring.first_group = Some(FirstGroup::At(Token(HALF)));
    let plan = fits(&backup, &ring).expect("fits");
    assert_eq!(plan.unreachable, 10_000);
    let loads = plan
        .nodes
        .iter()
        .map(|it| (it.databases, it.keep.is_some(), it.memory));
    assert_eq!(
        loads.collect::<Vec<_>>(),
        [
            (DatabaseShare::Zero, false, 0),
            (DatabaseShare::Zero, false, 2_000_000),
            (DatabaseShare::All, true, 4_000_000)
        ]
    );
    assert_eq!(
        objects(&plan.nodes[2]),
        ["2147483648-0.rdb.zst.enc", "0-0.rdb.zst.enc"]
    );
    let plan = fits_files(&tokens.map(|it| file(Some(it))), &ring).expect("fits");
    assert!(plan.nodes.iter().map(|it| it.parts.len()).eq([1, 1, 3]));
    ring.memory = Room::Bytes(3_000_000);
    let misfits = fits(&backup, &ring).expect_err("the first group is too small");
    assert_eq!(misfits[1..], [Misfit::FirstGroupFull(Token(HALF))]);

    // The replica group with databases 1 to 15 has no token range here. Its id equals the token of
    // another group, and the plan must not confuse the two.
    ring.first_group = Some(FirstGroup::WithoutRange(Token(HALF)));
    for (backup, memory) in [(backup, 2_000_000), (manifest(&tokens), 0)] {
        let load = fits(&backup, &ring).expect("fits").nodes.remove(3);
        assert_eq!(
            (load.databases, load.parts.len(), load.memory),
            (DatabaseShare::Others, 1, memory)
        );
    }
}
