//! Replicates the journal (the queue of local writes for the home) to the other replicas of the
//! datacenter, in order and without gaps. This is a FIFO reliable broadcast.
//!
//! A request that needs a quorum begins a numbered *round*. A peer confirms a round when it and
//! this replica have exchanged all writes that they had. All peers get each write at once, but only
//! the fastest majority is asked to confirm. That majority is chosen again at each tick.

use std::collections::BTreeMap;

use super::journal::{Journal, JournalRecord};
use super::message::LocalMessage;
use crate::group::Group;
use crate::interface::{NodeId, PeerId};
use crate::output::Outbox;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Share {
    /// The process ids (incarnations) of the sender and of the intended receiver. A receiver that
    /// has restarted since ignores `wants` and `confirms`.
    pub from: NodeId,
    pub to: NodeId,
    /// The offsets in the sender's journal before and after the writes in `record`.
    pub after: u64,
    pub end: u64,
    pub record: JournalRecord,
    /// Whether the sender has more writes, which it sends only on request. If set, the receiver
    /// ignores `round` and `confirms`.
    pub has_more: bool,
    pub round: u64,
    pub confirms: u64,
    /// Asks the receiver to send its journal from this offset on.
    pub wants: Option<u64>,
}

/// The state of the exchange of local writes with one peer.
#[derive(Debug, Clone, Default)]
struct Exchange {
    incarnation: Option<NodeId>,
    sent: u64,
    awaits_demand: bool,
    /// The last round that the peer was asked to confirm, and the last round that it has confirmed.
    asked: u64,
    confirmed: u64,

    /// The offset in the peer's journal up to which all writes have arrived, and the last offset
    /// that was requested from the peer.
    received: u64,
    demanded: Option<u64>,
    wants: Option<u64>,
    its_round: u64,
    is_owed: bool,
    has_versions: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Sharing {
    exchanges: BTreeMap<PeerId, Exchange>,
    round: u64,
    sent_round: u64,
    /// The next round that is used to find the slow peers. A peer is slow if a majority confirms
    /// this round before that peer does.
    race: u64,
    /// The peers that were slower than a majority. They are not asked to confirm rounds until the
    /// next tick.
    spared: Vec<PeerId>,
}

impl Sharing {
    /// Begins a round of the exchange with the peers, and returns its number. A peer that confirms
    /// the round has all writes that are now in the journal.
    pub(super) fn next_round(&mut self) -> u64 {
        self.round = self.sent_round + 1;
        self.round
    }

    /// Whether a majority has confirmed `round`. Always true for a request that needs no round.
    pub(super) fn has_confirmed(&self, round: Option<u64>, group: &Group) -> bool {
        round.is_none_or(|it| self.is_confirmed(it, group))
    }

    fn is_confirmed(&self, round: u64, group: &Group) -> bool {
        group.is_majority(|peer| {
            self.exchanges
                .get(&peer.id())
                .is_some_and(|it| it.confirmed >= round)
        })
    }

    /// Whether any peer has ever sent a `Share`.
    pub(super) fn is_asked(&self) -> bool {
        self.exchanges.values().any(|it| it.incarnation.is_some())
    }

    /// Asks all peers to confirm rounds again, because a fast peer may have stopped.
    pub(super) fn spare_nobody(&mut self) {
        self.spared.clear();
        self.race = self.sent_round + 1;
    }

    fn spare_slow_peers(&mut self, group: &Group) {
        if self.is_confirmed(self.race, group) {
            let slow = self
                .exchanges
                .iter()
                .filter(|(_, it)| it.confirmed < self.race);
            self.spared = slow.map(|(id, _)| *id).collect();
            self.race = self.sent_round + 1;
        }
    }

    /// Schedules a message to each peer, from which the peer can detect whether earlier messages
    /// were lost.
    pub(super) fn repeat(&mut self, group: &Group) {
        self.exchanges.retain(|id, _| group.index_of(*id).is_some());
        self.spare_nobody();
        for it in self.exchanges.values_mut() {
            (it.is_owed, it.has_versions, it.awaits_demand, it.demanded) =
                (true, false, false, None);
        }
    }

    /// Handles a peer's message. Returns its writes if they follow the peer's earlier writes
    /// without a gap. The caller must add them to the journal.
    pub(super) fn receive(
        &mut self,
        peer: PeerId,
        share: Share,
        own: NodeId,
    ) -> Option<JournalRecord> {
        let it = self.exchanges.entry(peer).or_default();
        if it.incarnation != Some(share.from) {
            *it = Exchange {
                incarnation: Some(share.from),
                is_owed: true,
                ..Exchange::default()
            };
        }
        if let Some(place) = share.wants.filter(|_| share.to == own) {
            (it.sent, it.awaits_demand, it.is_owed, it.has_versions) = (place, false, true, false);
        }
        let continues = share.after <= it.received;
        if continues {
            it.received = it.received.max(share.end);
        }
        if continues && !share.has_more {
            it.is_owed |= std::mem::replace(&mut it.its_round, share.round) != share.round;
            if share.to == own {
                it.confirmed = share.confirms;
            }
        } else if it.demanded.replace(it.received) != Some(it.received) {
            it.wants = Some(it.received);
        }
        continues.then_some(share.record)
    }

    /// Sends the messages that are due, such as replies and requests for confirmation. If `flushes`
    /// is set, also sends every peer the new writes.
    pub(super) fn send(
        &mut self,
        own: NodeId,
        group: &Group,
        journal: &Journal,
        flushes: bool,
        out: &mut Outbox,
    ) {
        self.spare_slow_peers(group);
        self.sent_round = self.round;
        let is_open = !self.is_confirmed(self.round, group);
        for peer in group.peers() {
            let it = self.exchanges.entry(peer.id()).or_default();
            if is_open && !self.spared.contains(&peer.id()) && it.asked < self.round {
                (it.asked, it.is_owed) = (self.round, true);
            }
            it.is_owed |= flushes && it.sent < journal.end();
            let is_due = it.is_owed && !it.awaits_demand || it.wants.is_some();
            if !is_due || peer.heard().is_none() {
                continue;
            }
            let (mut record, end) = if it.awaits_demand {
                (JournalRecord::default(), it.sent)
            } else {
                journal.piece(it.sent, it.incarnation)
            };
            if !std::mem::replace(&mut it.has_versions, true) {
                record.delivered = journal.remembered().clone();
            }
            (it.is_owed, it.awaits_demand) = (false, end < journal.end());
            let share = Share {
                from: own,
                to: it.incarnation.unwrap_or(NodeId::NONE),
                after: std::mem::replace(&mut it.sent, end),
                end,
                record,
                has_more: it.awaits_demand,
                round: it.asked,
                confirms: it.its_round,
                wants: it.wants.take(),
            };
            out.send(peer.id(), LocalMessage::Share(share).into());
        }
    }
}

#[cfg(test)]
mod tests {

    use dynomite_protocol::home::DatacenterId;

    use super::*;
    use crate::interface::{Member, Membership};

    #[test]
    fn a_slow_peer_is_spared_until_the_next_tick_and_then_stands_in_for_a_stopped_one() {
        let (mut group, mut sharing, ids) =
            (Group::of_one(), Sharing::default(), [PeerId(1), PeerId(2)]);
        let peers = ids
            .map(|id| Member {
                id,
                rack: format!("{id:?}"),
                votes: true,
            })
            .into();
        group.set(Membership {
            datacenter: DatacenterId::default(),
            peers,
            votes: true,
            voters: 3,
            preference: 0,
        });
        let confirm = |sharing: &mut Sharing, peer: usize, confirms| {
            sharing.receive(
                ids[peer],
                Share {
                    confirms,
                    ..Share::default()
                },
                NodeId::NONE,
            )
        };
        let asked = |sharing: &mut Sharing| {
            sharing.send(
                NodeId::NONE,
                &group,
                &Journal::default(),
                false,
                &mut Outbox::default(),
            );
            ids.map(|it| sharing.exchanges[&it].asked)
        };
        confirm(&mut sharing, 0, 0);
        confirm(&mut sharing, 1, 0);
        sharing.next_round();
        assert_eq!(asked(&mut sharing), [1, 1]);
        confirm(&mut sharing, 0, 1);
        sharing.next_round();
        assert_eq!(asked(&mut sharing), [2, 1]);

        sharing.spare_nobody();
        assert_eq!(asked(&mut sharing), [2, 2]);
        assert!(!sharing.is_confirmed(2, &group));
        confirm(&mut sharing, 1, 2);
        assert!(sharing.is_confirmed(2, &group));
    }
}
