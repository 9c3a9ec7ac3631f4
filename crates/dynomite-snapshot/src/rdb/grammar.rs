//! Describes the RDB format in tables that the reader interprets. They list the items that make up
//! each kind of record and each type of value.

use serde::{Deserialize, Serialize};

use super::Version;
use super::packed::PackedForm;

/// The type of a value, as `TYPE` reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ValueType {
    /// A string, `HyperLogLog` and bitmap included.
    String,
    List,
    Set,
    /// A sorted set, including geospatial indexes.
    SortedSet,
    Hash,
    Stream,
    Module,
    /// A sparse array of Redis 8.8.
    Array,
}

/// One syntactic element of the RDB format.
#[derive(Debug, Clone, Copy)]
pub(super) enum Item {
    /// A string, and what to do with it.
    Text(Use),
    /// A length or number that is skipped.
    Length,
    /// A number whose value the reader keeps, such as a database number.
    Number,
    /// Bytes of a fixed length.
    Bytes(usize),
    /// The time at which the key expires, in 8 bytes (milliseconds) or 4 bytes (seconds).
    Expiry(usize),
    /// The score of a sorted set's member, written as text.
    Score,
    /// A count, followed by that many repetitions of the items.
    Many(&'static [Item]),
    /// A count, the first items once, and then that many repetitions of the second items.
    ManyAfter(&'static [Item], &'static [Item]),
    /// A tag, which is an index into the alternatives, followed by the items of that alternative.
    OneOf(&'static [&'static [Item]]),
    /// A quicklist node of a list, which is either one large element or a listpack.
    Node,
    /// A number that identifies a module's type.
    ModuleId,
    /// The fields of a Redis module's value, up to their end marker.
    Module,
}

/// What a string in an RDB file is, which decides how the reader treats it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    Skip,
    /// It is the name of a key.
    Name,
    /// It is the name or value of an auxiliary field.
    Aux,
    /// It is part of the data that a Redis module stores outside of keys. The reader inspects it,
    /// because in the definition of a search index it may give the type of the indexed values.
    Definition,
    /// It is the 16-byte ID of the first entry in one listpack of a Redis stream.
    StreamId,
    /// It is a collection in a compact encoding, such as a listpack. Its number of elements must be
    /// a multiple of the given number.
    Packed(PackedForm, u64),
}

use Item::{
    Bytes, Expiry, Length, Many, ManyAfter, Module, ModuleId, Node, Number, OneOf, Score, Text,
};

const SKIP: Item = Text(Use::Skip);

pub(super) const NOTHING: &[Item] = &[];
pub(super) const NAME: &[Item] = &[Text(Use::Name)];
pub(super) const AUX: &[Item] = &[Text(Use::Aux), Text(Use::Aux)];
pub(super) const FUNCTION: &[Item] = &[SKIP];
pub(super) const MODULE_AUX: &[Item] = &[ModuleId, Length, Length, Module];
pub(super) const SELECT: &[Item] = &[Number];
pub(super) const RESIZE: &[Item] = &[Number, Number];
pub(super) const SLOT: &[Item] = &[Length, Length, Length];
/// Valkey's slot import: the name of the job, and its ranges of slots.
pub(super) const SLOT_IMPORT: &[Item] = &[SKIP, Many(&[Length, Length])];
/// Metadata that Redis modules attach to the next key. Each value is preceded by the 4-byte ID of
/// its metadata class.
pub(super) const KEY_METADATA: &[Item] = &[Many(&[Bytes(4), Module])];
pub(super) const EXPIRY_SECONDS: &[Item] = &[Expiry(4)];
pub(super) const EXPIRY: &[Item] = &[Expiry(8)];
pub(super) const IDLE: &[Item] = &[Length];
pub(super) const FREQUENCY: &[Item] = &[Bytes(1)];
pub(super) const PLAIN_NODE: &[Item] = &[SKIP];
pub(super) const PACKED_NODE: &[Item] = &[LISTPACK];
pub(super) const MODULE_INTEGER: &[Item] = &[Length];
pub(super) const MODULE_FLOAT: &[Item] = &[Bytes(4)];
pub(super) const MODULE_DOUBLE: &[Item] = &[Bytes(8)];
pub(super) const MODULE_STRING: &[Item] = &[SKIP];
pub(super) const MODULE_AUX_STRING: &[Item] = &[Text(Use::Definition)];
/// The string that marks a search index as defined `ON JSON`.
pub(super) const ON_JSON: &[u8] = b"JSON\0";

const fn packed(form: PackedForm, multiple: u64) -> Item {
    Text(Use::Packed(form, multiple))
}

const ZIPMAP: Item = packed(PackedForm::Zipmap, 1);
const ZIPLIST: Item = packed(PackedForm::Ziplist, 1);
const INTSET: Item = packed(PackedForm::Intset, 1);
const ZIPLIST_OF_PAIRS: Item = packed(PackedForm::Ziplist, 2);
const LISTPACK_OF_PAIRS: Item = packed(PackedForm::Listpack, 2);
const LISTPACK: Item = packed(PackedForm::Listpack, 1);
const LISTPACK_OF_THREES: Item = packed(PackedForm::Listpack, 3);

/// The pending entries of a consumer group: delivered, but not acknowledged. A consumer's own
/// pending entries are references to those of its group.
const PENDING: Item = Many(&[Bytes(16), Bytes(8), Length]);
const OWN_PENDING: Item = Many(&[Bytes(16)]);
const PARTS: Item = Many(&[Text(Use::StreamId), LISTPACK]);
const CONSUMERS: Item = Many(&[SKIP, Bytes(8), OWN_PENDING]);
const ACTIVE_CONSUMERS: Item = Many(&[SKIP, Bytes(8), Bytes(8), OWN_PENDING]);

const STREAM_1: &[Item] = &[
    PARTS,
    Length,
    Length,
    Length,
    Many(&[SKIP, Length, Length, PENDING, CONSUMERS]),
];
/// Stream format 2 adds the first ID, the greatest deleted ID, and the count of all entries ever
/// added. Each consumer group gains the count of entries that it has read.
const STREAM_2: &[Item] = &[
    PARTS,
    Length,
    Length,
    Length,
    Length,
    Length,
    Length,
    Length,
    Length,
    Many(&[SKIP, Length, Length, Length, PENDING, CONSUMERS]),
];
/// Stream format 3 adds the time at which each consumer was last active.
const STREAM_3: &[Item] = &[
    PARTS,
    Length,
    Length,
    Length,
    Length,
    Length,
    Length,
    Length,
    Length,
    Many(&[SKIP, Length, Length, Length, PENDING, ACTIVE_CONSUMERS]),
];

/// The idempotent producers of a Redis stream. Each has a list that maps its message IDs to the IDs
/// of the stream entries that those messages created.
const PRODUCERS: Item = Many(&[SKIP, Many(&[SKIP, Length, Length])]);

/// Stream format 4 adds the idempotent producers, with two limits before them and two counters
/// after them. `group` gives the items of a consumer group.
const fn stream_with_producers(group: &'static [Item]) -> [Item; 15] {
    [
        PARTS,
        Length,
        Length,
        Length,
        Length,
        Length,
        Length,
        Length,
        Length,
        Many(group),
        Length,
        Length,
        PRODUCERS,
        Length,
        Length,
    ]
}

const STREAM_4: &[Item] =
    &stream_with_producers(&[SKIP, Length, Length, Length, PENDING, ACTIVE_CONSUMERS]);
/// Stream format 5 adds to each consumer group the entries that `XNACK` has released.
const STREAM_5: &[Item] = &stream_with_producers(&[
    SKIP,
    Length,
    Length,
    Length,
    PENDING,
    ACTIVE_CONSUMERS,
    OWN_PENDING,
]);

/// A sparse array of Redis 8.8. It has an optional insert position, and then the index and the
/// value of each element. A value is a string, an integer, a float or a short string.
const ARRAY: &[Item] = &[ManyAfter(
    &[OneOf(&[NOTHING, &[Length]])],
    &[Length, OneOf(&[&[SKIP], &[Bytes(8)], &[Bytes(8)], &[SKIP]])],
)];

/// Looks up a value's type and its syntax by the RDB type byte `code`; `None` for an unknown type
/// byte.
pub(super) fn value(version: Version, code: u8) -> Option<(ValueType, &'static [Item])> {
    let valkey = matches!(version, Version::Valkey(_));
    let items: (ValueType, &'static [Item]) = match code {
        0 => (ValueType::String, &[SKIP]),
        1 => (ValueType::List, &[Many(&[SKIP])]),
        2 => (ValueType::Set, &[Many(&[SKIP])]),
        3 => (ValueType::SortedSet, &[Many(&[SKIP, Score])]),
        4 => (ValueType::Hash, &[Many(&[SKIP, SKIP])]),
        5 => (ValueType::SortedSet, &[Many(&[SKIP, Bytes(8)])]),
        7 => (ValueType::Module, &[ModuleId, Module]),
        9 => (ValueType::Hash, &[ZIPMAP]),
        10 => (ValueType::List, &[ZIPLIST]),
        11 => (ValueType::Set, &[INTSET]),
        12 => (ValueType::SortedSet, &[ZIPLIST_OF_PAIRS]),
        13 => (ValueType::Hash, &[ZIPLIST_OF_PAIRS]),
        14 => (ValueType::List, &[Many(&[ZIPLIST])]),
        15 => (ValueType::Stream, STREAM_1),
        16 => (ValueType::Hash, &[LISTPACK_OF_PAIRS]),
        17 => (ValueType::SortedSet, &[LISTPACK_OF_PAIRS]),
        18 => (ValueType::List, &[Many(&[Node])]),
        19 => (ValueType::Stream, STREAM_2),
        20 => (ValueType::Set, &[LISTPACK]),
        21 => (ValueType::Stream, STREAM_3),
        // In Valkey, each hash field is written as its name, its value, and its expiry time or -1.
        22 if valkey => (ValueType::Hash, &[Many(&[SKIP, SKIP, Bytes(8)])]),
        // In Redis, each hash field begins with its expiry time. That time is relative to the
        // smallest expiry time, which precedes the fields. Release candidates of Redis (types 22
        // and 23) wrote absolute times instead.
        22 => (ValueType::Hash, &[Many(&[Length, SKIP, SKIP])]),
        23 if !valkey => (ValueType::Hash, &[LISTPACK_OF_THREES]),
        24 if !valkey => (ValueType::Hash, &[Bytes(8), Many(&[Length, SKIP, SKIP])]),
        25 if !valkey => (ValueType::Hash, &[Bytes(8), LISTPACK_OF_THREES]),
        26 if !valkey => (ValueType::Stream, STREAM_4),
        27 if !valkey => (ValueType::Stream, STREAM_5),
        28 if !valkey => (ValueType::Array, ARRAY),
        _ => return None,
    };
    Some(items)
}
