//! Defines the messages of anti-entropy, which compares a token's replicas key by key: the
//! operator's instruction, the requests between nodes, and the results.

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{Donor, Term};

/// The most keys in one [`CompareQuestion`].
pub const COMPARE_KEYS_MAX: usize = 256;

/// The most keys in one request to repair differing keys. The limit is low because each key may
/// cost a request to the other replicas and a copy of its value.
pub const COMPARE_REPAIR_MAX: usize = 16;

/// The largest body of a [`CompareQuestion`], in bytes of JSON.
pub const COMPARE_BODY_MAX: usize = 4 << 20;

/// The size limit in bytes for the answer to a [`CompareQuestion`]. A key whose
/// [`ValueDetail::weight`] exceeds it cannot be repaired individually. The limit exists because a
/// store dumps and restores a value in one step.
pub const COMPARE_VALUE_MAX: usize = 8 << 20;

/// A Lua script that defines `digest(key)` and `expiry(key)` for keys with small values. It must
/// not change, because sidecars of different releases must compute the same digests.
pub const DIGEST_SCRIPT: &str = include_str!("digest.lua");

/// Tells the replicas of a token to compare their data. One replica leads the comparison and
/// compares all keys. Each replica repairs the wrong keys in its own store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareOrder {
    /// The UID of the pod that this instruction is for.
    pub pod_uid: String,
    /// The sequence number of this comparison for this token.
    pub round: u64,
    /// A digest of the replicas' state, such as their pods, processes and proofs. When it changes,
    /// the operator starts another comparison.
    pub basis: String,
    /// The name of the node that leads the comparison.
    pub leader: String,
    /// All replicas of the token, including this node. If no value has a majority, the value of the
    /// replica that comes first in this list wins.
    pub replicas: Vec<Donor>,
    /// Whether differences are repaired, or only reported.
    pub repair: bool,
    /// Present when no replica serves, and the node that leads the comparison is about to serve.
    /// That node then only fetches the values that it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<Merge>,
}

/// The settings of a merge, in which a replica fetches its missing values from the other replicas
/// before it starts to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Merge {
    /// How many replicas are enough to decide a key's value. Any set of this many replicas includes
    /// one that has the key's last acknowledged write.
    pub deciding: usize,
}

/// What a node reports to the operator about the key-by-key comparisons with its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareReport {
    /// The sequence number ([`CompareOrder::round`]) of the comparison that the node was told to
    /// run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered: Option<u64>,
    /// The comparison that this node led last, or leads now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<CompareRound>,
    /// How many keys still differed after the last complete comparison that this node led. A
    /// running comparison does not reset it.
    #[serde(default)]
    pub left: u64,
    /// How many keys of its own store the node has repaired since its sidecar started.
    #[serde(default)]
    pub repaired_here: u64,
    /// Whether the sidecar supports merges ([`CompareOrder::merge`]).
    #[serde(default)]
    pub can_merge: bool,
    /// The running or last merge, in which this node fetches its missing values from the other
    /// replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<CompareRound>,
    /// Whether a comparison has found this node's data to be wrong in a way that only a full copy
    /// from a replica can repair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outvoted: bool,
}

/// The progress or result of one key-by-key comparison of a token's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareRound {
    /// The comparison's sequence number, from [`CompareOrder::round`].
    pub round: u64,
    /// The digest of the replicas' state for which the comparison ran, from
    /// [`CompareOrder::basis`].
    pub basis: String,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended, with any result; absent while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// Why the comparison was aborted; absent if it was not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broken: Option<Broken>,
    /// How many keys were compared, skipped and repaired.
    pub found: CompareTally,
}

/// Why a comparison ended early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broken {
    /// The reason, one `CamelCase` word.
    pub reason: String,
    /// A human-readable explanation.
    pub message: String,
}

/// The key counts of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareTally {
    /// Keys compared.
    pub compared: u64,
    /// Keys that were not compared in full, such as keys that are about to expire.
    pub skipped: u64,
    /// The keys that were skipped because they were written during the comparison.
    #[serde(default, skip_serializing_if = "is_default")]
    pub changing: u64,
    /// The keys that were skipped because of a long name, huge elements, or a type that cannot be
    /// read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreadable: u64,
    /// Keys that differed in the same way when they were checked a second time.
    pub different: u64,
    /// Values that were deleted or replaced by the winning value. A key that is repaired on two
    /// replicas counts twice.
    pub repaired: u64,
    /// Keys that differ and were not repaired.
    pub left: u64,
    /// Whether the comparison stopped before it had seen all keys, because too many keys differ.
    pub more: bool,
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A request from one replica to another during a comparison. It is the body of `POST /v1/compare`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareQuestion {
    /// The comparison's sequence number. Both replicas must have a [`CompareOrder`] with this
    /// number.
    pub round: u64,
    /// The request.
    pub ask: CompareAsk,
    /// Whether the replica computes a digest by reading the value in pieces. Otherwise it runs
    /// [`DIGEST_SCRIPT`]. The two methods give different digests, so all replicas must use the same
    /// one.
    #[serde(default)]
    pub in_pieces: bool,
    /// Whether scans cover all databases that clients can select. Each [`Key`] then includes its
    /// database.
    #[serde(default)]
    pub all_databases: bool,
}

/// What one replica asks another to do during a comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CompareAsk {
    /// Scan the store's keys from a cursor. The answer is [`CompareKeys`].
    Keys {
        /// `0` at first, then the cursor of the last answer.
        cursor: String,
    },
    /// Get the replica's state of each key, as a [`KeyVote`]. If the answer covers only the first
    /// keys, ask again for the remaining keys.
    Votes {
        /// The keys.
        keys: Vec<Key>,
        /// Whether this request continues the previous one with its remaining keys. The replica
        /// then reads the next piece of the first key's value. Its answer is empty until it has
        /// read the last piece.
        #[serde(default)]
        resumes: bool,
    },
    /// Get the replica's [`Leadership`]. Only a replica that reports [`CompareKeys::reads_pieces`]
    /// supports this request.
    Leadership {
        /// The key that differs.
        key: Key,
    },
    /// Get the value of a key, as the store's `DUMP`. The answer is HTTP 409 if the key has
    /// changed.
    Value {
        /// The key.
        key: Key,
        /// The state that the key must still have.
        is: KeyVote,
    },
    /// Repair these keys: the replica checks each key in its own store, and corrects it if it does
    /// not have the winning value. The answer is a [`Repairs`].
    #[serde(rename = "level")]
    Mend {
        /// Each key with its state on every replica, in the order of [`CompareOrder::replicas`].
        keys: Vec<(Key, Vec<KeyVote>)>,
    },
}

/// One page of a scan of a store's keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareKeys {
    /// The next cursor; `0` after the last keys.
    pub cursor: String,
    /// The keys.
    pub keys: Vec<Key>,
    /// How many keys of this page are left out because their names are too long for a message.
    #[serde(default)]
    pub long_names: u64,
    /// Whether the replica supports [`CompareQuestion::in_pieces`].
    #[serde(default)]
    pub reads_pieces: bool,
    /// Whether the replica supports [`CompareQuestion::all_databases`].
    #[serde(default)]
    pub knows_databases: bool,
}

/// A replica's Raft state. A comparison uses it to decide which value of a differing key wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Leadership {
    /// The Raft term of the last log entry that the replica's store has applied. Absent while the
    /// replica lags or is not in contact with a majority.
    pub term: Option<Term>,
    /// Whether the replica is the leader of its token.
    pub leads: bool,
    /// Whether the replica has written the differing key since it became leader; absent if that is
    /// unknown.
    pub has_written: Option<bool>,
    /// The Raft term in which the replica started its last successful comparison. A comparison is
    /// successful if no keys differ afterwards.
    pub equal_in: Option<Term>,
}

/// The result of a request to repair differing keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repairs {
    /// Keys repaired.
    pub repaired: u64,
    /// Keys that were not repaired, because a client wrote them meanwhile or the store refused the
    /// repair.
    pub left: u64,
    /// Why the last of those keys was not repaired; empty if all keys were repaired.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
}

/// One replica's state of one key. It counts as a vote when a comparison decides which value wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum KeyVote {
    /// The key is absent.
    Absent,
    /// The key is absent, but the store may have evicted it. So the replica does not vote for a
    /// deletion.
    Abstains,
    /// The key cannot be compared now.
    Unknown,
    /// The key changed while its value was being read in pieces.
    Changing,
    /// A value.
    Value {
        /// A digest of type and content, whatever their encoding.
        digest: String,
        /// When the key expires, as Unix time in milliseconds; absent if it has no TTL.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires_at: Option<i64>,
        /// Further information that is only available when the value is read in pieces.
        #[serde(default)]
        detail: ValueDetail,
    },
}

impl KeyVote {
    /// The details of the key's value, or the default if this state has no value.
    pub fn detail(&self) -> ValueDetail {
        match self {
            Self::Value { detail, .. } => *detail,
            _ => ValueDetail::default(),
        }
    }
}

/// What is known of a value in addition to its digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ValueDetail {
    /// What the digest covers.
    pub coverage: Coverage,
    /// The approximate size of the value: its bytes, plus 32 for each element.
    pub weight: usize,
    /// When the fields of a hash expire; absent if no field has a TTL. The value's digest already
    /// covers which fields have a TTL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field_expiry: Option<FieldExpiry>,
}

/// How much of a value its digest covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Coverage {
    /// The entire value.
    #[default]
    Whole,
    /// The value except for some elements. Every replica skips the same elements.
    Partial,
    /// Only type and length. Another replica may be able to read more of the value; its digest then
    /// has this digest as a prefix.
    Outline,
    /// Nothing, because the value is corrupt in the store.
    Unreadable,
}

/// When the fields of a hash expire, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldExpiry {
    /// The earliest expiry time.
    pub earliest: i64,
    /// The latest expiry time.
    pub latest: i64,
    /// A digest of the expiry times of all fields.
    pub digest: i64,
}

/// A key, which may contain any bytes. JSON encodes each byte as the character with that code
/// point, so that ASCII keys stay readable.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub Vec<u8>);

// Implement `Debug` by hand to hide the key, because `Debug` output ends up in logs.
impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        super::Hidden::new(&self.0).fmt(f)
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text: String = self.0.iter().map(|byte| char::from(*byte)).collect();
        serializer.serialize_str(&text)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = text.chars().map(u8::try_from).collect::<Result<_, _>>();
        bytes.map(Self).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_any_bytes_comes_back_and_text_stays_legible() {
        let all = Key((0..=255).collect());
        let json = serde_json::to_string(&all).expect("serialises");
        assert_eq!(serde_json::from_str::<Key>(&json).expect("reads"), all);
        let json = serde_json::to_string(&Key(b"user:1".to_vec())).expect("serialises");
        assert_eq!(json, "\"user:1\"");
        assert!(serde_json::from_str::<Key>("\"\u{2603}\"").is_err());
    }
}
