//! Checks whether data can be restored onto a ring, and plans how, before anything is changed.
//!
//! | tokens of data and ring | what happens |
//! |---|---|
//! | the same | each node loads its token's snapshot |
//! | other tokens, or another number of nodes | each node loads the keys that it owns from all snapshots that have some |
//! | data without tokens: a file of any store | each node loads the keys that it owns |
//!
//! Racks do not matter, because each holds all the data. The nodes that hold databases 1 to 15 (the
//! *first group*) also load every object that may have keys in those databases.
//!
//! A backup is refused if its ring had a different hash function or hash tag than the target ring.
//! Data fits only its own kind of store, and a restore onto other tokens needs
//! [`Ability::Resharding`].

mod misfit;

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::hash::Placement;
use dynomite_protocol::store::{Ability, Release, StoreKind, Vendor};
use dynomite_protocol::token::Token;

use crate::databases::DatabaseShare;
use crate::manifest::{Manifest, Snapshot};
use crate::rdb::{Counts, Version};
use crate::token_ranges::Ownership;

pub use misfit::Misfit;

/// Data may exceed a store's memory limit by 1/`FULL` of that limit. A full store uses a little
/// more than its limit, and must still be able to restore its own data.
const FULL: u64 = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetRing {
    pub store_kind: StoreKind,
    /// The tokens, which are the same in each rack.
    pub tokens: Vec<Token>,
    /// The replica group that holds databases 1 to 15; `None` if clients have only database 0.
    pub first_group: Option<FirstGroup>,
    pub placement: Placement,
    /// Whether the ring accepts a backup from a ring without a hash tag. The keys are then
    /// re-sharded by this ring's hash tag.
    pub takes_untagged: bool,
    /// The newest RDB version that the ring's stores can read; `None` if no store is running.
    pub reads: Option<Version>,
    /// The releases of the ring's stores, for error messages.
    pub stores: BTreeSet<Release>,
    /// Restore only the nodes of these tokens; all nodes if empty.
    pub only: BTreeSet<Token>,
    /// The memory limit of one store.
    pub memory: Room,
    /// The free disk space of one node, apart from its live data. A node without a volume gets a
    /// part of its `ephemeral-storage` limit.
    pub disk: Room,
    pub key_ids: BTreeSet<String>,
}

/// Identifies the replica group (the replicas of one token) that holds databases 1 to 15.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstGroup {
    /// The replica group's token range ends at this token.
    At(Token),
    /// The replica group has this id, and currently owns no token range.
    WithoutRange(Token),
}

impl TargetRing {
    /// The replica groups to restore, each with the Redis databases that it holds.
    fn wanted(&self, tokens: &BTreeSet<Token>) -> Vec<(Token, DatabaseShare)> {
        let share = |token| match self.first_group {
            None => DatabaseShare::ByToken,
            Some(FirstGroup::At(first)) if first == token => DatabaseShare::All,
            Some(_) => DatabaseShare::Zero,
        };
        let mut all: Vec<_> = tokens.iter().map(|it| (*it, share(*it))).collect();
        if !self.only.is_empty() {
            all.retain(|(token, _)| self.only.contains(token));
        } else if let Some(FirstGroup::WithoutRange(id)) = self.first_group {
            all.push((id, DatabaseShare::Others));
        }
        all
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Room {
    Bytes(u64),
    Unlimited,
    /// The capacity is unknown, for this reason. No restore is planned then.
    Unknown(String),
}

/// The data that each node loads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadPlan {
    /// What the nodes of each token load, sorted by token. All replicas of a token load the same
    /// data.
    pub nodes: Vec<PlannedLoad>,
    /// The number of keys that are loaded into a database that no client can select. It is 0 if no
    /// backup manifest gives key counts.
    pub unreachable: u64,
    /// Whether the data may have been sharded without the target ring's hash tag, so that every
    /// node must read every object.
    pub adds_hash_tag: bool,
}

/// The data that the nodes of one token load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedLoad {
    /// The token that ends the nodes' token range. Nodes without a range
    /// ([`DatabaseShare::Others`]) have the id of their replica group here instead.
    pub token: Token,
    pub databases: DatabaseShare,
    /// Objects to read, in this order.
    pub parts: Vec<Part>,
    /// The token range to keep; `None` if there is one object, and its keys need no filtering.
    pub keep: Option<Ownership>,
    /// How many bytes are downloaded from the bucket.
    pub download: u64,
    /// About how many uncompressed bytes the store loads.
    pub raw: u64,
    /// About how many bytes of memory the loaded data uses.
    pub memory: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The name of the object to download, as the backup manifest or the list of plain files gives
    /// it.
    pub object: String,
    /// The token range of the node that wrote the object; `None` if the object may have keys of any
    /// token.
    pub owned: Option<Ownership>,
}

/// A verified RDB file to restore that has no backup manifest. It comes from Netflix's sidecar
/// Dynomite-manager, or from any Redis server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub object: String,
    /// The token of the node that wrote the file, if the file is from a ring.
    pub token: Option<Token>,
    pub bytes: u64,
    pub rdb: Version,
    /// The memory that the data used, as reported by the store that wrote the file.
    pub memory_bytes: Option<u64>,
}

/// The facts that planning needs about one object to restore. The object is either a snapshot in a
/// backup, or a plain RDB file.
struct Material<'a> {
    object: &'a str,
    owned: Option<Ownership>,
    token: Option<Token>,
    stored: u64,
    raw: u64,
    memory: u64,
    writer: Option<&'a str>,
    /// The object's RDB version; `None` for a tar stream.
    rdb: Option<Version>,
    /// Key counts by database; `None` for a plain RDB file, which has no backup manifest.
    keys: Option<&'a BTreeMap<u32, Counts>>,
}

/// Checks that data comes from the ring's kind of store.
pub fn check_kind(data: StoreKind, ring: StoreKind) -> Result<(), Misfit> {
    (data == ring)
        .then_some(())
        .ok_or(Misfit::Kind { data, ring })
}

/// Checks that the Kvrocks release `store` can read the files in a tar snapshot. An RDB snapshot
/// always passes, because its format version is checked elsewhere.
pub fn check_release(snapshot: &Snapshot, store: Release) -> Result<(), Misfit> {
    let writer = Release::new(Some(Vendor::Kvrocks), &snapshot.source.store_version);
    if snapshot.tar.is_none() || store.reads(writer).is_ok() {
        return Ok(());
    }
    Err(Misfit::Release { writer, store })
}

/// Plans the restore of a backup onto a ring, or returns all reasons why it is impossible.
pub fn fits(manifest: &Manifest, target_ring: &TargetRing) -> Result<LoadPlan, Vec<Misfit>> {
    check_kind(manifest.store_kind(), target_ring.store_kind).map_err(|misfit| vec![misfit])?;
    let mut misfits = Vec::new();
    for snapshot in &manifest.snapshots {
        let stores = target_ring.stores.iter();
        misfits.extend(stores.filter_map(|store| check_release(snapshot, *store).err()));
    }
    let adds_hash_tag = check_hash_and_tag(manifest, target_ring, &mut misfits);
    let keys = manifest.snapshots.iter().filter_map(|snapshot| {
        let encryption = snapshot.encryption.as_ref()?;
        (!target_ring.key_ids.contains(&encryption.key_id)).then_some(&encryption.key_id)
    });
    let keys: BTreeSet<&String> = keys.collect();
    misfits.extend(keys.into_iter().cloned().map(Misfit::Key));
    let materials = manifest.snapshots.iter().map(|snapshot| {
        let owned = Ownership::new(&manifest.ring.tokens, snapshot.token);
        Material::of(snapshot, owned)
    });
    plan(materials.collect(), target_ring, adds_hash_tag, misfits)
}

/// Plans the restore of plain RDB files, which have no backup manifest, or returns all reasons why
/// it is impossible. If the files have tokens, they must cover all tokens of one ring.
///
/// The plan assumes that the keys were hashed as in the target ring, and that files without tokens
/// share no key. Both assumptions are checked during the load.
pub fn fits_files(files: &[File], target_ring: &TargetRing) -> Result<LoadPlan, Vec<Misfit>> {
    check_kind(StoreKind::Redis, target_ring.store_kind).map_err(|misfit| vec![misfit])?;
    let tokens: Vec<Token> = files.iter().filter_map(|file| file.token).collect();
    let mut misfits = Vec::new();
    if tokens.iter().collect::<BTreeSet<_>>().len() != tokens.len() {
        let why = "two files are of one token: name those of one rack and one day";
        misfits.push(Misfit::Ambiguous(why.to_owned()));
    }
    if tokens.len() != files.len() && !tokens.is_empty() {
        let why = "some files have a token and some do not: name files of one kind only";
        misfits.push(Misfit::Ambiguous(why.to_owned()));
    }
    let materials = files.iter().map(|file| Material {
        object: &file.object,
        owned: file.token.map(|token| Ownership::new(&tokens, token)),
        token: file.token,
        stored: file.bytes,
        raw: file.bytes,
        memory: file.memory_bytes.unwrap_or(file.bytes),
        writer: None,
        rdb: Some(file.rdb),
        keys: None,
    });
    // If the target ring accepts data without a hash tag, assume that these files had none, because
    // plain files do not record it.
    let adds_hash_tag =
        tokens.len() > 1 && target_ring.takes_untagged && target_ring.placement.hash_tag.is_some();
    plan(materials.collect(), target_ring, adds_hash_tag, misfits)
}

impl<'a> Material<'a> {
    fn of(snapshot: &'a Snapshot, owned: Ownership) -> Self {
        Self {
            object: &snapshot.object,
            owned: Some(owned),
            token: Some(snapshot.token),
            stored: snapshot.stored.bytes,
            raw: snapshot.raw.bytes,
            memory: match snapshot.tar {
                // A tar snapshot needs no memory, because its files stay on the volume.
                Some(_) => 0,
                // If the store reported no memory use, estimate it by the file's size. Data usually
                // needs more memory than that, and never much less.
                None => snapshot.memory_bytes.unwrap_or(snapshot.raw.bytes),
            },
            writer: Some(&snapshot.source.store_version),
            rdb: snapshot.rdb,
            keys: Some(&snapshot.keys),
        }
    }
}

fn plan(
    mut materials: Vec<Material<'_>>,
    target_ring: &TargetRing,
    adds_hash_tag: bool,
    mut misfits: Vec<Misfit>,
) -> Result<LoadPlan, Vec<Misfit>> {
    let data_tokens = materials.iter().filter_map(|part| part.token).collect();
    if adds_hash_tag {
        // Forget the objects' token ranges, because with the new hash tag any object may have keys
        // for any token.
        for material in &mut materials {
            (material.owned, material.token) = (None, None);
        }
    }
    let tokens: BTreeSet<Token> = target_ring.tokens.iter().copied().collect();
    if materials.is_empty() {
        misfits.push(Misfit::Empty("data"));
    }
    if tokens.is_empty() {
        misfits.push(Misfit::Empty("node in the ring"));
    }
    misfits.extend(
        target_ring
            .only
            .difference(&tokens)
            .copied()
            .map(Misfit::Token),
    );
    let of_ring: BTreeSet<Option<Token>> = materials.iter().map(|part| part.token).collect();
    let same = of_ring == tokens.iter().copied().map(Some).collect();
    if !same && let Err(missing) = target_ring.store_kind.require(Ability::Resharding) {
        misfits.push(Misfit::Resharding(data_tokens, missing));
    }
    let nodes: Vec<PlannedLoad> = target_ring
        .wanted(&tokens)
        .into_iter()
        .map(|group| load(&materials, target_ring, group, same, &mut misfits))
        .collect();
    let has_others = materials.iter().any(|part| part.keys_from(1) > Some(0));
    for node in &nodes {
        let memory = lack_of("memory", &target_ring.memory, FULL, node.token, node.memory);
        let disk = lack_of("disk", &target_ring.disk, 0, node.token, node.raw);
        let lacks_room = [&memory, &disk]
            .iter()
            .any(|it| matches!(it, Some(Misfit::Room { .. })));
        misfits.extend(memory.into_iter().chain(disk));
        if lacks_room && has_others && node.databases.is_first_group() {
            misfits.push(Misfit::FirstGroupFull(node.token));
        }
    }
    if !misfits.is_empty() {
        let mut unique: Vec<Misfit> = Vec::new();
        for misfit in misfits {
            if !unique.contains(&misfit) {
                unique.push(misfit);
            }
        }
        return Err(unique);
    }
    let share = target_ring
        .first_group
        .map_or(DatabaseShare::ByToken, |_| DatabaseShare::All);
    let unreachable = materials
        .iter()
        .filter_map(|part| part.keys_from(share.first_unreachable()));
    Ok(LoadPlan {
        nodes,
        unreachable: unreachable.fold(0, u64::saturating_add),
        adds_hash_tag,
    })
}

/// Checks that `needed` bytes fit into the capacity `room`, and returns the problem if they do not.
/// They may exceed the capacity by 1/`beyond` of it. A `beyond` of 0 allows no excess.
fn lack_of(
    what: &'static str,
    room: &Room,
    beyond: u64,
    token: Token,
    needed: u64,
) -> Option<Misfit> {
    match room.clone() {
        Room::Unlimited => None,
        Room::Bytes(has) => {
            let most = has.saturating_add(has.checked_div(beyond).unwrap_or(0));
            (needed > most).then_some(Misfit::Room {
                what,
                token,
                needed,
                has,
            })
        }
        Room::Unknown(why) => Some(Misfit::Unknown { what, why }),
    }
}

/// Checks that the backup and the target ring have the same hash function and hash tag. Returns
/// whether the keys must be re-sharded because only the target ring has a hash tag.
fn check_hash_and_tag(
    manifest: &Manifest,
    target_ring: &TargetRing,
    misfits: &mut Vec<Misfit>,
) -> bool {
    let untagged = Placement {
        hash_tag: None,
        ..target_ring.placement
    };
    match manifest.ring.placement() {
        Ok(placement) if placement == target_ring.placement => {}
        // Accept a different hash function or tag if both rings have one token, because that token
        // owns every key anyway.
        Ok(_) if manifest.ring.tokens.len() == 1 && target_ring.tokens.len() == 1 => {}
        Ok(placement) if placement == untagged && target_ring.takes_untagged => return true,
        Ok(placement) => misfits.push(Misfit::Placement {
            data: describe(placement),
            ring: describe(target_ring.placement),
        }),
        Err(flaw) => misfits.push(Misfit::Ambiguous(flaw.to_string())),
    }
    false
}

fn describe(placement: Placement) -> String {
    let Some(tag) = placement.hash_tag else {
        return format!("{:?} with no hash tag", placement.hash);
    };
    let (open, close) = (char::from(tag.open), char::from(tag.close));
    format!("{:?} with hash tag `{open}{close}`", placement.hash)
}

fn load(
    materials: &[Material<'_>],
    target_ring: &TargetRing,
    (token, databases): (Token, DatabaseShare),
    same: bool,
    misfits: &mut Vec<Misfit>,
) -> PlannedLoad {
    let target = Ownership::new(&target_ring.tokens, token);
    let is_in_range = |part: &Material<'_>| match &part.owned {
        _ if databases == DatabaseShare::Others => false,
        _ if same => part.token == Some(token),
        Some(owned) => owned.shared(&target) > 0,
        None => true,
    };
    let mut parts: Vec<&Material<'_>> = materials
        .iter()
        .filter(|part| {
            is_in_range(part) || databases.is_first_group() && part.keys_from(1) != Some(0)
        })
        .collect();
    if parts.is_empty() {
        // Nodes without a token range may need no object. Load the smallest anyway, so that their
        // old keys are replaced and they get the function libraries.
        parts.extend(materials.iter().min_by_key(|part| part.stored));
    }
    // Put the newest RDB version first, because the merged RDB gets its header and its function
    // libraries from the first object.
    parts.sort_by_key(|part| (std::cmp::Reverse(part.rdb), !is_in_range(part), part.token));
    for part in &parts {
        if let Some((reads, rdb)) = target_ring.reads.zip(part.rdb)
            && !reads.covers(rdb)
        {
            misfits.push(Misfit::Format {
                object: part.object.to_owned(),
                rdb,
                reads,
                writer: part.writer.map(str::to_owned),
                stores: target_ring.stores.clone(),
            });
        }
    }
    let mut formats = parts.iter().filter_map(|part| part.rdb);
    if let Some(newest) = formats.next()
        && let Some(other) = formats.find(|rdb| !newest.covers(*rdb))
    {
        misfits.push(Misfit::Mixed { newest, other });
    }
    let keep = (!same || parts.len() > 1).then_some(target);
    let share = |part: &Material<'_>, bytes| {
        let of_range = |bytes| part.share(bytes, keep.as_ref());
        databases.estimate(bytes, part.keys.unwrap_or(&BTreeMap::new()), of_range)
    };
    let sum = |each: &dyn Fn(&Material<'_>) -> u64| {
        let all = parts.iter().map(|part| each(part));
        all.fold(0, u64::saturating_add)
    };
    PlannedLoad {
        token,
        databases,
        download: sum(&|part| part.stored),
        raw: sum(&|part| share(part, part.raw)),
        memory: sum(&|part| share(part, part.memory)),
        parts: parts
            .iter()
            .map(|part| Part {
                object: part.object.to_owned(),
                owned: part.owned.clone(),
            })
            .collect(),
        keep,
    }
}

impl Material<'_> {
    /// The number of keys in database `first` and above; `None` if no backup manifest counts them.
    fn keys_from(&self, first: u32) -> Option<u64> {
        Some(Counts::from_database(self.keys?, first))
    }

    /// Estimates how many of the object's `bytes` belong to the token range `target`.
    fn share(&self, bytes: u64, target: Option<&Ownership>) -> u64 {
        let Some(target) = target else { return bytes };
        let everything = Ownership::everything();
        let owned = self.owned.as_ref().unwrap_or(&everything);
        let part = u128::from(bytes) * u128::from(owned.shared(target));
        let part = part.div_ceil(u128::from(owned.shared(owned).max(1)));
        u64::try_from(part).unwrap_or(bytes)
    }
}

#[cfg(test)]
mod tests;
