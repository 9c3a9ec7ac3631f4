//! Shows the values that keys have in a backup. Each key is shown as the Redis command that would
//! create it.

use std::fmt::Write as _;

use anyhow::Result;
use dynomite_api::contract::ShownValues;
use dynomite_protocol::database::Database;
use dynomite_snapshot::commands::DumpedKey;
use dynomite_snapshot::manifest::Snapshot;
use jiff::Timestamp;

use super::backup::{Backup, KeyVisitor};
use super::job::{KeyJob, shown, shown_up_to};

const KEYS_SHOWN: usize = 100;
/// Size limit for a value to be loaded and shown. The limit is low, because a decoded value uses
/// several times its serialised size.
const VALUE_MAX: usize = 1 << 20;
const LINE_MAX: usize = 4 << 10;

struct Listing<'a>(&'a KeyJob, ShownValues);

pub(super) async fn show(job: &KeyJob, backup: &str) -> Result<ShownValues> {
    let mut listing = Listing(job, ShownValues::default());
    Backup::open(job, backup)
        .await?
        .read(VALUE_MAX, &mut listing)
        .await?;
    listing.1.lines.sort();
    Ok(listing.1)
}

impl KeyVisitor for Listing<'_> {
    fn wants(&self, database: Database, key: &[u8]) -> bool {
        self.0.matches(database, key)
    }

    async fn visit(&mut self, dumped: DumpedKey) -> Result<()> {
        self.1.total += 1;
        if self.1.lines.len() < KEYS_SHOWN {
            self.1.lines.push(line(&dumped)?);
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Snapshot) -> Result<()> {
        Ok(())
    }
}

fn line(dumped: &DumpedKey) -> Result<String> {
    let (key, name) = (&dumped.key, shown(&dumped.key.name));
    let mut line = format!("database {}: ", key.database);
    if let Some((command, words)) = dumped.command(4 * VALUE_MAX) {
        write!(line, "{} {name}", command.escape_ascii())?;
        for (done, word) in words.iter().enumerate() {
            if line.len() >= LINE_MAX {
                write!(line, " (and {} more arguments)", words.len() - done)?;
                break;
            }
            write!(line, " {}", shown_up_to(word, LINE_MAX))?;
        }
    } else {
        write!(
            line,
            "{name} ({:?} of {} bytes, which only a store can show)",
            key.kind,
            dumped.bytes()
        )?;
    }
    if let Some(at) = key
        .expiry
        .and_then(|it| Timestamp::from_millisecond(it).ok())
    {
        write!(line, " (expires at {at:.3})")?;
    }
    Ok(line)
}
