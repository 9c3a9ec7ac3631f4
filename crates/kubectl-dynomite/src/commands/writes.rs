//! Implements `writes`, which searches the archived log for mistaken writes, and prints how to undo
//! them.

use anyhow::{Result, bail, ensure};
use dynomite_api::contract::{KeyAnswer, KeyRequest, KeyTask, LoggedWrite, WriteList, WriteSearch};
use dynomite_protocol::database::Database;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use crate::arguments::WritesArguments;
use crate::ring::Ring;
use crate::sidecar::{BAD_ANSWER, SidecarSession};
use crate::text::{counted, plain, shell_word, table};
use crate::{moment, output};

/// The two commands as which a deletion can appear in the log. The store's settings decide which,
/// so a search for either matches both.
const DELETIONS: [&str; 2] = ["DEL", "UNLINK"];
/// The most `restore --undo` commands that are suggested. Each of them replays the archived log,
/// which is slow.
const UNDO_COMMANDS_MAX: usize = 10;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Listing {
    #[serde(flatten)]
    found: WriteList,
    /// The time to restore in order to get the data before the first write found. It is one
    /// millisecond before that write.
    restore_time: Option<Timestamp>,
}

pub(super) async fn list(ring: &Ring, asked: &WritesArguments) -> Result<()> {
    ring.ensure_awake()?;
    moment::log_store(ring)?;
    let now = Timestamp::now();
    let since = moment::parse(&asked.since, now)?;
    let until = asked
        .until
        .as_ref()
        .map(|it| moment::parse(it, now))
        .transpose()?;
    ensure!(
        since <= until.unwrap_or(now),
        "--since is {since:.3}: give a time before --until, and in the past"
    );
    let request = KeyRequest {
        pattern: asked.pattern.clone(),
        database: asked.database.map(Database::number),
        task: KeyTask::Writes(WriteSearch {
            since,
            until,
            commands: logged_commands(&asked.command)?,
            limit: asked.limit,
        }),
    };
    let mut session = SidecarSession::open(ring, asked.node.as_deref(), &request).await?;
    let KeyAnswer::Writes(found) = session.result("Searching the archive.").await? else {
        bail!(BAD_ANSWER);
    };
    let before = |it: &LoggedWrite| it.time.checked_sub(SignedDuration::from_millis(1));
    let restore_time = found.writes.first().map(before).transpose()?;
    let listing = Listing {
        found,
        restore_time,
    };
    output::print(&asked.format.render(&listing, |listing| {
        let lines = [summary(&listing.found, since), advice(ring, asked, listing)].concat();
        let mut lines: Vec<_> = lines.iter().map(|it| plain(it)).collect();
        if listing.found.total > 0 {
            let rows = listing.found.writes.iter().map(row);
            let table = table(["TIME", "DATABASE", "COMMAND", "KEYS"], rows);
            lines.insert(0, table + "\n");
        }
        lines.join("\n")
    })?)
}

/// Converts the command names that the user typed to the names under which the archived log may
/// record them.
pub(super) fn logged_commands(typed: &[String]) -> Result<Vec<String>> {
    let mut commands: Vec<_> = typed.iter().map(|it| it.to_uppercase()).collect();
    ensure!(
        !commands.iter().any(|it| it.starts_with("FT.")),
        "a change of an index names no key, so it is neither listed nor undone: create the index again, or restore the whole ring with --time. For the documents of FT.DROPINDEX DD, use --command DEL"
    );
    if commands.iter().any(|it| DELETIONS.contains(&it.as_str())) {
        commands.extend(DELETIONS.map(String::from));
    }
    Ok(commands)
}

fn row(write: &LoggedWrite) -> [String; 4] {
    let named = write.keys.join(" ");
    [
        format!("{:.3}", write.time),
        write
            .database
            .map_or_else(|| "all".to_owned(), |it| it.to_string()),
        write.command.clone(),
        match write.key_count.saturating_sub(write.keys.len() as u64) {
            0 if write.keys.is_empty() => "(all keys)".to_owned(),
            0 => named,
            more => format!("{named} and {more} more"),
        },
    ]
}

fn summary(found: &WriteList, since: Timestamp) -> Vec<String> {
    let writes = counted(found.total, "write");
    let mut lines = vec![match (found.total, found.keys) {
        (0, _) if !found.gaps.is_empty() => format!(
            "Found no write since {since:.3}, but a part of that time is not archived, or not uploaded yet."
        ),
        (0, _) => format!(
            "Found no write since {since:.3}: check the pattern and --command, or try an earlier --since. Scripts and transactions show as the commands that they have run."
        ),
        (_, 0) => format!("Found {writes}."),
        (_, keys) => format!("Found {writes}, with {}.", counted(keys, "key")),
    }];
    if let Some(last) = found
        .last
        .filter(|_| found.total > found.writes.len() as u64)
    {
        lines.push(format!("Only the first {} are listed, and the last write was at {last:.3}: use --since, --command or --limit.", found.writes.len()));
    }
    lines.extend(
        found
            .archived_until
            .map(|it| format!("The archive reaches until {it:.3}.")),
    );
    lines.extend(found.gaps.iter().map(|gap| {
        format!(
            "Writes from {:.3} to {:.3} may be missing: {}.",
            gap.from, gap.until, gap.why
        )
    }));
    lines
}

fn advice(ring: &Ring, asked: &WritesArguments, listing: &Listing) -> Vec<String> {
    let Some((time, last)) = listing.restore_time.zip(listing.found.last) else {
        return Vec::new();
    };
    let database = asked.database.map(|it| format!(" --database {it}"));
    let restore = |time: &Timestamp| {
        format!(
            "kubectl dynomite restore {} {} --time {time:.3} --keys {}{}",
            ring.name(),
            ring.api().location_flags(),
            shell_word(&asked.pattern),
            database.as_deref().unwrap_or_default(),
        )
    };
    let found = &listing.found;
    let times = found.undo_times.as_deref().unwrap_or_default();
    if times.is_empty() || times.len() > UNDO_COMMANDS_MAX {
        let why = match &found.undo_times {
            None => "they concern too many keys, or the sidecar is of an older release",
            Some(_) => "other writes to their keys lie between them",
        };
        return vec![format!(
            "No command undoes exactly these writes, because {why}. Narrow the search, or leave out --command. Or bring back all missing keys as they were before the first write, which may be older values, with `{}`.",
            restore(&time)
        )];
    }
    let subject = match times.len() {
        1 => "this command undoes them".to_owned(),
        count => format!("these {count} commands undo them, in this order"),
    };
    let mut lines = vec![format!(
        "If all these writes are the mistake, {subject}. A key that has had another write since stays as it is. If some were harmless, narrow the search first."
    )];
    if found.inseparable > 0 {
        lines.push(format!(
            "This does not hold for {}, whose previous write is in the same millisecond, so no point in time has that previous value. Leave out --command to undo both writes.",
            counted(found.inseparable, "key")
        ));
    }
    if asked.pattern != "*" && found.writes.iter().any(|it| it.key_count == 0) {
        lines.push("A flush has also deleted the keys that do not match this pattern, and they are not restored. To restore them, search again with the pattern '*'.".to_owned());
    }
    let commands: Vec<_> = asked
        .command
        .iter()
        .map(|it| format!(" --command {}", shell_word(it)))
        .collect();
    let undo = |time| {
        format!(
            "  {} --damaged-until {last:.3} --undo{}",
            restore(time),
            commands.concat()
        )
    };
    lines.extend(times.iter().map(undo));
    lines
}
