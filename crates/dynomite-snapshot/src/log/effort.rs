//! Chooses how hard a busy ring compresses its archive segments, the objects in which it uploads
//! its log.
//!
//! Compression is most of the work of archiving, and log entries are lost from the archive if the
//! uploads fall behind. Values that are already compressed or encrypted gain little from that work.

/// A ring counts as busy if an archive segment has at least this many uncompressed bytes. A smaller
/// segment shows that the uploads keep up easily.
const BUSY_BYTES: usize = 2 << 20;

/// After this many lightly compressed segments, one segment is compressed normally, to check again
/// how well the values compress.
const LIGHT_SEGMENTS: u8 = 31;

#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    light_segments_left: u8,
}

impl Effort {
    /// Whether to use the fastest compression for the next archive segment, which has `raw`
    /// uncompressed bytes.
    pub fn is_light(self, raw: usize) -> bool {
        raw >= BUSY_BYTES && self.light_segments_left > 0
    }

    pub fn note_segment(&mut self, raw: usize, stored: usize) {
        if self.is_light(raw) {
            self.light_segments_left -= 1;
        } else if raw >= BUSY_BYTES && stored > raw / 2 {
            self.light_segments_left = LIGHT_SEGMENTS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_segments_that_hardly_shrink_are_light() {
        for (raw, stored, expected) in [(8 << 20, 6 << 20, 62), (8 << 20, 2 << 20, 0), (99, 99, 0)]
        {
            let (mut effort, mut light) = (Effort::default(), 0);
            for _ in 0..64 {
                light += u8::from(effort.is_light(raw));
                effort.note_segment(raw, stored);
            }
            assert_eq!(light, expected, "{raw} to {stored}");
        }
    }
}
