//! Defines the versions of the RDB format, and which store release can read which version.

#[cfg(feature = "serde")]
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{RELEASES, Release, Vendor};

/// A version of the RDB format, as written in the first nine bytes of an RDB file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    /// `REDIS` and four digits; Valkey wrote these too before its version 9.
    Redis(u16),
    /// `VALKEY` and three digits.
    Valkey(u16),
}

impl Format {
    pub const LENGTH: usize = 9;

    /// The last format that Redis and Valkey share.
    pub const COMMON: Self = Self::Redis(11);

    /// Parses the header of an RDB file; `None` unless a known store release reads that format.
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_any(text).filter(|format| format.is_known())
    }

    /// Parses the header of an RDB file, even that of an unknown future format.
    pub fn parse_any(text: &[u8]) -> Option<Self> {
        let number = |digits: &[u8]| -> Option<u16> {
            if !digits.iter().all(u8::is_ascii_digit) {
                return None;
            }
            std::str::from_utf8(digits).ok()?.parse().ok()
        };
        if text.len() != Self::LENGTH {
            return None;
        }
        if let Some(digits) = text.strip_prefix(b"VALKEY") {
            let version = number(digits)?;
            return (version >= 80).then_some(Self::Valkey(version));
        }
        let version = number(text.strip_prefix(b"REDIS")?)?;
        (version >= 1).then_some(Self::Redis(version))
    }

    /// Whether any known store release reads this format.
    pub fn is_known(self) -> bool {
        RELEASES.iter().any(|(.., format)| format.covers(self))
    }

    /// A phrase for messages that names the store releases which read this format.
    pub fn readers(self) -> String {
        let oldest = |vendor: Vendor| {
            let ((major, minor), _) = vendor.releases().find(|(_, own)| own.covers(self))?;
            Some(format!("{vendor} {major}.{minor} or later"))
        };
        let readers = [Vendor::Redis, Vendor::Valkey]
            .into_iter()
            .filter_map(oldest);
        readers.collect::<Vec<_>>().join(", or ")
    }

    /// Whether a store that writes this format also reads the other one. Beyond version 11 Redis
    /// and Valkey use the same bytes for different types.
    pub fn covers(self, other: Self) -> bool {
        match (self, other) {
            (Self::Redis(own), Self::Redis(other)) | (Self::Valkey(own), Self::Valkey(other)) => {
                other <= own
            }
            (Self::Valkey(_), Self::Redis(_)) => other <= Self::COMMON,
            (Self::Redis(_), Self::Valkey(_)) => false,
        }
    }

    pub fn has_functions(self) -> bool {
        self >= Self::Redis(10)
    }

    /// Whether streams in this format count the entries that were added, and the entries that each
    /// consumer group has read.
    pub fn has_stream_counters(self) -> bool {
        self >= Self::Redis(10)
    }

    pub fn has_field_lifetimes(self) -> bool {
        self > Self::COMMON
    }

    pub fn has_stream_producers(self) -> bool {
        self.covers(Self::Redis(13))
    }

    /// Whether a file in this format ends with an eight-byte checksum.
    pub fn has_checksum(self) -> bool {
        self >= Self::Redis(5)
    }
}

impl std::fmt::Display for Format {
    /// The header as it is written in the file.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Redis(number) => write!(f, "REDIS{number:04}"),
            Self::Valkey(number) => write!(f, "VALKEY{number:03}"),
        }
    }
}

#[cfg(feature = "serde")]
impl Serialize for Format {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(feature = "serde")]
impl<'de> Deserialize<'de> for Format {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(text.as_bytes())
            .ok_or_else(|| de::Error::custom(format!("`{text}` is not a known RDB version")))
    }
}

impl Release {
    /// Checks that this store can load the data of `writer`.
    ///
    /// # Errors
    /// If this store cannot load that data, or is not known to be able to.
    pub fn reads(self, writer: Self) -> Result<(), Unreadable> {
        // Allow any two releases of memcached, even a downgrade. A warm-up copies its data with
        // ordinary commands, which every release accepts.
        let is_upgrade = self.vendor == writer.vendor
            && (self.series >= writer.series || self.vendor == Vendor::Memcached);
        if is_upgrade || !writer.is_unknown() && self.format().covers(writer.format()) {
            return Ok(());
        }
        Err(Unreadable {
            reader: self,
            writer,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{reader} cannot read the data of {writer}: use {}", self.readers())]
pub struct Unreadable {
    reader: Release,
    writer: Release,
}

impl Unreadable {
    fn readers(&self) -> String {
        if self.writer.is_unknown() {
            return format!("{} or later", self.writer);
        }
        self.writer.format().readers()
    }
}
