//! Provides the engine's Lua scripts for Kvrocks, with their placeholders filled in. Each Lua file
//! explains its purpose.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use sha1::{Digest as _, Sha1};

use super::vocabulary::VOCABULARY;
use crate::command::{Access, Class, Command, Keys, Scanned};
use crate::error_text::OLD_CURSOR;
use crate::lua::include_lua;

pub(super) static SCAN: LazyLock<String> = LazyLock::new(|| {
    let error = String::from_utf8_lossy(OLD_CURSOR[1..].trim_ascii_end());
    include_lua!("scan.lua").replace("OLD_CURSOR", &error)
});

pub(super) static ENCLOSURE: LazyLock<String> = LazyLock::new(|| {
    let text = include_lua!("enclosure.lua").replace("COMMANDS", &callable_commands());
    // Tag the script with its own digest, because a store may have been used by an engine of
    // another release since it started.
    let digest = Sha1::digest(&text);
    let release = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
    text.replace("RELEASE", &release.to_string())
});

/// Builds the Lua table of the commands that a script may call. Each key of the table lists command
/// names. Its value says whether these commands write, and where their keys are.
fn callable_commands() -> String {
    let mut groups = BTreeMap::<_, Vec<&str>>::new();
    for command in VOCABULARY.usable() {
        if let Some(keys) = key_fields(command) {
            // `PUBLISH` counts as a write, because Kvrocks puts each message into its write-ahead
            // log.
            let writes = command.access == Access::Write || command.name == "publish";
            groups.entry((writes, keys)).or_default().push(command.name);
        }
    }
    let entries = groups.iter().map(|((writes, keys), names)| {
        let writes = if *writes { "writes=1," } else { "" };
        format!("['{}']={{{writes}{keys}}}", names.join(" "))
    });
    format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
}

/// The positions of a command's keys, for `keys_of` in `enclosure.lua`; `None` if scripts may not
/// call the command.
fn key_fields(command: &Command) -> Option<String> {
    let keys = match (command.class, command.name) {
        // Forbid `ZMPOP`, because Kvrocks sends its answer to the connection instead of returning
        // it to the script.
        (_, "zmpop") => return None,
        (Class::Keyed(keys), _) => keys,
        (Class::Split(split), _) => split.keys(),
        (Class::Scan(Scanned::Key), _) => Keys::First,
        (Class::WholeRing(_) | Class::Scan(_), _)
        | (_, "echo" | "info" | "ping" | "publish" | "time") => return Some(String::new()),
        _ => return None,
    };
    let (first, last, step) = keys.fixed_places();
    let further = match keys {
        Keys::Counted(at) => return Some(format!("count={at}")),
        Keys::Streams => return Some("streams=1".to_owned()),
        Keys::CountedPairs => return None,
        Keys::CountedWithDestination => ",count=2",
        Keys::FirstAndStore => ",store=1",
        _ => "",
    };
    Some(format!("{first},{last},{step}{further}"))
}
