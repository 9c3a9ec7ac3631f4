//! The shards of a long run. Each is meant to fit into half an hour once everything is compiled.

use std::str::FromStr;

use anyhow::{Context as _, Error};

use super::Part;

/// Each release, with the tests of an upgrade from it. Later releases can read a rescaled ring.
const RELEASES: [(&str, &str); 3] = [
    ("d68b99e", "earlier::"),
    ("d322aefd", "earlier::"),
    ("e9e14e81", "earlier::a_ring_of"),
];
const UNIT_PORTIONS: usize = 8;
const CLUSTER_PORTIONS: usize = 4;

/// One of several equal portions of the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Portion {
    index: usize,
    count: usize,
}

impl Portion {
    /// Deals the items like cards, so that neighbours of similar length are spread.
    pub(super) fn of<T>(self, items: Vec<T>) -> Vec<T> {
        let mine = items.into_iter().skip(self.index).step_by(self.count);
        mine.collect()
    }

    /// The environment variable that tells a simulation its part of the seeds.
    pub(super) fn variable(self) -> (&'static str, String) {
        (
            "DYNOMITE_TEST_PORTION",
            format!("{}/{}", self.index, self.count),
        )
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Shard {
    pub(super) parts: &'static [Part],
    pub(super) portion: Option<Portion>,
    /// The commit from which rings are upgraded, and the filter of the tests.
    pub(super) upgrade: Option<(&'static str, &'static str)>,
}

pub(super) fn all() -> Vec<Shard> {
    use Part::{
        Chart, Demo, E2e, Guides, Hardening, Install, Lint, Package, Release, Services, Unit,
    };
    let whole = |parts| Shard {
        parts,
        ..Shard::default()
    };
    let portions = |parts, count| {
        (0..count).map(move |index| Shard {
            portion: Some(Portion { index, count }),
            ..whole(parts)
        })
    };
    let upgrades = RELEASES.map(|release| Shard {
        upgrade: Some(release),
        ..whole(&[E2e])
    });
    let mut shards = vec![
        whole(&[Lint, Chart, Guides, Demo, Services, Hardening, Release]),
        whole(&[Package, Install]),
    ];
    shards.extend(portions(&[Unit], UNIT_PORTIONS));
    shards.extend(portions(&[E2e], CLUSTER_PORTIONS));
    shards.extend(upgrades);
    shards
}

impl FromStr for Shard {
    type Err = Error;

    fn from_str(number: &str) -> Result<Self, Error> {
        let index = number
            .parse::<usize>()
            .ok()
            .and_then(|it| it.checked_sub(1));
        let shard = index.and_then(|index| all().into_iter().nth(index));
        shard.with_context(|| format!("the shards have the numbers 1 to {}", all().len()))
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;
    use crate::{filesystem, workspace};

    #[test]
    fn the_shards_have_every_part_and_every_test_once() {
        for part in Part::value_variants().iter().filter(|it| **it != Part::Api) {
            let mut tests = Vec::new();
            for shard in all().iter().filter(|it| it.upgrade.is_none()) {
                let own: Vec<_> = (0..10).filter(|_| shard.parts.contains(part)).collect();
                tests.extend(shard.portion.map_or(own.clone(), |it| it.of(own)));
            }
            tests.sort_unstable();
            assert_eq!(tests, (0..10).collect::<Vec<_>>(), "{part:?}");
        }
    }

    #[test]
    fn the_workflow_runs_every_shard() {
        let path = workspace::root().join(".github/workflows/long.yaml");
        let numbers: Vec<_> = (1..=all().len()).collect();
        let workflow = filesystem::read_text(&path).unwrap();
        assert!(
            workflow.contains(&format!("shard: {numbers:?}")),
            "{numbers:?}"
        );
        for wrong in ["0", "99", "x"] {
            wrong.parse::<Shard>().unwrap_err();
        }
    }
}
