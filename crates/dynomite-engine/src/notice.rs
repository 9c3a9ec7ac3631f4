//! Messages between the engines of a datacenter that are not requests, and have no place in a log.
//!
//! A notice travels as a message of the order, so earlier engines never get one. It gets lost only
//! with its connection, and both sides then forget what was said over that connection.

use bytes::Bytes;

use crate::engine::Engine;
use crate::now::Now;
use crate::order::OrderMessage;
use crate::output::{Conn, LinkId, SessionId};

/// The engine that has sent a notice: a peer by its session, or `None` for this engine.
pub(crate) type Asker = Option<SessionId>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Notice {
    /// A blocked client joins the lines of this kind at these keys.
    Join {
        ticket: u64,
        kind: Bytes,
        keys: Vec<Bytes>,
    },
    Leave(u64),
    /// Back to the coordinator: a key of this ticket may have something to take.
    Wake(u64),
}

impl Notice {
    /// A number, and strings of which the first is the name.
    fn into_message(self) -> OrderMessage {
        let (name, number, rest) = match self {
            Self::Join { ticket, kind, keys } => ("join", ticket, [vec![kind], keys].concat()),
            Self::Leave(ticket) => ("leave", ticket, Vec::new()),
            Self::Wake(ticket) => ("wake", ticket, Vec::new()),
        };
        let strings = std::iter::once(Bytes::from_static(name.as_bytes())).chain(rest);
        OrderMessage::Notice(number, strings.collect())
    }

    /// `None` for a notice of a later release.
    pub(crate) fn read(number: u64, strings: &[Bytes]) -> Option<Self> {
        let (name, rest) = strings.split_first()?;
        Some(match (&name[..], rest) {
            (b"join", [kind, keys @ ..]) => Self::Join {
                ticket: number,
                kind: kind.clone(),
                keys: keys.to_vec(),
            },
            (b"leave", _) => Self::Leave(number),
            (b"wake", _) => Self::Wake(number),
            _ => return None,
        })
    }
}

impl Engine {
    /// Sends a notice to a node; [`LinkId::STORE`] is this node.
    pub(crate) fn notify(&mut self, now: Now, node: LinkId, notice: Notice) {
        if node == LinkId::STORE {
            self.take_notice(now, None, notice);
        } else {
            self.send_to_link(now, node, &notice.into_message());
        }
    }

    /// Sends a notice back to an engine that has sent one.
    pub(crate) fn notify_back(&mut self, now: Now, asker: Asker, notice: Notice) {
        let Some(id) = asker else {
            return self.take_notice_back(now, LinkId::STORE, notice);
        };
        if let Some(session) = self.sessions.get_mut(id).filter(|it| !it.closed) {
            notice.into_message().write(&mut session.out);
            session.count_unread(&mut self.unread_bytes);
            self.list(Conn::Session(id));
        }
    }

    pub(crate) fn take_notice(&mut self, _now: Now, asker: Asker, notice: Notice) {
        match notice {
            Notice::Join { ticket, kind, keys } => self.lines.join((asker, ticket), &kind, &keys),
            Notice::Leave(ticket) => self.lines.leave((asker, ticket)),
            Notice::Wake(_) => {}
        }
        self.flush_lines();
    }

    #[expect(clippy::needless_pass_by_value, reason = "like `take_notice`")]
    pub(crate) fn take_notice_back(&mut self, _now: Now, _node: LinkId, notice: Notice) {
        if let Notice::Wake(ticket) = notice {
            self.wake(ticket);
        }
    }

    /// A peer's session has ended.
    pub(crate) fn forget_notices(&mut self, id: SessionId) {
        self.lines.leave_all(Some(id));
        self.flush_lines();
    }
}
