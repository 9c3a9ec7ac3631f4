//! Stores cached objects as compressed text, because the objects of many rings are
//! nearly identical.
//!
//! A pod takes about 30 KB as a structure and 10 KB as text. With earlier pods as the
//! dictionary it takes a few hundred bytes. It is unpacked for each reconcile.

use std::sync::{Arc, Mutex};

use zstd::bulk::{Compressor, Decompressor};

use crate::locks::lock;

/// The fastest Zstandard level, which is enough because every level finds the repeated text.
pub(crate) const LEVEL: i32 = 1;
/// The first this many objects stay uncompressed, and form the compression dictionary.
const SAMPLES: usize = 6;
/// The largest dictionary, in bytes.
const DICTIONARY_MAX: usize = 32 << 10;
/// The longest text that is decompressed, in bytes. An API server accepts no object of more than 3
/// MB.
const TEXT_MAX: usize = 16 << 20;

#[derive(Clone, Debug)]
pub struct Packed {
    bytes: Box<[u8]>,
    length: usize,
    /// The dictionary; `None` if the text is not compressed.
    dictionary: Option<Arc<Dictionary>>,
}

struct Dictionary {
    packer: Mutex<Compressor<'static>>,
    unpacker: Mutex<Decompressor<'static>>,
}

impl std::fmt::Debug for Dictionary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dictionary")
    }
}

impl Dictionary {
    fn new(text: &[u8]) -> std::io::Result<Self> {
        Ok(Self {
            packer: Mutex::new(Compressor::with_dictionary(LEVEL, text)?),
            unpacker: Mutex::new(Decompressor::with_dictionary(text)?),
        })
    }
}

#[derive(Debug, Default)]
pub struct Packer {
    samples: usize,
    text: Vec<u8>,
    dictionary: Option<Arc<Dictionary>>,
}

impl Packer {
    pub fn pack(&mut self, text: Vec<u8>) -> Packed {
        let length = text.len();
        if let Some(dictionary) = &self.dictionary {
            let packed = lock(&dictionary.packer).compress(&text);
            // Copy into an exact allocation. Shrinking the buffer in place would leave a hole in
            // the heap behind every object.
            if let Ok(bytes) = packed.map(|bytes| Box::<[u8]>::from(&bytes[..]))
                && bytes.len() < length
            {
                let dictionary = Some(Arc::clone(dictionary));
                return Packed {
                    bytes,
                    length,
                    dictionary,
                };
            }
        } else {
            self.learn(&text);
        }
        Packed {
            bytes: text.into_boxed_slice(),
            length,
            dictionary: None,
        }
    }

    /// Adds the text of one of the first objects to the compression dictionary.
    fn learn(&mut self, text: &[u8]) {
        self.samples += 1;
        let room = DICTIONARY_MAX - self.text.len();
        self.text.extend_from_slice(&text[..text.len().min(room)]);
        if self.samples >= SAMPLES || self.text.len() == DICTIONARY_MAX {
            self.dictionary = Dictionary::new(&self.text).ok().map(Arc::new);
            self.text = Vec::new();
            self.samples = 0;
        }
    }
}

impl Packed {
    /// The decompressed text.
    ///
    /// # Errors
    /// When the memory was damaged.
    pub fn text(&self) -> std::io::Result<Vec<u8>> {
        let Some(dictionary) = &self.dictionary else {
            return Ok(self.bytes.to_vec());
        };
        lock(&dictionary.unpacker).decompress(&self.bytes, self.length.min(TEXT_MAX))
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(number: usize) -> Vec<u8> {
        let containers: Vec<String> = (0..40)
            .map(|of| format!("{{\"name\":\"container-{of}\",\"image\":\"registry/{of}\"}}"))
            .collect();
        let containers = containers.join(",");
        format!("{{\"name\":\"ring-{number}\",\"containers\":[{containers}]}}").into_bytes()
    }

    #[test]
    fn similar_objects_compress_well_and_round_trip() {
        let mut packer = Packer::default();
        let pods: Vec<Packed> = (0..100).map(|number| packer.pack(pod(number))).collect();
        for (number, held) in pods.iter().enumerate() {
            assert_eq!(held.text().expect("it is whole"), pod(number));
        }
        assert!(pods[99].size() * 20 < pod(99).len(), "{}", pods[99].size());
    }

    #[test]
    fn a_dissimilar_object_round_trips() {
        let mut packer = Packer::default();
        for number in 0..20 {
            packer.pack(pod(number));
        }
        for text in [Vec::new(), vec![7; 100_000], b"{}".to_vec()] {
            assert_eq!(packer.pack(text.clone()).text().expect("it is whole"), text);
        }
    }
}
