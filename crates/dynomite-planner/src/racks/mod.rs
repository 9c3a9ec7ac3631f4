//! Removes racks while the ring serves. `ring/quorum_racks` decides when a rack counts.

pub(crate) mod retire;
