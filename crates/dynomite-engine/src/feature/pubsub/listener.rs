//! Subscribes the engine to its local store, to get the messages that scripts publish, and keyspace
//! events.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::{Request, reply};

use super::events::EventChannel;
use crate::interface::{Attempt, LinkId};
use crate::limits::MAX_LINK_IN_FLIGHT;
use crate::link::{Asker, Publication, Topic, TopicKind};
use crate::store::{CORRECTION_BEGINS, CORRECTION_ENDS, OutOfStep, SideConnection, SideEvent};

#[derive(Debug)]
pub(super) struct Listener {
    pub(super) store: SideConnection,
    /// The number of commands sent on this connection. `answered` counts their answers.
    sent: u64,
    answered: u64,
    /// For each unanswered command, the channel or pattern that its answer must echo; `None` for a
    /// `PING`.
    names: VecDeque<Option<Bytes>>,
    /// The nodes that wait to hear that the store has executed their subscriptions. Each entry has
    /// the value that `answered` must reach, the node, and the number of its `Sync` request.
    syncs: VecDeque<(u64, Asker, u64)>,
    /// Whether the store's current keyspace events come from a *correction*. That is a write with
    /// which the engine works around a known bug of the store. Clients must not see these events.
    is_correcting: bool,
}

const CORRECTION_CHANNELS: [&[u8]; 2] = [CORRECTION_BEGINS, CORRECTION_ENDS];

fn publication(answer: &Bytes) -> Option<Publication> {
    let parts = reply::elements(answer)?;
    let parts: Vec<Bytes> = parts.iter().map(reply::string).collect::<Option<_>>()?;
    let [word, name, .., payload] = &parts[..] else {
        return None;
    };
    let kind = TopicKind::OF_STORE
        .into_iter()
        .find(|it| it.word("message") == *word)?;
    Some(Publication {
        topic: Topic {
            kind,
            name: name.clone(),
        },
        channel: parts[parts.len() - 2].clone(),
        payload: payload.clone(),
    })
}

impl Listener {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            store: SideConnection::new(LinkId::LISTENER, endpoint),
            sent: 0,
            answered: 0,
            names: VecDeque::new(),
            syncs: VecDeque::new(),
            is_correcting: false,
        }
    }

    pub(super) fn open<'a>(&mut self, topics: impl Iterator<Item = &'a Topic>) {
        self.store.open();
        self.names.clear();
        self.is_correcting = false;
        for channel in CORRECTION_CHANNELS {
            self.send("subscribe", &Topic::new(TopicKind::Channel, channel));
        }
        topics.for_each(|topic| self.send("subscribe", topic));
    }

    fn close(&mut self) {
        self.store.close();
        self.answered = self.sent;
    }

    /// Sends `subscribe` or `unsubscribe`. Without a connection this does nothing, because `open`
    /// subscribes to all topics anyway.
    pub(super) fn send(&mut self, verb: &str, topic: &Topic) {
        let is_kept = verb == "unsubscribe" && CORRECTION_CHANNELS.contains(&&topic.name[..]);
        if self.store.is_open() && topic.kind != TopicKind::Monitor && !is_kept {
            let request = Request::from_args(&[&topic.kind.word(verb), &topic.name]);
            self.store.send_unpaired(request.raw());
            self.names.push_back(Some(topic.name.clone()));
            self.sent += 1;
        }
    }

    pub(super) fn sync(&mut self, asker: Asker, number: u64) {
        // Add a `PING`. If the answer to the last command is lost, the `PING`'s answer arrives in
        // its place and reveals the loss.
        if self.store.is_open() && matches!(self.names.back(), Some(Some(_))) {
            self.store
                .send_unpaired(Request::from_args(&["PING"]).raw());
            self.names.push_back(None);
        }
        self.syncs.push_back((self.sent, asker, number));
        if self.syncs.len() > MAX_LINK_IN_FLIGHT {
            self.close();
        }
    }

    /// Pops the next node that waits to hear that its subscriptions are in effect, with the number
    /// of its request. It is returned once the store has executed all earlier commands, or the
    /// connection has closed.
    pub(super) fn pop_synced(&mut self) -> Option<(Asker, u64)> {
        let done = self.syncs.pop_front_if(|(sent, ..)| *sent <= self.answered);
        done.map(|(_, asker, number)| (asker, number))
    }

    /// Handles an event on the subscribed connection, and returns the messages that the store has
    /// published. Returns `None` if the event belongs to an earlier connection.
    pub(super) fn handle(
        &mut self,
        attempt: Attempt,
        event: SideEvent,
    ) -> Option<Vec<Publication>> {
        if !self.store.handle(attempt, event) {
            return None;
        }
        let mut heard = Vec::new();
        while let Some(answer) = self.store.next_message() {
            match publication(&answer) {
                Some(publication) if self.is_correction(&publication) => {}
                Some(publication) => heard.push(publication),
                None => self.take_answer(&answer),
            }
        }
        if !self.store.is_open() {
            self.close();
        }
        self.store.shrink();
        Some(heard)
    }

    /// Whether a keyspace event must be hidden, because it comes from a write with which the engine
    /// works around a store bug. Expiry events are never hidden, because a key may really expire
    /// while that workaround reads it.
    fn is_correction(
        &mut self,
        Publication {
            channel, payload, ..
        }: &Publication,
    ) -> bool {
        if CORRECTION_CHANNELS.contains(&&channel[..]) {
            self.is_correcting = channel == CORRECTION_BEGINS;
        }
        self.is_correcting && EventChannel::parse(channel).is_some_and(|it| !it.is_expiry(payload))
    }

    /// Stops hiding keyspace events if the end marker of the engine's workaround write has not
    /// arrived. The begin and end markers normally arrive together. So either the write has failed,
    /// or a client has published the begin marker itself.
    pub(super) fn tick(&mut self) {
        self.is_correcting &= self.store.unparsed_bytes() > 0;
    }

    fn take_answer(&mut self, answer: &Bytes) {
        let echoed = match reply::elements(answer).as_deref() {
            Some([_, name, _]) => reply::string(name),
            _ => None,
        };
        match self.names.pop_front() {
            None => self.store.close_for(OutOfStep::Surplus),
            Some(name) if name != echoed && !reply::is_error(answer) => {
                self.store.close_for(OutOfStep::Misfit);
            }
            Some(None) => {}
            // `ERR` means that this store does not have the command. Other errors are temporary, so
            // close the connection, and the next tick retries.
            Some(_) if reply::is_error(answer) && !answer.starts_with(b"-ERR") => {
                self.store.close();
            }
            Some(_) => self.answered += 1,
        }
    }
}
