//! Migrates one large key in rounds. Each round reads a part of the value at the source, and then
//! runs this transaction at the target:
//!
//! ```text
//!   PERSIST key    so that the key cannot expire within the transaction
//!   EXISTS key     must be what the last round has left
//!   …              a piece, or edits
//!   EXISTS key
//!   PEXPIREAT key  once the key is complete
//! ```
//!
//! The target may expire or evict the key between two rounds, and the next piece would then create
//! an incomplete value. The two `EXISTS` detect that, and the copy of the key restarts.

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::resp::{Request, reply};

use super::members::Members;
use super::sequence::Sequence;
use crate::error_text::shown;
use crate::interface::Now;
use crate::rescale::transfer::change::{Change, Type};
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::expiry::Expiry;
use crate::rescale::transfer::limits::{KEY_COST, PIECE_BYTES};
use crate::rescale::transfer::own_requests::Purpose;
use crate::rescale::transfer::{Context, replies};
use crate::rescale::work::Failure;

/// The fixed cost of a round: an empty round takes about as long as sending this many bytes.
const ROUND_COST: usize = 4 * KEY_COST;

/// Identifies one attempt to copy a large key to its new owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::rescale::transfer) struct KeyId {
    pub(super) name: Bytes,
    pub(super) serial: u64,
}

/// Why an attempt to move a key has failed. Each text completes the message "a key … cannot move,
/// because …".
#[derive(Debug)]
pub(super) enum Setback {
    /// The key was replaced or changed during the copy. The next attempt may succeed.
    Replaced(String),
    Evicted,
    /// The key cannot be copied in pieces, only as one value.
    NoPieces(String),
    Failed(Failure),
}

/// Formats the name of a command or a type for a message. The name comes from the store, so it
/// reveals no user data.
fn store_word(name: &[u8]) -> String {
    shown(name.trim_ascii_end())
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Setback {
    pub(super) fn rewritten_by(effect: &Request) -> Self {
        let name = store_word(effect.arg(0)).to_ascii_uppercase();
        Self::Replaced(format!(
            "clients keep rewriting it with {name}: pause those clients, or split the key"
        ))
    }

    pub(super) fn deleted() -> Self {
        Self::Replaced("clients keep replacing it: pause those clients, or split the key".into())
    }

    /// Fails if any reply is an error. That mostly means that a client has changed the key, and
    /// that the store has not reported the change yet.
    pub(super) fn check(found: &[Bytes]) -> Result<(), Self> {
        match found.iter().find(|it| reply::is_error(it)) {
            None => Ok(()),
            Some(error) if error == reply::TOO_LARGE => Err(Self::NoPieces(
                "its elements are too large: split them, or delete the key".into(),
            )),
            Some(error) => {
                tracing::info!(error = %Gist::of_answer(error), "a store has refused a piece of a large key, so the copy of that key restarts");
                Err(Self::Replaced(replies::unexpected(error).message))
            }
        }
    }
}

#[derive(Debug)]
enum Content {
    NotBegun,
    /// The store has been asked for the key's type, and has not answered yet.
    Unknown,
    Members(Type, Box<Members>),
    Sequence(Type, Box<Sequence>),
}

#[derive(Debug)]
pub(super) struct LargeKey {
    id: KeyId,
    size: usize,
    content: Content,
    /// Whether the key is in a queue, or has a request in flight.
    is_active: bool,
    /// Whether the key has changed since the last round of copying began.
    needs_round: bool,
    /// Whether the target has the key after the last round of copying; `None` before the first
    /// round.
    is_at_target: Option<bool>,
    /// The number of commands in the latest transaction for the target, not counting the final
    /// `PEXPIREAT`.
    round_commands: usize,
}

impl LargeKey {
    pub(super) fn new(id: KeyId, size: usize) -> Self {
        Self {
            id,
            size,
            content: Content::NotBegun,
            is_active: true,
            needs_round: false,
            is_at_target: None,
            round_commands: 0,
        }
    }

    pub(super) fn id(&self) -> &KeyId {
        &self.id
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Whether all pieces have been sent, so that only later edits remain to be sent.
    pub(super) fn is_complete(&self) -> bool {
        match &self.content {
            Content::NotBegun | Content::Unknown => false,
            Content::Members(_, members) => members.is_complete(),
            Content::Sequence(_, sequence) => sequence.is_complete(),
        }
    }

    pub(super) fn is_copying(&self) -> bool {
        !matches!(self.content, Content::NotBegun) && !self.is_complete()
    }

    pub(super) fn memory(&self) -> usize {
        match &self.content {
            Content::NotBegun | Content::Unknown => 0,
            Content::Members(_, members) => members.memory(),
            Content::Sequence(_, sequence) => sequence.memory(),
        }
    }

    fn unsent_bytes(&self) -> usize {
        match &self.content {
            Content::Members(_, members) if members.is_complete() => members.backlog(),
            Content::Sequence(_, sequence) if sequence.is_complete() => sequence.backlog(),
            _ => self.size + self.memory(),
        }
    }

    pub(super) fn backlog(&self) -> usize {
        self.unsent_bytes() + if self.is_active { ROUND_COST } else { 0 }
    }

    /// Whether the next part of the key should be sent at once, instead of waiting to collect more
    /// edits.
    pub(super) fn is_behind(&self) -> bool {
        !self.is_complete() || self.unsent_bytes() >= PIECE_BYTES
    }

    /// Marks the key as active if it has work to do. Returns whether the caller must put the key
    /// into a queue.
    pub(super) fn enqueue(&mut self) -> bool {
        let has_work = self.needs_round || self.unsent_bytes() > 0;
        has_work && !std::mem::replace(&mut self.is_active, true)
    }

    pub(super) fn note_cut(&mut self, helper: &[u8]) {
        if let Content::Sequence(_, sequence) = &mut self.content {
            sequence.note_cut(helper);
        }
    }

    pub(super) fn note_change(&mut self, effect: &Request, change: Change) -> Result<(), Setback> {
        self.needs_round = true;
        match (&mut self.content, change) {
            (Content::NotBegun | Content::Unknown, _) | (_, Change::Expiry) => Ok(()),
            (Content::Members(own, members), Change::Edit(edited)) if *own == edited => {
                members.note_edit(effect);
                Ok(())
            }
            (Content::Sequence(own, sequence), Change::Edit(edited)) if *own == edited => {
                sequence.note_edit(effect, self.size)
            }
            _ => Err(Setback::rewritten_by(effect)),
        }
    }

    pub(super) fn ask(&mut self, cx: &mut Context) {
        let (mut reads, expected) = (Commands::default(), self.backlog().min(PIECE_BYTES));
        match &mut self.content {
            Content::NotBegun | Content::Unknown => {
                self.content = Content::Unknown;
                reads.push(&[b"TYPE", &self.id.name]);
            }
            Content::Members(_, members) => members.ask(&mut reads),
            Content::Sequence(_, sequence) => {
                if let Some(writes) = sequence.next_own_write() {
                    if sequence.begins_again() {
                        self.is_at_target = None;
                    }
                    self.needs_round = true;
                    return cx.own_requests.write_own(Some(self.id.clone()), writes);
                }
                sequence.ask(&mut reads);
            }
        }
        // Read the expiry last, so that it also proves that the key did not expire during the other
        // reads.
        cx.expiry.ask(&self.id.name, &mut reads);
        self.needs_round = false;
        cx.own_requests
            .read(Purpose::LargeKey(self.id.clone()), reads, expected);
    }

    pub(super) fn take_replies(
        &mut self,
        now: Now,
        found: &[Bytes],
        cx: &mut Context,
    ) -> Result<(), Setback> {
        let (found, expiry) = found.split_at(found.len() - 1);
        let expiry = cx.expiry.read(now, &expiry[0])?;
        if expiry == Expiry::Gone {
            return Err(Setback::deleted());
        }
        Setback::check(found)?;
        let name = &self.id.name;
        let mut writes = match self.is_at_target {
            None => Commands::of(&[b"UNLINK", name]),
            Some(_) => Commands::of(&[b"PERSIST", name]),
        };
        writes.push(&[b"EXISTS", name]);
        match &mut self.content {
            Content::NotBegun | Content::Unknown => return self.take_type(&found[0], cx),
            Content::Members(_, members) => members.take_replies(found, &mut writes)?,
            Content::Sequence(_, sequence) => sequence.take_replies(now, found, &mut writes)?,
        }
        writes.push(&[b"EXISTS", name]);
        self.round_commands = writes.count();
        if let (Expiry::At(time), true) = (expiry, self.is_complete()) {
            writes.push(&[b"PEXPIREAT", name, &decimal(time)]);
        }
        cx.own_requests.write_target(Some(self.id.clone()), writes);
        Ok(())
    }

    fn take_type(&mut self, reply: &[u8], cx: &Context) -> Result<(), Setback> {
        self.content = match Type::of_reply(reply) {
            Some(kind @ (Type::Hash | Type::Set | Type::SortedSet)) => {
                let members = Members::new(self.id.name.clone(), kind, cx.expiry);
                Content::Members(kind, Box::new(members))
            }
            Some(kind) => Content::Sequence(kind, Box::new(Sequence::new(&self.id, kind))),
            None if reply == b"+none\r\n" => return Err(Setback::deleted()),
            None => {
                return Err(Setback::NoPieces(format!(
                    "its type {} cannot be read in pieces: split or delete the key",
                    store_word(&reply[1..])
                )));
            }
        };
        self.is_active = false;
        Ok(())
    }

    pub(super) fn take_own_answer(&mut self, answer: &Bytes) -> Result<(), Setback> {
        self.is_active = false;
        match &mut self.content {
            Content::Sequence(_, sequence) => sequence.take_own_answer(answer),
            _ => Err(replies::unexpected(answer).into()),
        }
    }

    pub(super) fn take_target_answer(&mut self, answer: &Bytes) -> Result<(), Setback> {
        self.is_active = false;
        let all = replies::elements(answer)?;
        let Some([_, before, results @ .., after]) = all.get(..self.round_commands) else {
            return Err(replies::unexpected(answer).into());
        };
        if (replies::integer(before)? == 1) != self.is_at_target.unwrap_or(false) {
            return Err(Setback::Evicted);
        }
        // For a hash, set or sorted set, fail the whole migration on an error from the target,
        // because no concurrent change of the key can cause one. For the other types, an error only
        // restarts the copy of this key.
        if matches!(self.content, Content::Members(..)) {
            replies::check_target(answer)?;
        }
        Setback::check(&all)?;
        self.is_at_target = Some(replies::integer(after)? == 1);
        if let Content::Members(_, members) = &mut self.content {
            members.take_results(results)?;
        }
        Ok(())
    }

    /// Deletes what this attempt to copy the key has written. Uses `UNLINK`, because simply
    /// overwriting a large value would block the target's store.
    pub(super) fn clean_up(&self, cx: &mut Context) {
        cx.own_requests
            .write_target(None, Commands::of(&[b"UNLINK", &self.id.name]));
        if let Content::Sequence(_, sequence) = &self.content {
            cx.own_requests.write_own(None, sequence.drop_snapshot());
        }
    }
}
