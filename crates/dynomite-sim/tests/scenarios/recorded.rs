//! Tests that this release can read the JSON documents that an earlier release wrote. They were
//! recorded from a real ring at commit d68b99e.
//!
//! The ring had three racks, was backed up and restored, and then one node copied a replica.
//! CONTRIBUTING.md has the command that records `recorded/` again. Names, times and digests change
//! when it is run.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use dynomite_api::Token;
use dynomite_api::contract::{CutPoint, NodeDesired, NodePhase, NodeReport, ProofKind, Received};
use dynomite_api::crd::{
    BackupPhase, ClusterPhase, DynomiteBackup, DynomiteCluster, DynomiteRestore, RestorePhase,
};
use dynomite_lifecycle::Record;
use dynomite_planner::{Cluster, Defaults, Observed, Ring, read_description};
use dynomite_protocol::seeds;
use dynomite_snapshot::manifest::Manifest;
use serde::de::DeserializeOwned;
use serde_json::Value;

const TOKEN: Token = Token(1_383_429_731);
const KEYS: u64 = 405;
const BACKUP_ID: &str = "20261225T223227Z-a358246e939297eb-first";
/// The id of the engine that received all writes from the clients, and the number of those writes.
const WRITES: (&str, u64) = ("1a342a4a9e98542f", 446);
/// For each recorded node, the prefix of its file names and the kind of proof that it had.
const NODES: [(&str, ProofKind); 2] = [
    ("restored", ProofKind::Restored),
    ("copied", ProofKind::WarmUp),
];

fn text(file: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    fs::read_to_string(folder.join(file)).expect(file)
}

fn read<T: DeserializeOwned>(file: &str) -> T {
    serde_json::from_str(&text(file)).expect(file)
}

fn has_every_write(received: &Received) -> bool {
    let (engine, last) = WRITES;
    received.is_past(engine, last) && !received.is_past(engine, last + 1)
}

fn cluster(resource: &DynomiteCluster) -> Cluster {
    let defaults = Defaults {
        sidecar_image: "operator:2".to_owned(),
        engine_image: "operator:2".to_owned(),
        image_pull_policy: None,
        knows_same_zone: true,
    };
    Cluster::new(resource, &defaults).expect("the spec is valid")
}

#[test]
fn the_cluster_is_valid_and_keeps_its_status() {
    let resource: DynomiteCluster = read("cluster.json");
    assert_eq!(cluster(&resource).racks.len(), 3);
    assert_eq!(resource.spec.recovery.wait_seconds, 300, "a newer field");
    let status = resource.status.expect("a status");
    assert_eq!(status.phase, Some(ClusterPhase::Ready));
    let node = &status.racks[1].nodes[0];
    assert_eq!((node.name.as_str(), node.token), ("ring-dc1-b-0", TOKEN));
    assert_eq!(node.addresses, ["198.19.1.3"]);
}

#[test]
fn the_token_record_alone_shows_that_the_ring_has_served() {
    let mut resource: DynomiteCluster = read("cluster.json");
    resource.status = None;
    // Remove a rack from the spec, so that its token can come only from the ConfigMap that records
    // the ring's tokens.
    resource.spec.racks.pop();
    let cluster = cluster(&resource);
    let observed = Observed {
        config_maps: BTreeMap::from([(cluster.token_record(), read("token-record.json"))]),
        ..Observed::default()
    };
    let ring = Ring::new(&cluster, &observed);
    assert_eq!(ring.tokens.problem, None);
    assert_eq!(ring.tokens.record["ring-dc1-c-0"], TOKEN);
    let since = ring.served_since.expect("it has served");
    assert_eq!(since.to_string(), "2026-12-25T22:32:22.203014527Z");
    assert_eq!(ring.tokens.hash_tag, None);
}

/// Tests format 2 of the ConfigMap that records the ring's tokens. That format adds
/// `placement.json`. The sample was recorded later, from another ring named `ring0`.
#[test]
fn the_token_record_of_format_2_has_the_hash_tag() {
    let mut resource: DynomiteCluster = read("cluster.json");
    (resource.metadata.name, resource.status) = (Some("ring0".to_owned()), None);
    let cluster = cluster(&resource);
    let record = read("token-record-format-2.json");
    let observed = Observed {
        config_maps: BTreeMap::from([(cluster.token_record(), record)]),
        ..Observed::default()
    };
    let tokens = Ring::new(&cluster, &observed).tokens;
    assert_eq!((tokens.problem, tokens.by_ordinal), (None, vec![TOKEN]));
    assert_eq!(tokens.hash_tag.as_deref(), Some("{}"));
}

#[test]
fn the_backup_agrees_with_its_manifest() {
    let backup: DynomiteBackup = read("backup.json");
    let status = backup.status.expect("a status");
    assert_eq!(status.phase, Some(BackupPhase::Completed));
    assert_eq!((status.id.as_str(), status.keys), (BACKUP_ID, Some(KEYS)));
    let manifest = Manifest::read(text("manifest.json").as_bytes()).expect("a manifest");
    assert_eq!(manifest.backup.id, BACKUP_ID);
    assert_eq!(manifest.ring.tokens[0].0, TOKEN.0);
    assert_eq!(manifest.keys(), Some(KEYS));
    assert_eq!(status.stored_bytes, Some(manifest.stored_bytes()));
}

#[test]
fn the_restore_is_completed() {
    let restore: DynomiteRestore = read("restore.json");
    let status = restore.status.expect("a status");
    assert_eq!(status.phase, Some(RestorePhase::Completed));
    assert_eq!(status.backup, BACKUP_ID);
    assert_eq!((status.tokens[0].token, status.nodes.len()), (TOKEN, 3));
    assert!(status.committed_at.is_some());
}

#[test]
fn desired_documents_have_the_digests_that_their_sidecars_reported() {
    for (node, _) in NODES {
        let desired: NodeDesired = read(&format!("{node}-desired.json"));
        assert_eq!((desired.node.token, desired.donors.len()), (TOKEN, 2));
        let report: NodeReport = read(&format!("{node}-report.json"));
        let held = report.desired.expect("it holds a document");
        assert_eq!(desired.digest(), held.digest, "{node}");
        assert_eq!(desired.generation, held.generation, "{node}");
    }
}

#[test]
fn reports_and_node_records_show_the_same_proof() {
    for (node, kind) in NODES {
        let report: NodeReport = read(&format!("{node}-report.json"));
        assert_eq!(
            (report.phase, report.proof.kind),
            (NodePhase::Serving, kind)
        );
        let store = report.store.expect("a store");
        assert_eq!(store.keys, KEYS);
        let received = report.engine.and_then(|engine| engine.received);
        assert!(has_every_write(&received.expect("numbered writes")));
        let record: Record = read(&format!("{node}-record.json"));
        assert!(record.before && record.served_until.is_some(), "{node}");
        let proof = record.proof.expect("a proof");
        assert_eq!((proof.kind, proof.run_id), (kind, store.run_id));
    }
}

/// Tests that format 2 of the sidecar's node record is readable, with its counts of keys and
/// writes. The release that introduced the format wrote the sample, in a ring with leaders.
#[test]
fn a_node_record_of_format_2_has_its_account_and_position() {
    let record: Record = read("record-format-2.json");
    let account = record.account.expect("an account");
    assert_eq!((account.keys, account.complete), (735, false));
    let received = account.received.expect("numbered writes");
    assert_eq!(received.sources().len(), 14);
    let position = received.position.expect("a position");
    assert_eq!((position.term.counter, position.committed.0), (7, 15_053));
    assert_eq!(position.history, 18_017_420_600_858_482_511);
}

/// Tests that a node can resume from its files with format 3 of the sidecar's node record, but not
/// with older formats. The release that introduced format 3 wrote that sample on a follower.
#[test]
fn only_a_node_record_of_format_3_lets_its_node_resume() {
    let formats = [
        "copied-record.json",
        "record-format-2.json",
        "record-format-3.json",
    ];
    assert_eq!(
        formats.map(|file| read::<Record>(file).resumable),
        [false, false, true]
    );
}

/// Tests that format 4 of the sidecar's node record has the owners of the token ranges. The sample
/// is from a ring that has grown to two nodes.
#[test]
fn a_node_record_of_format_4_has_the_ring_map_and_is_no_earlier_record() {
    let (format, record): (u32, Record) = read("record-format-4.json");
    let map = record.rescale.expect("a desired state").map;
    assert_eq!(
        (format, map.rank(), map.owners.list().len()),
        (4, (3, 2), 2)
    );
    assert!(serde_json::from_str::<Record>(&text("record-format-4.json")).is_err());
}

#[test]
fn the_answers_of_the_plain_port_name_the_nodes() {
    let seeds = seeds::parse_list(&text("plain-seeds.txt")).expect("seeds");
    let hosts: Vec<&str> = seeds.iter().map(|seed| seed.host.as_str()).collect();
    assert_eq!(hosts, ["198.19.1.3", "198.19.3.4"]);
    let description = text("plain-cluster-describe.json");
    let peers = read_description(description.as_bytes(), "dc1").expect("a description");
    let racks: Vec<&str> = peers.iter().map(|peer| peer.rack.as_str()).collect();
    assert_eq!(racks, ["dc1-a", "dc1-b", "dc1-c"]);
    assert!(peers.iter().all(|peer| peer.token == TOKEN));
    let report: NodeReport = read("plain-info.json");
    assert_eq!((report.node.as_str(), report.ready), ("ring-dc1-a-0", true));
}

#[test]
fn the_answers_of_the_engine_name_the_received_writes() {
    let cut: CutPoint = read("engine-cut.json");
    assert_eq!(cut.keys, KEYS);
    assert!(has_every_write(&cut.received));
    let mut info: Value = read("engine-info.json");
    let received = serde_json::from_value(info["received"].take()).expect("numbered writes");
    assert!(has_every_write(&received));
}
