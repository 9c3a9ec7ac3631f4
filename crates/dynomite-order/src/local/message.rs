//! Defines the messages for local writes, and the encoding of the records that are saved on disk or
//! in the log. Both must stay compatible across releases.

use std::sync::Arc;

use bytes::{Buf as _, Bytes};

use super::concurrent::{ConcurrentWrites, DeliveryRecord, Row};
use super::delivery::{Delivery, Item};
use super::journal::JournalRecord;
use super::sharing::Share;
use super::store::{Expiry, WriteKind};
use super::versions::VersionVector;
use super::write::{Author, LocalWrite, WriteId};
use crate::interface::Opaque;
use crate::message::{Body, Message, Payload};
use crate::wire::{Field, Sink, Truncated, fields};

#[derive(Debug, Clone)]
pub(super) enum LocalMessage {
    /// Replicates local writes between the replicas of a datacenter that follows the home.
    Share(Share),
    /// Carries a batch of local writes (a *delivery*) from any datacenter to the home's leader.
    Deliver(Delivery),
    /// The error with which the leader's store has refused a delivery.
    Undelivered(Bytes),
}

impl From<LocalMessage> for Body {
    fn from(message: LocalMessage) -> Self {
        Self::Extension(Opaque(Arc::new(message)))
    }
}

impl Payload for LocalMessage {
    fn write(&self, mut to: &mut dyn Sink) {
        match self {
            Self::Share(share) => Sink::letter(&mut to, b'W').field(share),
            Self::Deliver(delivery) => Sink::letter(&mut to, b'D').field(delivery),
            Self::Undelivered(error) => Sink::letter(&mut to, b'U').field(error),
        };
    }
}

/// Decodes a message from the bytes after its type letter. The letter is `D`, `U`, `W`, or a letter
/// [of the consensus](Message::write). Returns `Ok(None)` for a message of a newer release.
pub fn read_message(letter: u8, from: &mut Bytes) -> Result<Option<Message>, Truncated> {
    let message = match letter {
        b'W' => Field::take(from).map(LocalMessage::Share),
        b'D' => Field::take(from).map(LocalMessage::Deliver),
        b'U' => Field::take(from).map(LocalMessage::Undelivered),
        _ => return Message::read(letter, from),
    };
    Ok(Some(Message::new(message.ok_or(Truncated)?.into())))
}

fields! {
    Expiry { 0 }
    Author { number }
    WriteId { timestamp author }
    LocalWrite { id time key kind command before after includes reserves }
    JournalRecord { writes delivered }
    Share { from to after end record has_more round confirms wants }
    ConcurrentWrites { replaced_at changed_at touched_at expiry has_expired ended_by }
    Item { write concurrent until birth is_rescued deadline missed }
    Delivery { sender seen versions after items }
    Row { id key kind expiry is_executed is_overwritten }
    DeliveryRecord { versions rows }
}

impl Field for WriteKind {
    fn put(&self, to: &mut impl Sink) {
        to.letter(match self {
            Self::Replace => b'r',
            Self::Change => b'c',
            Self::Expire => b'e',
            Self::Rescue => b's',
        });
    }
    fn take(from: &mut Bytes) -> Option<Self> {
        match from.try_get_u8().ok()? {
            b'r' => Some(Self::Replace),
            b'c' => Some(Self::Change),
            b'e' => Some(Self::Expire),
            b's' => Some(Self::Rescue),
            _ => None,
        }
    }
}

impl Field for VersionVector {
    fn put(&self, to: &mut impl Sink) {
        self.ids().collect::<Vec<_>>().put(to);
    }
    fn take(from: &mut Bytes) -> Option<Self> {
        Vec::<WriteId>::take(from).map(Self::from_iter)
    }
}

impl Field for Arc<LocalWrite> {
    fn put(&self, to: &mut impl Sink) {
        (**self).put(to);
    }
    fn take(from: &mut Bytes) -> Option<Self> {
        Some(Self::new(LocalWrite::take(from)?.detached()))
    }
}
