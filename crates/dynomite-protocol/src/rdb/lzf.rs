//! Decompresses LZF as a stream. LZF consists of literals, and of back-references that reach at
//! most 8 KiB back.

/// Why compressed bytes are invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LzfError(pub &'static str);

/// The maximum distance of a back-reference, in bytes.
const REACH: usize = 1 << 13;

/// At this size, the retained output is trimmed to the part that back-references can still reach.
const CUT: usize = 8 * REACH;

/// The most compressed bytes to decompress in one call. Three compressed bytes expand to at most
/// 264.
pub const PIECE: usize = 512;

#[derive(Debug, Clone, Copy)]
enum LzfState {
    Control,
    Literal {
        left: usize,
    },
    /// The next byte extends the length of a back-reference.
    LongLength {
        high: usize,
    },
    Distance {
        length: usize,
        high: usize,
    },
}

#[derive(Debug, Clone)]
pub struct Lzf {
    state: LzfState,
    produced: u64,
    expected: u64,
    /// The recent output. `None` if the caller only validates the input, because checking lengths
    /// and references needs no output.
    output: Option<Vec<u8>>,
    /// How many bytes of `output` have been returned by `take`.
    taken: usize,
}

impl Lzf {
    /// A decompressor that expects `expected` bytes of output. Without `content`, it only validates
    /// the input.
    pub fn new(expected: u64, content: bool) -> Self {
        Self {
            state: LzfState::Control,
            produced: 0,
            expected,
            output: content.then(Vec::new),
            taken: 0,
        }
    }

    /// Decompresses `bytes`, which should be at most [`PIECE`] long. [`take`](Self::take) returns
    /// the output.
    pub fn push(&mut self, mut bytes: &[u8]) -> Result<(), LzfError> {
        while let Some((&first, rest)) = bytes.split_first() {
            let byte = usize::from(first);
            match self.state {
                LzfState::Control if byte < 32 => self.state = LzfState::Literal { left: byte + 1 },
                LzfState::Control => {
                    let (length, high) = (byte >> 5, (byte & 31) << 8);
                    self.state = if length == 7 {
                        LzfState::LongLength { high }
                    } else {
                        LzfState::Distance { length, high }
                    };
                }
                LzfState::LongLength { high } => {
                    let length = 7 + byte;
                    self.state = LzfState::Distance { length, high };
                }
                LzfState::Distance { length, high } => {
                    self.refer(high + byte + 1, length + 2)?;
                    self.state = LzfState::Control;
                }
                LzfState::Literal { left } => {
                    let (literal, rest) = bytes.split_at(left.min(bytes.len()));
                    self.grow(literal.len())?;
                    if let Some(output) = &mut self.output {
                        output.extend_from_slice(literal);
                    }
                    self.state = match left - literal.len() {
                        0 => LzfState::Control,
                        left => LzfState::Literal { left },
                    };
                    bytes = rest;
                    continue;
                }
            }
            bytes = rest;
        }
        Ok(())
    }

    /// The output since the last call.
    pub fn take(&mut self) -> &[u8] {
        let Some(output) = &mut self.output else {
            return &[];
        };
        if self.taken > CUT {
            output.drain(..self.taken - REACH);
            self.taken = REACH;
        }
        let from = std::mem::replace(&mut self.taken, output.len());
        &output[from..]
    }

    /// Checks that the output is complete.
    pub fn finish(&self) -> Result<(), LzfError> {
        if !matches!(self.state, LzfState::Control) {
            return Err(LzfError("it ends in the middle"));
        }
        if self.produced != self.expected {
            return Err(LzfError("it gives fewer bytes than it says"));
        }
        Ok(())
    }

    fn grow(&mut self, by: usize) -> Result<(), LzfError> {
        self.produced += by as u64;
        if self.produced > self.expected {
            return Err(LzfError("it gives more bytes than it says"));
        }
        Ok(())
    }

    fn refer(&mut self, distance: usize, length: usize) -> Result<(), LzfError> {
        if distance as u64 > self.produced {
            return Err(LzfError("a reference points before its start"));
        }
        self.grow(length)?;
        if let Some(output) = &mut self.output {
            // A reference may overlap its own output, so it is copied byte by byte.
            let from = output.len() - distance;
            for at in from..from + length {
                output.push(output[at]);
            }
        }
        Ok(())
    }
}

/// Decompresses a complete input, which must expand to `length` bytes.
pub(super) fn unpack(compressed: &[u8], length: u64) -> Option<Vec<u8>> {
    let mut lzf = Lzf::new(length, true);
    let mut output = Vec::new();
    for piece in compressed.chunks(PIECE) {
        lzf.push(piece).ok()?;
        output.extend_from_slice(lzf.take());
    }
    lzf.finish().ok()?;
    Some(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unpack(compressed: &[u8], expected: u64, piece: usize) -> Result<Vec<u8>, LzfError> {
        let mut lzf = Lzf::new(expected, true);
        let mut sizes = Lzf::new(expected, false);
        let mut output = Vec::new();
        for piece in compressed.chunks(piece) {
            let same = sizes.push(piece);
            let pushed = lzf.push(piece);
            assert_eq!(pushed, same, "lengths are checked without content as well");
            pushed?;
            output.extend_from_slice(lzf.take());
        }
        lzf.finish()?;
        Ok(output)
    }

    #[test]
    fn literals_and_references_unpack_in_any_pieces() {
        // The input encodes the literal "abc", then 9 bytes copied from 3 back, then 300 bytes
        // copied from 1 back. Those 300 take two references, of 264 bytes (7 + 255 + 2) and of 36
        // bytes.
        let compressed = [
            2,
            b'a',
            b'b',
            b'c',
            7 << 5,
            0,
            2,
            7 << 5,
            255,
            0,
            7 << 5,
            27,
            0,
        ];
        let whole = [b"abcabcabcabc".to_vec(), vec![b'c'; 300]].concat();
        for piece in 1..=compressed.len() {
            assert_eq!(unpack(&compressed, 312, piece), Ok(whole.clone()));
        }
    }

    #[test]
    fn far_references_outlive_the_cut_of_the_window() {
        let mut compressed = vec![0, b'x'];
        let mut length = 1;
        while length < 200_000 {
            compressed.extend([7 << 5, 255, 0]);
            length += 264;
        }
        compressed.extend([(1 << 5) | 31, 255]);
        let whole = unpack(&compressed, length + 3, 100).expect("in order");
        assert!(whole.iter().all(|&byte| byte == b'x'));
    }

    #[test]
    fn wrong_lengths_and_references_are_refused() {
        assert!(unpack(&[0, b'a'], 2, 9).is_err());
        assert!(unpack(&[1, b'a', b'b'], 1, 9).is_err());
        assert!(unpack(&[3, b'a', b'b'], 4, 9).is_err());
        assert!(unpack(&[0, b'a', 1 << 5, 1], 4, 9).is_err());
        assert_eq!(unpack(&[0, b'a', 1 << 5, 0], 4, 9), Ok(b"aaaa".to_vec()));
    }
}
