//! Decrypts a payload that has short chunks before its end.
//!
//! Netflix's engine sends such payloads in two cases. It moves a length line or a key to the next
//! buffer if it would cross the end of a buffer. And when it forwards a peer's answer, it removes
//! the header from the first buffer, which leaves that buffer short.
//!
//! Only padding shows the end of a short chunk, and a string may hold bytes that look like padding.
//! So the RESP structure resolves the ambiguity. Padding in a line always ends a chunk. Padding in
//! a string ends a chunk if that is the only way for the string to have its announced length.

use bytes::{BufMut as _, BytesMut};

use super::chunks::{BLOCK, ChunkCipher};

/// The plaintext; `None` if no division into chunks fits, or if several do.
pub(super) fn decrypt(cipher: &ChunkCipher, encrypted: &[u8]) -> Option<BytesMut> {
    let (blocks, []) = encrypted.as_chunks() else {
        return None;
    };
    let mut reader = Reader {
        cipher,
        blocks,
        at: 0,
        chunk: 0,
    };
    let mut clear = BytesMut::with_capacity(encrypted.len());
    while !reader.is_at_end() {
        let start = clear.len();
        while !clear[start..].ends_with(b"\r\n") {
            clear.put_u8(reader.line_byte()?);
        }
        if let Some(length) = string_length(&clear[start..]) {
            reader.string(length, &mut clear)?;
        }
    }
    Some(clear)
}

fn string_length(line: &[u8]) -> Option<usize> {
    let digits = line.strip_prefix(b"$")?.strip_suffix(b"\r\n")?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// A position in the payload. To look ahead, copy the reader.
#[derive(Clone, Copy)]
struct Reader<'a> {
    cipher: &'a ChunkCipher,
    blocks: &'a [[u8; BLOCK]],
    /// The offset of the next byte.
    at: usize,
    /// The offset of the current chunk.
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

    /// The offset of the padding in the current block, if the block can be the last of a chunk.
    fn padding(&self) -> Option<usize> {
        let block = self.block()?;
        let count = block[BLOCK - 1];
        let start = BLOCK.checked_sub(count.into()).filter(|_| count > 0)?;
        let is_padding = block[start..].iter().all(|&byte| byte == count);
        is_padding.then_some(self.at / BLOCK * BLOCK + start)
    }

    /// Goes to the next chunk if padding begins here.
    fn skip_padding(&mut self) -> bool {
        let is_padding = self.padding() == Some(self.at);
        if is_padding {
            self.at = (self.at / BLOCK + 1) * BLOCK;
            self.chunk = self.at;
        }
        is_padding
    }

    /// Skips to the next byte of a line. There may be several paddings in a row, because an empty
    /// buffer is encrypted as a chunk too.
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

    /// Bytes until the current chunk is full.
    fn room(&self) -> Option<usize> {
        (self.chunk + self.cipher.full).checked_sub(self.at)
    }

    /// Advances over `count` bytes of a string, assuming full chunks. Copies the bytes to `clear`
    /// if it is given.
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

    /// Whether a string ends after `count` bytes, assuming full chunks.
    fn ends_string_after(mut self, count: usize) -> bool {
        self.pass(count, None).is_some()
            && self.line_byte() == Some(b'\r')
            && self.line_byte() == Some(b'\n')
            && (self.is_at_end() || self.line_byte().is_some_and(|it| b"$*+-:".contains(&it)))
    }

    /// Copies a string and its line end. Only the string's first chunk may be short.
    fn string(&mut self, mut length: usize, clear: &mut BytesMut) -> Option<()> {
        if !self.ends_string_after(length) {
            let before = self.bytes_before_short_end(length)?;
            self.pass(before, Some(clear))?;
            self.skip_padding();
            length -= before;
        }
        self.pass(length, Some(clear))?;
        clear.put_slice(&[self.line_byte()?, self.line_byte()?]);
        Some(())
    }

    /// How many bytes of a string are in the current chunk, if exactly one padding fits.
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
