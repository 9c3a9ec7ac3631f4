//! Postpones making a ring the home if it has never had the current home's data. Otherwise all
//! datacenters would replace their data with that ring's.

use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::DesiredHome;
use dynomite_api::crd::HomeStatus;

use super::Home;
use crate::reason;
use crate::ring::Ring;
use crate::ring::provenance::LastHome;
use crate::spec::Cluster;
use crate::wait::Notice;

/// If the spec makes this ring the home but that promotion must wait, returns the state in which
/// the previous home stays. A promotion that has already been sent to a node is never withdrawn.
pub(super) fn held_back(
    cluster: &Cluster,
    ring: &Ring<'_>,
    claim: DesiredHome,
    last: Option<&LastHome>,
) -> Option<Home> {
    let told = || ring.all().filter_map(|node| node.document()?.log?.home);
    if claim.name() != cluster.spec.datacenter
        || told().any(|it| it == claim)
        || claim.is_forced() && may_erase(cluster)
    {
        return None;
    }
    let recorded = last.and_then(|it| DesiredHome::new(&it.datacenter, it.epoch.max(1), false));
    let earlier = told().max_by_key(DesiredHome::epoch).or(recorded);
    let earlier = earlier.filter(|it| it.epoch().number <= claim.epoch().number)?;
    let home = Home::under(cluster, ring, earlier, last);
    // Keep postponing a forced promotion even if this ring has copied the home since. The copy
    // shows that the home is alive, and a forced promotion would lose the home's latest writes.
    let was_forced_early = claim.is_forced() && last.is_some_and(|it| it.lacks_data);
    // Postpone a planned promotion while the ring adopts the home's new assignment of keys to
    // tokens. Only the added tokens are connected to the home during that time, so only they would
    // be promoted.
    let takes_map = !claim.is_forced() && ring.rescale.is_changing();
    let must_wait = home.awaits_first_copy || was_forced_early || takes_map;
    (home.is_followed() && must_wait).then_some(Home {
        held_claim: Some(claim),
        ..home
    })
}

pub(super) fn may_erase(cluster: &Cluster) -> bool {
    cluster.loss_accepted_for == Some(HomeStatus::consent_to_erase(&cluster.id.uid))
}

pub(super) fn notice(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    Some(if ring.home.held_claim?.is_forced() {
        request_for_consent(cluster)
    } else {
        Notice::waits(
            reason::HOME_HELD_BACK,
            "the switchover begins when this ring has copied the home",
        )
    })
}

pub(super) fn request_for_consent(cluster: &Cluster) -> Notice {
    let consent = HomeStatus::consent_to_erase(&cluster.id.uid);
    let message = format!(
        "this ring was promoted by force before it had the home's data, and stays as it is. Taking over would erase all keys that it lacks in {}. To lose nothing, remove spec.home.forceEpoch, and repair the link. To erase those keys: {}",
        cluster.remote_list(),
        cluster.annotate_command(ANNOTATION_ACCEPT_LOSS, &consent)
    );
    Notice::asks_person(reason::DATA_WOULD_BE_REPLACED, message)
}
