//! Defines the errors that reading a corrupt or unsupported RDB file yields.

use dynomite_protocol::rdb::lzf::LzfError;
use dynomite_protocol::rdb::packed::UnknownEncoding;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("RDB is broken at byte {at}: {fault}")]
pub struct RdbError {
    /// The offset of the fault. All bytes before it were valid.
    pub at: u64,
    pub fault: RdbFault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RdbFault {
    #[error("it does not begin with REDIS or VALKEY and a version: it is no RDB")]
    Version,
    /// The file has a newer RDB version than any that this release knows.
    #[error(
        "its format {0} is newer than this release of the operator: upgrade the operator, or use \
         a store that docs/reference/compatibility.md lists"
    )]
    Newer(super::Version),
    #[error("the bytes end here, in the middle")]
    Truncated,
    #[error("bytes follow the end")]
    Trailing,
    #[error("the checksum {stored:016x} does not match the content's checksum {computed:016x}")]
    Checksum { stored: u64, computed: u64 },
    #[error("{0} is no type or opcode that is known here")]
    Opcode(u8),
    /// The file has an expiry time, idle time or access frequency, but no key follows it.
    #[error("an expiry without a key")]
    NoKey,
    #[error("a length cannot begin with byte {0}")]
    Length(u8),
    #[error("string encoding {0} is not allowed here")]
    Encoding(u8),
    #[error("{0} is too large a number here")]
    Number(u64),
    #[error("a score is not a number")]
    Score,
    /// Compressed bytes that do not match their declared length, or are invalid.
    #[error("compressed string: {0}")]
    Compressed(&'static str),
    #[error("packed value: {0}")]
    Packed(&'static str),
    #[error("module value has an unknown part {0}")]
    Module(u64),
    #[error("list node of unknown form {0}")]
    Node(u64),
    #[error("a value has the unknown tag {0}")]
    Tag(u64),
    #[error("more databases than {0}")]
    Databases(usize),
}

impl From<LzfError> for RdbFault {
    fn from(error: LzfError) -> Self {
        Self::Compressed(error.0)
    }
}

impl From<UnknownEncoding> for RdbFault {
    fn from(_: UnknownEncoding) -> Self {
        Self::Packed("an element of unknown encoding")
    }
}
