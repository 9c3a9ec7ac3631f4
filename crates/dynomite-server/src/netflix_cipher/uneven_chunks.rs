//! Decrypts a payload whose AES chunks are not all full. Netflix's Dynomite encrypts each of its
//! memory buffers as a separate *chunk*, and usually fills every buffer but the last.
//!
//! A chunk is short in two cases. If a RESP length line or a key would cross the end of a buffer,
//! that engine moves it to the next buffer. And when it forwards a peer's answer, it removes the
//! header from the first buffer.
//!
//! Only padding shows the end of a short chunk, but a bulk string may hold bytes that look like
//! padding. The RESP structure resolves that ambiguity. Outside a bulk string, padding always ends
//! a chunk. So does padding before a string of a request, if the string fits after it, because that
//! is a moved key. Elsewhere in a string, padding ends a chunk only if the string cannot otherwise
//! have its announced length. If several such ends fit, the payload is refused.

use bytes::{BufMut as _, BytesMut};
use dynomite_protocol::dnode::Kind;

use super::chunks::{BLOCK, ChunkCipher};

/// Returns the plaintext. `None` unless the rules above give one division into chunks, and that
/// division gives valid RESP.
pub(super) fn decrypt(cipher: &ChunkCipher, kind: Kind, encrypted: &[u8]) -> Option<BytesMut> {
    let (blocks, []) = encrypted.as_chunks() else {
        return None;
    };
    let mut reader = Reader {
        cipher,
        blocks,
        at: 0,
        chunk: 0,
    };
    let is_request = matches!(kind, Kind::Request | Kind::Forward);
    let mut clear = BytesMut::with_capacity(encrypted.len());
    while !reader.is_at_end() {
        let start = clear.len();
        while !clear[start..].ends_with(b"\r\n") {
            clear.put_u8(reader.line_byte()?);
        }
        if let Some(length) = string_length(&clear[start..]) {
            // A key is not moved out of a buffer that holds only its length line.
            let may_be_moved = is_request && reader.at - reader.chunk > clear.len() - start;
            reader.string(length, may_be_moved, &mut clear)?;
        }
    }
    Some(clear)
}

fn string_length(line: &[u8]) -> Option<usize> {
    let digits = line.strip_prefix(b"$")?.strip_suffix(b"\r\n")?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// A cursor in the encrypted payload. To look ahead, copy the reader.
#[derive(Clone, Copy)]
struct Reader<'a> {
    cipher: &'a ChunkCipher,
    blocks: &'a [[u8; BLOCK]],
    /// The offset of the next byte.
    at: usize,
    /// The offset at which the current chunk (a separately encrypted buffer) starts.
    chunk: usize,
}

impl Reader<'_> {
    /// The decrypted block that holds the next byte.
    fn block(&self) -> Option<[u8; BLOCK]> {
        let index = self.at / BLOCK;
        let block = *self.blocks.get(index)?;
        let previous = (index > self.chunk / BLOCK).then(|| self.blocks[index - 1]);
        self.cipher.decrypt_block(previous, block)
    }

    /// The offset at which PKCS #7 padding starts in the current AES block. `None` if the block
    /// does not end in valid padding, and so cannot be the last block of a chunk.
    fn padding(&self) -> Option<usize> {
        let block = self.block()?;
        let count = block[BLOCK - 1];
        let start = BLOCK.checked_sub(count.into()).filter(|_| count > 0)?;
        let is_padding = block[start..].iter().all(|&byte| byte == count);
        is_padding.then_some(self.at / BLOCK * BLOCK + start)
    }

    /// If padding begins at the cursor, skips it and starts the next chunk. Returns whether it did.
    fn skip_padding(&mut self) -> bool {
        let is_padding = self.padding() == Some(self.at);
        if is_padding {
            self.at = (self.at / BLOCK + 1) * BLOCK;
            self.chunk = self.at;
        }
        is_padding
    }

    /// Skips all padding at the cursor. Several chunks in a row may hold only padding, because an
    /// empty buffer is encrypted as a chunk too.
    fn skip_all_padding(&mut self) {
        while self.skip_padding() {}
    }

    fn is_at_end(&mut self) -> bool {
        self.skip_all_padding();
        self.chunk == self.blocks.len() * BLOCK
    }

    fn line_byte(&mut self) -> Option<u8> {
        self.skip_all_padding();
        let byte = self.block()?[self.at % BLOCK];
        self.at += 1;
        Some(byte)
    }

    /// How many more bytes fit into the current chunk (a separately encrypted buffer).
    fn room(&self) -> Option<usize> {
        (self.chunk + self.cipher.full).checked_sub(self.at)
    }

    /// Advances over `count` bytes of a bulk string, assuming that every chunk on the way is full.
    /// Copies the bytes to `clear` if it is given.
    fn pass(&mut self, mut count: usize, mut clear: Option<&mut BytesMut>) -> Option<()> {
        loop {
            let here = count.min(self.room()?);
            let end = self.at + here;
            while let Some(clear) = clear.as_mut().filter(|_| self.at < end) {
                let piece = &self.block()?[self.at % BLOCK..];
                let piece = &piece[..piece.len().min(end - self.at)];
                clear.put_slice(piece);
                self.at += piece.len();
            }
            self.at = end;
            count -= here;
            if count == 0 {
                return Some(());
            }
            self.skip_padding().then_some(())?;
        }
    }

    /// Whether a bulk string ends properly after `count` bytes, assuming that every chunk on the
    /// way is full.
    fn ends_string_after(mut self, count: usize) -> bool {
        self.pass(count, None).is_some()
            && self.line_byte() == Some(b'\r')
            && self.line_byte() == Some(b'\n')
            && (self.is_at_end() || self.line_byte().is_some_and(|it| b"$*+-:".contains(&it)))
    }

    /// Copies a bulk string of `length` bytes and its line end to `clear`. Only the chunk in which
    /// the string starts may end early.
    fn string(
        &mut self,
        mut length: usize,
        may_be_moved: bool,
        clear: &mut BytesMut,
    ) -> Option<()> {
        let mut moved = *self;
        if may_be_moved && moved.skip_padding() && moved.ends_string_after(length) {
            *self = moved;
        } else if !self.ends_string_after(length) {
            let before = self.bytes_before_short_end(length)?;
            self.pass(before, Some(clear))?;
            self.skip_padding();
            length -= before;
        }
        self.pass(length, Some(clear))?;
        clear.put_slice(&[self.line_byte()?, self.line_byte()?]);
        Some(())
    }

    /// For a bulk string whose first chunk ends early, how many of its bytes are in that chunk.
    /// `None` unless exactly one end of the chunk gives the string its announced `length`.
    fn bytes_before_short_end(self, length: usize) -> Option<usize> {
        let reach = length.min(self.room()?);
        let blocks = self.at / BLOCK..=(self.at + reach) / BLOCK;
        let mut fitting = blocks.filter_map(|index| {
            let mut ahead = self;
            ahead.at = index * BLOCK;
            ahead.at = ahead.padding()?;
            let before = ahead.at.checked_sub(self.at)?;
            let after = length.checked_sub(before)?;
            (ahead.skip_padding() && ahead.ends_string_after(after)).then_some(before)
        });
        fitting.next().filter(|_| fitting.next().is_none())
    }
}
