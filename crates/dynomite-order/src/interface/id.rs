//! Defines the crate's identifiers. The engine chooses the ids of peers, incoming connections and
//! snapshot requests, and this crate only compares them.

use siphasher::sip::SipHasher13;

/// Identifies another replica of the Raft group as the receiver of messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub u32);

/// Identifies one incoming connection, which delivers messages in order and without gaps. A
/// reconnect gets a new id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallerId(pub u64);

/// Identifies a request for a *cut*: the log position at which a snapshot of the store is taken for
/// a copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CutId(pub u64);

/// A replica's incarnation number, which is new each time that its process starts. So peers see a
/// restarted replica as a new node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeId(pub u64);

impl NodeId {
    pub(crate) const NONE: Self = Self(0);
}

/// Identifies one replication session: between a follower and its leader, or between a replica in
/// another datacenter and the replica that sends it the log. Each message carries this number, so a
/// late message from an earlier term or connection is dropped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Attempt(pub u64);

impl Attempt {
    pub(crate) const NONE: Self = Self(0);
}

/// The id of this run of the process, and a generator of unique numbers.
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

    /// A number that no replica has used before. It can identify a replication session, the term of
    /// a leader without a majority, or the data from which a log starts (its `base`).
    pub(crate) fn unique(&mut self) -> u64 {
        self.serial += 1;
        identify(&[self.id, self.serial])
    }
}

/// Hashes numbers into an id that is never 0. Engines of all releases compare these ids, so the
/// algorithm must not change.
pub fn identify(numbers: &[u64]) -> u64 {
    let bytes: Vec<u8> = numbers.iter().flat_map(|it| it.to_le_bytes()).collect();
    identify_bytes(&bytes)
}

/// [`identify`] for bytes.
pub fn identify_bytes(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes).max(1)
}

/// The sender or receiver of a message. It is a replica of the same token: a peer, a replica in
/// another datacenter, or this replica.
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
