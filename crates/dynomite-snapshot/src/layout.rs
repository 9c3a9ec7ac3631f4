//! Builds and parses the object keys under which backups are stored in a bucket.
//!
//! ```text
//! PREFIX/NAMESPACE/CLUSTER/UID/20261120T000000Z-00c0ffee00c0ffee-before-upgrade/manifest.json
//!                              └─ start ──────┘ └─ suffix ─────┘ └─ name ─────┘/1383429731-0.rdb.zst
//!                                                                              └ token ─┘ └ attempt
//! ```
//!
//! Two backups never share a directory. The UID distinguishes rings with the same name. The suffix,
//! which the caller chooses at random, distinguishes backups that start in the same second. Within
//! a backup, each attempt to upload a token has its own object, so that a late part of an aborted
//! upload does no harm.

use std::fmt;

use dynomite_protocol::token::Token;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::contents::SnapshotFormat;

/// The maximum length of a name or UID in Kubernetes.
const MAX_NAME: usize = 253;

/// The format of a backup's start time in an object key. Sorting such texts sorts them by time.
const START: &str = "%Y%m%dT%H%M%SZ";

/// Name of the manifest in the directory of its backup.
const MANIFEST: &str = "manifest.json";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LayoutError {
    /// A name that cannot be part of an object key, because the key could not be parsed again.
    #[error(
        "{what} `{text}` cannot be part of an object's key: use 1 to 253 letters, digits, `-`, `.` \
         and `_`, not only dots"
    )]
    Name { what: &'static str, text: String },
    /// A prefix that different object stores would interpret differently.
    #[error(
        "prefix `{0}` cannot begin an object's key: use names with `/` between, as in `team/backups`"
    )]
    Prefix(String),
    /// The year of a backup's start time does not have four digits.
    #[error("a backup cannot begin at {0}")]
    Start(Timestamp),
}

/// The location of one ring's backups in a bucket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    prefix: String,
    namespace: String,
    cluster: String,
    uid: String,
}

/// Identifies a backup within its ring.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BackupId {
    started: Timestamp,
    suffix: u64,
    name: String,
}

/// The location of one backup in a bucket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Directory {
    pub place: Place,
    pub id: BackupId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BackupObject {
    /// The backup's manifest, which lists its snapshots. It is written last, and marks the backup
    /// as complete.
    Manifest,
    /// The data of one token.
    Snapshot {
        token: Token,
        /// The number of the upload attempt that wrote this object, from 0.
        attempt: u32,
        format: SnapshotFormat,
        compressed: bool,
        encrypted: bool,
    },
}

/// What an object in a bucket is, judging by its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    Ours(Directory, BackupObject),
    Manager(ManagerFile),
    /// An object that belongs to no backup. The operator never touches it.
    Foreign,
}

/// A backup file of Netflix's sidecar Dynomite-manager, with the key
/// `BASE/DATACENTER/RACK/TOKEN/MILLISECONDS`. Its first bytes show whether it is an RDB or an
/// append-only file. A node writes at most one file a day, named after the preceding midnight.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManagerFile {
    pub datacenter: String,
    pub rack: String,
    pub token: Token,
    /// The midnight that the file is named after.
    pub day: Timestamp,
}

fn name(what: &'static str, text: &str) -> Result<String, LayoutError> {
    let fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    let some = text.bytes().any(|byte| byte != b'.');
    if some && text.len() <= MAX_NAME && text.bytes().all(fine) {
        return Ok(text.to_owned());
    }
    Err(LayoutError::Name {
        what,
        text: text.chars().take(MAX_NAME).collect(),
    })
}

impl Place {
    /// The location of a ring's backups under a prefix, which may be empty.
    pub fn new(
        prefix: &str,
        namespace: &str,
        cluster: &str,
        uid: &str,
    ) -> Result<Self, LayoutError> {
        let trimmed = prefix.trim_matches('/');
        let mut parts = trimmed.split('/');
        if !trimmed.is_empty() && !parts.all(|part| name("prefix", part).is_ok()) {
            return Err(LayoutError::Prefix(prefix.to_owned()));
        }
        Ok(Self {
            prefix: trimmed.to_owned(),
            namespace: name("namespace", namespace)?,
            cluster: name("cluster", cluster)?,
            uid: name("UID", uid)?,
        })
    }

    /// The user's prefix for all object keys, without a trailing `/`. It may be empty.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    pub fn uid(&self) -> &str {
        &self.uid
    }

    /// The prefix of the object keys of the ring's archived log, with a trailing slash.
    pub fn log(&self) -> String {
        let mut beside = self.clone();
        beside.cluster.push_str("_log");
        beside.to_string()
    }
}

impl fmt::Display for Place {
    /// Writes the prefix of the object keys of the ring's backups, with a trailing slash.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.prefix.is_empty() {
            write!(f, "{}/", self.prefix)?;
        }
        write!(f, "{}/{}/{}/", self.namespace, self.cluster, self.uid)
    }
}

impl BackupId {
    /// The ID of a backup that began at `started`, truncated to whole seconds. `suffix` must be
    /// random.
    pub fn new(started: Timestamp, suffix: u64, backup: &str) -> Result<Self, LayoutError> {
        let started = Timestamp::from_second(started.as_second())
            .ok()
            .filter(|at| (0..=9999).contains(&at.to_zoned(TimeZone::UTC).year()))
            .ok_or(LayoutError::Start(started))?;
        Ok(Self {
            started,
            suffix,
            name: name("backup", backup)?,
        })
    }

    /// When the backup began, in whole seconds.
    pub fn started(&self) -> Timestamp {
        self.started
    }

    /// The name that an administrator or the schedule gave the backup.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '-');
        let (start, suffix, name) = (parts.next()?, parts.next()?, parts.next()?);
        let started = jiff::civil::DateTime::strptime(START, start).ok()?;
        let started = started.to_zoned(TimeZone::UTC).ok()?.timestamp();
        let suffix = u64::from_str_radix(suffix, 16).ok()?;
        let id = Self::new(started, suffix, name).ok()?;
        // Accept only the canonical spelling, so that one backup cannot have two different object
        // keys.
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let started = self.started.strftime(START);
        write!(f, "{started}-{:016x}-{}", self.suffix, self.name)
    }
}

impl fmt::Display for BackupObject {
    /// Writes the object's file name, which is the last part of its key in the bucket.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Manifest => f.write_str(MANIFEST),
            Self::Snapshot {
                token,
                attempt,
                format,
                compressed,
                encrypted,
            } => {
                let compressed = if *compressed { ".zst" } else { "" };
                let encrypted = if *encrypted { ".enc" } else { "" };
                let format = format.extension();
                write!(f, "{token}-{attempt}{format}{compressed}{encrypted}")
            }
        }
    }
}

impl BackupObject {
    pub fn parse(text: &str) -> Option<Self> {
        if text == MANIFEST {
            return Some(Self::Manifest);
        }
        let (rest, encrypted) = strip(text, ".enc");
        let (rest, compressed) = strip(rest, ".zst");
        let mut formats = SnapshotFormat::ALL.into_iter();
        let (rest, format) =
            formats.find_map(|it| Some((rest.strip_suffix(it.extension())?, it)))?;
        let (token, attempt) = rest.split_once('-')?;
        let object = Self::Snapshot {
            token: token.parse().ok()?,
            attempt: attempt.parse().ok()?,
            format,
            compressed,
            encrypted,
        };
        (object.to_string() == text).then_some(object)
    }
}

pub(crate) fn strip<'a>(text: &'a str, suffix: &str) -> (&'a str, bool) {
    text.strip_suffix(suffix)
        .map_or((text, false), |rest| (rest, true))
}

impl fmt::Display for Directory {
    /// Writes the prefix of the backup's object keys, with a trailing slash.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}/", self.place, self.id)
    }
}

/// Returns `N` if `name` has the form `CLUSTER.base.HASH-N`. The operator gives such names to the
/// base backups that it takes only for point-in-time recovery.
pub fn base_number(cluster: &str, name: &str) -> Option<u32> {
    let (hash, number) = name
        .strip_prefix(cluster)?
        .strip_prefix(".base.")?
        .split_once('-')?;
    number.parse().ok().filter(|_| hash.len() == 8)
}

impl Directory {
    /// Whether the operator has taken this backup on its own, only as a base backup for
    /// point-in-time recovery.
    pub(crate) fn is_automatic(&self) -> bool {
        base_number(&self.place.cluster, &self.id.name).is_some()
    }

    pub fn key(&self, object: BackupObject) -> String {
        format!("{self}{object}")
    }
}

/// Parses an object's `key`, under the `prefix` that the user has configured.
pub fn find(prefix: &str, key: &str) -> Found {
    let prefix = prefix.trim_matches('/');
    let rest = if prefix.is_empty() {
        Some(key)
    } else {
        key.strip_prefix(prefix)
            .and_then(|rest| rest.strip_prefix('/'))
    };
    let parts: Vec<&str> = rest.map_or_else(Vec::new, |rest| rest.splitn(6, '/').collect());
    let found = match parts[..] {
        [namespace, cluster, uid, backup, object] => {
            ours([prefix, namespace, cluster, uid], backup, object)
        }
        [datacenter, rack, token, day] => manager(datacenter, rack, token, day),
        _ => None,
    };
    found.unwrap_or(Found::Foreign)
}

fn ours(place: [&str; 4], backup: &str, object: &str) -> Option<Found> {
    let [prefix, namespace, cluster, uid] = place;
    let directory = Directory {
        place: Place::new(prefix, namespace, cluster, uid).ok()?,
        id: BackupId::parse(backup)?,
    };
    Some(Found::Ours(directory, BackupObject::parse(object)?))
}

fn manager(datacenter: &str, rack: &str, token: &str, day: &str) -> Option<Found> {
    if datacenter.is_empty() || rack.is_empty() || !day.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(Found::Manager(ManagerFile {
        datacenter: datacenter.to_owned(),
        rack: rack.to_owned(),
        token: token.parse().ok()?,
        day: Timestamp::from_millisecond(day.parse().ok()?).ok()?,
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn directory(prefix: &str, started: i64, suffix: u64, backup: &str) -> Directory {
        let started = Timestamp::from_second(started).expect("in range");
        Directory {
            place: Place::new(prefix, "shop", "ring", "5f2c").expect("fine"),
            id: BackupId::new(started, suffix, backup).expect("fine"),
        }
    }

    #[test]
    fn keys_are_as_documented() {
        let directory = directory(
            "/team/backups/",
            1_795_132_800,
            0x00c0_ffee,
            "before-upgrade",
        );
        assert_eq!(
            directory.key(BackupObject::Manifest),
            "team/backups/shop/ring/5f2c/20261120T000000Z-0000000000c0ffee-before-upgrade/manifest.json"
        );
        let object = BackupObject::Snapshot {
            token: Token(1_383_429_731),
            attempt: 2,
            format: SnapshotFormat::Rdb,
            compressed: true,
            encrypted: true,
        };
        assert!(directory.key(object).ends_with("/1383429731-2.rdb.zst.enc"));
    }

    #[test]
    fn names_that_would_escape_their_directory_are_refused() {
        for text in ["", ".", "..", "a/b", "a b", "ü", "a\n", &"x".repeat(254)] {
            assert!(Place::new("", text, "ring", "uid").is_err(), "{text}");
            assert!(Place::new("", "ns", "ring", text).is_err(), "{text}");
            assert!(BackupId::new(Timestamp::UNIX_EPOCH, 0, text).is_err());
        }
        for prefix in ["a//b", "../a", "a/./b", "a b"] {
            assert!(Place::new(prefix, "ns", "ring", "uid").is_err(), "{prefix}");
        }
        assert!(BackupId::new(Timestamp::MIN, 0, "a").is_err());
    }

    #[test]
    fn files_of_the_old_manager_are_known() {
        let key = "backup/us-east-1/us-east-1c/1383429731/1448150400000";
        let Found::Manager(file) = find("backup", key) else {
            panic!("{key} is one");
        };
        assert_eq!(
            (file.datacenter.as_str(), file.rack.as_str()),
            ("us-east-1", "us-east-1c")
        );
        assert_eq!(file.token, Token(1_383_429_731));
        assert_eq!(file.day.to_string(), "2015-11-22T00:00:00Z");
    }

    #[test]
    fn foreign_objects_are_left_alone() {
        let ours = directory("p", 0, 1, "a").key(BackupObject::Manifest);
        assert!(matches!(find("p", &ours), Found::Ours(..)));
        for key in [
            String::new(),
            "p".to_owned(),
            "p/".to_owned(),
            "readme.txt".to_owned(),
            format!("x{ours}"),
            format!("{ours}.bak"),
            format!("{ours}/more"),
            ours.replace("p/", "q/"),
            ours.replace("000000Z", "000000"),
            ours.replace("manifest.json", "01-0.rdb"),
            ours.replace("manifest.json", "1-0.rdb.enc.zst"),
            ours.replace("manifest.json", "1-+0.rdb"),
            "p/dc/rack/-1/0".to_owned(),
            "p/dc/rack/1/today".to_owned(),
        ] {
            assert_eq!(find("p", &key), Found::Foreign, "{key}");
        }
    }

    fn some_name() -> impl Strategy<Value = String> {
        prop::collection::vec(prop::sample::select(b"ab-._01Z".to_vec()), 1..12)
            .prop_map(|bytes| String::from_utf8(bytes).expect("ASCII"))
            .prop_filter("not only dots", |text| {
                text.bytes().any(|byte| byte != b'.')
            })
    }

    fn some_directory() -> impl Strategy<Value = Directory> {
        let id = (0_i64..250_000_000_000, any::<u64>(), some_name());
        let place = (
            prop::collection::vec(some_name(), 0..3),
            some_name(),
            some_name(),
            some_name(),
        );
        (place, id).prop_map(
            |((prefix, namespace, cluster, uid), (started, suffix, backup))| {
                let started = Timestamp::from_second(started).expect("in range");
                Directory {
                    place: Place::new(&prefix.join("/"), &namespace, &cluster, &uid).expect("fine"),
                    id: BackupId::new(started, suffix, &backup).expect("fine"),
                }
            },
        )
    }

    proptest! {
        #[test]
        fn every_key_is_found_again(
            directory in some_directory(),
            token in any::<u32>(),
            attempt in any::<u32>(),
            compressed in any::<bool>(),
            encrypted in any::<bool>(),
        ) {
            let format = SnapshotFormat::ALL[token as usize % 2];
            let snapshot = BackupObject::Snapshot { token: Token(token), attempt, format, compressed, encrypted };
            for object in [BackupObject::Manifest, snapshot] {
                let key = directory.key(object);
                let found = find(&directory.place.prefix, &key);
                prop_assert_eq!(found, Found::Ours(directory.clone(), object));
            }
        }

        #[test]
        fn different_backups_never_share_a_key(
            one in some_directory(),
            other in some_directory(),
            // Most pairs differ in only one part: the start time, the random suffix, the name, or
            // the ring.
            alike in prop::option::weighted(0.8, 0_usize..4),
        ) {
            let of = |differs: usize| alike.is_none_or(|only| only == differs);
            let id = (&one.id, &other.id);
            let id = BackupId {
                started: if of(0) { id.1.started } else { id.0.started },
                suffix: if of(1) { id.1.suffix } else { id.0.suffix },
                name: if of(2) { id.1.name.clone() } else { id.0.name.clone() },
            };
            let place = if of(3) { other.place } else { one.place.clone() };
            let other = Directory { place, id };
            if one != other && one.place.prefix == other.place.prefix {
                prop_assert_ne!(one.key(BackupObject::Manifest), other.key(BackupObject::Manifest));
                prop_assert!(!one.to_string().starts_with(&other.to_string()));
            }
        }

        #[test]
        fn any_text_is_some_kind_of_key(text in ".{0,60}") {
            let _ = find("p", &text);
            prop_assert!(!matches!(find("p", &text), Found::Ours(..)) || text.starts_with("p/"));
        }
    }
}
