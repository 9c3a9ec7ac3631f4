//! The abilities that the engines of a datacenter announce to each other.
//!
//! Engines differ during an upgrade, and while a new setting reaches one pod after the other. A
//! command for all nodes must be refused before the first node executes it.

use bytes::Bytes;

use crate::engine::Engine;
use crate::error_text;
use crate::link::Link;
use crate::output::SessionId;
use crate::peer_notice::Notice;

/// Each value is a bit in [`Notice::Able`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ability {
    Flush = 1,
    Tracking = 2,
    Functions = 4,
    ClientList = 8,
}

impl Link {
    pub(crate) fn is_able(&self, ability: Ability) -> bool {
        self.abilities & ability as u64 != 0
    }
}

impl Engine {
    /// Answers a peer's greeting. Earlier releases ignore the notice.
    pub(crate) fn tell_abilities(&mut self, peer: SessionId) {
        let flush = self.settings.allow_flush.then_some(Ability::Flush);
        let abilities = [Ability::Tracking, Ability::Functions, Ability::ClientList]
            .into_iter()
            .chain(flush);
        let bits = abilities.fold(0, |bits, it| bits | it as u64);
        self.notify_back(Some(peer), Notice::Able(bits));
    }

    /// Fails with the client's error if a connected engine of this datacenter lacks the ability.
    pub(crate) fn check_ability(&self, name: &str, ability: Ability) -> Result<(), Bytes> {
        let lacks =
            |link: &&Link| link.is_counted() && link.takes_requests() && !link.is_able(ability);
        let Some(link) = self.links.iter().flatten().find(lacks) else {
            return Ok(());
        };
        let advice = match ability {
            Ability::Flush => "upgrade that engine, or wait until it has allow_flush too",
            _ => "upgrade that engine",
        };
        let text = format!("is not taken by the engine at {}: {advice}", link.endpoint);
        Err(error_text::about(name, &text))
    }
}
