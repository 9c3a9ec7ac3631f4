//! Lists the store releases that are tested, and builds the warning about any other release.

use super::{Release, Vendor};

impl Vendor {
    /// The tested major and minor versions of this vendor's store, oldest first.
    fn tested(self) -> &'static [(u16, u16)] {
        match self {
            Self::Redis => &[(6, 2), (7, 0), (7, 2), (7, 4), (8, 6), (8, 8)],
            Self::Valkey => &[(8, 1), (9, 0), (9, 1)],
            Self::Kvrocks => &[(2, 14)],
            Self::Memcached => &[(1, 6)],
        }
    }
}

impl Release {
    /// Whether the release is later than all tested ones, so that its data format is unknown.
    pub fn is_beyond_tested(self) -> bool {
        self.vendor.tested().iter().all(|it| *it < self.series)
    }

    /// For an untested release: a warning that says what may not work.
    pub fn untested(self) -> Option<String> {
        let (vendor, tested) = (self.vendor, self.vendor.tested());
        if tested.contains(&self.series) {
            return None;
        }
        let later = tested.iter().find(|it| **it > self.series);
        let (major, minor) = later.or(tested.last())?;
        let risk = match vendor {
            _ if self.series == (0, 0) => {
                "This build reports no version, so its copies and backups may be refused"
            }
            _ if self.is_too_old() => "It is too old, so requests and copies may fail",
            _ if later.is_some() => {
                "Nothing is known to fail, but faults that only this release has are not corrected"
            }
            Vendor::Redis | Vendor::Valkey => {
                "Its backups fail if it writes a new data format, as Redis 8.10 does. Its new commands and options may fail, and its data cannot go back to an earlier release"
            }
            Vendor::Kvrocks => {
                "Writes fail if it logs new kinds of records. Its new commands may fail, and its data and backups cannot go back to an earlier release"
            }
            Vendor::Memcached => {
                "Its new commands are refused, and copies fail if it lists its keys differently"
            }
        };
        Some(format!(
            "{self} is not tested with this release of Dynomite. {risk}. The nearest tested release is {vendor} {major}.{minor}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::RELEASES;

    #[test]
    fn each_kind_of_store_says_what_an_untested_release_risks() {
        for (name, risk, nearest) in [
            ("Redis 8.10.0", "backups fail", "Redis 8.8"),
            ("Redis 8.4.1", "Nothing is known to fail", "Redis 8.6"),
            ("Redis 6.0.9", "too old", "Redis 6.2"),
            ("Valkey 10.0.0", "backups fail", "Valkey 9.1"),
            ("Kvrocks 2.15.0", "Writes fail", "Kvrocks 2.14"),
            ("Kvrocks unstable", "reports no version", "Kvrocks 2.14"),
            ("memcached 1.7.0", "copies fail", "memcached 1.6"),
            ("memcached 1.5.22", "too old", "memcached 1.6"),
        ] {
            let said = Release::parse(name).and_then(Release::untested).unwrap();
            assert!(said.contains(risk) && said.ends_with(nearest), "{said}");
        }
    }

    #[test]
    fn the_manual_names_a_tested_version_for_exactly_the_releases_without_a_warning() {
        let page = include_str!("../../../../docs/reference/compatibility.md").replace("**", "");
        for (vendor, (major, minor), format) in RELEASES {
            let row = format!("| {vendor} {major}.{minor} | `{format}` | {major}.{minor}.");
            let release = Release::new(Some(*vendor), &format!("{major}.{minor}.99"));
            assert_eq!(page.contains(&row), release.untested().is_none(), "{row}");
        }
    }
}
