//! Defines the interface for an *extension*: a layer on top of the consensus. An example is the
//! layer that lets a datacenter other than the home answer writes itself.
//!
//! An extension may answer operations itself, and use the store between two batches. It cannot vote, commit
//! or change a role, because it sees the consensus only through the read-only [`View`].
//!
//! The consensus carries four kinds of data for its extension, and treats all of them as opaque:
//!
//! | data | leaves as | comes back as |
//! |---|---|---|
//! | a message | [`Payload`](crate::message::Payload) | [`Event::Message`] |
//! | work on the volume | [`FileJob`](crate::backlog::FileJob) | [`Event::FileJobDone`] |
//! | a transaction | a call of the store | [`Event::Transacted`] |
//! | a part of an entry | [`Entry::set_attachment`] | [`Entry::attachment`], at every replica |

use std::sync::Arc;

use dynomite_protocol::home::HomeFacts;
use dynomite_protocol::order::LogIndex;

use crate::driver::Feed;
use crate::interface::{AnyValue, Recipient};
use crate::log::Entry;
use crate::output::Outbox;
use crate::request::{Pending, Submission};
use crate::store::{Outcomes, Ticket};
use crate::view::View;

/// A layer on top of the consensus. A replica creates its extension when a home datacenter is first
/// configured, or when a peer's extension sends a message. So a ring with a single datacenter runs
/// none of the extension's code.
pub(crate) trait Extension<S>: Default {
    fn handle(&mut self, cx: &mut Context<S>, event: Event);
    /// Offers the extension an operation. Returns the operation, unless the extension answers it or
    /// submits it later.
    fn intercept(&mut self, cx: &Context<S>, new: Submission) -> Option<Submission>;
    /// Whether the extension is using the store, which must then neither get entries nor change its
    /// role.
    fn holds_store(&self, cx: &Context<S>) -> bool;
    /// Lets the extension use the leader's store before the next batch of requests. Returns false
    /// while that batch must wait.
    fn precede_batch(&mut self, cx: &mut Context<S>) -> bool;
    /// Lets the extension amend the log entry of each batch of requests before the entry is
    /// appended. Returns how many of the extension's writes the entry has.
    fn complete_entry(&mut self, entry: &mut Entry) -> usize;
    /// The extension still needs the log entries after this index, so the log must not compact
    /// them.
    fn needed_entry(&self) -> Option<LogIndex>;
    /// Whether all intercepted operations are answered.
    fn is_at_rest(&self) -> bool;
    fn report(&self, view: &View, store: &S, facts: &mut HomeFacts);
}

/// The parts of a replica that its extension may use.
pub(crate) struct Context<'a, S> {
    pub view: View<'a>,
    pub store: &'a mut S,
    pub pending: &'a mut Pending,
    pub out: &'a mut Outbox,
}

pub(crate) enum Event {
    /// The settings specify a home datacenter.
    HomeNamed,
    Tick,
    /// Lets the extension do its work, as one step of
    /// [`Replica::advance`](crate::Replica::advance). The value says how far the store has caught
    /// up with the log.
    Turn(Feed),
    /// A message from another replica's extension. The number is the clock offset: the milliseconds
    /// to add to the sender's expiry times.
    Message(Recipient, i64, Arc<AnyValue>),
    /// A connection to a peer has changed, so messages may have been lost.
    Reconnected,
    FileJobDone(Arc<AnyValue>),
    Transacted(Ticket, Outcomes),
    /// The store's data was replaced, or the store is about to undo entries. Its unfinished
    /// transactions are void.
    StoreRewound,
}
