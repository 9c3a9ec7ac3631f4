//! Runs a rescale's background task on a leader: the deletion of other tokens' keys, or the copy of
//! a key range. The task fails if the leader's term ends.

use bytes::Bytes;
use dynomite_protocol::order::Term;

use super::Context;
use super::internal_client::{Address, InternalClient};
use super::work::{Failure, OwnRequest, Work, interrupted};
use crate::store::{SideConnection, Stamp};

#[derive(Debug)]
enum Written {
    Own,
    Target,
}

#[derive(Debug)]
pub(super) struct Worker<W> {
    work: W,
    term: Term,
    own: Address,
    target: Address,
    client: InternalClient<Written>,
}

impl<W: Work> Worker<W> {
    /// Creates a worker. `target` is `None` for a task that writes only to this node's token, such
    /// as the deletion of other tokens' keys.
    pub(super) fn new(
        cx: &Context<'_>,
        work: W,
        epoch: u64,
        term: Term,
        target: Option<Address>,
    ) -> Self {
        let stamp = Some(Stamp {
            epoch,
            term: Some(term),
        });
        let own = Address {
            group: cx.lower.settings.token,
            stamp,
        };
        Self {
            work,
            term,
            own,
            target: target.unwrap_or(own),
            client: InternalClient::default(),
        }
    }

    pub(super) fn work(&self) -> &W {
        &self.work
    }

    pub(super) fn work_mut(&mut self) -> &mut W {
        &mut self.work
    }

    pub(super) fn own_address(&self) -> Address {
        self.own
    }

    pub(super) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        self.client.take_answer(number, answer);
    }

    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        store: &mut SideConnection,
    ) -> Result<(), Failure> {
        let now = cx.lower.now;
        if cx.term() != Some(self.term) {
            return Err(interrupted("the group has had an election"));
        }
        while let Some(reply) = store.next_reply() {
            self.work.take_reply(now, reply)?;
        }
        if !store.is_open() {
            return Err(interrupted("the store has closed its connection"));
        }
        store.shrink();
        while let Some((written, answer)) = self.client.next_answer() {
            match written {
                Written::Own => self.work.take_own_answer(now, answer)?,
                Written::Target => self.work.take_target_answer(now, answer)?,
            }
        }
        while let Some(own_request) = self.work.poll(now) {
            match own_request {
                OwnRequest::Read(request) => store.send(&request),
                OwnRequest::WriteOwn(write) => self.client.send(cx, self.own, &write, Written::Own),
                OwnRequest::WriteTarget(write) => {
                    self.client.send(cx, self.target, &write, Written::Target);
                }
            }
        }
        Ok(())
    }
}
