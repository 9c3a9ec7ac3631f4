//! Epochs as fencing tokens: which datacenter may elect a leader, and how the *home*, which is that datacenter, moves.
//!
//! ```text
//!   planned   B asks ─▶ A elects a leader with B as its heir ─▶ that term's first entry, the seal,
//!             commits ─▶ B reads the seal ─▶ B elects a leader in its epoch ─▶ A hears of it, and reads
//!   forced    B elects a leader in its epoch ─▶ A hears of it, and reads or copies
//! ```
//!
//! In a planned switchover, the *heir* is the datacenter that becomes the next home, and the *seal*
//! is the entry after which the old home's log takes no writes. These rules have no state of their
//! own: the current epoch is the epoch of the promised term.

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

/// The epoch in the settings, if they make this datacenter the home.
pub(crate) fn claim(view: &View) -> Option<Epoch> {
    Some(view.home()?.epoch()).filter(|it| it.home == view.remotes.own())
}

/// The epoch in which this replica may lead; `None` if its datacenter is not the home, so that it
/// is a reader.
pub(crate) fn mandate(view: &View) -> Option<Epoch> {
    let (known, own) = (in_force(view), view.remotes.own());
    let Some(desired) = view.home() else {
        return Some(known);
    };
    if desired.is_forced() && claim(view) >= Some(known) {
        return claim(view);
    }
    if !known.is_named() {
        // Data that has never had a home begins at epoch 1, so that it deposes no other home.
        let is_first = claim(view).is_some_and(|it| it.number == 1 || view.life.log().is_some());
        return is_first.then_some(Epoch {
            number: 1,
            home: own,
        });
    }
    // A vote in its own epoch does not show that this replica has the last writes of the former home.
    let last = last_elected(view).term;
    let continues = !last.epoch().is_named()
        || last.epoch() == known
        || last.epoch().home == own && last.heir().is_none()
        || !view.protections.has(Protection::Seal);
    // A replica that was just copied stays a reader until the former home has sent it the request
    // ids. As a leader it could not get them, and would fail all writes for one request timeout.
    let inherited = inheritance(view).filter(|_| view.source.detects_duplicates());
    inherited.or((known.home == own && continues).then_some(known))
}

/// The new epoch that begins because the log ends with a committed seal that hands over to this
/// datacenter. The former home cannot revoke a seal, so this datacenter takes over even if its
/// settings have changed again.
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

/// Whether this home's log ends with a seal, which hands over to another datacenter. No effect may
/// follow the seal.
pub(crate) fn is_sealed(view: &View) -> bool {
    view.home().is_some() && mandate(view).is_some_and(|it| sealed_for(view, it).is_some())
}

fn sealed_for(view: &View, epoch: Epoch) -> Option<DatacenterId> {
    // A log with a new history no longer has the seal, and only the promised term still shows it.
    let last = Some(last_elected(view).term).filter(|it| it.is_elected());
    let last = last.unwrap_or(view.election.promised());
    last.heir()
        .filter(|_| last.epoch() == epoch && view.protections.has(Protection::Heir))
}

/// The datacenter that asks to become the home. Nothing is merged after a seal, so the switchover
/// waits until `DC_ONE` writes are merged.
fn applicant(view: &View) -> Option<DatacenterId> {
    let known = in_force(view);
    let asked = view.remotes.channels().filter_map(Channel::asked_epoch);
    let heir = asked.filter(|it| it.number > known.number).max()?.home;
    (view.config.writes_at_quorum || !merging::awaits_writes(view)).then_some(heir)
}

/// The term counter for a candidacy above the `highest` promised term; `None` if this replica may
/// not campaign.
pub(crate) fn next_counter(view: &View, highest: Term) -> Option<u64> {
    if view.home().is_none() {
        return Some(highest.next_counter(highest.epoch(), None));
    }
    let epoch = mandate(view).filter(|it| *it >= highest.epoch())?;
    // The next home's store must first execute its log. If it rejects an effect it needs a donor,
    // and the former home is a donor only until it learns of a candidate.
    if inheritance(view).is_some() && view.life.log()?.has_effects_after(view.applied) {
        return None;
    }
    // A leader that seals the log repairs no follower, so a majority must be idle at this replica's
    // last entry. A rejected effect must be repaired before the seal, because the next home's
    // stores would reject it too.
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

/// Whether the leader must be elected again, because its term has the wrong epoch, or hands over to
/// the wrong datacenter or to none.
pub(crate) fn needs_new_term(view: &View) -> bool {
    view.role.elected_leader().is_some_and(|leader| {
        let term = leader.term();
        let heir_is_wrong = match term.heir() {
            Some(_) => view.home().is_none(),
            // Wait for this term's first commit. Until then, followers may need this leader for a
            // repair.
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

/// Whether this replica may vote or follow in `epoch`. A reader enters an epoch of its own
/// datacenter only once its settings have reached that epoch. Settings are saved and never go back,
/// so [`has_nothing_to_forget`] can rely on them after a restart.
pub(crate) fn may_enter(view: &View, epoch: Epoch) -> bool {
    let (known, own) = (in_force(view), view.remotes.own());
    epoch.home != own
        || known.home == own
        || !known.is_named()
        || view
            .home()
            .is_none_or(|desired| desired.epoch().number >= epoch.number)
}

/// Whether no earlier incarnation of this reader can have voted or confirmed in a future epoch.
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

/// A later epoch that another replica reports, and that this replica must adopt.
pub(crate) fn news(view: &View) -> Option<Epoch> {
    let (known, named) = (in_force(view), view.home()?.epoch());
    // Epoch 1 is mostly ignored: two datacenters that each began as the home have unrelated data,
    // and an administrator must choose.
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

/// Whether this reader could lead all datacenters as soon as the home has stopped.
pub(crate) fn is_ready_to_inherit(view: &View) -> bool {
    view.role.reader().is_some()
        && claim(view).is_some_and(|it| it.number > in_force(view).number)
        && view.lag.is_in_sync(view.now)
        && !reading::misses_datacenter(view)
        && view.may_lead()
        && view.is_fit()
}

/// The epoch in which this datacenter asks to become the home. The home stops for good when it is
/// asked, so a datacenter asks only if it could elect a leader now.
pub(crate) fn request(view: &View) -> Option<Epoch> {
    let is_ready = |peer: &Peer| peer.heard().is_some_and(|it| it.state.may_inherit());
    claim(view).filter(|_| {
        is_ready_to_inherit(view)
            && view.group.is_majority(is_ready)
            && admission::are_enough(view, is_ready)
    })
}

/// The epoch that this term's first entry begins by a forced promotion, without a seal. A home that
/// promotes itself only continues its log, so that is no fork.
pub(crate) fn fork(view: &View, term: Term) -> Option<Epoch> {
    let forced = view.home().filter(|it| it.is_forced())?.epoch();
    // An unelected term has no epoch, but the former home does not have that term's writes either.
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
