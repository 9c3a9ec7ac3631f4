//! The engine as a subscriber of its own store, for messages of scripts and for keyspace events.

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
    /// Commands and their answers on this connection.
    sent: u64,
    answered: u64,
    /// The name that each open command's answer repeats; `None` for a `PING`.
    names: VecDeque<Option<Bytes>>,
    /// Engines that want to know when so many commands are answered, each with its number.
    syncs: VecDeque<(u64, Asker, u64)>,
    /// Whether the present events come from the engine's correction of a store's fault.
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

    /// Sends `subscribe` or `unsubscribe`. Without a connection, `open` makes up for it.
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
        // If the last answer is lost, the answer to this `PING` shows that.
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

    /// The next sync that is due: the store has executed its earlier commands, or never will.
    pub(super) fn pop_synced(&mut self) -> Option<(Asker, u64)> {
        let done = self.syncs.pop_front_if(|(sent, ..)| *sent <= self.answered);
        done.map(|(_, asker, number)| (asker, number))
    }

    /// Returns `None` for an event of an earlier connection.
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

    /// A key may expire while a correction reads it, and that event is real.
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

    /// The messages of a correction arrive together. So one without an end has failed, or a client has made it up.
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
            // `ERR` is a command that this store lacks. Other errors pass, so the next tick retries.
            Some(_) if reply::is_error(answer) && !answer.starts_with(b"-ERR") => {
                self.store.close();
            }
            Some(_) => self.answered += 1,
        }
    }
}
