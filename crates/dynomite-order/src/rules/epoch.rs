//! Decides which datacenter is the *home*, which alone may elect a leader, and how the home moves.
//! Each change of home begins a new *epoch*. The epoch is the highest part of each Raft term, so it
//! acts as a fencing token against the former home.
//!
//! ```text
//!   planned   B asks ─▶ A elects a leader with B as its heir ─▶ that term's first entry, the seal,
//!             commits ─▶ B reads the seal ─▶ B elects a leader in its epoch ─▶ A hears of it, and reads
//!   forced    B elects a leader in its epoch ─▶ A hears of it, and reads or copies
//! ```
//!
//! In a planned switchover, the *heir* is the datacenter that becomes the next home. The *seal* is
//! the entry after which the old home's log accepts no writes. These rules have no state of their
//! own, because the current epoch is part of the replica's current term.

use dynomite_protocol::home::{DatacenterId, Epoch};
use dynomite_protocol::order::{EntryId, Term};

use super::{admission, merging, reading};
use crate::group::Peer;
use crate::interface::Protection;
use crate::log::Log;
use crate::remote::Channel;
use crate::view::View;

pub(crate) fn in_force(view: &View) -> Epoch {
    view.election.promised().epoch()
}

fn last_elected(view: &View) -> EntryId {
    view.life.log().map_or_default(Log::last_elected)
}

/// Returns the home's epoch from the settings, if they make this datacenter the home.
pub(crate) fn claim(view: &View) -> Option<Epoch> {
    Some(view.home()?.epoch()).filter(|it| it.home == view.remotes.own())
}

/// Returns the home's epoch in which this replica may lead. `None` if its datacenter is not the
/// home, so that it only reads the home's log.
pub(crate) fn mandate(view: &View) -> Option<Epoch> {
    let (known, own) = (in_force(view), view.remotes.own());
    let Some(desired) = view.home() else {
        return Some(known);
    };
    if desired.is_forced() && claim(view) >= Some(known) {
        return claim(view);
    }
    if !known.is_named() {
        // Data that has never had a home begins at epoch 1. That is the lowest epoch, so it deposes
        // no other home.
        let is_first = claim(view).is_some_and(|it| it.number == 1 || view.life.log().is_some());
        return is_first.then_some(Epoch {
            number: 1,
            home: own,
        });
    }
    // Check the log, and not only the current term. A vote in this datacenter's own epoch does not
    // show that this replica has the last writes of the former home.
    let last = last_elected(view).term;
    let continues = !last.epoch().is_named()
        || last.epoch() == known
        || last.epoch().home == own && last.heir().is_none()
        || !view.protections.has(Protection::Seal);
    // After a full copy, do not take over from the former home until it has sent the ids of the
    // earlier requests. A leader could not get them, and would fail the writes that are retried.
    let inherited = inheritance(view).filter(|_| view.source.detects_duplicates());
    inherited.or((known.home == own && continues).then_some(known))
}

/// Returns the new epoch in which this datacenter is the home, if the former home has handed over
/// to it. The log then ends with a committed *seal*, the former home's final entry. The former home
/// cannot revoke a seal, so this datacenter takes over even if its settings have changed again.
pub(super) fn inheritance(view: &View) -> Option<Epoch> {
    let (seal, known, home) = (last_elected(view), in_force(view), view.remotes.own());
    let number = seal.term.epoch().number + 1;
    let inherits = seal.term.heir() == Some(home)
        && seal.number <= view.life.log()?.committed()
        && view.home()?.epoch().number >= number
        && (known == seal.term.epoch() || known.home == home);
    inherits.then(|| claim(view).unwrap_or(Epoch { number, home }).max(known))
}

/// Whether the old home has handed over to this datacenter, and a majority shows that no leader was
/// elected since.
pub(crate) fn awaits_first_leader(view: &View) -> bool {
    let sealed = last_elected(view).term.epoch();
    let has_not_voted = |peer: &Peer| {
        peer.with_log()
            .is_some_and(|(it, _)| it.promised.epoch() == sealed)
    };
    inheritance(view).is_some() && in_force(view) == sealed && view.group.is_majority(has_not_voted)
}

/// Whether this home's log ends with a *seal*: the entry that hands the role of home over to
/// another datacenter. No change of data may follow the seal.
pub(crate) fn is_sealed(view: &View) -> bool {
    view.home().is_some() && mandate(view).is_some_and(|it| sealed_for(view, it).is_some())
}

fn sealed_for(view: &View, epoch: Epoch) -> Option<DatacenterId> {
    // Fall back to the current term, because a log that was started afresh no longer has the seal.
    // Only the term then shows that this home has handed over.
    let last = Some(last_elected(view).term).filter(|it| it.is_elected());
    let last = last.unwrap_or(view.election.promised());
    last.heir()
        .filter(|_| last.epoch() == epoch && view.protections.has(Protection::Heir))
}

/// Returns the datacenter that asks to become the home, if the change may begin. It waits until all
/// unreplicated `DC_ONE` writes have reached the leader, because the log accepts no writes after
/// the handover.
fn applicant(view: &View) -> Option<DatacenterId> {
    let known = in_force(view);
    let asked = view.remotes.channels().filter_map(Channel::asked_epoch);
    let heir = asked.filter(|it| it.number > known.number).max()?.home;
    (view.config.writes_at_quorum || !merging::awaits_writes(view)).then_some(heir)
}

/// Whether a peer has joined a home in another datacenter, and this replica has not got those
/// settings yet. If it were elected in that home's epoch, its log would seem to have the home's
/// data.
pub(super) fn awaits_settings(view: &View) -> bool {
    let is_foreign = |it: Epoch| it.is_named() && it.home != view.remotes.own();
    view.home().is_none()
        && !in_force(view).is_named()
        && (view.group.states()).any(|it| is_foreign(it.promised.epoch()))
}

/// Returns the term counter for a candidacy above `highest`, the highest term that any replica has
/// reported. `None` if this replica may not campaign.
pub(crate) fn next_counter(view: &View, highest: Term) -> Option<u64> {
    if view.home().is_none() {
        return Some(highest.next_counter(highest.epoch(), None));
    }
    let epoch = mandate(view).filter(|it| *it >= highest.epoch())?;
    // Do not campaign as the next home until the store has executed the whole log. If the store
    // rejects a command, it needs a donor. The former home is a donor only until it learns of a
    // candidate.
    if inheritance(view).is_some() && view.life.log()?.has_effects_after(view.applied) {
        return None;
    }
    // Close (seal) the log for a change of home only when a majority is idle at this replica's last
    // entry. The leader that closes the log repairs no follower. A command that a store has
    // rejected must be repaired before then, because the next home's stores would reject it too.
    let own = view.life.log()?.position();

    let is_at_own_end = |peer: &Peer| {
        peer.with_log().is_some_and(|(it, at)| {
            it.is_active()
                && it.leads().is_none()
                && at.entry() == own.entry()
                && (it.store.fit || at.committed == at.last)
        })
    };
    let may_seal = own.term.epoch() == epoch
        && view.role.leader().is_none()
        && view.group.is_majority(is_at_own_end);
    let heir = sealed_for(view, epoch).or(applicant(view).filter(|_| may_seal));
    Some(highest.next_counter(epoch, heir))
}

/// Whether the leader must be elected again for a change of home. That is so if its term belongs to
/// an outdated home epoch, or if the term's `heir` (the next home) is missing or no longer wanted.
pub(crate) fn needs_new_term(view: &View) -> bool {
    view.role.elected_leader().is_some_and(|leader| {
        let term = leader.term();
        let heir_is_wrong = match term.heir() {
            Some(_) => view.home().is_none(),
            // Wait for this term's first commit. Until then, followers may need this leader to
            // repair their keys.
            None => {
                applicant(view).is_some()
                    && view
                        .life
                        .log()
                        .is_some_and(|log| log.term_at(log.committed()) == term)
            }
        };
        (heir_is_wrong || mandate(view) > Some(term.epoch()))
            && view.election.may_campaign()
            && view.is_followed_by_majority()
    })
}

/// Whether this replica may vote or follow in the home's epoch `epoch`. If that epoch makes its own
/// datacenter the new home, its settings must have reached that epoch first. Settings are saved and
/// never go back, so [`has_nothing_to_forget`] can rely on them after a restart.
pub(crate) fn may_enter(view: &View, epoch: Epoch) -> bool {
    let (known, own) = (in_force(view), view.remotes.own());
    epoch.home != own
        || known.home == own
        || !known.is_named()
        || view
            .home()
            .is_none_or(|desired| desired.epoch().number >= epoch.number)
}

/// Whether this replica outside the home cannot have voted or confirmed an entry before its
/// restart, in an epoch later than the one it knows. It may then count towards a majority at once.
pub(crate) fn has_nothing_to_forget(view: &View) -> bool {
    let known = in_force(view);
    known.home != view.remotes.own()
        && view.home().is_some_and(|desired| {
            desired.epoch().number <= known.number || !view.protections.has(Protection::Admission)
        })
}

/// Whether this replica may follow a leader of its own datacenter in this term.
pub(crate) fn may_follow(view: &View, term: Term) -> bool {
    let epoch = term.epoch();
    mandate(view).is_some()
        || epoch.home == view.remotes.own() && epoch >= in_force(view) && may_enter(view, epoch)
}

/// Returns a later home epoch that another replica reports, and that this replica must adopt. It
/// means that the home has changed.
pub(crate) fn news(view: &View) -> Option<Epoch> {
    let (known, named) = (in_force(view), view.home()?.epoch());
    // Adopt epoch 1 only if this replica has had no home yet. Two datacenters that each began as
    // the home have unrelated data, and an administrator must choose between them.
    let counts = |epoch: &Epoch| {
        epoch.number > 1
            || !known.is_named() && (*epoch == named || named.number > 1 && mandate(view).is_none())
    };

    let heard = view
        .group
        .states()
        .chain(view.remotes.states())
        .map(|it| it.promised.epoch());
    heard
        .filter(|it| *it > known && may_enter(view, *it))
        .filter(counts)
        .max()
}

/// Whether this replica's datacenter is to become the home, and this replica could lead as soon as
/// the current home has stopped.
pub(crate) fn is_ready_to_inherit(view: &View) -> bool {
    view.role.reader().is_some()
        && claim(view).is_some_and(|it| it.number > in_force(view).number)
        && view.lag.is_in_sync(view.now)
        && !reading::misses_datacenter(view)
        && view.may_lead()
        && view.is_fit()
}

/// Returns the new epoch in which this datacenter asks to become the home. The current home stops
/// for good when it is asked, so a datacenter asks only if it could elect a leader now.
pub(crate) fn request(view: &View) -> Option<Epoch> {
    let is_ready = |peer: &Peer| peer.heard().is_some_and(|it| it.state.may_inherit());
    claim(view).filter(|_| {
        is_ready_to_inherit(view)
            && view.group.is_majority(is_ready)
            && admission::are_enough(view, is_ready)
    })
}

/// Returns the new home epoch if the first entry of `term` *forks* the log. That happens when this
/// datacenter is made the home by force, without a handover from the former home. Forcing the
/// current home to be the home only continues its log, so that is no fork.
pub(crate) fn fork(view: &View, term: Term) -> Option<Epoch> {
    let forced = view.home().filter(|it| it.is_forced())?.epoch();
    // A leader without a majority has no epoch in its term, so use the epoch in which this replica
    // may lead. The former home does not have that leader's writes either.
    let epoch = if term.is_elected() {
        term.epoch()
    } else {
        mandate(view)?
    };
    let last = last_elected(view).term;
    let was_home = last.epoch().home == view.remotes.own() && last.heir().is_none();
    (epoch == forced && last.epoch() != epoch && !was_home && inheritance(view).is_none())
        .then_some(epoch)
}
