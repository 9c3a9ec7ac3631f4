mod formats;
mod tasks;
mod walks;

use bytes::Bytes;
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::{EntryId, LogIndex, Term};
use dynomite_protocol::token::Token;

use super::*;
use crate::envelope::EncryptionKey;
use crate::layout::Place;

const STORE: &str = "Redis 8.8.0";
const KEY: [u8; 32] = [7; 32];

fn chain() -> Chain {
    Chain {
        place: Place::new("team/backups", "shop", "ring", "uid").expect("a place"),
        group: Token(7),
        name: ChainName::after(None, 0x00c0_ffee),
    }
}

fn cursor(counter: u64, number: u64) -> Cursor {
    let (term, number) = (Term { counter, leader: 1 }, LogIndex(number));
    Cursor {
        history: 1,
        entry: EntryId { term, number },
    }
}

fn stamp(unix_millis: u64) -> Stamp {
    Stamp {
        unix_millis,
        layout: u64::MAX,
    }
}

fn entry(term: u64, number: u64, millis: u64, effects: &[u8]) -> ArchivedEntry {
    ArchivedEntry {
        id: cursor(term, number).entry,
        stamp: Some(stamp(millis)),
        repairs: None,
        effects: Bytes::copy_from_slice(effects),
    }
}

/// Decodes an archive segment in chunks of `chunk` bytes. Returns the log entries decoded before
/// the first error, and that error.
fn decode(
    chain: &Chain,
    name: &SegmentName,
    bytes: &[u8],
    chunk: usize,
) -> (Vec<Piece>, Result<(), SegmentError>) {
    let (mut decoder, mut pieces) = (SegmentDecoder::new(chain, name), Vec::new());
    let keys = |id: &str| (id == "2026").then(|| EncryptionKey::new(KEY));
    let mut read = || {
        for mut input in bytes.chunks(chunk) {
            while let Some(piece) = decoder.next(&mut input, &keys)? {
                pieces.push(piece);
            }
        }
        while let Some(piece) = decoder.finish()? {
            pieces.push(piece);
        }
        assert_eq!(decoder.header().map(|it| &*it.store), Some(STORE));
        Ok(())
    };
    let result = read();
    (pieces, result)
}
