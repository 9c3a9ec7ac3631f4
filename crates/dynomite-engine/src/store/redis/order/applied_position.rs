//! Saves a follower's applied log position as a key in its store, in the same transaction as the
//! data.
//!
//! So the store's files always have a position that matches their data: a store takes no snapshot
//! inside a transaction, and drops an incomplete transaction from its append-only file.

use bytes::Bytes;
use dynomite_order::Marking;
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::order::POSITION_KEY;
use dynomite_protocol::resp::write;
use memchr::memmem;

use super::Redis;
use super::databases::within;
use super::feed::ask_to_follow;
use super::replies::Expected;
use crate::buffer::Outgoing;
use crate::store::commands;
use crate::store::own::StoreLinks;
use crate::store::own::limits::MESSAGE_BYTES;

pub(super) const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
pub(super) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
/// The prefix of an encoded `MULTI`, whatever the case of its letters.
const LIKE_MULTI: &[u8] = b"*1\r\n$5\r\n";
/// The most bytes of replicated commands in one transaction, because a store buffers a whole
/// transaction in memory. More are sent outside a transaction, and the saved log position is not
/// exact while they run.
const TRANSACTION_BYTES: usize = 4 * MESSAGE_BYTES;

/// Adds the commands that update the saved log position to `effects`, the replicated commands for a
/// follower's store.
pub(super) fn marked(effects: Vec<Bytes>, marking: Marking) -> Vec<Bytes> {
    let key = POSITION_KEY.as_bytes();
    let remove = || transaction(&[], &[b"DEL", key]);
    match marking {
        Marking::Keep => effects,
        Marking::Remove => [remove(), effects].concat(),
        Marking::Set { text, .. } if length(&effects) <= TRANSACTION_BYTES => {
            transaction(&effects, &[b"SET", key, &text])
        }
        Marking::Set { meanwhile, text } => {
            let set = |text: Bytes| transaction(&[], &[b"SET", key, &text]);
            [meanwhile.map_or_else(remove, set), effects, set(text)].concat()
        }
    }
}

fn length(effects: &[Bytes]) -> usize {
    effects.iter().map(Bytes::len).sum()
}

/// Wraps a command in two `SELECT`s, so that it runs in the engine's reserved database, which holds
/// the saved log position.
pub(super) fn in_own_database(words: &[&[u8]]) -> Bytes {
    within(StoreDatabase::RECORDS, write::strings_reply(words))
}

/// Builds one transaction of the replicated commands `effects`, followed by the command `change` in
/// the database that holds the saved log position.
fn transaction(effects: &[Bytes], change: &[&[u8]]) -> Vec<Bytes> {
    let mut out = Outgoing::default();
    out.push(&Bytes::from_static(MULTI));
    for effects in effects {
        if memmem::find(effects, LIKE_MULTI).is_none() {
            out.share(effects);
            continue;
        }
        // Remove `MULTI` and `EXEC` from the effects, because transactions cannot be nested.
        for command in
            commands(effects).filter(|it| !it.arg_is(0, "multi") && !it.arg_is(0, "exec"))
        {
            out.push(command.raw());
        }
    }
    out.push(&in_own_database(change));
    out.push(&Bytes::from_static(EXEC));
    std::iter::from_fn(|| out.pop()).collect()
}

impl Redis {
    /// Reads the saved log position from the store. A store that has just loaded its files would
    /// ask for a full resync, so it is first made a primary for a moment. It then asks for a
    /// partial resync, and accepts nothing more from a previous engine's stream. The store reads
    /// all these commands at once, so no key expires while it is a primary.
    pub(super) fn ask_for_position(&mut self, links: &mut StoreLinks) {
        links.demand(&["REPLICAOF", "NO", "ONE"]);
        ask_to_follow(links);
        self.ask(links, &["INFO", "stats"], Expected::EarlierRejections);
        links.demand(&["SELECT", &StoreDatabase::RECORDS.to_string()]);
        self.ask(links, &["GET", POSITION_KEY], Expected::AppliedPosition);
    }
}
