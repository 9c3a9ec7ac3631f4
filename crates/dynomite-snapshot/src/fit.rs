//! Checks whether data can be restored onto a ring, and plans how, before anything is changed.
//!
//! | tokens of data and ring | what happens |
//! |---|---|
//! | the same | each node loads its token's snapshot |
//! | other tokens, or another number of nodes | each node loads the keys that it owns from all snapshots that have some |
//! | data without tokens: a file of any store | each node loads the keys that it owns |
//!
//! Racks do not matter: each holds all the data. The first group (the nodes that hold databases 1
//! to 15) also loads every object that may have keys in those databases.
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

/// A full store uses a little more than its limit, and must be able to restore its own data. So
/// data may exceed the limit by 1/`FULL`.
const FULL: u64 = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetRing {
    pub store_kind: StoreKind,
    /// The tokens, which are the same in each rack.
    pub tokens: Vec<Token>,
    /// `None` if clients have only database 0.
    pub first_group: Option<FirstGroup>,
    pub placement: Placement,
    /// Whether the ring accepts a backup that had no hash tag, and re-shards its keys by the ring's
    /// own tag.
    pub takes_untagged: bool,
    /// The newest RDB version that the ring's stores can read; `None` if no store is running.
    pub reads: Option<Version>,
    /// The releases of its stores, for messages.
    pub stores: BTreeSet<Release>,
    /// Restore only the nodes of these tokens; all nodes if empty.
    pub only: BTreeSet<Token>,
    /// Memory of one store.
    pub memory: Room,
    /// The free disk space of one node, apart from its live data. A node without a volume gets a
    /// part of its `ephemeral-storage` limit.
    pub disk: Room,
    pub key_ids: BTreeSet<String>,
}

/// The group that holds databases 1 to 15.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstGroup {
    /// The group's range ends at this token.
    At(Token),
    /// The group has this id, and currently no token range.
    WithoutRange(Token),
}

impl TargetRing {
    /// The groups to restore, each with its databases.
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
    /// Sorted by token. The nodes of one token load the same data in all racks.
    pub nodes: Vec<PlannedLoad>,
    /// The number of keys that are loaded into a database that no client can select, as far as the
    /// manifest shows.
    pub unreachable: u64,
    /// Whether the keys may have been placed without the hash tag that the ring has.
    pub adds_hash_tag: bool,
}

/// The data that the nodes of one token load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedLoad {
    /// The token that ends their range. With [`DatabaseShare::Others`], it is their group's id
    /// instead.
    pub token: Token,
    pub databases: DatabaseShare,
    /// Objects to read, in this order.
    pub parts: Vec<Part>,
    /// The token range to keep; `None` if there is one object, and its keys need no filtering.
    pub keep: Option<Ownership>,
    /// Bytes that are read from the bucket.
    pub download: u64,
    /// About how many bytes are loaded.
    pub raw: u64,
    /// About how many bytes of memory the loaded data uses.
    pub memory: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The object's name, as the manifest or the list of files gives it.
    pub object: String,
    /// The range that its source node owned; `None` if it is not from a ring.
    pub owned: Option<Ownership>,
}

/// A verified data file without a manifest, from Dynomite-manager or from any store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub object: String,
    /// The token of its node, if it is from a ring.
    pub token: Option<Token>,
    pub bytes: u64,
    pub rdb: Version,
    /// The memory that the store reported for it.
    pub memory_bytes: Option<u64>,
}

/// One object with data, from a manifest or from a plain file.
struct Material<'a> {
    object: &'a str,
    owned: Option<Ownership>,
    token: Option<Token>,
    stored: u64,
    raw: u64,
    memory: u64,
    writer: Option<&'a str>,
    /// `None` for a tar stream.
    rdb: Option<Version>,
    /// Keys by database; `None` without a manifest.
    keys: Option<&'a BTreeMap<u32, Counts>>,
}

/// Checks that data comes from the ring's kind of store.
pub fn check_kind(data: StoreKind, ring: StoreKind) -> Result<(), Misfit> {
    (data == ring)
        .then_some(())
        .ok_or(Misfit::Kind { data, ring })
}

/// Checks that a store can read the files in a tar stream. For an RDB, the format version is
/// checked instead.
pub fn check_release(snapshot: &Snapshot, store: Release) -> Result<(), Misfit> {
    let writer = Release::new(Some(Vendor::Kvrocks), &snapshot.source.store_version);
    if snapshot.tar.is_none() || store.reads(writer).is_ok() {
        return Ok(());
    }
    Err(Misfit::Release { writer, store })
}

/// Plans the restore of a backup onto a ring, or returns all obstacles.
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

/// Plans the restore of files without a manifest, or returns all obstacles. Files with tokens must
/// cover all tokens of one ring. Two things are assumed here and checked during the load: the keys
/// are placed as in the target ring, and files without tokens share no key.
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
    // Files do not say whether their ring had a hash tag.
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
                // The files stay on the volume, and are not loaded into memory.
                Some(_) => 0,
                // Without a reported value, use the file's size. Data usually needs more memory
                // than that, and never much less.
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
        // Any object may have keys for any token.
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

/// The obstacle, if `needed` exceeds the capacity `room` by more than 1/`beyond` of it. A `beyond`
/// of 0 allows no excess.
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

/// Checks the hash function and the hash tag. Returns whether the keys must be re-sharded, because
/// the backup's ring had no hash tag.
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
        // The only token of a ring owns every key, however keys are hashed.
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
        // A first group without a range still loads one object, so that its old keys are replaced
        // and it gets the function libraries.
        parts.extend(materials.iter().min_by_key(|part| part.stored));
    }
    // The copy gets its header and its functions from the first part, so the newest RDB version
    // comes first.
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
    /// The keys in database `first` and above, if a manifest counts them.
    fn keys_from(&self, first: u32) -> Option<u64> {
        Some(Counts::from_database(self.keys?, first))
    }

    /// Estimates how many of the object's `bytes` belong to `target`.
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
