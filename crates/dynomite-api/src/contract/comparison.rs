//! Anti-entropy: the comparison of a token's replicas, key by key. This module has the operator's
//! instruction, the requests between nodes, and the results.

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{Donor, Term};

/// The most keys in one [`CompareQuestion`].
pub const COMPARE_KEYS_MAX: usize = 256;

/// The most keys in one request to repair. Each key may cost a request to the other replicas and a
/// copy of a value.
pub const COMPARE_REPAIR_MAX: usize = 16;

/// The largest body of a [`CompareQuestion`], in bytes of JSON.
pub const COMPARE_BODY_MAX: usize = 4 << 20;

/// The largest answer in bytes, and the largest [`ValueDetail::weight`] of a key that can be
/// repaired individually. The limit exists because a store dumps and restores a value in one step.
pub const COMPARE_VALUE_MAX: usize = 8 << 20;

/// Lua that defines `digest(key)` and `expiry(key)` for small keys. Every release computes the same
/// digests with it, so it must not change.
pub const DIGEST_SCRIPT: &str = include_str!("digest.lua");

/// Tells the replicas of a token to compare their data. The leader compares all keys, and each
/// replica repairs its own store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareOrder {
    /// The pod this is for.
    pub pod_uid: String,
    /// The sequence number of this comparison for this token.
    pub round: u64,
    /// Identifies the incarnations of the replicas. When they change, another comparison is due.
    pub basis: String,
    /// The node that compares.
    pub leader: String,
    /// All replicas of the token, including this node. If no value has a majority, the value of the
    /// replica that comes first in this list wins.
    pub replicas: Vec<Donor>,
    /// Whether differences are repaired, or only reported.
    pub repair: bool,
    /// Present when no replica serves: the leader then only fetches the values that it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<Merge>,
}

/// How the replica that is about to serve merges values from the other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Merge {
    /// Any group of this many replicas includes a replica with the last acknowledged write of a key.
    pub deciding: usize,
}

/// A node's report of comparisons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareReport {
    /// The round of the [`CompareOrder`] that the node has.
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
    /// Whether the node knows [`CompareOrder::merge`].
    #[serde(default)]
    pub can_merge: bool,
    /// The merge that this node led last, or leads now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<CompareRound>,
    /// Whether a comparison has found the node's current data wrong, and only a full copy from a
    /// replica can repair it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outvoted: bool,
}

/// One comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareRound {
    /// [`CompareOrder::round`].
    pub round: u64,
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
    /// The counts.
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
    /// The skipped keys with a long name, with huge elements, or of a type that cannot be read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreadable: u64,
    /// Keys that differed in the same way when they were checked a second time.
    pub different: u64,
    /// Values replaced by the winning value, or deleted. Each repaired replica counts.
    pub repaired: u64,
    /// Keys that differ and were not repaired.
    pub left: u64,
    /// Whether the round ended before it had seen all keys, because so many differ.
    pub more: bool,
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A question from one replica to another, as the body of `POST /v1/compare`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareQuestion {
    /// The round of the [`CompareOrder`], which both replicas must have.
    pub round: u64,
    /// The request.
    pub ask: CompareAsk,
    /// Whether keys are read in pieces, or else by [`DIGEST_SCRIPT`]. The two give different digests.
    #[serde(default)]
    pub in_pieces: bool,
    /// Whether scans cover all databases that clients can select. Each [`Key`] then includes its
    /// database.
    #[serde(default)]
    pub all_databases: bool,
}

/// A request from one replica to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CompareAsk {
    /// Scan the store's keys from a cursor. The answer is [`CompareKeys`].
    Keys {
        /// `0` at first, then the cursor of the last answer.
        cursor: String,
    },
    /// Get the replica's [`KeyVote`] for each key. If the answer has fewer votes than there are
    /// keys, ask again for the remaining keys.
    Votes {
        /// The keys.
        keys: Vec<Key>,
        /// Whether these are the remaining keys of the last question. The replica then continues
        /// with the next piece of the first key, and the answer is empty until the last piece.
        #[serde(default)]
        resumes: bool,
    },
    /// Get the replica's [`Leadership`]. Only a replica that reports [`CompareKeys::reads_pieces`]
    /// supports this request.
    Leadership {
        /// The key that differs.
        key: Key,
    },
    /// Get the value of a key, if it is unchanged. The answer is the store's `DUMP`, or 409.
    Value {
        /// The key.
        key: Key,
        /// The expected vote.
        is: KeyVote,
    },
    /// Check these keys, and repair each one that does not have the winning value in the replica's
    /// own store. The answer is a [`Repairs`].
    #[serde(rename = "level")]
    Mend {
        /// The keys with the replicas' votes, in the order of [`CompareOrder::replicas`].
        keys: Vec<(Key, Vec<KeyVote>)>,
    },
}

/// Some keys of a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompareKeys {
    /// The next cursor; `0` after the last keys.
    pub cursor: String,
    /// The keys.
    pub keys: Vec<Key>,
    /// How many further keys have names that are too long for a message.
    #[serde(default)]
    pub long_names: u64,
    /// Whether the replica knows [`CompareQuestion::in_pieces`].
    #[serde(default)]
    pub reads_pieces: bool,
    /// Whether the replica knows [`CompareQuestion::all_databases`].
    #[serde(default)]
    pub knows_databases: bool,
}

/// A replica's leadership state, as far as it helps to decide which value of a key wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Leadership {
    /// The term of the last entry in its store; absent while the replica lags or is not in contact
    /// with a majority.
    pub term: Option<Term>,
    /// Whether it leads its token.
    pub leads: bool,
    /// Whether it has written the key since it began to lead; absent if that is unknown.
    pub has_written: Option<bool>,
    /// The term in which the replica started its last comparison that ended with no differences
    /// left.
    pub equal_in: Option<Term>,
}

/// The result of a request to repair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repairs {
    /// Keys repaired.
    pub repaired: u64,
    /// Keys not repaired: written meanwhile, or refused by the store.
    pub left: u64,
    /// Why the last of those keys was not repaired; empty if all keys were repaired.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
}

/// A replica's state of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum KeyVote {
    /// The key is absent.
    Absent,
    /// The key is absent, but the store may have evicted it.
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
    /// The detail of its value, or the default without a value.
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
    /// The bytes of the value, and 32 more for each element.
    pub weight: usize,
    /// Present if fields of a hash have a TTL. The value's digest covers which fields have one.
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
    /// Nothing, because the store's records are damaged.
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

// Not derived, because `Debug` output ends up in logs.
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
