//! Checks that the fields of a backup manifest do not contradict each other.

use std::collections::BTreeSet;

use dynomite_protocol::store::StoreKind;

use super::{Compression, Manifest, Snapshot};
use crate::layout::{BackupId, BackupObject};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub struct Flaw {
    /// The field's path, such as `snapshots[0].object`.
    pub field: String,
    pub why: String,
}

impl Flaw {
    pub(super) fn new(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            why: why.into(),
        }
    }
}

pub(super) fn flaws(manifest: &Manifest) -> Vec<Flaw> {
    let mut flaws = Vec::new();
    let mut check = |fine: bool, field: &str, why: &str| {
        if !fine {
            flaws.push(Flaw::new(field, why));
        }
    };
    let Manifest {
        format_version,
        backup,
        ring,
        snapshots,
    } = manifest;
    check(
        Manifest::version_for(backup, snapshots) == *format_version
            && snapshots.is_sorted_by(|a, b| a.format() == b.format()),
        "formatVersion",
        "is not the format of the snapshots",
    );
    let mut groups = BTreeSet::new();
    let mut positions = snapshots.iter().filter_map(|it| it.log);
    check(
        positions.all(|it| backup.time.is_none() && groups.insert(it.group)),
        "snapshots",
        "must have positions in different groups, and no position in a derived backup",
    );
    let id = BackupId::parse(&backup.id);
    check(id.is_some(), "backup.id", "names no backup");
    check(
        id.is_none_or(|id| id.started().as_second() == backup.started_at.as_second()),
        "backup.startedAt",
        "is not the start in backup.id",
    );
    check(
        backup.started_at <= backup.finished_at,
        "backup.finishedAt",
        "lies before the start",
    );
    let racks: BTreeSet<&String> = ring.racks.iter().collect();
    check(
        !racks.is_empty() && racks.len() == ring.racks.len(),
        "ring.racks",
        "must be different racks, at least one",
    );
    check(
        !ring.tokens.is_empty() && ring.tokens.is_sorted_by(|a, b| a < b),
        "ring.tokens",
        "must be different tokens in ascending order, at least one",
    );
    check(
        u64::from(ring.nodes_per_rack) == ring.tokens.len() as u64,
        "ring.nodesPerRack",
        "must be the number of tokens",
    );
    check(
        snapshots
            .iter()
            .map(|snapshot| snapshot.token)
            .eq(ring.tokens.iter().copied()),
        "snapshots",
        "must be one for each token of the ring, in their order",
    );
    flaws.extend(ring.placement().err());
    for (number, snapshot) in snapshots.iter().enumerate() {
        let found = of_snapshot(snapshot).into_iter();
        flaws.extend(
            found.map(|(field, why)| Flaw::new(format!("snapshots[{number}].{field}"), why)),
        );
    }
    flaws
}

fn of_snapshot(snapshot: &Snapshot) -> Vec<(&'static str, &'static str)> {
    let mut flaws = Vec::new();
    let compressed = snapshot.compression == Compression::Zstd;
    let encrypted = snapshot.encryption.is_some();
    let object = match BackupObject::parse(&snapshot.object) {
        Some(BackupObject::Snapshot {
            token,
            format,
            compressed: zst,
            encrypted: enc,
            ..
        }) => {
            (token, format) == (snapshot.token, snapshot.format())
                && zst == compressed
                && enc == encrypted
        }
        _ => false,
    };
    if !object {
        flaws.push((
            "object",
            "is not an object of this token, format, compression and encryption",
        ));
    }
    for (field, is_present) in [
        ("rdb", snapshot.rdb.is_some()),
        ("checksum", snapshot.checksum.is_some()),
    ] {
        if is_present == snapshot.tar.is_some() {
            flaws.push((
                field,
                "must be present for an RDB, and absent for an archive",
            ));
        }
    }
    if snapshot
        .tar
        .is_some_and(|it| it.store_kind != StoreKind::Kvrocks)
    {
        flaws.push(("archive.storeKind", "this kind of store writes no archives"));
    }
    if snapshot.tar.is_some() && snapshot.log.is_some() {
        flaws.push(("log", "only an RDB has a position in the log"));
    }
    if !compressed && !encrypted && snapshot.stored != snapshot.raw {
        flaws.push((
            "stored",
            "differs from raw, though the object is neither compressed nor encrypted",
        ));
    }
    if snapshot.raw.bytes == 0 || snapshot.stored.bytes == 0 {
        flaws.push(("raw.bytes", "no snapshot is empty"));
    }
    if snapshot.started_at > snapshot.finished_at {
        flaws.push(("finishedAt", "lies before the start"));
    }
    let counts = snapshot.counts();
    if counts.expiring > counts.total() || counts.expired > counts.expiring {
        flaws.push(("keys", "counts more expiring keys than keys"));
    }
    flaws
}
