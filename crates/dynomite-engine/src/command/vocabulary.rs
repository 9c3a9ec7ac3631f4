//! How the commands of a kind of store differ from the table.

use super::Command;

#[derive(Debug)]
pub(crate) struct Vocabulary {
    /// Further commands, and replacements for rows of the table.
    pub commands: &'static [Command],
}

impl Vocabulary {
    /// The table as it is.
    pub(crate) const TABLE: Self = Self { commands: &[] };
}
