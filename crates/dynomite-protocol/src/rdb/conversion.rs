//! Converts a `DUMP` payload to another RDB version. It decodes the value, and writes it again in
//! the simplest encoding.
//!
//! Changing only the version number would not work. Redis and Valkey give the same type byte
//! different meanings, and a store crashes on a listpack whose
//! [lengths](super::packed::length_behind) are encoded differently.

use super::value_reader::TimedHash;
use super::{Collection, Dump, DumpWriter, ValueReader, stream};
use crate::store::Format;

/// Why a value cannot be converted for the target store. Each error text is a noun phrase, because
/// messages put it after the words "cannot take".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("TTLs of hash fields")]
    FieldLifetimes,
    #[error("function libraries")]
    Libraries,
    #[error("a stream with idempotent producers, or with settings for them")]
    Producers,
    #[error("a stream with entries that XNACK has released")]
    ReleasedEntries,
    #[error("a stream with a string of exactly {0} bytes from another release")]
    AmbiguousLength(usize),
    #[error(
        "a value of RDB type {0} from another release, such as an array or the value of a module"
    )]
    Type(u8),
    #[error("so large values from another release")]
    TooLarge,
    #[error("a damaged dump")]
    Damaged,
}

#[derive(Debug)]
pub struct Conversion {
    target: Format,
    room: usize,
}

impl Conversion {
    /// `room` limits the total decompressed size of the compressed strings in all converted values,
    /// in bytes.
    pub fn new(target: Format, room: usize) -> Self {
        Self { target, room }
    }

    pub fn value(&mut self, dump: Dump<'_>) -> Result<Vec<u8>, Obstacle> {
        let mut from = dump.reader(self.room).ok_or(Obstacle::Damaged)?;
        let mut to = DumpWriter::default();
        let outcome = self.write(dump.format(), &mut from, &mut to);
        self.room = from.room().ok_or(Obstacle::TooLarge)?;
        outcome?;
        from.at_end()
            .then(|| to.finish(self.target))
            .ok_or(Obstacle::Damaged)
    }

    /// Converts the payload of `FUNCTION DUMP`. Returns `None` if the target store does not support
    /// functions, and the payload has no libraries.
    pub fn libraries(&self, dump: Dump<'_>) -> Result<Option<Vec<u8>>, Obstacle> {
        let mut texts = dump.libraries(self.room).ok_or(Obstacle::Damaged)?;
        if !self.target.has_functions() {
            return texts
                .next()
                .is_none()
                .then_some(None)
                .ok_or(Obstacle::Libraries);
        }
        let mut to = DumpWriter::default();
        for text in texts {
            to.library(&text.ok_or(Obstacle::Damaged)?);
        }
        Ok(Some(to.finish(self.target)))
    }

    /// Converts one value. This works even if the source's RDB version is newer than any that we
    /// know, because neither Redis nor Valkey changes the meaning of its own type bytes.
    fn write(
        &self,
        source: Format,
        from: &mut ValueReader<'_>,
        to: &mut DumpWriter,
    ) -> Result<(), Obstacle> {
        let encoding = from.byte().ok_or(Obstacle::Damaged)?;
        if encoding == 0 {
            to.bytes(&[0]);
            to.text(&from.text().ok_or(Obstacle::Damaged)?);
            Ok(())
        } else if let Some(collection) = Collection::of(encoding) {
            write_collection(collection, encoding, from, to).ok_or(Obstacle::Damaged)
        } else if let Some(form) = TimedHash::of(source, encoding) {
            self.write_hash(form, from, to)
        } else if let Some(layout) = stream::Layout::of(source, encoding) {
            stream::convert(layout, self.target, from, to)
        } else {
            Err(Obstacle::Type(encoding))
        }
    }

    /// Converts a hash with field TTLs. Expired fields are kept, because only the leader decides
    /// that a field has expired.
    fn write_hash(
        &self,
        form: TimedHash,
        from: &mut ValueReader<'_>,
        to: &mut DumpWriter,
    ) -> Result<(), Obstacle> {
        let (mut again, mut count, mut earliest) = (from.clone(), 0, None::<u64>);
        let read = from.fields(form, |_, _, time| {
            count += 1;
            earliest = earliest.into_iter().chain(time).min();
        });
        read.ok_or(Obstacle::Damaged)?;
        let is_valkey = matches!(self.target, Format::Valkey(_));
        match earliest {
            None => to.bytes(&[plain_encoding(Collection::Hash)]),
            Some(_) if !self.target.has_field_lifetimes() => return Err(Obstacle::FieldLifetimes),
            Some(_) if is_valkey => to.bytes(&[TimedHash::Valkey as u8]),
            Some(earliest) => {
                to.bytes(&[TimedHash::RedisTable as u8]);
                to.bytes(&earliest.to_le_bytes());
            }
        }
        to.number(count);
        let written = again.fields(form, |field, value, time| {
            if let Some(earliest) = earliest.filter(|_| !is_valkey) {
                to.number(time.map_or(0, |it| (it - earliest).saturating_add(1)));
            }
            to.text(field);
            to.text(value);
            if is_valkey && earliest.is_some() {
                to.bytes(&time.unwrap_or(u64::MAX).to_le_bytes());
            }
        });
        written.ok_or(Obstacle::Damaged)
    }
}

/// The type byte of a collection's plain encoding, which every RDB version supports. Using it costs
/// no memory, because a store packs a small collection again when it loads it.
fn plain_encoding(collection: Collection) -> u8 {
    match collection {
        Collection::List => 1,
        Collection::Set => 2,
        Collection::Hash => 4,
        Collection::SortedSet => 5,
    }
}

fn write_collection(
    collection: Collection,
    encoding: u8,
    from: &mut ValueReader<'_>,
    to: &mut DumpWriter,
) -> Option<()> {
    to.bytes(&[plain_encoding(collection)]);
    to.counted(|to| {
        let mut strings = 0_usize;
        from.elements(encoding, |text| {
            strings += 1;
            if collection == Collection::SortedSet && strings.is_multiple_of(2) {
                let score: f64 = str::from_utf8(&text).ok()?.parse().ok()?;
                to.bytes(&score.to_le_bytes());
            } else {
                to.text(&text);
            }
            Some(())
        })?;
        let width = collection.width();
        strings.is_multiple_of(width).then_some(strings / width)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NEWEST: Format = Format::Redis(14);

    /// `DUMP` payloads recorded from Redis 8.8: a hash with field TTLs in both encodings, and a
    /// stream with a consumer group.
    const RECORDED: [&str; 3] = [
        "197006fecaa20100001d1d00000006008166020101f47006fecaa20100000981670202010001ff",
        "187006fecaa201000002010166c001000167c3094046017878e03900017878",
        "1b0110000000000000000100000000000000011d1d0000000a0001010001010181610200010201000100018162\
         020401ff0101010101000001010167000081ffffffffffffffff00000040644064000000",
    ];

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect()
    }

    fn payload(content: &[u8], format: Format) -> Vec<u8> {
        let mut writer = DumpWriter::default();
        writer.bytes(content);
        writer.finish(format)
    }

    fn convert(payload: &[u8], target: Format) -> Result<Vec<u8>, Obstacle> {
        Conversion::new(target, 1000).value(Dump::of(payload).unwrap())
    }

    #[test]
    fn a_stream_becomes_what_redis_8_6_writes() {
        let expected = RECORDED[2]
            .replacen("1b", "1a", 1)
            .replace("ff000000", "ff0000")
            + "0d00475be04d2365811c";
        for source in [NEWEST, Format::Redis(15)] {
            assert_eq!(
                convert(&payload(&bytes(RECORDED[2]), source), Format::Redis(13)),
                Ok(bytes(&expected))
            );
        }
        let foreign = payload(&bytes(RECORDED[2]), Format::Valkey(81));
        assert_eq!(convert(&foreign, NEWEST), Err(Obstacle::Type(27)));
    }

    #[test]
    fn a_damaged_value_gets_no_new_checksum() {
        for content in RECORDED.map(bytes) {
            let mut changed = payload(&content, NEWEST);
            assert!(convert(&changed, Format::Valkey(80)).is_ok());
            changed[5] ^= 1;
            let longer = payload(&[&content[..], &[0]].concat(), NEWEST);
            let shorter = (0..content.len()).map(|end| payload(&content[..end], NEWEST));
            for damaged in shorter.chain([changed, longer]) {
                assert_eq!(
                    convert(&damaged, Format::Valkey(80)),
                    Err(Obstacle::Damaged)
                );
            }
        }
    }

    #[test]
    fn values_share_the_room() {
        let (hash, mut conversion) = (
            payload(&bytes(RECORDED[1]), NEWEST),
            Conversion::new(NEWEST, 100),
        );
        let errors = [(); 2].map(|()| conversion.value(Dump::of(&hash).unwrap()).err());
        assert_eq!(errors, [None, Some(Obstacle::TooLarge)]);
    }

    proptest! {
        #[test]
        fn whatever_is_written_can_be_read(sample in 0..3_usize, at in 0..100_usize, byte: u8, target in 9..14_u16) {
            let (mut content, target) = (bytes(RECORDED[sample]), Format::Redis(target));
            let at = at % content.len();
            content[at] = byte;
            if let Ok(written) = convert(&payload(&content, NEWEST), target) {
                prop_assert!(convert(&written, target).is_ok());
            }
        }
    }
}
