//! Lists all intended differences between a ring and a standalone Redis or Valkey.

use dynomite_rig::Answer;

use self::Difference::{Events, NotCompared, Refusal, StoreFault};

enum Difference {
    /// These commands are not compared, so no random requests are generated for them.
    NotCompared(&'static str),
    /// The ring may refuse a deliberately malformed request in database 0, with an error that
    /// contains this text.
    Refusal(&'static str),
    /// The store has a bug. A test case is skipped if the standalone store's answer contains this
    /// text.
    StoreFault(&'static str),
    /// Stream trims with one of these arguments cause different keyspace events in a ring.
    Events(&'static str),
}

/// Each difference with its reason.
#[rustfmt::skip]
const DIFFERENCES: &[(Difference, &str)] = &[
    (NotCompared("dyno_config:conn_consistency dyno_rescale:obstacles"), "no store has these commands"),
    (NotCompared("monitor"), "its lines have times and addresses"),
    (NotCompared("readonly readwrite asking cluster clusterscan trimslots"), "they belong to Redis Cluster"),
    (NotCompared("wait waitaof"), "a bare store has no replicas"),
    (
        NotCompared(
            "bgrewriteaof bgsave commandlog debug failover hotkeys migrate pfdebug pfselftest psync replconf replicaof \
            restore-asking save shutdown slaveof swapdb sync"
        ),
        "they concern one store, so a ring refuses them",
    ),
    (Refusal("Empty keys are not supported"), "Netflix's engine disconnects on them"),
    (Refusal("CROSSSLOT"), "the keys are on several nodes"),
    (Refusal("Keys in the script cannot span multiple nodes"), "the same"),
    (Refusal("undeclared key"), "the key may be on another node"),
    (StoreFault("NOSUB"), "Valkey 8.0.1 alone refuses to unsubscribe a client that has no subscription"),
    (Events("delref acked"), "such a trim can damage a stream, so the ring deletes the entries, and says `xdel`"),
];

fn all() -> impl Iterator<Item = &'static Difference> {
    DIFFERENCES.iter().map(|(difference, _)| difference)
}

pub(super) fn says(answer: &Answer, words: &str) -> bool {
    answer.error().is_some_and(|text| text.contains(words))
}

pub(super) fn is_not_compared(name: &str) -> bool {
    all().any(|it| matches!(it, NotCompared(names) if names.split(' ').any(|it| it == name)))
}

pub(super) fn is_refusal(answer: &Answer) -> bool {
    all().any(|it| matches!(it, Refusal(words) if says(answer, words)))
}

pub(super) fn is_store_fault(answer: &Answer) -> bool {
    all().any(|it| matches!(it, StoreFault(words) if says(answer, words)))
}

pub(super) fn has_other_events(request: &[String]) -> bool {
    let is_trim = ["xtrim", "xadd"]
        .iter()
        .any(|it| request[0].eq_ignore_ascii_case(it));
    let has = |word: &str| request.iter().any(|it| it == word);
    is_trim && all().any(|it| matches!(it, Events(words) if words.split(' ').any(has)))
}
