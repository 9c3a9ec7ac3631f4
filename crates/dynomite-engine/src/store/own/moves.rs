//! What the leader's store does for a rescale: it collects effects for the move's source, and
//! checks the epoch and term of the move's writes.

use bytes::Bytes;

use crate::store::stamp::Stamp;

#[derive(Debug, Default)]
pub(crate) struct Moves {
    stamp: Option<Stamp>,
    /// Only a test sets this.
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
