//! Messages between the engines of a datacenter that are not requests, and have no place in a log.
//!
//! A notice travels as a message of the order, so earlier engines never get one. It gets lost only
//! with its connection, and both sides then forget what was said over that connection.

use bytes::Bytes;

use crate::engine::Engine;
use crate::now::Now;
use crate::order::OrderMessage;
use crate::output::{Conn, LinkId, SessionId};
use crate::pubsub::{Publication, Topic, TopicKind};
use crate::session::Session;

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
    /// So many clients of the sender subscribe to a topic.
    Listen(Topic, u64),
    /// Asks for `Synced` with this number, once the earlier `Listen` notices have taken effect.
    Sync(u64),
    Synced(u64),
    /// Back to a node that listens: a message, or the notice that messages of a topic were dropped.
    Message(Publication),
    Dropped(Topic),
    /// Back to a peer that has greeted: the bits of this engine's abilities.
    Able(u64),
    /// Whether the sender wants to be told of all keys that change in the receiver's store.
    Track(bool),
    /// The answer to `Track`: whether the sender reports changed keys now.
    Reporting(bool),
    /// Keys that have changed. An empty list means all keys.
    Changed(Vec<Bytes>),
    /// Keys of the receiver's store that clients have read in the sender's rack.
    Used(Vec<Bytes>),
    /// Asks for `Clients` with this number, which has the receiver's lines of `CLIENT LIST`.
    ListClients(u64),
    Clients(u64, Bytes),
}

impl Notice {
    /// A number, and strings of which the first is the name.
    fn into_message(self) -> OrderMessage {
        let strings_of = |topic: Topic| vec![topic.kind.word(""), topic.name];
        let (name, number, rest) = match self {
            Self::Listen(topic, count) => ("listen", count, strings_of(topic)),
            Self::Sync(number) => ("sync", number, Vec::new()),
            Self::Synced(number) => ("synced", number, Vec::new()),
            Self::Message(it) => {
                let strings = [strings_of(it.topic), vec![it.channel, it.payload]];
                ("message", 0, strings.concat())
            }
            Self::Dropped(topic) => ("dropped", 0, strings_of(topic)),
            Self::Join { ticket, kind, keys } => ("join", ticket, [vec![kind], keys].concat()),
            Self::Track(wants) => ("track", wants.into(), Vec::new()),
            Self::Reporting(reports) => ("reporting", reports.into(), Vec::new()),
            Self::Changed(keys) => ("changed", 0, keys),
            Self::Used(keys) => ("used", 0, keys),
            Self::ListClients(number) => ("list-clients", number, Vec::new()),
            Self::Clients(number, lines) => ("clients", number, vec![lines]),
            Self::Able(bits) => ("able", bits, Vec::new()),
            Self::Leave(ticket) => ("leave", ticket, Vec::new()),
            Self::Wake(ticket) => ("wake", ticket, Vec::new()),
        };
        let strings = std::iter::once(Bytes::from_static(name.as_bytes())).chain(rest);
        OrderMessage::Notice(number, strings.collect())
    }

    /// `None` for a notice of a later release.
    pub(crate) fn read(number: u64, strings: &[Bytes]) -> Option<Self> {
        let (name, rest) = strings.split_first()?;
        let topic = || {
            let (prefix, name) = (rest.first()?, rest.get(1)?.clone());
            let kind = TopicKind::ALL
                .into_iter()
                .find(|it| it.word("") == prefix)?;
            Some(Topic { kind, name })
        };
        Some(match (&name[..], rest) {
            (b"listen", _) => Self::Listen(topic()?, number),
            (b"sync", _) => Self::Sync(number),
            (b"synced", _) => Self::Synced(number),
            (b"message", [_, _, channel, payload, ..]) => Self::Message(Publication {
                topic: topic()?,
                channel: channel.clone(),
                payload: payload.clone(),
            }),
            (b"dropped", _) => Self::Dropped(topic()?),
            (b"join", [kind, keys @ ..]) => Self::Join {
                ticket: number,
                kind: kind.clone(),
                keys: keys.to_vec(),
            },
            (b"track", _) => Self::Track(number != 0),
            (b"reporting", _) => Self::Reporting(number != 0),
            (b"changed", keys) => Self::Changed(keys.to_vec()),
            (b"used", keys) => Self::Used(keys.to_vec()),
            (b"list-clients", _) => Self::ListClients(number),
            (b"clients", [lines, ..]) => Self::Clients(number, lines.clone()),
            (b"able", _) => Self::Able(number),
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
    pub(crate) fn notify_back(&mut self, asker: Asker, notice: Notice) {
        let Some(id) = asker else {
            return self.take_notice_back(LinkId::STORE, notice);
        };
        if let Some(session) = self.sessions.get_mut(id).filter(|it| !it.closed) {
            let before = session.out.unsent;
            notice.into_message().write(&mut session.out);
            session.notice_bytes += session.out.unsent - before;
            session.count_unread(&mut self.unread_bytes);
            self.list(Conn::Session(id));
        }
    }

    pub(crate) fn take_notice(&mut self, now: Now, asker: Asker, notice: Notice) {
        match (notice, asker) {
            (Notice::Join { ticket, kind, keys }, _) => {
                self.lines.join((asker, ticket), &kind, &keys);
            }
            (Notice::Leave(ticket), _) => self.lines.leave((asker, ticket)),
            (Notice::Listen(topic, count), Some(peer)) => self.take_listen(peer, &topic, count),
            (Notice::Used(keys), _) => self.take_used_keys(&keys),
            (Notice::ListClients(number), _) => {
                self.notify_back(
                    asker,
                    Notice::Clients(number, self.client_lines(now).into()),
                );
            }
            (Notice::Track(wants), _) => self.take_track(asker, wants),
            (Notice::Sync(number), _) => self.take_sync(asker, number),
            _ => {}
        }
        self.flush_lines();
        self.flush_listener();
    }

    pub(crate) fn take_notice_back(&mut self, node: LinkId, notice: Notice) {
        match notice {
            Notice::Wake(ticket) => self.wake(ticket),
            Notice::Reporting(reports) => self.take_reporting(node, reports),
            Notice::Changed(keys) => self.take_changed(&keys),
            Notice::Clients(number, lines) => self.take_clients(node, number, &lines),
            Notice::Able(bits) => {
                if let Some(link) = self.link_mut(node) {
                    link.abilities = bits;
                }
            }
            Notice::Synced(number) => self.take_synced(node, number),
            Notice::Message(publication) => self.deliver_to_clients(&publication),
            Notice::Dropped(topic) => self.drop_subscribers(&topic),
            _ => {}
        }
    }

    /// Forgets what a peer has said over a session that has ended.
    pub(crate) fn forget_notices(&mut self, id: SessionId) {
        if self.sessions.get(id).and_then(Session::peer).is_none() {
            return;
        }
        self.forget_listening_peer(id);
        self.take_track(Some(id), false);
        self.lines.leave_all(Some(id));
        self.flush_lines();
    }
}
