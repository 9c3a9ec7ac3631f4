//! Parks a client: its next request must wait, because the engine has not finished the last request.
//!
//! The engine still reads from a parked client, to notice when that client leaves.

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use crate::engine::Engine;
use crate::error_text;
use crate::limits::BOOKKEEPING_BYTES;
use crate::now::Now;
use crate::output::SessionId;
use crate::request_plan::RequestPlan;

#[derive(Debug)]
pub(crate) enum Parked {
    /// The answers to all its requests.
    Answers,
    /// The end of the blocking command with this ticket.
    Blocked(u64),
    /// The answers to the requests before this request, which begins only then.
    Turn(Request),
}

impl Engine {
    pub(crate) fn park(&mut self, id: SessionId, parked: Parked) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.parked = Some(Box::new(parked));
        }
    }

    pub(crate) fn unpark(&mut self, id: SessionId) -> Option<Parked> {
        let parked = *self.sessions.get_mut(id)?.parked.take()?;
        if let Parked::Turn(request) = &parked {
            self.kept_bytes -= request.raw().len();
        }
        Some(parked)
    }

    /// Makes the newest request wait for the answers to earlier requests; `None` if there are none.
    pub(crate) fn wait_for_turn(
        &mut self,
        id: SessionId,
        request: &Request,
    ) -> Option<RequestPlan> {
        self.sessions.get(id).filter(|it| it.in_flight() > 1)?;
        let bytes = request.raw().len();
        // `EXEC` is short. It must not be refused here, because its transaction would stay open.
        if bytes > BOOKKEEPING_BYTES && !self.may_keep(bytes) {
            return Some(RequestPlan::Answer(error_text::reply(
                error_text::OVERLOADED,
            )));
        }
        self.kept_bytes += bytes;
        self.park(id, Parked::Turn(request.clone()));
        Some(RequestPlan::Later)
    }

    /// Takes the next step for a client that may be parked.
    pub(crate) fn advance_parked(&mut self, now: Now, id: SessionId) {
        let Some(session) = self.sessions.get(id) else {
            return;
        };
        match session.parked.as_deref() {
            Some(Parked::Answers) if session.in_flight() == 0 => drop(self.unpark(id)),
            Some(&Parked::Blocked(ticket)) => {
                self.advance_blocked(now, ticket, session.closing || session.has_ended);
            }
            Some(Parked::Turn(_)) if session.in_flight() == 1 => {
                let sequence = session.newest();
                if let Some(Parked::Turn(request)) = self.unpark(id) {
                    let plan = self.plan_for_client(now, id, &request);
                    self.follow(now, id, sequence, plan);
                }
            }
            _ => {}
        }
    }

    /// Keeps the session of a disconnected client until its input is used up: a client may close its
    /// connection after a write. Returns false if no request waits, or if the client is blocked.
    pub(crate) fn keep_for_parked(&mut self, id: SessionId) -> bool {
        let Some(session) = self.sessions.get_mut(id).filter(|it| !it.closing) else {
            return false;
        };
        let has_requests = match session.parked.as_deref() {
            Some(Parked::Turn(_)) => true,
            Some(Parked::Answers) => !session.inbox.is_empty(),
            Some(Parked::Blocked(_)) | None => session.is_gone,
        };
        if has_requests {
            (session.has_ended, session.is_gone) = (true, true);
            session.out.clear();
            session.count_unread(&mut self.unread_bytes);
            self.woken.push_back(id);
        }
        has_requests
    }

    pub(crate) fn abandon_parked(&mut self, now: Now, id: SessionId) {
        if let Some(Parked::Blocked(ticket)) = self.unpark(id) {
            self.unblock(now, ticket, Bytes::new());
        }
    }
}
