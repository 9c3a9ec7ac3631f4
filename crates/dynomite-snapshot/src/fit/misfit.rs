//! Lists the reasons why data cannot be restored onto a ring. Each message tells the user what to
//! do.

use std::collections::BTreeSet;
use std::fmt;

use dynomite_protocol::store::{MissingAbility, Release, StoreKind};
use dynomite_protocol::token::Token;

use crate::rdb::Version;

const WITHOUT_VOLUME: &str = " (a node without a volume has a third of its ephemeral-storage limit, which spec.store.resources raises)";

/// Why data cannot be restored onto a ring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Misfit {
    Kind {
        data: StoreKind,
        ring: StoreKind,
    },
    /// The keys would have to be re-sharded, which this kind of store does not support. Holds the
    /// tokens of the data.
    Resharding(Vec<Token>, MissingAbility),
    /// The files in a tar snapshot were written by a newer Kvrocks release than a store of the ring
    /// runs.
    Release {
        writer: Release,
        store: Release,
    },
    /// The data and the ring shard keys differently, so clients would not find the keys.
    Placement {
        data: String,
        ring: String,
    },
    Format {
        object: String,
        rdb: Version,
        /// The newest RDB version that the ring's stores can read.
        reads: Version,
        /// The version of the store that wrote the object, if a backup manifest records it.
        writer: Option<String>,
        stores: BTreeSet<Release>,
    },
    /// Several RDB files must be merged into one, but none of their RDB versions can hold the data
    /// of all the files.
    Mixed {
        newest: Version,
        /// An RDB version whose data is not valid in the version `newest`.
        other: Version,
    },
    Token(Token),
    /// There is no data to restore, or the ring has no nodes. Holds the name of what is missing.
    Empty(&'static str),
    /// The input is ambiguous. For example, two files have the same token, or only some files have
    /// a token.
    Ambiguous(String),
    Key(String),
    Room {
        /// The resource that is too small: "memory" or "disk".
        what: &'static str,
        token: Token,
        needed: u64,
        has: u64,
    },
    /// A hint that more nodes may not help, because the nodes of this token hold all databases
    /// other than 0. It accompanies a `Room` error of those nodes, if the data has keys in such
    /// databases.
    FirstGroupFull(Token),
    Unknown {
        /// The resource whose capacity is unknown: "memory" or "disk".
        what: &'static str,
        why: String,
    },
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kind { data, ring } => write!(
                f,
                "the data comes from a store of kind {data}, and this ring's kind is {ring}: use \
                 a ring with spec.store.kind: {data}"
            ),
            Self::Resharding(tokens, missing) => {
                let tokens: Vec<String> = tokens.iter().map(Token::to_string).collect();
                write!(
                    f,
                    "{missing}: restore onto a ring with the backup's hash tag and its tokens, {}",
                    tokens.join(", ")
                )
            }
            Self::Release { writer, store } => write!(
                f,
                "the backup has the files of {writer}, which {store} may not read: use a ring \
                 where spec.store.image has {writer} or a later release"
            ),
            Self::Placement { data, ring } => write!(
                f,
                "the data was placed by {data}, the ring places by {ring}: restore onto a ring \
                 with the same hash and hashTag"
            ),
            Self::Format {
                object,
                rdb,
                reads,
                writer,
                stores,
            } => {
                write!(f, "{object} ")?;
                if let Some(writer) = writer {
                    write!(f, "comes from a store of version {writer} and ")?;
                }
                let stores: Vec<String> = stores.iter().map(Release::to_string).collect();
                write!(
                    f,
                    "is written in {rdb}, and the ring's store reads up to {reads} ({}): restore \
                     into a ring where spec.store.image has {}",
                    stores.join(", "),
                    rdb.readers()
                )
            }
            Self::Mixed { newest, other } => write!(
                f,
                "snapshots in {newest} and in {other} cannot be put together: restore onto the \
                 same tokens, back up again there, and re-shard that backup"
            ),
            Self::Token(token) => {
                write!(f, "the ring has no token {token}: choose one of its tokens")
            }
            Self::Empty(what) => write!(f, "there is no {what}"),
            Self::Ambiguous(why) => f.write_str(why),
            Self::Key(id) => write!(
                f,
                "the encryption key `{id}` is missing: add it to the Secret of \
                 spec.backup.encryption, which may hold old keys beside the new one"
            ),
            Self::Room {
                what,
                token,
                needed,
                has,
            } => write!(
                f,
                "the node of token {token} needs about {needed} bytes of {what} and has {has}: \
                 give it more, or restore onto more nodes{}",
                if *what == "disk" { WITHOUT_VOLUME } else { "" }
            ),
            Self::FirstGroupFull(token) => write!(
                f,
                "more nodes share only database 0: all other databases must fit on token {token}"
            ),
            Self::Unknown { what, why } => write!(
                f,
                "it is unknown how much {what} the nodes have ({why}): restore when it is known"
            ),
        }
    }
}
