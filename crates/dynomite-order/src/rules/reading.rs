//! Decides from which replica of the home a *reader* gets its entries, and when it needs a full
//! copy. A reader is a replica in another datacenter, and the replica that it reads from is its
//! *source*.

use dynomite_protocol::order::{EntryId, LogIndex, OrderPosition, Term};

use super::epoch;
use crate::interface::CallerId;
use crate::remote::Channel;
use crate::view::View;

/// Returns the replicas that a reader may read from: those whose commits were made under the
/// current home. During a planned change of home, the next home also reads from the previous home,
/// up to that home's final entry.
pub(crate) fn sources<'a>(view: &View<'a>) -> impl Iterator<Item = &'a Channel> + use<'a> {
    let (known, own) = (epoch::in_force(view), view.remotes.own());
    view.remotes.channels().filter(move |channel| {
        channel.peer().with_log().is_some_and(|(state, at)| {
            let last = at.elected.term;
            let is_valid = if known.home == own {
                last.epoch() == known || last.heir() == Some(own)
            } else {
                last.epoch() == known && channel.datacenter() == known.home
            };
            is_valid
                && state.is_active()
                && at.committed > LogIndex::ZERO
                && channel.peer().clock_shift().is_some()
        })
    })
}

/// Returns the connection to the home's leader, and that leader's term.
pub(crate) fn leader(view: &View) -> Option<(CallerId, Term)> {
    let serving = sources(view).filter(|it| it.serves());
    serving
        .filter_map(|it| Some((it.caller(), it.peer().heard()?.state.leads()?)))
        .max_by_key(|(_, term)| *term)
}

pub(crate) fn hears_home(view: &View) -> bool {
    sources(view).any(Channel::serves)
}

/// Whether the home can reach a datacenter that this replica cannot reach.
pub(crate) fn misses_datacenter(view: &View) -> bool {
    let heard = view.remotes.heard();
    sources(view).any(|it| it.hears_others_than(heard))
}

/// Chooses the replica of the home from which this replica gets its entries (its *source*). The
/// leader is preferred because it saves a hop. But a replica that is catching up stays with its
/// current source.
pub(crate) fn choose_source(view: &View) -> Option<CallerId> {
    let (reader, log) = (view.role.reader()?, view.life.log()?);
    let rank = |channel: &&Channel| {
        let is_present = reader.source() == Some(channel.caller());
        let leads = channel
            .peer()
            .heard()
            .and_then(|it| it.state.leads())
            .filter(|it| it.is_elected());
        let has_more = channel
            .position()
            .is_some_and(|it| it.committed > log.committed());
        // Do not keep a source that neither serves nor has accepted this replica's subscription. A
        // restarted source sends nothing before its next commit, and during a change of home that
        // commit may depend on this replica.
        let is_kept = is_present && (channel.serves() || reader.accepted_source().is_some());
        let last_commit = channel
            .position()
            .filter(|_| !channel.serves())
            .map(|it| it.committed);
        let is_catching_up = is_kept && has_more && !view.lag.is_in_sync(view.now);
        (
            channel.serves(),
            channel.serves() || has_more,
            is_catching_up,
            leads,
            is_kept,
            last_commit,
            is_present,
        )
    };
    sources(view)
        .filter(|it| reader.can_continue(it, log))
        .max_by_key(rank)
        .map(Channel::caller)
}

/// Whether this replica outside the home needs a full copy. It does if the home serves, but no
/// replica there has the entries that it needs next.
pub(crate) fn needs_copy(view: &View) -> bool {
    let Some((reader, log)) = view.role.reader().zip(view.life.log()) else {
        return false;
    };
    // Find the home's latest term, to ignore replicas that are left behind in an earlier term. This
    // log's last commits may come from such a replica, which the home has since given up.
    let serving = sources(view).filter(|it| it.serves());
    let states = serving.filter_map(|it| Some(it.peer().heard()?.state));
    let latest = states.filter_map(|it| it.leads().or(it.follows())).max();
    // Use that term only once some log has an entry of it. Until a new leader has written its first
    // entry, every log ends in an earlier term.
    let mut positions = sources(view).filter_map(Channel::position);
    let latest = latest.filter(|term| positions.any(|it| it.elected.term >= *term));
    let is_left_behind =
        |at: OrderPosition| at.committed <= log.committed() && Some(at.elected.term) < latest;
    let continues = |it: &Channel| {
        reader.can_continue(it, log)
            && !it.position().is_some_and(is_left_behind)
            && !it.peer().hangs()
    };
    // The next home needs no copy once it has read the former home's final entry. It then has every
    // write, even if the former home has lost its data since.
    epoch::inheritance(view).is_none()
        && sources(view)
            .any(|it| it.serves() || it.peer().heard().is_some_and(|it| it.state.has_majority()))
        && (!sources(view).any(continues) || has_other_base(view))
}

/// Whether no replica of the home has a log that began with the same data as this replica's log.
pub(crate) fn has_other_base(view: &View) -> bool {
    let mut positions = sources(view).filter_map(Channel::position);
    (view.life.log()).is_some_and(|log| positions.all(|it| it.base != log.base()))
}

/// If this log ends with entries that changed nothing and that the home does not have, returns the
/// entry before them. Dropping those entries avoids a full copy. A former home has such entries if
/// it held an election after it had handed over.
pub(crate) fn before_void_suffix(view: &View) -> Option<EntryId> {
    let log = view
        .life
        .log()
        .filter(|log| log.last_elected().term.epoch() < epoch::in_force(view))?;
    sources(view).filter(|it| it.serves()).find_map(|channel| {
        let status = channel.peer().heard()?;
        let (at, term) = (status.position?, status.terms.last()?.term);
        let common = log.common_with(LogIndex::ZERO, &status.terms, Some(term))?;
        let is_void = common.number < log.last() && !log.has_effects_after(common.number);
        (is_void && at.history == log.history()).then_some(common)
    })
}
