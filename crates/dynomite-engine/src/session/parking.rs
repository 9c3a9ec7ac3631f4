//! *Parks* (suspends) a client, so that its next request waits until the engine has finished its
//! last request.
//!
//! The engine still reads from a parked client, to notice when that client disconnects.

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::Sessions;
use super::protocol::AnyRequest;
use crate::budget::Charge;
use crate::error_text;
use crate::interface::SessionId;
use crate::limits::BOOKKEEPING_BYTES;

/// What a parked client waits for.
#[derive(Debug)]
pub(crate) enum Parked {
    /// The client waits for the answers to all its requests.
    Answers,
    /// The client waits for its blocking command to end. The number identifies that command.
    Blocked(u64),
    /// The client waits for the answers to all its earlier requests. Only then does `request`
    /// start.
    Turn {
        request: AnyRequest,
        /// The request is also held back until [`Sessions::release_held`], for example during a
        /// rescale.
        is_held: bool,
        _charge: Charge,
    },
}

/// The next step for a parked client.
pub(crate) enum ParkedStep {
    /// The client's blocking command may continue. `is_leaving` means that the connection is
    /// closing, so the client must not keep waiting.
    Blocked { ticket: u64, is_leaving: bool },
    /// The request with this sequence number may start now.
    Turn(u64, AnyRequest),
}

impl Sessions {
    pub(crate) fn park(&mut self, id: SessionId, parked: Parked) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.parked = Some(Box::new(parked));
        }
    }

    pub(crate) fn unpark(&mut self, id: SessionId) -> Option<Parked> {
        Some(*self.by_id.get_mut(id)?.parked.take()?)
    }

    pub(crate) fn blocked_ticket(&self, id: SessionId) -> Option<u64> {
        match self.get(id)?.parked.as_deref()? {
            Parked::Blocked(ticket) => Some(*ticket),
            _ => None,
        }
    }

    /// Makes the newest request wait until the earlier requests are answered. Returns false if no
    /// earlier request is outstanding.
    pub(crate) fn wait_for_turn(
        &mut self,
        id: SessionId,
        request: &Request,
    ) -> Result<bool, Bytes> {
        if self.in_flight(id) <= 1 {
            return Ok(false);
        }
        let bytes = request.raw().len();
        // If memory is low, refuse only long requests. `EXEC` is short, and refusing it would leave
        // its transaction open.
        if bytes > BOOKKEEPING_BYTES && !self.kept.has_room(bytes) {
            return Err(error_text::reply(error_text::OVERLOADED));
        }
        self.park_request(id, AnyRequest::Resp(request.clone()), false);
        Ok(true)
    }

    /// Makes the newest request wait for [`release_held`](Self::release_held).
    pub(crate) fn hold(&mut self, id: SessionId, request: &Request) {
        self.park_request(id, AnyRequest::Resp(request.clone()), true);
    }

    pub(super) fn park_request(&mut self, id: SessionId, request: AnyRequest, is_held: bool) {
        let turn = Parked::Turn {
            _charge: self.kept.charge(request.bytes()),
            request,
            is_held,
        };
        self.park(id, turn);
    }

    pub(crate) fn release_held(&mut self) {
        for (id, session) in &mut self.by_id {
            if let Some(Parked::Turn { is_held, .. }) = session.parked.as_deref_mut()
                && std::mem::take(is_held)
            {
                self.woken.push_back(id);
            }
        }
    }

    /// Resumes a suspended client whose wait is over. Returns what the engine must do for the
    /// client, if anything.
    pub(crate) fn advance_parked(&mut self, id: SessionId) -> Option<ParkedStep> {
        let session = self.get(id)?;
        let is_over = match *session.parked.as_deref()? {
            Parked::Answers => session.in_flight() == 0,
            Parked::Turn { is_held, .. } => !is_held && session.in_flight() == 1,
            Parked::Blocked(ticket) => {
                let is_leaving = session.closing || session.has_ended;
                return Some(ParkedStep::Blocked { ticket, is_leaving });
            }
        };
        if !is_over {
            return None;
        }
        match self.unpark(id)? {
            Parked::Turn { request, .. } => Some(ParkedStep::Turn(self.newest(id), request)),
            Parked::Answers | Parked::Blocked(_) => None,
        }
    }

    /// Keeps the session of a disconnected client until its remaining requests have run, because a
    /// client may close its connection right after it has sent a write. Returns false if no request
    /// waits, or if the client is blocked.
    pub(crate) fn keep_for_parked(&mut self, id: SessionId) -> bool {
        let Some(session) = self.by_id.get_mut(id).filter(|it| !it.closing) else {
            return false;
        };
        let has_requests = match session.parked.as_deref() {
            Some(Parked::Turn { .. }) => true,
            Some(Parked::Answers) => !session.inbox.is_empty(),
            Some(Parked::Blocked(_)) | None => session.is_gone,
        };
        if has_requests {
            (session.has_ended, session.is_gone) = (true, true);
            session.out.clear();
            session.count_unread();
            self.woken.push_back(id);
        }
        has_requests
    }
}
