//! Numbered writes in the simulated engine: the numbers it has given and received, and its
//! connected coordinators.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;
use dynomite_api::contract::Received;

/// The write numbers of one engine incarnation.
#[derive(Clone, Debug, Default)]
pub struct Numbers {
    given: BTreeMap<Token, u64>,
    received: Received,
    /// Since when coordinators have no connection, milliseconds.
    closed_at: BTreeMap<String, u64>,
}

impl Numbers {
    /// The next number of a token.
    pub fn give(&mut self, token: Token) -> u64 {
        let last = self.given.entry(token).or_default();
        *last += 1;
        *last
    }

    pub fn given(&self, token: Token) -> u64 {
        self.given.get(&token).copied().unwrap_or(0)
    }

    /// A write that goes to the store; `false` when it had been given up before.
    pub fn arrives(&mut self, incarnation: &str, number: u64) -> bool {
        if self.received.is_past(incarnation, number) {
            return false;
        }
        self.received.source_mut(incarnation).arrived(number);
        true
    }

    /// A write that had arrived and never reaches the store.
    pub fn lost(&mut self, incarnation: &str, number: u64) {
        self.received.source_mut(incarnation).lost(number);
    }

    /// A coordinator's position: how many numbers it has given.
    pub fn position(&mut self, incarnation: &str, given: u64) {
        self.closed_at.remove(incarnation);
        self.received.source_mut(incarnation).given(given);
    }

    /// Whether a write was received, or never will be.
    pub fn is_past(&self, incarnation: &str, number: u64) -> bool {
        self.received.is_past(incarnation, number)
    }

    /// Adopts a donor's received writes, and adds the held writes, which are on their way to the
    /// store.
    pub fn adopt(&mut self, donor: &Self, held: &[(String, u64)]) {
        self.received = donor.received.clone();
        for (incarnation, number) in held {
            self.received.source_mut(incarnation).arrived(*number);
        }
    }

    /// Notes which coordinators are connected now. A reconnected coordinator counts only after it
    /// has sent its position, which it does first.
    pub fn hears(&mut self, connected: &BTreeSet<String>, now: u64) {
        for incarnation in self.received.sources().keys() {
            if !connected.contains(incarnation) && !self.closed_at.contains_key(incarnation) {
                self.closed_at.insert(incarnation.clone(), now);
            }
        }
    }

    /// The received writes for the report.
    pub fn report(&self, now: u64) -> Received {
        let mut received = self.received.clone();
        for (incarnation, since) in &self.closed_at {
            received.source_mut(incarnation).closed_seconds = Some((now - since) / 1000);
        }
        received
    }
}
