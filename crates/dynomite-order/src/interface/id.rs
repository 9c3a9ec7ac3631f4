//! Identifiers. The host chooses those of peers, callers and cuts, and the order only compares them.

use siphasher::sip::SipHasher13;

/// Another replica of the group, as the receiver of messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub u32);

/// One incoming connection. It delivers in order and without gaps; the next one has another id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallerId(pub u64);

/// One request for the point at which a store is copied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CutId(pub u64);

/// One start of one replica: its incarnation number. A restarted replica is another node to its peers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeId(pub u64);

impl NodeId {
    pub(crate) const NONE: Self = Self(0);
}

/// One session between a follower and its leader, or between a reader and its source. Each of their messages
/// names the attempt, so a late message of an earlier term or connection is dropped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Attempt(pub u64);

impl Attempt {
    pub(crate) const NONE: Self = Self(0);
}

/// The id of this start, and its source of unique numbers.
#[derive(Debug, Clone)]
pub(crate) struct Incarnation {
    id: u64,
    serial: u64,
}

impl Incarnation {
    pub(crate) fn new(id: u64) -> Self {
        Self { id, serial: 0 }
    }

    pub(crate) fn id(&self) -> NodeId {
        NodeId(self.id)
    }

    /// A number that no replica has used, for an attempt, an unelected term or a base.
    pub(crate) fn unique(&mut self) -> u64 {
        self.serial += 1;
        identify(&[self.id, self.serial])
    }
}

/// A number that differs for different inputs, and is never 0. Engines of all releases compare these
/// numbers, so the algorithm is fixed.
pub fn identify(numbers: &[u64]) -> u64 {
    let bytes: Vec<u8> = numbers.iter().flat_map(|it| it.to_le_bytes()).collect();
    identify_bytes(&bytes)
}

/// [`identify`] for bytes.
pub fn identify_bytes(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes).max(1)
}

/// A replica of the same token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    Peer(PeerId),
    Channel(CallerId),
    Own,
}

#[cfg(test)]
mod tests {

    use super::identify;

    #[test]
    fn identifiers_are_those_of_the_released_engines() {
        assert_eq!(identify(&[0]), 13_646_096_770_106_105_413);
        assert_eq!(identify(&[1, 2, 3]), 10_001_198_531_354_766_753);
    }
}
