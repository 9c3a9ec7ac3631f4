//! Sends the store the transactions that implement *local writes*, which a datacenter acknowledges
//! itself and sends to the home later. Some transactions use the *overlays*. These are keys in the
//! store's database 2 that hold the home's value with this datacenter's pending writes on top.
//!
//! A `SELECT` of a missing database fails only inside `EXEC`, and the commands after it would then
//! change database 0. So no such transaction is sent until a probe has shown that the store has all
//! databases.

use bytes::Bytes;
use dynomite_order::{Store, StoreEvent, Ticket, Transaction};
use dynomite_protocol::resp::reply;

use super::OwnStore;
use super::replies::Expected;
use super::transaction::Commands;
use crate::error_text;

#[derive(Debug, Default)]
pub(super) enum Databases {
    #[default]
    Unknown,
    /// The probe has been sent, and these transactions wait for its answer.
    Asked(Vec<(Ticket, Transaction)>),
    Present,
}

impl OwnStore {
    pub(super) fn begin_transaction(&mut self, ticket: Ticket, transaction: Transaction) {
        let needs_overlays = matches!(
            transaction,
            Transaction::ResetOverlays { .. } | Transaction::Overlays(_)
        );
        match &mut self.databases {
            Databases::Asked(waiting) => waiting.push((ticket, transaction)),
            Databases::Unknown if needs_overlays => {
                self.databases = Databases::Asked(vec![(ticket, transaction)]);
                let mut probe = Commands::probe();
                self.links.send_transaction(
                    &probe.take_bytes(),
                    probe.count(),
                    Expected::Databases,
                );
            }
            // Send a `Batch` without checking that the databases exist. It is sent only after the
            // list of already applied local writes has been read, which proves that the database of
            // that list exists.
            _ => self.send_transaction(ticket, transaction),
        }
    }

    pub(super) fn note_databases(&mut self, answer: Bytes) {
        let Databases::Asked(waiting) = std::mem::take(&mut self.databases) else {
            return;
        };
        let is_refused = reply::is_error(&answer);
        let error = Commands::probe().outcomes(answer).err();
        let error = error.map(|it| {
            if is_refused {
                it
            } else {
                error_text::reply(error_text::NO_OVERLAYS)
            }
        });
        if error.is_none() {
            self.databases = Databases::Present;
        }
        for (ticket, transaction) in waiting {
            match &error {
                None => self.send_transaction(ticket, transaction),
                Some(error) => self
                    .links
                    .report(StoreEvent::Transacted(ticket, Err(error.clone()))),
            }
        }
    }

    fn send_transaction(&mut self, ticket: Ticket, transaction: Transaction) {
        let is_batch = matches!(transaction, Transaction::Batch(_));
        let ends_overlays = transaction == Transaction::ResetOverlays { allows: false };
        if let Transaction::ResetOverlays { .. } = transaction {
            self.links
                .tell(&["CONFIG", "SET", "replica-read-only", "no"]);
        }
        let mut commands = Commands::of(transaction, self.backend.recipient());
        let bytes = commands.take_bytes();
        let (count, expected) = (
            commands.count(),
            Expected::Transaction(ticket, Box::new(commands)),
        );
        if count == 1 {
            self.links.send_as_it_is(&bytes, expected);
        } else {
            self.links.send_transaction(&bytes, count, expected);
        }
        if is_batch {
            self.batches.add(&bytes, Some(true), true);
            self.end_batch();
        }
        if ends_overlays {
            self.links
                .tell(&["CONFIG", "SET", "replica-read-only", "yes"]);
        }
    }
}
