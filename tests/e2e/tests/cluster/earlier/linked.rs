//! Tests that two linked rings are upgraded one after the other, and rolled back, while clients in
//! both regions increment counters. The test needs release 0.5 or later.

use anyhow::Result;
use dynomite_e2e::{Operator, TestCluster};

use super::{COMPLETION_TIMEOUT, approve, prepare_downgrade, runs_earlier_image};
use crate::datacenters::home::{Regions, with_regions_of};

const NEW_IMAGE: &str = "DYNOMITE_E2E_OPERATOR_IMAGE";
const OLD_IMAGE: &str = "DYNOMITE_E2E_EARLIER_IMAGE";

#[test]
fn linked_rings_lose_no_write_while_their_releases_differ() -> Result<()> {
    with_regions_of(Operator::earlier, "e2e-earlier", 1, |regions| {
        let cluster = TestCluster::from_env()?;
        regions.stage("new-operator", |it| {
            Operator::ensure(&cluster)?;
            it.both().into_iter().try_for_each(|region| {
                let ring = &region.ring;
                ring.wait_status(&["UpgradeAwaitsApproval"], COMPLETION_TIMEOUT)?;
                runs_earlier_image(ring)
            })
        })?;
        regions.stage("home-upgraded", |it| approve(&it.near.ring, NEW_IMAGE))?;

        // In these stages, the home and its follower run different releases, in both roles.
        regions.stage("mixed-partition", Regions::partition)?;
        regions.stage("mixed-switchovers", Regions::switch_over_and_back)?;
        regions.write_locally()?;

        regions.stage("follower-upgraded", |it| approve(&it.far.ring, NEW_IMAGE))?;
        regions.stage("back", |it| {
            prepare_downgrade(&it.far.ring)?;
            prepare_downgrade(&it.near.ring)?;
            Operator::earlier(&cluster)?;
            [&it.far.ring, &it.near.ring]
                .into_iter()
                .try_for_each(|ring| {
                    approve(ring, OLD_IMAGE)?;
                    runs_earlier_image(ring)
                })
        })?;
        Operator::ensure(&cluster).map(drop)
    })
}
