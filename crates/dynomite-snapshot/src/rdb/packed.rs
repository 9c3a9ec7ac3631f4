//! Validates values that are packed into one string (listpack, ziplist, intset, zipmap) as they
//! stream.
//!
//! A store trusts these values when it loads them, so a broken value may crash the store on the
//! first command that touches it, long after the restore.
//!
//! ```text
//! listpack   size:4 count:2  ( encoding payload  length-of-both )*            ff
//! ziplist    size:4 tail:4 count:2  ( length-of-previous encoding payload )*  ff
//! intset     width:4 count:4  integers
//! ```

use dynomite_protocol::rdb::packed::{length_behind, listpack_head, ziplist_encoding};

use super::RdbFault;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PackedForm {
    /// The compact encoding of small collections since Redis 7.
    Listpack,
    /// The compact encoding of small collections before Redis 7.
    Ziplist,
    Intset,
    /// The compact encoding of small hashes before Redis 2.6. Only its end marker is checked.
    Zipmap,
}

/// The value in the header of a listpack or ziplist whose number of elements does not fit into 16
/// bits.
const UNCOUNTED: u64 = 0xffff;

/// The end marker after the last element.
const END: u8 = 0xff;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PackedState {
    Header,
    /// Reading the header of an element, up to its payload.
    Head,
    Payload {
        left: u64,
    },
    /// Reading the length that follows each element of a listpack.
    Length,
    Ended,
}

/// Checks a packed value as its bytes arrive.
#[derive(Debug, Clone)]
pub(super) struct Packed {
    form: PackedForm,
    /// The number of elements must be a multiple of this, such as 2 for the fields and values of a
    /// hash.
    multiple: u64,
    /// The length of the string that holds the packed value, in bytes.
    size: u64,
    at: u64,
    state: PackedState,
    held: [u8; 16],
    filled: usize,
    count: u64,
    announced: u64,
    /// The offset and the length of the current element, or of the previous element if none has
    /// begun.
    begin: u64,
    length: u64,
    tail: u64,
}

impl Packed {
    pub(super) fn new(form: PackedForm, multiple: u64, size: u64) -> Self {
        Self {
            form,
            multiple,
            size,
            at: 0,
            state: PackedState::Header,
            held: [0; 16],
            filled: 0,
            count: 0,
            announced: UNCOUNTED,
            begin: 0,
            length: 0,
            tail: 0,
        }
    }

    pub(super) fn push(&mut self, mut bytes: &[u8]) -> Result<(), RdbFault> {
        while let Some((&byte, rest)) = bytes.split_first() {
            if let PackedState::Payload { left } = self.state {
                let skipped = left.min(bytes.len() as u64);
                self.at += skipped;
                bytes = &bytes[usize::try_from(skipped).unwrap_or(bytes.len())..];
                self.payload(left - skipped)?;
                continue;
            }
            self.at += 1;
            bytes = rest;
            if self.form == PackedForm::Zipmap {
                let last = self.at == self.size && byte == END;
                self.state = if last {
                    PackedState::Ended
                } else {
                    PackedState::Head
                };
                continue;
            }
            if self.state == PackedState::Ended {
                return Err(RdbFault::Packed("bytes behind its end"));
            }
            self.held[self.filled] = byte;
            self.filled += 1;
            self.step()?;
        }
        Ok(())
    }

    /// Checks that the string was a complete value.
    pub(super) fn finish(&self) -> Result<(), RdbFault> {
        if self.state != PackedState::Ended {
            return Err(RdbFault::Packed("no end"));
        }
        if self.announced != UNCOUNTED && self.announced != self.count {
            return Err(RdbFault::Packed("its count does not match its header"));
        }
        if !self.count.is_multiple_of(self.multiple) {
            return Err(RdbFault::Packed("an element without its partner"));
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), RdbFault> {
        match self.state {
            PackedState::Header => self.header(),
            PackedState::Head => self.head(),
            PackedState::Length => self.behind(),
            PackedState::Payload { .. } | PackedState::Ended => Ok(()),
        }
    }

    fn little(&self, from: usize, bytes: usize) -> u64 {
        let held = &self.held[from..from + bytes];
        held.iter()
            .rev()
            .fold(0, |number, &byte| number << 8 | u64::from(byte))
    }

    fn header(&mut self) -> Result<(), RdbFault> {
        let length = match self.form {
            PackedForm::Listpack => 6,
            PackedForm::Ziplist => 10,
            PackedForm::Intset | PackedForm::Zipmap => 8,
        };
        if self.filled < length {
            return Ok(());
        }
        self.filled = 0;
        self.begin = self.at;
        if self.form == PackedForm::Intset {
            let (width, count) = (self.little(0, 4), self.little(4, 4));
            if !matches!(width, 2 | 4 | 8) || self.size != 8 + width * count {
                return Err(RdbFault::Packed("integers of a wrong width or count"));
            }
            self.count = count;
            return self.payload(width * count);
        }
        if self.little(0, 4) != self.size {
            return Err(RdbFault::Packed("its size does not match its header"));
        }
        self.tail = self.little(4, 4);
        self.announced = self.little(length - 2, 2);
        self.state = PackedState::Head;
        Ok(())
    }

    fn head(&mut self) -> Result<(), RdbFault> {
        if self.filled == 1 && self.held[0] == END {
            return self.end();
        }
        let parsed = match self.form {
            PackedForm::Ziplist => self.ziplist_head()?,
            _ => listpack_head(&self.held[..self.filled])?,
        };
        if let Some((head, payload)) = parsed {
            self.count += 1;
            self.filled = 0;
            self.length = head + payload;
            self.payload(payload)?;
        }
        Ok(())
    }

    /// Parses the header of a ziplist element. Returns the lengths of that header and of the
    /// payload, or `None` while the header is incomplete.
    fn ziplist_head(&mut self) -> Result<Option<(u64, u64)>, RdbFault> {
        let before = if self.held[0] < 254 { 1 } else { 5 };
        if self.filled <= before {
            return Ok(None);
        }
        if self.filled == before + 1 {
            let previous = match before {
                1 => u64::from(self.held[0]),
                _ => self.little(1, 4),
            };
            if previous != self.length {
                return Err(RdbFault::Packed(
                    "an element does not match its recorded length",
                ));
            }
            self.begin = self.at - before as u64 - 1;
        }
        let encoded = ziplist_encoding(&self.held[before..self.filled])?;
        Ok(encoded.map(|(head, payload)| (before as u64 + head, payload)))
    }

    fn payload(&mut self, left: u64) -> Result<(), RdbFault> {
        if left > self.size.saturating_sub(self.at) {
            return Err(RdbFault::Packed("an element reaches over its end"));
        }
        self.state = match (left, self.form) {
            (1.., _) => PackedState::Payload { left },
            (0, PackedForm::Listpack) => PackedState::Length,
            (0, PackedForm::Intset) => PackedState::Ended,
            (0, _) => PackedState::Head,
        };
        Ok(())
    }

    fn behind(&mut self) -> Result<(), RdbFault> {
        let (bytes, length) = length_behind(self.length, self.held[0]);
        if self.filled < length {
            return Ok(());
        }
        if self.held[..length] != bytes[..length] {
            return Err(RdbFault::Packed(
                "an element does not match its recorded length",
            ));
        }
        self.filled = 0;
        self.state = PackedState::Head;
        Ok(())
    }

    fn end(&mut self) -> Result<(), RdbFault> {
        if self.at != self.size {
            return Err(RdbFault::Packed("its end mark comes too early"));
        }
        if self.form == PackedForm::Ziplist && self.tail != self.begin {
            return Err(RdbFault::Packed("its last element is elsewhere"));
        }
        self.state = PackedState::Ended;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(form: PackedForm, multiple: u64, bytes: &[u8]) -> Result<(), RdbFault> {
        let whole = {
            let mut packed = Packed::new(form, multiple, bytes.len() as u64);
            packed.push(bytes).and_then(|()| packed.finish())
        };
        let mut packed = Packed::new(form, multiple, bytes.len() as u64);
        let split = bytes.chunks(1).try_for_each(|byte| packed.push(byte));
        assert_eq!(split.and_then(|()| packed.finish()), whole);
        whole
    }

    /// A listpack with three elements: "ab", 5, and a string of 200 bytes.
    fn listpack() -> Vec<u8> {
        let mut bytes = vec![0; 6];
        bytes.extend([0x82, b'a', b'b', 3]);
        bytes.extend([5, 1]);
        bytes.extend([0xe0, 200]);
        bytes.extend([b'x'; 200]);
        bytes.extend([1, 0xca, END]);
        let size = u32::try_from(bytes.len()).expect("small");
        bytes[..4].copy_from_slice(&size.to_le_bytes());
        bytes[4] = 3;
        bytes
    }

    /// A ziplist with three elements: "ab", the integer 3, and "c".
    fn ziplist() -> Vec<u8> {
        let mut bytes = vec![0; 10];
        bytes.extend([0, 2, b'a', b'b']);
        bytes.extend([4, 0xf4]);
        bytes.extend([2, 1, b'c', END]);
        bytes[0] = u8::try_from(bytes.len()).expect("small");
        bytes[4] = 16;
        bytes[8] = 3;
        bytes
    }

    #[test]
    fn whole_values_pass() {
        assert_eq!(check(PackedForm::Listpack, 1, &listpack()), Ok(()));
        assert_eq!(check(PackedForm::Listpack, 3, &listpack()), Ok(()));
        assert_eq!(check(PackedForm::Ziplist, 1, &ziplist()), Ok(()));
        let intset = [4, 0, 0, 0, 2, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2];
        assert_eq!(check(PackedForm::Intset, 1, &intset), Ok(()));
        assert_eq!(check(PackedForm::Zipmap, 1, &[0, END]), Ok(()));
    }

    #[test]
    fn partnerless_element_is_refused() {
        assert!(check(PackedForm::Listpack, 2, &listpack()).is_err());
        assert!(check(PackedForm::Ziplist, 2, &ziplist()).is_err());
    }

    #[test]
    fn every_cut_and_every_changed_structure_byte_is_refused() {
        for (form, whole) in [
            (PackedForm::Listpack, listpack()),
            (PackedForm::Ziplist, ziplist()),
        ] {
            for cut in 0..whole.len() {
                assert!(check(form, 1, &whole[..cut]).is_err(), "{form:?} {cut}");
            }
            for at in 0..whole.len() {
                let payload = matches!(whole[at], b'a' | b'b' | b'c' | b'x' | 5 | 0xf4);
                let mut changed = whole.clone();
                changed[at] ^= 0x41;
                assert!(
                    payload || check(form, 1, &changed).is_err(),
                    "{form:?} {at}"
                );
            }
        }
    }

    #[test]
    fn length_behind_an_element_is_read_backwards() {
        assert_eq!(length_behind(127, 127), ([127, 0, 0, 0, 0], 1));
        assert_eq!(length_behind(202, 1), ([1, 0xca, 0, 0, 0], 2));
    }

    #[test]
    fn both_forms_of_a_length_at_a_boundary_pass() {
        for (behind, is_valid) in [
            (&[0, 0xff, 0xff][..], true),
            (&[0x7f, 0xff], true),
            (&[0, 0xff], false),
        ] {
            let rest = [
                &[1, 0, 0xf0, 0xfa, 0x3f, 0, 0],
                &[b'x'; 16_378][..],
                behind,
                &[END],
            ]
            .concat();
            let size = u32::try_from(rest.len() + 4).expect("small").to_le_bytes();
            assert_eq!(
                check(PackedForm::Listpack, 1, &[&size, &rest[..]].concat()).is_ok(),
                is_valid
            );
        }
    }
}
