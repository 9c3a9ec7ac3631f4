//! `INFO` for clients: the contacted node's store, with the key counts of the whole ring.
//!
//! Clients use `INFO` as a health check. So it is answered while a token has no replica in service,
//! but without key counts; and by another replica while the own store is away.

use bytes::Bytes;
use dynomite_protocol::resp::{reply, write};
use dynomite_protocol::store::Info;

use crate::error_text;

const HEADING: &str = "# Keyspace\r\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyCounts {
    /// The own store has all keys, or the client asks for no counts.
    Own,
    /// The further parts; without them the counts are left out.
    Ring,
    /// The same, but the client asks for nothing else: without counts it gets an error.
    RingOnly,
}

/// The answer from the own store's `INFO`, and the `INFO keyspace` of each token.
pub(super) fn merged(counts: KeyCounts, own: &Bytes, tokens: &[Bytes]) -> Bytes {
    let own = as_primary(own);
    if counts == KeyCounts::Own || reply::is_error(&own) {
        return without_other_databases(own);
    }
    let error = tokens.iter().find(|answer| reply::is_error(answer));
    match (error, tokens.is_empty(), counts) {
        (None, false, _) => with_counts(&own, Some(&sum(tokens))),
        (Some(error), _, KeyCounts::RingOnly) => error.clone(),
        (None, _, KeyCounts::RingOnly) => error_text::reply(error_text::NO_COUNTS),
        _ => with_counts(&own, None),
    }
}

/// Clients have only database 0. The engine keeps its own keys in the other databases.
fn without_other_databases(info: Bytes) -> Bytes {
    let is_other = |line: &str| is_count(line) && !line.starts_with("db0:");
    let text = reply::string(&info).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    if !text.lines().any(is_other) {
        return info;
    }
    let kept: String = text
        .split_inclusive('\n')
        .filter(|line| !is_other(line))
        .collect();
    write::bulk_reply(kept.as_bytes())
}

fn is_count(line: &str) -> bool {
    line.starts_with("db") && line.contains(":keys=")
}

/// A follower's `INFO` for a client. Clients that see a replica refuse to write to the node.
fn as_primary(info: &Bytes) -> Bytes {
    let text = reply::string(info);
    let text = text.as_deref().map(String::from_utf8_lossy);
    let Some(text) = text.filter(|text| text.contains("role:slave")) else {
        return info.clone();
    };
    let of_replica = [
        "master_host",
        "master_port",
        "master_link",
        "master_last",
        "master_sync",
        "slave_",
        "replica_announced",
    ];
    let lines = text.split_inclusive('\n');
    let kept: String = lines
        .filter(|line| !of_replica.iter().any(|name| line.starts_with(name)))
        .collect();
    write::bulk_reply(kept.replace("role:slave", "role:master").as_bytes())
}

/// An answer to `INFO` with another line of key counts, or without that section.
pub(crate) fn with_counts(info: &Bytes, line: Option<&str>) -> Bytes {
    let whole = String::from_utf8_lossy(info);
    let text = whole.split_once("\r\n").map(|(_, text)| text);
    let text = text.and_then(|text| text.strip_suffix("\r\n"));
    let Some((before, rest)) = text.and_then(|text| text.split_once(HEADING)) else {
        return info.clone();
    };
    // Kvrocks has further lines in this section, before and after the counts.
    let after: String = rest
        .split_inclusive('\n')
        .filter(|line| !is_count(line))
        .collect();
    let section = line.map_or_else(String::new, |line| format!("{HEADING}{line}"));
    write::bulk_reply(format!("{before}{section}{after}").as_bytes())
}

/// The line for database 0; empty without keys, as in Redis.
fn sum(tokens: &[Bytes]) -> String {
    let (mut keys, mut expires, mut time_to_live) = (0, 0, 0);
    for answer in tokens {
        let text = String::from_utf8_lossy(answer);
        let info = Info::parse(&text);
        let field = |name| u128::from(info.count(name));
        keys += field("keys");
        expires += field("expires");
        time_to_live += field("expires") * field("avg_ttl");
    }
    if keys == 0 {
        return String::new();
    }
    let average = time_to_live / expires.max(1);
    format!("db0:keys={keys},expires={expires},avg_ttl={average}\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(counts: &str) -> Bytes {
        write::bulk_reply(format!("# Server\r\na:1\r\n\r\n{counts}").as_bytes())
    }

    #[test]
    fn key_counts_are_those_of_all_tokens_or_are_left_out() {
        let one = info("# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=40\r\n");
        let other = info("# Keyspace\r\ndb0:keys=4,expires=3,avg_ttl=80,subexpiry=0\r\n");
        let all = [one.clone(), other, info("# Keyspace\r\n")];
        assert_eq!(
            merged(KeyCounts::Ring, &one, &all),
            info("# Keyspace\r\ndb0:keys=7,expires=4,avg_ttl=70\r\n")
        );
        let error = error_text::reply(error_text::STATE);
        let some = [one.clone(), error.clone()];
        assert_eq!(merged(KeyCounts::Ring, &one, &some), info(""));
        assert_eq!(merged(KeyCounts::Ring, &one, &[]), info(""));
        assert_eq!(merged(KeyCounts::RingOnly, &one, &some), error);
        assert_eq!(
            merged(KeyCounts::RingOnly, &one, &[]),
            error_text::NO_COUNTS
        );
    }
}
