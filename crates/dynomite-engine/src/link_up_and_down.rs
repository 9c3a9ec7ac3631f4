//! Link events: connect, answers, disconnect, and the wait before a retry.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode;

use crate::command::is_heavy;
use crate::engine::Engine;
use crate::error_text;
use crate::inbox;
use crate::limits::{PEER_RETRY_MAX, PEER_RETRY_MIN, STORE_RETRY};
use crate::link::{Heard, InFlight, Link, LinkState, Purpose};
use crate::now::Now;
use crate::order::OrderMessage;
use crate::output::{Attempt, Conn, LinkId, Output};
use crate::peer_notice::Notice;
use crate::quorum_verdict::Vote;
use crate::side_connection::SideEvent;
use crate::test_only_switches::Protection;
use crate::write_numbers::{is_lost_write, is_missed_write};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no peer is called `{0}`")]
pub struct UnknownPeer(pub String);

impl Link {
    fn connecting(&mut self) -> Attempt {
        self.attempt = self.new_attempt();
        self.state = LinkState::Connecting;
        self.attempt
    }

    fn up(&mut self, now: Duration) {
        self.state = LinkState::Up;
        if self.peer.is_none() {
            self.away_since = None;
        }
        self.highest_sent = None;
        self.clients = None;
        self.missing = None;
        self.offered_order = None;
        self.abilities = 0;
        self.clock = None;
        self.timed = Duration::ZERO;
        self.last_received = now;
        self.last_sent = now;
        // The first probe leaves with the next tick.
        self.last_probe = Duration::ZERO;
    }

    /// Ends the connection and returns the unanswered messages.
    fn down(&mut self, now: Duration) -> VecDeque<InFlight> {
        let wait = if self.peer.is_none() {
            STORE_RETRY
        } else {
            let wait = self.backoff;
            self.backoff = (self.backoff * 2).min(PEER_RETRY_MAX);
            wait
        };
        if self.is_up() {
            self.counters.disconnects += 1;
        }
        self.away_since.get_or_insert(now);
        self.state = LinkState::Down {
            retry_at: now + wait,
        };
        self.out.clear();
        if let Some(pipe) = &mut self.pipe {
            pipe.reset();
        }
        self.forget_input();
        std::mem::take(&mut self.in_flight)
    }

    /// Retries soon: the replicas of a token must find each other at once after a partition.
    fn keep_trying(&mut self) {
        self.backoff = self.backoff.min(2 * PEER_RETRY_MIN);
    }
}

impl Engine {
    /// A connection requested by [`Output::Connect`] is up. Returns false if the peer was removed
    /// meanwhile: the caller must then drop the connection.
    #[must_use]
    pub fn handle_link_up(&mut self, now: Now, id: LinkId, attempt: Attempt) -> bool {
        if id.is_side_link() {
            return self.handle_side_link(now, id, attempt, SideEvent::Up);
        }
        if self.is_next_connection(id, attempt) {
            return self.drain_link(now, id);
        }
        let fresh = self
            .link_mut(id)
            .filter(|link| link.attempt == attempt && link.state == LinkState::Connecting);
        let wanted = fresh.is_some();
        if let Some(link) = fresh {
            link.up(now.since_start);
            tracing::info!(link = %link.endpoint, "link connected");
            if id == LinkId::STORE {
                self.release_held(now);
                self.touch_order(now);
                self.review_switch(now);
            } else {
                self.probe(now, id);
            }
        }
        self.settle(now);
        wanted
    }

    pub fn handle_link_bytes(&mut self, now: Now, id: LinkId, attempt: Attempt, bytes: BytesMut) {
        if id.is_side_link() {
            self.handle_side_link(now, id, attempt, SideEvent::Bytes(bytes));
            return;
        }
        self.finish_renewal(now, id, attempt);
        for piece in inbox::pieces(bytes, self.link(id).map_or(0, Link::missing_bytes)) {
            self.take_link_bytes(now, id, attempt, piece);
        }
        if id == LinkId::STORE {
            self.flush_store_pipe();
        } else {
            self.move_if_drained(now, id);
        }
        self.relieve(now);
        self.settle(now);
    }

    fn take_link_bytes(&mut self, now: Now, id: LinkId, attempt: Attempt, bytes: BytesMut) {
        let Some(link) = self.link_mut(id).filter(|link| link.reads_from(attempt)) else {
            return;
        };
        link.receive(now.since_start, bytes);
        while let Some(link) = self.link_mut(id) {
            match link.next_heard() {
                Ok(None) => break,
                Ok(Some(Heard::Greeting)) => {
                    if let Some(token) = self.token_of(id) {
                        self.introduce(id, self.numbers.given(token));
                    }
                    self.note_order_link(now, id);
                    self.announce_topics(now, id);
                    self.announce_tracking(now, id);
                }
                Ok(Some(Heard::OrderState)) => self.review_routes(now),
                Ok(Some(Heard::Order(Some(OrderMessage::Notice(number, strings))))) => {
                    if let Some(notice) = Notice::read(number, &strings) {
                        self.take_notice_back(id, notice);
                    }
                }
                Ok(Some(Heard::Order(Some(message)))) => self.take_order_reply(now, id, message),
                Ok(Some(Heard::Order(None) | Heard::Queued)) => {}
                Ok(Some(Heard::Answer(message, reply))) => {
                    if !self.take_answer(now, id, message, reply) {
                        self.drop_link(now, id, "an answer without a request");
                        break;
                    }
                }
                Err(why) => {
                    self.drop_link(now, id, &why);
                    break;
                }
            }
        }
    }

    /// A connection ended, or could not be made.
    pub fn handle_link_down(&mut self, now: Now, id: LinkId, attempt: Attempt) {
        if id.is_side_link() {
            self.handle_side_link(now, id, attempt, SideEvent::Down);
            return;
        }
        let current = self.link(id).is_some_and(|link| {
            link.attempt == attempt && !matches!(link.state, LinkState::Down { .. })
        });
        if current {
            self.fail_link(now, id);
            self.relieve(now);
        } else if self.is_next_connection(id, attempt) {
            self.end_renewal(now, id);
        }
        self.settle(now);
    }

    pub(crate) fn connect_if_due(&mut self, now: Now, id: LinkId) {
        let Some(link) = self.link_mut(id) else {
            return;
        };
        if let LinkState::Down { retry_at } = link.state
            && retry_at <= now.since_start
        {
            let attempt = link.connecting();
            let endpoint = link.endpoint.clone();
            self.outputs.push_back(Output::Connect {
                link: id,
                attempt,
                endpoint,
            });
        }
    }

    /// Sends our ring name and incarnation over a new connection. `given` is the number of the last
    /// write before it.
    pub(crate) fn introduce(&mut self, id: LinkId, given: u64) {
        let Some(token) = self.token_of(id) else {
            return;
        };
        if let Some(ring) = self.settings.ring.as_deref() {
            let ring = dnode::Tag::Ring(ring.into());
            self.tell(id, ring, given);
        }
        let incarnation = self.settings.incarnation.clone();
        let who = dnode::Introduction {
            token,
            given,
            incarnation,
        };
        self.tell(id, dnode::Tag::Introduction(Box::new(who)), given);
    }

    /// Tells a peer about numbers it was not sent, so that it knows at once what it misses.
    pub(crate) fn tell_given(&mut self, id: LinkId) {
        let counts = |link: &&Link| link.counts() && !link.is_congested();
        if let Some(highest_sent) = self
            .link(id)
            .filter(counts)
            .and_then(|link| link.highest_sent)
            && let Some(token) = self.token_of(id)
        {
            let given = self.numbers.given(token);
            if given > highest_sent && self.protects_by(Protection::Given) {
                self.tell(id, dnode::Tag::Given(given), given);
            }
        }
    }

    fn tell(&mut self, id: LinkId, tag: dnode::Tag, given: u64) {
        let message = self.next_message;
        self.next_message += 1;
        if let Some(link) = self.link_mut(id) {
            link.tell(message, tag, given);
            let attempt = link.attempt;
            self.list(Conn::Link(id, attempt));
        }
    }

    /// Delivers an answer to the message that waits for it. Returns false if the store sent an
    /// answer without a request.
    fn take_answer(&mut self, now: Now, id: LinkId, wanted: Option<u64>, reply: Bytes) -> bool {
        let Some(link) = self.link_mut(id) else {
            return true;
        };
        let Some(wanted) = wanted else {
            let Some(message) = link.in_flight.pop_front() else {
                return false;
            };
            self.deliver(now, id, &message, reply);
            return true;
        };
        // Peers answer in order, so skipped answers never arrive.
        let skipped = link
            .in_flight
            .iter()
            .take_while(|it| it.id < wanted)
            .count();
        if link.in_flight.get(skipped).is_none_or(|it| it.id != wanted) {
            link.counters.mismatches += 1;
            return true;
        }
        let passed: VecDeque<InFlight> = link.in_flight.drain(..skipped).collect();
        link.counters.mismatches += passed.len() as u64;
        let found = link.in_flight.pop_front();
        self.fail(now, id, passed);
        if let Some(message) = found {
            self.deliver(now, id, &message, reply);
        }
        true
    }

    fn deliver(&mut self, now: Now, id: LinkId, message: &InFlight, answer: Bytes) {
        self.note_health(id, message, &answer);
        if message.write && is_missed_write(&answer) {
            self.count_missed_write(id);
        }
        if message.write && is_lost_write(&answer) {
            self.note_lost(id, message);
        }
        match message.purpose {
            Purpose::Leg(leg) => self.vote(now, leg, Vote::from_reply(answer)),
            Purpose::Cut(cut) => self.finish_cut(cut, &answer),
            Purpose::Copy | Purpose::Probe => {}
        }
    }

    pub fn note_link_trouble(&mut self, id: LinkId, why: &str) {
        if let Some(link) = self.link_mut(id) {
            why.clone_into(&mut link.trouble);
        }
    }

    /// Reconnects the peer with this host name, or `all` peers.
    pub fn handle_peer_reset(&mut self, now: Now, name: &str) -> Result<(), UnknownPeer> {
        let chosen: Vec<LinkId> = self
            .link_ids()
            .filter(|id| {
                let peer = self.link(*id).and_then(|link| link.peer.as_ref());
                peer.is_some_and(|peer| name == "all" || peer.host == name)
            })
            .collect();
        if chosen.is_empty() {
            return Err(UnknownPeer(name.chars().take(80).collect()));
        }
        for id in chosen {
            self.drop_link(now, id, "reset through the admin port");
        }
        self.settle(now);
        Ok(())
    }

    /// Ends a connection from our side.
    pub(crate) fn drop_link(&mut self, now: Now, id: LinkId, why: &str) {
        let Some(link) = self.link(id) else { return };
        // A misconfigured peer fails the same way on every retry: log it once.
        if link.trouble != why {
            tracing::warn!(link = %link.endpoint, why, "dropping a connection");
        }
        let attempt = link.attempt;
        self.note_link_trouble(id, why);
        self.outputs
            .push_back(Output::Disconnect { link: id, attempt });
        self.fail_link(now, id);
    }

    pub(crate) fn fail_link(&mut self, now: Now, id: LinkId) {
        let is_replica = self.is_replica_link(id);
        let Some(link) = self.link_mut(id) else {
            return;
        };
        if link.is_up() {
            tracing::info!(link = %link.endpoint, "link disconnected");
        }
        if is_replica {
            link.keep_trying();
        }
        let lost = link.down(now.since_start);
        self.end_renewal(now, id);
        self.flush_store_pipe();
        self.note_order_link(now, id);
        if id != LinkId::STORE {
            self.take_reporting(id, false);
        }
        self.fail(now, id, lost);
    }

    fn fail(&mut self, now: Now, id: LinkId, lost: VecDeque<InFlight>) {
        let text = if id == LinkId::STORE {
            error_text::STORE_REFUSED
        } else {
            error_text::PEER_REFUSED
        };
        for message in lost {
            if message.write {
                self.count_missed_write(id);
                self.note_lost(id, &message);
            }
            match message.purpose {
                Purpose::Leg(leg) => {
                    let part = self.job_part(leg.job, leg.part as usize);
                    let is_suspect = id == LinkId::STORE
                        && !message.write
                        && part.is_some_and(|it| it.reads_keys && is_heavy(&it.payload));
                    let vote = if is_suspect {
                        Vote::Bad(error_text::reply(error_text::NOT_SENT_AGAIN))
                    } else {
                        Vote::Gone(error_text::reply(text))
                    };
                    self.vote(now, leg, vote);
                }
                Purpose::Cut(cut) => self.abandon_cut(cut),
                Purpose::Copy | Purpose::Probe => {}
            }
        }
    }
}
