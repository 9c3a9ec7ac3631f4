//! Recognises lines in a store's log that give its release, say why it does not start, or report a
//! failed write to disk.
//!
//! The patterns may match anywhere in a line, because releases put different prefixes before the
//! same words.

use super::{Module, Release, Vendor};

const DAMAGED: &[&str] = &[
    "RDB ERROR DETECTED",
    "Internal error in RDB",
    "rdb file reading failure",
    "Fatal error loading the DB",
    "Wrong signature trying to load DB",
    "Bad file format reading the append only file",
    "Unexpected end of file reading the append only file",
    "AOF MANIFEST FILE ERROR",
    "Unable to obtain the AOF file",
    // Messages of Kvrocks. Errors about a full volume or a held lock are left out, because they do
    // not mean corruption.
    "open the database: Corruption",
    "open the database: IO error: No such file",
    "column families: Corruption",
    "column families: IO error: No such file",
];

/// Log messages of a store that has kept running after a failed write to its append-only file. A
/// store that syncs each write exits instead, and leaves a file that is merely truncated.
const FAILED_WRITE: [&str; 2] = ["AOF write error looks solved", "Fail to fsync the AOF file"];

/// After this error, Kvrocks refuses all writes until it restarts. It recovers by itself only if
/// the cause was a full volume.
const FAILED_DATABASE: &str = "bg_error: IO error";
const NO_ROOM: &str = "No space left";

const NEWER_FORMAT: &str = "Can't handle RDB format version";

/// The text to report in place of a log line that matches [`tells_of_unknown_data`]. Redacting the
/// original line would remove the cause.
pub const UNKNOWN_DATA: &str = "the files need a module or a command that the store lacks";

/// The text in Valkey's log that precedes the name of a setting that no loaded module uses.
const UNUSED_SETTING: &str = "Unused Module Configuration: ";

/// The text in a store's log that precedes a configuration line which the store has rejected.
const BAD_LINE: &str = ">>> '";

/// Messages that reject a setting without naming it, each with the name of that setting.
const BAD_SETTINGS: &[(&str, &str)] = &[("Failed to configure LOCALE", "locale-collate")];

pub fn cannot_load(line: &str) -> bool {
    let is_damaged = DAMAGED.iter().any(|words| line.contains(words));
    is_damaged || is_newer_format(line) || line.contains(UNKNOWN_DATA)
}

pub fn tells_of_unknown_data(line: &str) -> bool {
    line.contains("module data I can't load")
        || line.contains("nknown command '") && line.contains("reading the append only file")
}

/// Whether the log shows that the store has exited because it cannot load the module file `path`.
/// An empty `path` matches any file.
pub fn rejects_module(log: &str, path: &str) -> bool {
    log.contains(&format!("Can't load module from {path}"))
}

/// The last module that the store has loaded.
pub fn loaded_module(log: &str) -> Option<Module> {
    let (before, _) = log.rsplit_once("' loaded from ")?;
    Module::loaded_as(before.rsplit('\'').next()?)
}

pub fn tells_of_failed_write(line: &str) -> bool {
    FAILED_WRITE.iter().any(|words| line.contains(words))
        || line.contains(FAILED_DATABASE) && !line.contains(NO_ROOM)
}

pub fn is_newer_format(line: &str) -> bool {
    line.contains(NEWER_FORMAT)
}

pub fn rejected_setting(line: &str) -> Option<&str> {
    if let Some((_, quoted)) = line
        .split_once(BAD_LINE)
        .or_else(|| line.split_once(UNUSED_SETTING))
    {
        return quoted.split([' ', '\'']).next();
    }
    let found = BAD_SETTINGS.iter().find(|(words, _)| line.contains(words));
    found.map(|(_, setting)| *setting)
}

/// Builds a log line that says that the setting `name` was rejected, in a form that
/// [`rejected_setting`] recognises.
pub fn rejection(name: &str) -> String {
    format!("{BAD_LINE}{name}'")
}

/// For each vendor, the text that precedes the version in a store's log.
const VERSION_MARKS: [(Vendor, &str); 3] = [
    (Vendor::Valkey, "Valkey version="),
    (Vendor::Redis, "Redis version="),
    (Vendor::Kvrocks, "kvrocks version "),
];

pub fn release(log: &str) -> Option<Release> {
    VERSION_MARKS.into_iter().find_map(|(vendor, mark)| {
        let (_, rest) = log.split_once(mark)?;
        Some(Release::new(
            Some(vendor),
            rest.split_once([',', ' ', '\n'])?.0,
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hidden::Gist;

    #[test]
    fn the_gist_of_a_line_still_says_that_the_files_are_damaged() {
        for words in DAMAGED.iter().chain([&NEWER_FORMAT]) {
            let gist = Gist::of_text(&format!("7:M 10:00:00.000 # {words} 13 canary")).to_string();
            assert!(gist.contains(words) && !gist.contains("canary"), "{gist}");
        }
    }
}
