//! Describes how the commands of one kind of store, such as Kvrocks, differ from the built-in
//! command table.

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::{Class, Command, StoreAbility, all, in_table};

/// Checks a request whose number of arguments is already known to be valid. Returns the command by
/// which the request is routed, or the error for the client.
type Review = fn(&'static Command, &Request) -> Result<&'static Command, Bytes>;

#[derive(Debug)]
pub(crate) struct Vocabulary {
    /// The store's additional commands, and entries that replace those of the built-in table.
    pub commands: &'static [Command],
    /// A command that only this kind of store has, by which the engine can recognise the store.
    pub signature: Option<&'static str>,
    pub lacks: &'static [StoreAbility],
    pub review: Option<Review>,
}

impl Vocabulary {
    /// The built-in table without changes.
    pub(crate) const TABLE: Self = Self {
        commands: &[],
        signature: None,
        lacks: &[],
        review: None,
    };

    fn own(&self, name: &[u8]) -> Option<&'static Command> {
        let mut commands = self.commands.iter();
        commands.find(|it| it.name.as_bytes().eq_ignore_ascii_case(name))
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static Command> {
        self.own(name).or_else(|| in_table(name))
    }

    /// The commands that a ring does not refuse.
    pub(crate) fn usable(&self) -> impl Iterator<Item = &'static Command> {
        let kept = all().filter(|it| self.own(it.name.as_bytes()).is_none());
        kept.chain(self.commands)
            .filter(|it| !matches!(it.class, Class::Refused(_)))
    }
}
