//! Builds the `INFO` answer for clients. It is the `INFO` of the contacted node's store, with the
//! key counts of the whole ring.
//!
//! Clients use `INFO` as a health check, so it must work during failures. If a token has no replica
//! in service, the answer omits the key counts. If this node's store is down, another replica
//! answers.

use std::borrow::Cow;

use bytes::Bytes;
use dynomite_protocol::database::{Database, StoreDatabase};
use dynomite_protocol::resp::{reply, write};
use dynomite_protocol::store::Info;

use crate::error_text;

const HEADING: &str = "# Keyspace\r\n";

/// The replication section that clients see in `INFO`. It describes a primary that has never had
/// replicas, as the answer to `ROLE` does on every node.
const REPLICATION: &str = "# Replication\r\nrole:master\r\nconnected_slaves:0\r\n\
    master_failover_state:no-failover\r\n\
    master_replid:0000000000000000000000000000000000000000\r\n\
    master_replid2:0000000000000000000000000000000000000000\r\n\
    master_repl_offset:0\r\nsecond_repl_offset:-1\r\nrepl_backlog_active:0\r\nrepl_backlog_size:0\r\n\
    repl_backlog_first_byte_offset:0\r\nrepl_backlog_histlen:0\r\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyCounts {
    /// The local store's answer is enough: that store has all keys, or the client did not ask for
    /// key counts.
    Own,
    /// The key counts come from one extra request per token. If any of these fails, the counts are
    /// left out.
    Ring,
    /// Like `Ring`, but the client asked only for key counts, so it gets an error if they are
    /// unavailable.
    RingOnly,
}

/// Builds the answer from the local store's `INFO` and the `INFO keyspace` of each token.
pub(super) fn merged(
    counts: KeyCounts,
    first: Option<usize>,
    own: &Bytes,
    tokens: &[Bytes],
) -> Bytes {
    let own = as_primary(own);
    if counts == KeyCounts::Own || reply::is_error(&own) {
        return with_clients_databases(own, first.is_some());
    }
    let error = tokens.iter().find(|answer| reply::is_error(answer));
    match (error, tokens.is_empty(), counts) {
        (None, false, _) => {
            let further = first
                .and_then(|it| tokens.get(it))
                .map(|it| further_counts(it));
            with_counts(&own, Some(&(sum(tokens) + &further.unwrap_or_default())))
        }
        (Some(error), _, KeyCounts::RingOnly) => error.clone(),
        (None, _, KeyCounts::RingOnly) => error_text::reply(error_text::NO_COUNTS),
        _ => with_counts(&own, None),
    }
}

/// Removes the key counts of the engine's internal databases from a store's `INFO`.
pub(crate) fn with_clients_databases(info: Bytes, has_further: bool) -> Bytes {
    let text = String::from_utf8_lossy(&info);
    let counts = text.split_inclusive('\n').filter(|line| is_count(line));
    let (zero, others): (String, String) = counts.partition(|line| line.starts_with("db0:"));
    if others.is_empty() {
        return info;
    }
    let further = has_further.then(|| further_counts(others.as_bytes()));
    with_counts(&info, Some(&(zero + &further.unwrap_or_default())))
}

/// The store's key count lines for databases 1 to 15, with the database numbers that clients use.
fn further_counts(info: &[u8]) -> String {
    let text = String::from_utf8_lossy(info);
    let line = |database: Database| {
        let counts = Info::parse(&text).text(&format!("db{}", database.in_store()));
        (!counts.is_empty()).then(|| format!("db{database}:{counts}\r\n"))
    };
    Database::all().skip(1).filter_map(line).collect()
}

fn is_count(line: &str) -> bool {
    line.starts_with("db") && line.contains(":keys=")
}

/// Rewrites a line of the section `keysizes` to the database number that clients use. Returns
/// `None` for an internal database of the engine.
fn renumbered(line: &str) -> Option<Cow<'_, str>> {
    let parts = line
        .strip_prefix("db")
        .and_then(|it| it.split_once("_distrib_"));
    let Some((number, rest)) = parts else {
        return Some(line.into());
    };
    let database = StoreDatabase(number.parse().ok()?).for_clients()?;
    Some(format!("db{database}_distrib_{rest}").into())
}

/// Rewrites a store's `INFO` so that the store looks like a primary without replicas. Clients that
/// see a follower's replica role refuse to write. A leader's store lists its engine as a replica,
/// and some clients would `WAIT` for that replica.
pub(crate) fn as_primary(info: &Bytes) -> Bytes {
    let Some(text) = reply::string(info) else {
        return info.clone();
    };
    let text = String::from_utf8_lossy(&text);
    let mut text: String = text.split_inclusive('\n').filter_map(renumbered).collect();
    if let Some((before, rest)) = text.split_once("# Replication\r\n") {
        let lines = rest.split_inclusive('\n');
        let after: String = lines.skip_while(|line| line.contains(':')).collect();
        text = format!("{before}{REPLICATION}{after}");
    }
    write::bulk_reply(text.as_bytes())
}

/// Replaces the key counts in an answer to `INFO` with `line`. `None` removes the keyspace section.
pub(crate) fn with_counts(info: &Bytes, line: Option<&str>) -> Bytes {
    let whole = String::from_utf8_lossy(info);
    let text = whole.split_once("\r\n").map(|(_, text)| text);
    let text = text.and_then(|text| text.strip_suffix("\r\n"));
    let Some((before, rest)) = text.and_then(|text| text.split_once(HEADING)) else {
        return info.clone();
    };
    // Keep the section's other lines, because Kvrocks has some before and after the key counts.
    let after: String = rest
        .split_inclusive('\n')
        .filter(|line| !is_count(line))
        .collect();
    let section = line.map_or_else(String::new, |line| format!("{HEADING}{line}"));
    write::bulk_reply(format!("{before}{section}{after}").as_bytes())
}

/// Adds up the key counts of all tokens into the line for database 0. The line is empty if there
/// are no keys, as in Redis.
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
    fn only_the_first_group_counts_for_further_databases() {
        let one = info("# Keyspace\r\ndb1:keys=1\r\ndb3:keys=5\r\ndb16:keys=2\r\n");
        let all = [info("# Keyspace\r\ndb3:keys=9\r\n"), one.clone()];
        let shown = info("# Keyspace\r\ndb1:keys=2\r\ndb3:keys=5\r\n");
        assert_eq!(merged(KeyCounts::Ring, Some(1), &one, &all), shown);
        assert_eq!(merged(KeyCounts::Own, Some(0), &one, &[]), shown);
        assert_eq!(merged(KeyCounts::Own, None, &one, &[]), info(HEADING));
    }

    #[test]
    fn key_counts_are_those_of_all_tokens_or_are_left_out() {
        let one = info("# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=40\r\n");
        let other = info("# Keyspace\r\ndb0:keys=4,expires=3,avg_ttl=80,subexpiry=0\r\n");
        let all = [one.clone(), other, info("# Keyspace\r\n")];
        assert_eq!(
            merged(KeyCounts::Ring, None, &one, &all),
            info("# Keyspace\r\ndb0:keys=7,expires=4,avg_ttl=70\r\n")
        );
        let error = error_text::reply(error_text::STATE);
        let some = [one.clone(), error.clone()];
        assert_eq!(merged(KeyCounts::Ring, None, &one, &some), info(""));
        assert_eq!(merged(KeyCounts::Ring, None, &one, &[]), info(""));
        assert_eq!(merged(KeyCounts::RingOnly, None, &one, &some), error);
        assert_eq!(
            merged(KeyCounts::RingOnly, None, &one, &[]),
            error_text::NO_COUNTS
        );
    }
}
