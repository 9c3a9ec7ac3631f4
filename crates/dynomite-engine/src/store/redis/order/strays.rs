//! Moves *strays*, which are user keys in the store's databases 1 and 2. The engine reserves these
//! two databases for itself, but with older releases, imports and scripts could write to them. The
//! databases that clients know as 1 and 2 have other numbers in the store. Before clients use
//! those, the leader moves the strays there, in one log entry.
//!
//! Each new leader checks again, because that entry may have been dropped, and an older release may
//! have been the leader since.

use std::sync::LazyLock;

use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::{DELIVERY_KEYS, POSITION_KEY};
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::Info;
use memchr::memmem::Finder;

use super::Redis;
use super::databases::located;
use super::effects::keys_of;
use super::replies::Expected;
use crate::store::is_any;
use crate::store::own::{StoreLinks, Strays};

const SCRIPT: &str = include_str!("strays.lua");

/// The names of the commands with which the script moves strays, exactly as they appear in a log
/// entry.
const MOVES: [&str; 2] = ["\nSWAPDB\r", "\nMOVE\r"];

/// Whether these replicated commands move strays out of the engine's reserved databases. A backup
/// already has the strays in the clients' databases, so a replay on top of the backup must not move
/// them again.
pub(super) fn are_moved_by(effects: &[u8]) -> bool {
    static FINDERS: LazyLock<[Finder<'static>; 2]> = LazyLock::new(|| MOVES.map(Finder::new));
    FINDERS.iter().any(|it| it.find(effects).is_some())
        && located(effects).any(|(database, effect)| {
            is_any(&effect, &["swapdb", "move"]) && keys_of(database, &effect).is_none()
        })
}

impl Redis {
    /// Notes that the engine's reserved databases may contain user keys (strays), if they have any
    /// keys at all. `INFO` cannot distinguish strays from the engine's own keys.
    pub(super) fn suspect_strays(&mut self, info: &Info<'_>) {
        let has_keys = |database| !info.text(&format!("db{database}")).is_empty();
        if self.strays == Strays::Unseen
            && (has_keys(StoreDatabase::RECORDS) || has_keys(StoreDatabase::OVERLAYS))
        {
            self.strays = Strays::Possible;
        }
    }

    pub(super) fn ask_about_strays(&mut self, links: &mut StoreLinks) {
        let moves = std::mem::replace(&mut self.strays, Strays::Asked) == Strays::Found;
        if moves {
            self.stream.corrector().note_unknown_keys();
        }
        let verb = if moves { "move" } else { "count" };
        // In a ring with a home datacenter, skip the database that holds the values of pending
        // local writes (*overlays*). A stray user key there cannot be distinguished from such a
        // value.
        let last = if links.has_home() {
            StoreDatabase::RECORDS
        } else {
            StoreDatabase::OVERLAYS
        };
        let head = ["EVAL", SCRIPT, "0", verb, &last.to_string(), POSITION_KEY];
        self.ask(
            links,
            &[&head[..], &DELIVERY_KEYS].concat(),
            Expected::Strays,
        );
    }

    pub(super) fn note_strays(&mut self, answer: &[u8]) {
        self.strays = match reply::integer(answer) {
            Some(0) => Strays::Settled,
            Some(keys) => {
                tracing::info!(
                    keys,
                    "moving user keys that an older release left behind to databases 1 and 2"
                );
                Strays::Found
            }
            None if answer.starts_with(b"-BUSY") => Strays::Postponed,
            None => {
                tracing::warn!(
                    answer = %Gist::of_answer(answer),
                    "databases 1 and 2 may be missing keys from an older release: remove the cause of the \
                     store's error, and restart this node"
                );
                Strays::Settled
            }
        };
    }
}
