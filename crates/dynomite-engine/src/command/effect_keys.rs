//! Which keys a command writes when it appears in a store's replication stream.

/// Commands with arguments, of which none is a key.
pub(crate) const KEYLESS_EFFECTS: &[&str] =
    &["function", "publish", "script", "select", "spublish"];

/// The keys that the command `name` may write, out of the places of all its keys.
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
