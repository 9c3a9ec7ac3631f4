//! Determines which keys a command writes when it appears in a store's replication stream.

/// The commands in a store's replication stream that have arguments but no keys.
pub(crate) const KEYLESS_EFFECTS: &[&str] =
    &["function", "publish", "script", "select", "spublish"];

/// Given the positions of all keys of the command `name`, returns the positions of the keys that it
/// may write.
pub(crate) fn without_sources<'a>(name: &str, places: &'a [usize]) -> &'a [usize] {
    match (name, places) {
        ("copy" | "georadius" | "georadiusbymember" | "sort", [_, destinations @ ..]) => {
            destinations
        }
        ("bitop" | "cms.merge" | "tdigest.merge", [_, ..]) => &places[..1],
        (_, [_, ..]) if name.ends_with("store") => &places[..1],
        _ => places,
    }
}
