//! Describes the Redis modules that a ring's stores may load, and the data types that those modules
//! define.
//!
//! A spec lists a module by a generic name such as `JSON`, because each vendor has its own
//! implementation. The engine's knowledge of the modules' commands is in its `command/modules.rs`.

use std::fmt;
use std::str::FromStr;

use super::{Release, Vendor};

/// A Redis module that a ring supports. The discriminants are part of the wire format between
/// nodes, as the bits of [`Modules`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Module {
    Json = 1,
    Bloom = 2,
    TimeSeries = 4,
    Search = 8,
}

impl Module {
    pub const ALL: [Self; 4] = [Self::Json, Self::Bloom, Self::TimeSeries, Self::Search];
    pub const NO_OTHER: &str = "name the module JSON, Bloom, TimeSeries or Search";

    /// The name as it is written in the spec.
    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Bloom => "Bloom",
            Self::TimeSeries => "TimeSeries",
            Self::Search => "Search",
        }
    }

    /// The store settings that this module requires.
    pub fn settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Search => &[
                // Override the defaults, with which a query returns nothing while memory is above
                // `maxmemory`, and returns partial results after a timeout.
                ("search-on-oom", "ignore"),
                ("search-on-timeout", "fail"),
                // Require the RDB preamble, because an AOF rewrite without it drops all indexes.
                ("aof-use-rdb-preamble", "yes"),
            ],
            _ => &[],
        }
    }

    /// Checks that a store of this release supports the [settings](Self::settings) that the module
    /// requires. The error gives the reason.
    pub fn check_store(self, store: Release) -> Result<(), String> {
        if self == Self::Search && !store.is_at_least(Vendor::Redis, (8, 4)) {
            return Err(format!(
                "the module Search means RediSearch, and needs Redis 8.4 or later in place of {store}"
            ));
        }
        Ok(())
    }

    /// The module that a store lists under this name.
    pub fn loaded_as(name: &str) -> Option<Self> {
        match name {
            "ReJSON" | "json" => Some(Self::Json),
            "bf" | "bloom" => Some(Self::Bloom),
            "timeseries" => Some(Self::TimeSeries),
            "search" => Some(Self::Search),
            _ => None,
        }
    }

    /// The module's paths in the images `redis` and `valkey/valkey-bundle`.
    fn vendors_paths(self) -> &'static [&'static str] {
        match self {
            Self::Json => &[
                "/usr/local/lib/redis/modules/rejson.so",
                "/usr/lib/valkey/libjson.so",
            ],
            Self::Bloom => &[
                "/usr/local/lib/redis/modules/redisbloom.so",
                "/usr/lib/valkey/libvalkey_bloom.so",
            ],
            Self::TimeSeries => &["/usr/local/lib/redis/modules/redistimeseries.so"],
            Self::Search => &["/usr/local/lib/redis/modules/redisearch.so"],
        }
    }
}

impl fmt::Display for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Module {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|it| it.name() == name);
        found.ok_or(Self::NO_OTHER)
    }
}

/// A module and the shared library to load it from. As text, it is `JSON` or
/// `JSON=/path/to/file.so`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ModuleFile {
    pub module: Module,
    /// With `None`, the module is loaded from its default path in a vendor's image.
    pub path: Option<String>,
}

impl ModuleFile {
    /// The command-line option that passes a `ModuleFile` to the program that launches the store.
    pub const OPTION: &str = "--module";

    /// The paths at which to look for the module's file; never empty. The first file that exists is
    /// loaded.
    pub fn paths(&self) -> Vec<&str> {
        let own = self.path.as_deref().map(|it| vec![it]);
        own.unwrap_or_else(|| self.module.vendors_paths().to_vec())
    }
}

impl fmt::Display for ModuleFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.module.fmt(f)?;
        self.path.iter().try_for_each(|path| write!(f, "={path}"))
    }
}

impl FromStr for ModuleFile {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, path) = text.split_once('=').unzip();
        Ok(Self {
            module: name.unwrap_or(text).parse()?,
            path: path.map(str::to_owned),
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Modules(u8);

impl Modules {
    pub const NONE: Self = Self(0);

    pub fn is_empty(&self) -> bool {
        *self == Self::NONE
    }

    pub fn has(self, module: Module) -> bool {
        self.0 & module as u8 != 0
    }

    pub fn iter(self) -> impl Iterator<Item = Module> {
        Module::ALL.into_iter().filter(move |it| self.has(*it))
    }

    #[must_use]
    pub fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    #[must_use]
    pub fn among(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }

    /// Combines these modules with the [rank of a store release](super::Release::rank) into one
    /// number, which grows with each added module. The replica with the lowest number is made the
    /// leader. So a module's commands become available only once every replica has that module.
    pub fn rank_with(self, release: u32) -> u64 {
        u64::from(release) << u8::BITS | u64::from(self.0)
    }

    /// The reverse of [`rank_with`](Self::rank_with).
    pub fn split_rank(rank: u64) -> (u32, Self) {
        let [.., a, b, c, d, modules] = rank.to_be_bytes();
        (u32::from_be_bytes([a, b, c, d]), Self(modules))
    }
}

impl FromIterator<Module> for Modules {
    fn from_iter<I: IntoIterator<Item = Module>>(modules: I) -> Self {
        Self(modules.into_iter().fold(0, |bits, it| bits | it as u8))
    }
}

impl<'a> FromIterator<&'a ModuleFile> for Modules {
    fn from_iter<I: IntoIterator<Item = &'a ModuleFile>>(files: I) -> Self {
        files.into_iter().map(|it| it.module).collect()
    }
}

/// A type of value that a module defines.
#[derive(Debug)]
pub struct DataType {
    /// The type's name, as `TYPE` shows it.
    pub name: &'static str,
    /// The module that defines the type; `None` if that module is not one that a spec can list.
    pub module: Option<Module>,
    /// A command that shows whether a store can load this type. Exactly the stores that have the
    /// command can.
    pub command: &'static str,
    /// The product that provides the type, for messages.
    pub maker: &'static str,
}

const fn made(
    name: &'static str,
    module: Option<Module>,
    command: &'static str,
    maker: &'static str,
) -> DataType {
    DataType {
        name,
        module,
        command,
        maker,
    }
}

#[rustfmt::skip]
pub const DATA_TYPES: &[DataType] = &[
    made(DataType::JSON, Some(Module::Json), "json.set", "Redis 8 or Valkey's bundle"),
    made("MBbloom--", Some(Module::Bloom), "bf.scandump", "Redis 8"),
    made("MBbloomCF", Some(Module::Bloom), "cf.add", "Redis 8"),
    made("CMSk-TYPE", Some(Module::Bloom), "cms.incrby", "Redis 8"),
    made("TopK-TYPE", Some(Module::Bloom), "topk.add", "Redis 8"),
    made("TDIS-TYPE", Some(Module::Bloom), "tdigest.add", "Redis 8"),
    made("bloomfltr", Some(Module::Bloom), "bf.load", "Valkey's bundle"),
    made("TSDB-TYPE", Some(Module::TimeSeries), "ts.add", "Redis 8"),
    made(DataType::INDEXES, Some(Module::Search), "ft.create", "Redis 8"),
    made("scdtype00", Some(Module::Search), "ft.create", "Redis 8"),
    made("vectorset", None, "vadd", "Redis 8"),
];

impl DataType {
    pub const JSON: &str = "ReJSON-RL";
    /// The type that holds the definitions of all search indexes. In an RDB file, its data precedes
    /// the first key.
    pub const INDEXES: &str = "ft_index0";

    pub fn named(name: &str) -> Option<&'static Self> {
        DATA_TYPES.iter().find(|it| it.name == name)
    }

    /// Decodes the type name from the id that precedes a module's data in a snapshot. The id has
    /// nine 6-bit letters and a version.
    pub fn name_in(id: u64) -> String {
        const LETTERS: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let letter = |at: u32| LETTERS[usize::from((id >> (58 - 6 * at)).to_le_bytes()[0] & 63)];
        (0..9).map(letter).map(char::from).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_it_is_written() {
        for text in ["JSON", "Bloom=/a=b.so", "Search"] {
            assert_eq!(text.parse::<ModuleFile>().unwrap().to_string(), text);
        }
        assert_eq!("json".parse::<ModuleFile>(), Err(Module::NO_OTHER));
    }

    #[test]
    fn a_module_raises_the_rank_less_than_a_patch() {
        let all: Modules = Module::ALL.into_iter().collect();
        let ranks = [
            Modules::NONE.rank_with(7),
            all.rank_with(7),
            Modules::NONE.rank_with(8),
        ];
        assert!(ranks.is_sorted_by(|a, b| a < b));
        assert_eq!(
            Modules::split_rank(all.rank_with(u32::MAX)),
            (u32::MAX, all)
        );
    }

    #[test]
    fn the_id_of_a_json_document_names_its_type() {
        assert_eq!(DataType::name_in(0x45e2_5238_df91_2c03), "ReJSON-RL");
    }
}
