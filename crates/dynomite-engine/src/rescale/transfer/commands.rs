//! Collects commands that are sent to a store together.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::write;

use crate::store::{Block, Verb};

#[derive(Debug, Default)]
pub(super) struct Commands {
    bytes: BytesMut,
    lengths: Vec<usize>,
}

impl Commands {
    pub(super) fn of(words: &[&[u8]]) -> Self {
        let mut commands = Self::default();
        commands.push(words);
        commands
    }

    pub(super) fn push(&mut self, words: &[&[u8]]) {
        self.push_list(&[], words);
    }

    /// Adds a command that consists of `head` followed by the arguments in `list`. Adds nothing if
    /// `list` is empty.
    pub(super) fn push_list(&mut self, head: &[&[u8]], list: &[impl AsRef<[u8]>]) {
        if list.is_empty() {
            return;
        }
        let start = self.bytes.len();
        let words = head.iter().copied().chain(list.iter().map(AsRef::as_ref));
        self.bytes
            .reserve(words.clone().map(|it| it.len() + 16).sum());
        write::array(&mut self.bytes, head.len() + list.len());
        for word in words {
            write::bulk(&mut self.bytes, word);
        }
        self.lengths.push(self.bytes.len() - start);
    }

    pub(super) fn push_encoded(&mut self, command: &[u8]) {
        self.bytes.extend_from_slice(command);
        self.lengths.push(command.len());
    }

    pub(super) fn count(&self) -> usize {
        self.lengths.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn into_each(self) -> impl Iterator<Item = Bytes> {
        let mut rest = self.bytes.freeze();
        self.lengths.into_iter().map(move |it| rest.split_to(it))
    }

    /// Encodes the commands as one write: the command itself if there is only one, and otherwise a
    /// transaction.
    pub(super) fn into_write(self) -> Bytes {
        if self.count() == 1 {
            return self.bytes.freeze();
        }
        let block = Block {
            verb: Verb::Exec,
            watch: Bytes::new(),
            count: 0,
            requests: self.bytes.freeze(),
        };
        block.write()
    }
}

pub(super) fn decimal(number: impl ToString + Copy) -> Vec<u8> {
    number.to_string().into_bytes()
}
