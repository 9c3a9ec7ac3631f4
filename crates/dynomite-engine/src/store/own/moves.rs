//! Supports a rescale at the leader's store. On the node that sends keys, it collects the commands
//! that the store replicates. It also checks that each write of the rescale belongs to the current
//! version of the ring map and to the leader's term.

use bytes::Bytes;

use crate::store::stamp::Stamp;

#[derive(Debug, Default)]
pub(crate) struct Moves {
    stamp: Option<Stamp>,
    /// Whether to accept a rescale's writes without checking their version and term. Only a test
    /// sets this.
    ignores_stamps: bool,
    tapped: Option<Vec<Bytes>>,
}

impl Moves {
    pub(crate) fn set_stamp(&mut self, stamp: Stamp) {
        self.stamp = Some(stamp);
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn ignore_stamps(&mut self) {
        self.ignores_stamps = true;
    }

    pub(super) fn accepts(&self, stamp: Stamp) -> bool {
        self.ignores_stamps || self.stamp.is_some_and(|own| stamp.is_valid_at(own))
    }

    pub(crate) fn tap(&mut self, is_on: bool) {
        self.tapped = is_on.then(Vec::new);
    }

    pub(super) fn note_effects(&mut self, effects: &Bytes) {
        if let Some(tapped) = self.tapped.as_mut().filter(|_| !effects.is_empty()) {
            tapped.push(effects.clone());
        }
    }

    pub(crate) fn take_tapped(&mut self) -> Vec<Bytes> {
        self.tapped.as_mut().map_or_default(std::mem::take)
    }
}
