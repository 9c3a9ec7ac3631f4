//! Provides an [`Extension`] that does nothing, so that the tests check the consensus without the
//! features that are built on top of it.

use dynomite_protocol::home::HomeFacts;
use dynomite_protocol::order::LogIndex;

use crate::extension::{Context, Event, Extension};
use crate::log::Entry;
use crate::request::Submission;
use crate::view::View;

#[derive(Clone, Default)]
pub(in crate::tests) struct Inert;

impl<S> Extension<S> for Inert {
    fn handle(&mut self, _: &mut Context<S>, _: Event) {}

    fn intercept(&mut self, _: &Context<S>, new: Submission) -> Option<Submission> {
        Some(new)
    }

    fn holds_store(&self, _: &Context<S>) -> bool {
        false
    }

    fn precede_batch(&mut self, _: &mut Context<S>) -> bool {
        true
    }

    fn complete_entry(&mut self, _: &mut Entry) -> usize {
        0
    }

    fn needed_entry(&self) -> Option<LogIndex> {
        None
    }

    fn is_at_rest(&self) -> bool {
        true
    }

    fn report(&self, _: &View, _: &S, _: &mut HomeFacts) {}
}
