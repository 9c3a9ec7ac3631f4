//! Builds the status messages of a ring whose datacenters are linked to a home. The messages
//! contain no number that changes with the load, so that the status does not keep changing.

use dynomite_api::Token;
use dynomite_api::contract::{DatacenterId, DatacenterLink, HomeRole};

use super::lag::{DatacenterLag, is_heard};
use super::{attachment, data, journals, local_writes, naming, status, stores, takeover};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::Notice;

/// How long a datacenter must be unreachable before messages suggest a failover. Shorter outages
/// are normal while the datacenters reconnect or the home restarts.
const FAILOVER_ADVICE_DELAY_SECONDS: u64 = 30;

/// All status messages about the home and the linked datacenters, for the plan of this reconcile.
pub(crate) fn all(cluster: &Cluster, ring: &Ring<'_>) -> impl Iterator<Item = Notice> {
    troubles(cluster, ring)
        .into_iter()
        .chain(stale_spec(cluster, ring))
}

/// Status, reason and message of the condition `DatacentersLevel`, which says whether the
/// datacenters are in sync.
pub(crate) fn condition(
    cluster: &Cluster,
    ring: &Ring<'_>,
) -> Option<(Option<bool>, &'static str, String)> {
    cluster.spec.home.as_ref()?;
    if ring.all().all(|node| node.engine().is_none()) {
        return Some((
            None,
            reason::NODE_UNKNOWN,
            "no engine of this ring answers".to_owned(),
        ));
    }
    Some(match troubles(cluster, ring).into_iter().next() {
        Some(notice) => (Some(false), notice.reason, notice.message),
        None if cluster.remote_names().next().is_none() => (
            None,
            reason::NOT_LINKED,
            "no other datacenter is linked, so only this ring gets its writes".to_owned(),
        ),
        None => (
            Some(true),
            reason::IN_STEP_WITH_HOME,
            format!(
                "the datacenters keep up with {}",
                the_home(cluster, ring.home.epoch.home)
            ),
        ),
    })
}

/// A notice about a linked datacenter that is unreachable.
pub(crate) fn unheard(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    let mut names = cluster
        .remote_names()
        .filter(|_| cluster.spec.home.is_some());
    let name = names.find(|name| !DatacenterLag::in_ring(name, ring).is_reachable)?;
    let message = format!("datacenter {name} is unreachable: see the condition DatacentersLevel");
    Some(Notice::informs(reason::DATACENTER_UNREACHABLE, message))
}

/// Why the datacenters are not in sync, the gravest cause first.
fn troubles(cluster: &Cluster, ring: &Ring<'_>) -> Vec<Notice> {
    if ring.home.desired.is_none() {
        return ring.home.obstacle.iter().cloned().collect();
    }
    if let Some(notice) = attachment::closed_links(ring) {
        return [notice]
            .into_iter()
            .chain(takeover::notice(cluster, ring))
            .collect();
    }
    let mut new_tokens = ring
        .tokens
        .by_ordinal
        .iter()
        .filter(|_| ring.served_since.is_none());
    let own = [
        takeover::notice(cluster, ring),
        attachment::delivery(ring),
        two_homes(cluster, ring),
        naming::too_old(ring),
        new_tokens.find_map(|token| data::risk_of_beginning(cluster, ring, *token)),
        journals::full(ring),
        journals::nearly_full(ring),
        home_unreachable(cluster, ring),
        journals::obstacle(ring),
        awaited_copy(cluster, ring),
        switchover(cluster, ring),
    ];
    let remote = cluster
        .remote_names()
        .filter_map(|name| distance(ring, name));
    own.into_iter()
        .flatten()
        .chain(remote)
        .chain(
            cluster
                .remote_names()
                .filter_map(|name| distrusted_link(ring, name)),
        )
        .chain(journals::overdue(ring))
        .chain(local_writes::held_back(cluster, ring))
        .collect()
}

fn the_home(cluster: &Cluster, id: DatacenterId) -> String {
    cluster
        .remote_name(id)
        .map_or_else(|| "the home".to_owned(), |name| format!("the home {name}"))
}

fn promotion(cluster: &Cluster) -> String {
    format!(
        "kubectl dynomite promote {} --namespace {} --force",
        cluster.id.name, cluster.id.namespace
    )
}

/// Whether all engines have been unable to reach a datacenter for so long that waiting may not
/// help.
fn may_be_lost(ring: &Ring<'_>, name: &str) -> bool {
    let silences = ring.all().filter_map(|node| {
        let seen = node.home()?.remotes.iter().find(|it| it.datacenter == name);
        Some(seen.map_or(node.engine()?.uptime_seconds, |it| {
            it.silent_seconds.unwrap_or(0)
        }))
    });
    // Do not count the datacenter as lost if a certificate was rejected, because that shows that
    // its ring is still running.
    distrusted_link(ring, name).is_none()
        && silences
            .min()
            .is_some_and(|it| it >= FAILOVER_ADVICE_DELAY_SECONDS)
}

/// The sentences that suggest a forced promotion, to append to a message. Empty unless this ring
/// has the data of all tokens.
fn failover(cluster: &Cluster, ring: &Ring<'_>) -> String {
    let has_data = |token: &Token| {
        ring.holders(*token)
            .any(|it| it.has_proof() || it.has_proven_files())
    };
    if ring.home.awaits_first_copy || !ring.tokens.by_ordinal.iter().all(has_data) {
        return String::new();
    }
    format!(
        ". If that ring runs and has lost its link, run `kubectl dynomite join` again. Only if that ring is lost for good, fail over and lose its writes that have not arrived here: {}",
        promotion(cluster)
    )
}

/// The advice to append to a message about an unreachable home.
fn last_resort(cluster: &Cluster, ring: &Ring<'_>, home: DatacenterId) -> String {
    match cluster.remote_name(home) {
        None if home != cluster.datacenter_id() => {
            ". This ring has no link to the home: run `kubectl dynomite join` with the home's ring"
                .to_owned()
        }
        Some(name) if may_be_lost(ring, name) => failover(cluster, ring),
        Some(_) => String::new(),
        None => interrupted_switchover(cluster, ring),
    }
}

/// The advice to append to a message about an interrupted switchover (a planned change of the
/// home). All linked datacenters are checked, because the reports do not say which one is the other
/// side.
fn interrupted_switchover(cluster: &Cluster, ring: &Ring<'_>) -> String {
    if cluster.remote_names().any(|name| may_be_lost(ring, name)) {
        failover(cluster, ring)
    } else {
        String::new()
    }
}

/// Why making this follower ring the home would do harm, if it would.
pub(super) fn promotion_risk(cluster: &Cluster, ring: &Ring<'_>) -> Option<String> {
    let risks = unfitness(ring).into_iter();
    risks
        .chain(stores::promotion_risk(cluster, ring))
        .reduce(|first, second| format!("{first}. Also, {second}"))
}

fn unfitness(ring: &Ring<'_>) -> Option<String> {
    if ring.home.awaits_first_copy {
        return Some(
            "this ring has not copied the home yet, and all datacenters would lose the home's keys"
                .to_owned(),
        );
    }
    if attachment::closed_links(ring).is_some() {
        return Some("this ring lacks all writes since it was detached from the home".to_owned());
    }
    let readers = || ring.all().filter(|node| node.follows_home());
    let cut_off = readers().filter(|node| !ring.holders(node.token).any(Node::reaches_home));
    let ahead = cut_off
        .filter_map(Node::home)
        .flat_map(|it| &it.remotes)
        .find(|it| {
            it.is_ahead && is_heard(it) && DatacenterId::of(&it.datacenter) != ring.home.epoch.home
        });
    if let Some(other) = ahead {
        return Some(format!(
            "datacenter {} has writes that this ring lacks: promote that ring if the home is lost",
            other.datacenter
        ));
    }
    if readers()
        .filter_map(Node::home)
        .any(|it| it.misses_datacenter)
    {
        return Some("the home reaches a datacenter that this ring does not reach: link the two with `kubectl dynomite join`, or repair their link".to_owned());
    }
    let full = readers().find(|node| node.refuses_writes())?;
    Some(format!(
        "the store of node {} is full, and would refuse the writes of all datacenters: give this ring as much memory and disk as the home",
        full.name
    ))
}

/// A status message if two datacenters have started with different first homes (both in epoch 1),
/// and so have unrelated data. If the home has moved since then, the engines resolve such a
/// conflict themselves.
fn two_homes(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    let desired = ring.home.desired?;
    let is_decided = desired.is_forced() && desired.epoch().number > 1;
    let own = Some(ring.home.epoch).filter(|it| it.number == 1 && !is_decided)?;
    let mut sightings = ring.all().filter_map(Node::home).flat_map(|it| &it.remotes);
    let other = sightings.find(|it| is_heard(it) && it.epoch.number == 1 && it.epoch != own)?;
    let message = format!(
        "datacenters {} and {} have different homes, and exchange no writes. Run `kubectl dynomite promote --force` on the ring whose data is to stay, which erases all keys of the other ring{}",
        cluster.spec.datacenter,
        other.datacenter,
        if ring
            .all()
            .all(|node| node.store().is_some() && node.keys() == 0)
        {
            ". This ring has no keys"
        } else {
            ""
        }
    );
    Some(Notice::asks_person(reason::TWO_HOMES, message))
}

/// A notice if all writes of a token fail because the home is unavailable.
pub(crate) fn outage(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    home_unreachable(cluster, ring)
        .filter(|_| !serves_without_home(ring))
        .or_else(|| attachment::closed_links(ring))
        .or_else(|| journals::full(ring))
}

/// Whether none of a token's replicas can reach a home that is serving.
fn is_cut_off(ring: &Ring<'_>, token: Token) -> bool {
    let proven = ring.holders(token).filter(|node| node.proven());
    let mut readers = proven
        .filter_map(Node::order)
        .filter(|it| !it.needs_copy)
        .peekable();
    readers.peek().is_some() && readers.all(|it| it.refuses_quorum)
}

fn serves_without_home(ring: &Ring<'_>) -> bool {
    let mut tokens = ring.tokens.by_ordinal.iter();
    tokens.all(|token| journals::writes_locally(ring, *token) || !is_cut_off(ring, *token))
}

pub(super) fn home_unreachable(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    if let Some(notice) = attachment::closed_links(ring) {
        return Some(notice);
    }
    let (failing, working) = if serves_without_home(ring) {
        (
            "locks, pops, scripts and transactions",
            "reads and local writes",
        )
    } else {
        ("writes and quorum reads", "DC_ONE reads")
    };
    let has_stopped = |token: &Token| {
        let mut reports = ring.holders(*token).filter_map(Node::home);
        reports.any(|it| it.role == HomeRole::HandingOver) && is_cut_off(ring, *token)
    };
    if ring.tokens.by_ordinal.iter().any(has_stopped) {
        let message = format!(
            "{failing} fail, because this ring has handed the home over, and cannot reach the new home. Check that ring and the link{}",
            interrupted_switchover(cluster, ring)
        );
        return Some(Notice::informs(reason::HOME_UNREACHABLE, message));
    }
    let (_, home) = ring
        .home
        .following
        .iter()
        .find(|(token, _)| is_cut_off(ring, **token))?;
    if ring.home.awaits_first_copy {
        let message = format!(
            "{failing} fail until this ring has copied {}",
            the_home(cluster, *home)
        );
        return Some(Notice::informs(reason::AWAITING_HOME, message));
    }
    let name = cluster.remote_name(*home);
    let cause = if name.is_some_and(|it| DatacenterLag::in_ring(it, ring).is_reachable) {
        "does not serve, or this ring has not caught up with it"
    } else {
        "is unreachable"
    };
    let message = format!(
        "{failing} fail, because {} {cause}; {working} still work. If this lasts, check that ring and the link{}",
        the_home(cluster, *home),
        last_resort(cluster, ring, *home)
    );
    Some(Notice::informs(reason::HOME_UNREACHABLE, message))
}

/// A status message that keeps a follower ring from being ready while a token still needs the
/// home's data. The token has either no data, or only data from before the ring was linked to the
/// home.
fn awaited_copy(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    let has_data = |token: Token| {
        let mut positions = ring
            .holders(token)
            .filter_map(|node| node.order()?.position);
        data::has_local_donor(ring, token) && positions.any(|it| it.elected.term.epoch().is_named())
    };
    let is_reported = |token: Token| ring.holders(token).any(|node| node.engine().is_some());
    let (token, home) = ring
        .home
        .following
        .iter()
        .find(|(token, _)| is_reported(**token) && !has_data(**token))?;
    let advice = stores::too_old(cluster, ring).map_or_else(
        || "check that the home serves, and the link Secrets of both rings".to_owned(),
        |risk| format!("note that {risk}"),
    );
    let message = format!(
        "token {token} waits for the data of {}. If no node resumes or copies, {advice}{}",
        the_home(cluster, *home),
        last_resort(cluster, ring, *home)
    );
    Some(Notice::waits(reason::AWAITING_HOME, message))
}

pub(crate) fn switchover(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    let (all, here) = (
        ring.tokens.by_ordinal.len(),
        status::tokens_at_home(cluster, ring),
    );
    let message = match status::role(cluster, ring) {
        HomeRole::Home | HomeRole::Following => return None,
        // Do not report a switchover for a new home. It leads no tokens yet only because it waits
        // to hear from the other datacenters.
        _ if ring.served_since.is_none() && !ring.home.is_followed() => return None,
        HomeRole::TakingOver => format!(
            "this ring is the home of {here} of {all} tokens. Each other token moves when most of its replicas here serve, have caught up, and reach every datacenter that the home reaches"
        ),
        HomeRole::HandingOver => format!(
            "this ring hands the home over, and {} of {all} tokens have moved",
            all - here
        ),
    };
    Some(Notice::waits(reason::SWITCHING_OVER, message))
}

fn distance(ring: &Ring<'_>, name: &str) -> Option<Notice> {
    let seen = DatacenterLag::in_ring(name, ring);
    // Ignore the lag between two follower datacenters, because they exchange no writes.
    let matters = !ring.home.is_followed() || ring.home.epoch.home == DatacenterId::of(name);
    if !matters || seen.keeps_up() {
        return None;
    }
    Some(if seen.is_reachable {
        let message = format!(
            "this ring and datacenter {name} are not in sync: the follower datacenter is catching up or copying. See status.home.remotes"
        );
        Notice::informs(reason::DATACENTER_BEHIND, message)
    } else {
        let what =
            link_error(ring, name).unwrap_or_else(|| format!("datacenter {name} is unreachable"));
        let message = format!(
            "{what}. Check its ring, its gateway and the link Secrets of both rings. Afterwards the follower datacenter catches up from the home's backlog, or copies if that has overflowed"
        );
        Notice::informs(reason::DATACENTER_UNREACHABLE, message)
    })
}

fn distrusted_link(ring: &Ring<'_>, name: &str) -> Option<Notice> {
    let mut errors = ring
        .all()
        .filter_map(|node| node.heard()?.link_errors.get(name));
    errors.any(|it| it.starts_with(DatacenterLink::DISTRUST)).then(|| {
        let message = format!(
            "the link to datacenter {name} cannot recover from an interruption, because one ring does not trust the other's CA: run `kubectl dynomite join` again now, or copy both link Secrets again"
        );
        Notice::informs(reason::LINK_DOWN, message)
    })
}

fn stale_spec(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    let (desired, epoch) = (ring.home.desired?, ring.home.epoch);
    let is_moving = matches!(
        status::role(cluster, ring),
        HomeRole::TakingOver | HomeRole::HandingOver
    );
    if !epoch.is_named() || desired.epoch() == epoch || is_moving || ring.home.held_claim.is_some()
    {
        return None;
    }
    let remedy = if desired.epoch().number < epoch.number {
        "The ring works as it is; copy datacenter and epoch from status.home to end this notice"
    } else {
        "The home moves only when a follower ring names itself with a higher epoch"
    };
    let message = format!(
        "spec.home names {} in epoch {}, but the home is {} in epoch {}. {remedy}",
        desired.name(),
        desired.epoch().number,
        status::name(cluster, epoch.home).unwrap_or("a datacenter without a link"),
        epoch.number
    );
    Some(Notice::informs(reason::HOME_SPEC_STALE, message))
}

/// The error of the first node that cannot connect to a datacenter.
pub(crate) fn link_error(ring: &Ring<'_>, datacenter: &str) -> Option<String> {
    ring.all().find_map(|node| {
        let error = node.heard()?.link_errors.get(datacenter)?;
        Some(format!(
            "node {} cannot reach datacenter {datacenter}: {error}",
            node.name
        ))
    })
}
