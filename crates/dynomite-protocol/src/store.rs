//! Describes everything that differs between kinds and releases of stores.
//!
//! A store reports its [`Release`] in `INFO` and in its log. The name of an image is never trusted.
//! To support a new release, add a line to [`RELEASES`], and add its new value types to the RDB
//! grammar of `dynomite-snapshot`. This module does not list which optional commands a release has.
//! A caller finds that out by trying the command.

mod format;
mod info;
mod kind;
pub mod lifted_limits;
pub mod listed_settings;
pub mod log;
pub mod main_thread;
mod module;
mod tested;
pub mod volume;

use std::fmt;

pub use format::{Format, Unreadable};
pub use info::Info;
pub use kind::{Ability, ClientProtocol, MissingAbility, Program, StoreKind};
pub use module::{DATA_TYPES, DataType, Module, ModuleFile, Modules};

/// The product that a store is. Each product has its own version numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Vendor {
    Redis,
    Valkey,
    Kvrocks,
    Memcached,
}

/// The known releases (major, minor) and the RDB format that each writes, oldest first.
pub const RELEASES: &[(Vendor, (u16, u16), Format)] = &[
    (Vendor::Redis, (6, 2), Format::Redis(9)),
    (Vendor::Redis, (7, 0), Format::Redis(10)),
    (Vendor::Redis, (7, 2), Format::Redis(11)),
    (Vendor::Redis, (7, 4), Format::Redis(12)),
    (Vendor::Redis, (8, 0), Format::Redis(12)),
    (Vendor::Redis, (8, 2), Format::Redis(12)),
    (Vendor::Redis, (8, 4), Format::Redis(12)),
    (Vendor::Redis, (8, 6), Format::Redis(13)),
    (Vendor::Redis, (8, 8), Format::Redis(14)),
    (Vendor::Valkey, (7, 2), Format::Redis(11)),
    (Vendor::Valkey, (8, 0), Format::Redis(11)),
    (Vendor::Valkey, (8, 1), Format::Redis(11)),
    (Vendor::Valkey, (9, 0), Format::Valkey(80)),
    (Vendor::Valkey, (9, 1), Format::Valkey(80)),
];

/// The `REPLCONF capa` values that the sidecar passes on, when it proxies a replica's connection to
/// a donor. It hides all others, because they change the protocol. For example, Redis 8 and Valkey
/// 8 can send the snapshot over a second connection.
pub const CAPABILITIES: [&str; 2] = ["eof", "psync2"];

impl Vendor {
    fn releases(self) -> impl DoubleEndedIterator<Item = ((u16, u16), Format)> {
        let own = RELEASES.iter().filter(move |(vendor, ..)| *vendor == self);
        own.map(|(_, series, format)| (*series, *format))
    }

    /// Major and minor version of the oldest supported release.
    fn oldest(self) -> (u16, u16) {
        match self {
            Self::Redis | Self::Valkey => {
                self.releases().next().map_or((0, 0), |(series, _)| series)
            }
            Self::Kvrocks => (2, 14),
            Self::Memcached => (1, 6),
        }
    }

    /// Major and minor version of the newest known release.
    pub fn newest(self) -> (u16, u16) {
        let newest = self.releases().next_back();
        newest.map_or((0, 0), |(series, _)| series)
    }
}

impl fmt::Display for Vendor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Redis => "Redis",
            Self::Valkey => "Valkey",
            Self::Kvrocks => "Kvrocks",
            Self::Memcached => "memcached",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    vendor: Vendor,
    series: (u16, u16),
    patch: u16,
}

impl Release {
    /// Parses a version such as `8.8.0`. Without a `vendor`, a version below 8 is taken to be
    /// Redis, because only Redis has a 7.4. From version 8 on, Valkey is the safer guess, because
    /// Valkey 8 reads fewer RDB formats than Redis 8.
    pub fn new(vendor: Option<Vendor>, version: &str) -> Self {
        let mut parts = version.split(['.', '-']);
        let mut next = || parts.next().and_then(|part| part.parse().ok()).unwrap_or(0);
        let (series, patch) = ((next(), next()), next());
        let inferred = if series.0 < 8 {
            Vendor::Redis
        } else {
            Vendor::Valkey
        };
        Self {
            vendor: vendor.unwrap_or(inferred),
            series,
            patch,
        }
    }

    pub fn vendor(self) -> Vendor {
        self.vendor
    }

    /// The newest RDB format that this release is known to read. A release in [`RELEASES`] also
    /// writes that format.
    pub fn format(self) -> Format {
        let found = self
            .vendor
            .releases()
            .rfind(|(series, _)| *series <= self.series);
        found.map_or(Format::Redis(9), |(_, format)| format)
    }

    /// A number by which releases are ordered. It increases with every upgrade, even with an
    /// upgrade between Redis and Valkey.
    pub fn rank(self) -> u32 {
        let (Format::Redis(format) | Format::Valkey(format)) = self.format();
        let parts = [format, self.series.0, self.series.1, self.patch];
        u32::from_be_bytes(parts.map(|part| u8::try_from(part).unwrap_or(u8::MAX)))
    }

    /// The release that has this [`rank`](Self::rank). Engines send each other only the rank.
    /// Valkey 7.2 is returned as Redis 7.2, from which it was forked.
    pub fn of_rank(rank: u32) -> Option<Self> {
        let [format, major, minor, patch] = rank.to_be_bytes().map(u16::from);
        let vendor = match (format, major) {
            (_, 0) => return None,
            (_, 1..=4) => Vendor::Kvrocks,
            (11, 8..) | (80.., _) => Vendor::Valkey,
            _ => Vendor::Redis,
        };
        Some(Self {
            vendor,
            series: (major, minor),
            patch,
        })
    }

    /// Reads a release as it is displayed, such as `Valkey 8.1.1`.
    pub fn parse(text: &str) -> Option<Self> {
        use Vendor::{Kvrocks, Memcached, Redis, Valkey};
        let (name, version) = text.split_once(' ')?;
        let mut vendors = [Redis, Valkey, Kvrocks, Memcached].into_iter();
        let vendor = vendors.find(|it| it.to_string() == name)?;
        Some(Self::new(Some(vendor), version))
    }

    /// Whether a store of this release can follow a leader that runs the release `leader`. It must
    /// be able to load the leader's data, and must not be older. The patch version is ignored,
    /// because patches add no commands.
    pub fn can_follow(self, leader: Self) -> bool {
        self.reads(leader).is_ok() && self.rank() >= Self { patch: 0, ..leader }.rank()
    }

    /// Whether the release is older than every supported release of its vendor.
    pub fn is_too_old(self) -> bool {
        self.series < self.vendor.oldest()
    }

    /// Whether the release is of this vendor, and has this major and minor version or a later version.
    pub fn is_at_least(self, vendor: Vendor, series: (u16, u16)) -> bool {
        self.vendor == vendor && self.series >= series
    }

    /// The supported releases of its vendor, for messages.
    pub fn supported(self) -> String {
        let (major, minor) = self.vendor.oldest();
        format!("{} {major}.{minor} or later", self.vendor)
    }

    /// Whether the release is newer than all in [`RELEASES`], so that its RDB format is unknown.
    /// That table lists only Redis and Valkey, which write RDB files.
    pub fn is_unknown(self) -> bool {
        self.series > self.vendor.newest()
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, minor) = self.series;
        write!(f, "{} {major}.{minor}.{}", self.vendor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redis(version: &str) -> Release {
        Release::new(Some(Vendor::Redis), version)
    }

    fn valkey(version: &str) -> Release {
        Release::new(Some(Vendor::Valkey), version)
    }

    #[test]
    fn the_rank_grows_along_upgrades() {
        let start = [
            redis("6.2.14"),
            redis("7.2.4"),
            redis("7.2.11"),
            valkey("8.1.0"),
        ];
        for end in [
            [redis("7.4.0"), redis("8.8.0")],
            [valkey("9.0.3"), valkey("9.1.0")],
        ] {
            assert!(
                start
                    .iter()
                    .chain(&end)
                    .is_sorted_by(|a, b| a.rank() < b.rank())
            );
        }
    }

    #[test]
    fn a_release_is_recognised_by_its_rank_and_by_its_name() {
        let kvrocks = Release::new(Some(Vendor::Kvrocks), "2.14.0");
        let redis = ["6.2.6", "7.2.11", "8.0.1", "8.10.0", "9.0.0"].map(redis);
        let valkey = ["8.0.1", "9.1.0", "10.0.0"].map(valkey);
        for release in redis.into_iter().chain(valkey).chain([kvrocks]) {
            assert_eq!(Release::of_rank(release.rank()), Some(release));
            assert_eq!(Release::parse(&release.to_string()), Some(release));
        }
        assert_eq!(Release::of_rank(0), None);
    }

    #[test]
    fn a_store_follows_its_own_minor_release_and_older_releases() {
        for (follower, leader, follows) in [
            (valkey("8.1.1"), valkey("8.1.9"), true),
            (valkey("9.1.0"), redis("7.2.4"), true),
            (valkey("9.0.3"), valkey("9.1.0"), false),
            (valkey("9.1.0"), redis("8.8.0"), false),
            (redis("8.8.0"), redis("8.10.0"), false),
        ] {
            assert_eq!(follower.can_follow(leader), follows, "{follower}, {leader}");
        }
    }

    #[test]
    fn a_store_reads_older_formats_of_its_own_line() {
        for (reader, writer, reads) in [
            (redis("8.8.0"), redis("6.2.6"), true),
            (redis("7.4.0"), redis("8.4.1"), true),
            (redis("8.6.2"), redis("8.8.0"), false),
            (redis("7.2.0"), valkey("8.1.3"), true),
            (redis("8.8.0"), valkey("9.0.0"), false),
            (valkey("9.1.0"), redis("7.2.4"), true),
            (valkey("9.1.0"), redis("7.4.0"), false),
            (valkey("9.0.3"), valkey("9.1.0"), true),
            (redis("99.0.0"), redis("8.8.0"), true),
            (redis("99.0.0"), redis("99.0.1"), true),
            (redis("8.8.0"), redis("99.0.0"), false),
        ] {
            assert_eq!(reader.reads(writer).is_ok(), reads, "{reader}, {writer}");
        }
    }

    #[test]
    fn a_refusal_names_both_versions_and_the_stores_that_would_do() {
        let refusal = redis("7.0.15").reads(valkey("8.0.1")).unwrap_err();
        assert_eq!(
            refusal.to_string(),
            "Redis 7.0.15 cannot read the data of Valkey 8.0.1: use Redis 7.2 or later, or \
             Valkey 7.2 or later"
        );
    }

    #[test]
    fn the_manual_lists_every_release_with_its_format() {
        let page = include_str!("../../../docs/reference/compatibility.md");
        for (vendor, (major, minor), format) in RELEASES {
            let row = format!("| {vendor} {major}.{minor} | `{format}` |");
            assert!(page.contains(&row), "{row}");
        }
    }
}
