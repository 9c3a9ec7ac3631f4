//! Converts a Redis stream to an older RDB layout. Counters and times that the older layout does
//! not have are left out.

use super::packed::{is_ambiguous, listpack};
use super::{DumpWriter, Obstacle, ValueReader};
use crate::store::Format;

/// The default of both `IDMP-DURATION` and `IDMP-MAXSIZE`.
pub const DEFAULT_PRODUCER_LIMIT: u8 = 100;

const ID_BYTES: usize = 16;
const TIME_BYTES: usize = 8;

/// The RDB encodings of a stream, oldest first. Each is named after what it adds, and its value is
/// its RDB type byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Layout {
    First = 15,
    Counters = 19,
    ActiveTimes = 21,
    Producers = 26,
    ReleasedEntries = 27,
}

impl Layout {
    pub(super) fn of(format: Format, encoding: u8) -> Option<Self> {
        let all = [
            Self::First,
            Self::Counters,
            Self::ActiveTimes,
            Self::Producers,
            Self::ReleasedEntries,
        ];
        all.into_iter()
            .find(|it| *it as u8 == encoding && *it <= Self::newest_of(format))
    }

    fn newest_of(format: Format) -> Self {
        match format {
            Format::Redis(..=9) => Self::First,
            Format::Redis(10) => Self::Counters,
            Format::Redis(11 | 12) | Format::Valkey(_) => Self::ActiveTimes,
            Format::Redis(13) => Self::Producers,
            Format::Redis(14..) => Self::ReleasedEntries,
        }
    }
}

pub(super) fn convert(
    source: Layout,
    target: Format,
    from: &mut ValueReader<'_>,
    to: &mut DumpWriter,
) -> Result<(), Obstacle> {
    let target = source.min(Layout::newest_of(target));
    to.bytes(&[target as u8]);
    Rewriter {
        source,
        target,
        from,
        to,
    }
    .stream()
}

struct Rewriter<'a, 'b> {
    source: Layout,
    target: Layout,
    from: &'a mut ValueReader<'b>,
    to: &'a mut DumpWriter,
}

impl Rewriter<'_, '_> {
    fn stream(&mut self) -> Result<(), Obstacle> {
        for _ in 0..self.number(Layout::First)? {
            // Copy one listpack node of the stream. In every layout, it consists of its first ID
            // and the listpack.
            self.text()?;
            let elements = listpack(&self.text()?).ok_or(Obstacle::Damaged)?;
            // Refuse an element whose length is encoded differently by different store releases.
            // The RDB version does not show which encoding the target needs, and the wrong one
            // would crash it.
            if let Some(element) = elements.iter().find(|it| is_ambiguous(it)) {
                return Err(Obstacle::AmbiguousLength(element.len()));
            }
        }
        // Copy the stream's length and its last ID (3 numbers). Then copy its first ID, its
        // greatest deleted ID and the count of added entries (5 numbers).
        self.numbers(3, Layout::First)?;
        self.numbers(5, Layout::Counters)?;
        for _ in 0..self.number(Layout::First)? {
            self.group()?;
        }
        self.producers()
    }

    fn group(&mut self) -> Result<(), Obstacle> {
        // Copy the consumer group's name, its last delivered ID, and its count of entries read.
        self.text()?;
        self.numbers(2, Layout::First)?;
        self.number(Layout::Counters)?;
        for _pending in 0..self.number(Layout::First)? {
            self.bytes(ID_BYTES + TIME_BYTES, Layout::First)?;
            self.number(Layout::First)?;
        }
        for _consumer in 0..self.number(Layout::First)? {
            self.text()?;
            self.bytes(TIME_BYTES, Layout::First)?;
            self.bytes(TIME_BYTES, Layout::ActiveTimes)?;
            self.ids(Layout::First)?;
        }
        if self.ids(Layout::ReleasedEntries)? > 0 && self.drops(Layout::ReleasedEntries) {
            return Err(Obstacle::ReleasedEntries);
        }
        Ok(())
    }

    fn producers(&mut self) -> Result<(), Obstacle> {
        let since = Layout::Producers;
        let limits = [self.number(since)?, self.number(since)?];
        let producers = self.number(since)?;
        if self.drops(since) && (producers > 0 || limits != [u64::from(DEFAULT_PRODUCER_LIMIT); 2])
        {
            return Err(Obstacle::Producers);
        }
        for _ in 0..producers {
            self.text()?;
            for _message in 0..self.number(since)? {
                self.text()?;
                self.numbers(2, since)?;
            }
        }
        self.numbers(2, since)
    }

    fn drops(&self, since: Layout) -> bool {
        self.source >= since && self.target < since
    }

    /// Copies a number that was added in the layout `since`. Returns 0 if the source's layout is
    /// older.
    fn number(&mut self, since: Layout) -> Result<u64, Obstacle> {
        if self.source < since {
            return Ok(0);
        }
        let number = self.from.number().ok_or(Obstacle::Damaged)?;
        if self.target >= since {
            self.to.number(number);
        }
        Ok(number)
    }

    fn numbers(&mut self, count: usize, since: Layout) -> Result<(), Obstacle> {
        (0..count).try_for_each(|_| self.number(since).map(drop))
    }

    fn bytes(&mut self, length: usize, since: Layout) -> Result<(), Obstacle> {
        if self.source >= since {
            let bytes = self.from.take(length).ok_or(Obstacle::Damaged)?;
            if self.target >= since {
                self.to.bytes(bytes);
            }
        }
        Ok(())
    }

    fn ids(&mut self, since: Layout) -> Result<u64, Obstacle> {
        let count = self.number(since)?;
        (0..count).try_for_each(|_| self.bytes(ID_BYTES, since))?;
        Ok(count)
    }

    fn text(&mut self) -> Result<Vec<u8>, Obstacle> {
        let text = self.from.text().ok_or(Obstacle::Damaged)?;
        self.to.text(&text);
        Ok(text)
    }
}
