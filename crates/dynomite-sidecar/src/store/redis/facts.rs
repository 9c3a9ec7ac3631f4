//! Extracts the facts that the node's state machine needs from a store's `INFO`.

use dynomite_api::contract::{PORT_STORE_FEED, StoreFacts, StoreMake, StoreRole, StoredPosition};
use dynomite_lifecycle::{AppendFile, DonorObservation, ReplicaLink, StoreInfo};
use dynomite_protocol::store::Info;

/// Whether the last rewrite of the append-only file failed and no rewrite is running. During a
/// rewrite, the reported status may be outdated.
fn log_failed(info: &Info<'_>) -> bool {
    let failed = info.text("aof_last_bgrewrite_status") == "err";
    info.flag("aof_enabled") && failed && !info.flag("aof_rewrite_in_progress")
}

/// Whether the store is a replica of its own engine. That is the case on a follower, whose engine
/// passes on the leader's writes.
pub(crate) fn follows_feed(info: &Info<'_>) -> bool {
    info.follows(PORT_STORE_FEED)
}

/// The store's role as the node's state machine sees it. A store that replicates from its own
/// engine counts as a primary, because it copies no other node, and accepts every write from its
/// engine.
fn role(info: &Info<'_>) -> Option<StoreRole> {
    match info.text("role") {
        "master" => Some(StoreRole::Primary),
        "slave" | "replica" if follows_feed(info) => Some(StoreRole::Primary),
        "slave" | "replica" => Some(StoreRole::Replica),
        _ => None,
    }
}

/// The facts of the local store. Returns `None` if `INFO` has no `run_id`, because facts are valid
/// only for one run of the store's process.
pub(crate) fn store(info: &Info<'_>, complaint: Option<String>) -> Option<StoreInfo> {
    let run_id = info.text("run_id");
    if run_id.is_empty() {
        return None;
    }
    let role = role(info)?;
    let keys = info.total("keys");
    let facts = StoreFacts {
        run_id: run_id.to_owned(),
        version: info.version().to_owned(),
        make: Some(StoreMake::from(info.vendor())),
        modules: info.modules(),
        role,
        loading: info.flag("loading") || info.flag("async_loading"),
        keys,
        other_keys: keys.saturating_sub(info.count("keys")),
        used_memory_bytes: info.number("used_memory"),
        max_memory_bytes: info.number("maxmemory"),
        replication_offset: info.number("master_repl_offset"),
        complaint: complaint
            .or_else(|| failed_append(info))
            .or_else(|| out_of_memory(info)),
    };
    Some(StoreInfo {
        facts,
        empty: info.is_empty(),
        is_fed: follows_feed(info),
        all_keys: info.all_keys(),
        durable: !info.awaits_rewrite(),
        needs_restart: has_stale_error(info),
        applied_position: StoredPosition::Unread,
        changes: info.number("rdb_changes_since_last_save"),
        rejected_effects: info.number("unexpected_error_replies"),
        saving: info.flag("rdb_bgsave_in_progress"),
        saved_at: info.text("rdb_last_save_time").parse().ok(),
        log_failed: log_failed(info),
        append_file: info.flag("aof_enabled").then(|| AppendFile {
            bytes: info.number("aof_current_size"),
            base_bytes: info.number("aof_base_size"),
            data_bytes: info.number("used_memory_dataset"),
            is_rewriting: info.flag("aof_rewrite_in_progress")
                || info.flag("aof_rewrite_scheduled"),
        }),
        refused_writes: info.errors("OOM"),
        replication_id: info.text("master_replid").to_owned(),
        link: (role == StoreRole::Replica).then(|| link(info)),
        left: left(info).filter(|_| !follows_feed(info)),
    })
}

/// The store's previous replication id, and the last offset under that id. `INFO` reports the next
/// offset, so this subtracts 1.
fn left(info: &Info<'_>) -> Option<(String, u64)> {
    let next: u64 = info.text("second_repl_offset").parse().ok()?;
    Some((info.text("master_replid2").to_owned(), next.checked_sub(1)?))
}

fn link(info: &Info<'_>) -> ReplicaLink {
    let total = info.number("master_sync_total_bytes");
    ReplicaLink {
        up: info.text("master_link_status") == "up",
        copying: info.flag("master_sync_in_progress"),
        bytes_done: info.number("master_sync_read_bytes"),
        bytes_total: (total > 0).then_some(total),
        // `INFO` does not count full copies. The sidecar counts them as it relays the donor's
        // stream, and fills in this field later.
        copies: 0,
        offset: info.number("slave_repl_offset"),
    }
}

/// Reports a failed AOF write. `PING` does not always show it: a Redis 6 replica answers `PING`
/// while it cannot append, and keeps those writes in memory.
fn failed_append(info: &Info<'_>) -> Option<String> {
    (info.flag("aof_enabled") && info.text("aof_last_write_status") == "err")
        .then(|| "MISCONF Errors writing to the AOF file".to_owned())
}

/// Whether the store is stuck with an outdated AOF write error. Only a successful append clears
/// that error. But a rewrite can remove the failed write from the buffer, so that there is nothing
/// to append. The store then refuses all writes, although its files have all its data.
fn has_stale_error(info: &Info<'_>) -> bool {
    failed_append(info).is_some()
        && !info.awaits_rewrite()
        && info.number("aof_buffer_length") == 0
        && info.number("aof_current_size") == info.number("aof_base_size")
}

/// Reports a store that has reached `maxmemory`. Such a store refuses writes, but `PING` does not
/// show that.
fn out_of_memory(info: &Info<'_>) -> Option<String> {
    let limit = info.number("maxmemory");
    let full = limit > 0
        && info.number("used_memory") >= limit
        && info.text("maxmemory_policy") == "noeviction";
    full.then(|| format!("OOM the store has reached its {limit} bytes and refuses writes"))
}

/// Why the store is too busy for another fork, if it is.
pub(crate) fn forks(info: &Info<'_>) -> Option<String> {
    let jobs = [
        ("rdb_bgsave_in_progress", "the store is saving"),
        ("aof_rewrite_in_progress", "the store is rewriting its AOF"),
        (
            "aof_rewrite_scheduled",
            "the store is about to rewrite its AOF",
        ),
        ("loading", "the store is loading"),
    ];
    if let Some((_, words)) = jobs.iter().find(|(name, _)| info.flag(name)) {
        return Some((*words).to_owned());
    }
    let copied = info.numbered("slave").any(|line| {
        let begins = ["state=wait_bgsave", "state=send_bulk"];
        begins.iter().any(|state| line.contains(state))
    });
    copied.then(|| "another node copies the store".to_owned())
}

/// The facts of a donor's store. `refuses` is its error reply to `PING`, if any.
pub(crate) fn donor(info: &Info<'_>, refuses: Option<String>) -> Option<DonorObservation> {
    let run_id = info.text("run_id");
    let replication_id = info.text("master_replid");
    let offset = info.text("master_repl_offset").parse().ok()?;
    if run_id.is_empty() || replication_id.is_empty() {
        return None;
    }
    Some(DonorObservation {
        run_id: run_id.to_owned(),
        replication_id: replication_id.to_owned(),
        offset,
        keys: info.total("keys"),
        primary: role(info) == Some(StoreRole::Primary),
        data_bytes: info.number("used_memory_dataset"),
        refuses,
        accepted: None,
        order: None,
        reports: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRIMARY: &str = "# Server\r\nredis_version:7.0.15\r\nrun_id:abc\r\n\
        # Memory\r\nused_memory:1000\r\nmaxmemory:0\r\nmaxmemory_policy:noeviction\r\n\
        # Persistence\r\nloading:0\r\nasync_loading:0\r\n\
        # Replication\r\nrole:master\r\nmaster_replid:r1\r\nmaster_repl_offset:42\r\n\
        # Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=0\r\n";

    #[test]
    fn a_primary_is_read() {
        let sight = store(&Info::parse(PRIMARY), None).expect("is an INFO");
        assert_eq!(sight.facts.run_id, "abc");
        assert_eq!(sight.facts.version, "7.0.15");
        assert_eq!(sight.facts.keys, 3);
        assert_eq!(sight.facts.replication_offset, 42);
        assert!(!sight.empty);
        assert_eq!((sight.link, sight.left), (None, None));
        assert_eq!(sight.facts.complaint, None);
    }

    #[test]
    fn a_version_comes_with_its_vendor() {
        let facts = |text: &str| {
            let facts = store(&Info::parse(text), None).expect("is an INFO").facts;
            (facts.make, facts.version)
        };
        let redis = PRIMARY.replace("7.0.15", "8.0.1");
        assert_eq!(facts(&redis), (Some(StoreMake::Redis), "8.0.1".to_owned()));
        // Valkey reports a compatible Redis version first, which must not be taken for its own.
        let valkey = PRIMARY.replace(
            "7.0.15",
            "7.2.4\r\nserver_name:valkey\r\nvalkey_version:8.0.1",
        );
        assert_eq!(
            facts(&valkey),
            (Some(StoreMake::Valkey), "8.0.1".to_owned())
        );
    }

    #[test]
    fn a_log_that_cannot_be_written_is_told_from_one_that_is_being_written() {
        let sight = |lines: &str| {
            let text = format!("{PRIMARY}aof_enabled:1\r\n{lines}");
            let sight = store(&Info::parse(&text), None).expect("is an INFO");
            (sight.durable, sight.log_failed)
        };
        assert_eq!(sight("aof_last_bgrewrite_status:ok\r\n"), (true, false));
        let err = "aof_last_bgrewrite_status:err\r\n";
        let goes_on = format!("aof_rewrite_in_progress:1\r\n{err}");
        assert_eq!(sight(&goes_on), (false, false));
        let waits = format!("aof_rewrite_scheduled:1\r\n{err}");
        assert_eq!(sight(&waits), (false, true));
    }

    #[test]
    fn a_replica_follows_its_own_offset() {
        let text = "run_id:abc\r\nrole:slave\r\nmaster_link_status:up\r\n\
            master_sync_in_progress:0\r\nslave_read_repl_offset:99\r\nslave_repl_offset:40\r\n\
            master_replid:r1\r\nmaster_repl_offset:40\r\n";
        let sight = store(&Info::parse(text), None).expect("is an INFO");
        let link = sight.link.expect("is a replica");
        assert!(link.up && !link.copying);
        assert_eq!(link.offset, 40, "applied, not read");
        assert!(sight.empty);
    }

    #[test]
    fn a_replica_that_became_a_primary_says_where_it_left_its_donor() {
        let never = "master_replid2:0000\r\nsecond_repl_offset:-1\r\n";
        let once = "master_replid2:r0\r\nsecond_repl_offset:1001\r\n";
        let left = |more: &str| {
            let text = format!("{PRIMARY}{more}");
            store(&Info::parse(&text), None).expect("is an INFO").left
        };
        assert_eq!(left(never), None);
        assert_eq!(left(once), Some(("r0".to_owned(), 1000)));
    }

    #[test]
    fn keys_outside_database_0_are_seen_too() {
        for (first, other_keys) in [("db0", 4), ("db3", 7)] {
            let text =
                PRIMARY.replace("db0", first) + "db1:keys=1\r\ndb2:keys=9\r\ndb16:keys=4\r\n";
            let info = Info::parse(&text);
            let sight = store(&info, None).expect("is an INFO");
            assert_eq!((sight.facts.keys, sight.facts.other_keys), (7, other_keys));
            assert_eq!(donor(&info, None).expect("is an INFO").keys, 7);
            assert!(!sight.empty);
        }
    }

    #[test]
    fn only_an_error_that_has_outlasted_a_rewrite_needs_a_restart() {
        let stale = "run_id:a\r\nrole:master\r\naof_enabled:1\r\naof_rewrite_scheduled:0\r\n\
                     aof_last_bgrewrite_status:ok\r\naof_last_write_status:err\r\n\
                     aof_current_size:2447\r\naof_base_size:2447\r\naof_buffer_length:0\r\n";
        let needs_restart = |text: &str| {
            let sight = store(&Info::parse(text), None).expect("is an INFO");
            sight.needs_restart
        };
        assert!(needs_restart(stale));
        for (from, to) in [
            ("last_write_status:err", "last_write_status:ok"),
            ("bgrewrite_status:ok", "bgrewrite_status:err"),
            ("scheduled:0", "scheduled:1"),
            ("buffer_length:0", "buffer_length:31"),
            ("current_size:2447", "current_size:2478"),
        ] {
            assert!(!needs_restart(&stale.replace(from, to)), "{to}");
        }
    }

    #[test]
    fn a_full_store_complains() {
        let text = PRIMARY.replace("maxmemory:0", "maxmemory:900");
        let sight = store(&Info::parse(&text), None).expect("is an INFO");
        assert!(
            sight
                .facts
                .complaint
                .is_some_and(|text| text.starts_with("OOM"))
        );
    }

    #[test]
    fn text_without_a_run_id_gives_no_facts() {
        for text in [
            "",
            "# Server\r\n",
            "run_id:\r\nrole:master\r\n",
            "run_id:a\r\n",
        ] {
            assert_eq!(store(&Info::parse(text), None), None, "{text:?}");
            assert_eq!(donor(&Info::parse(text), None), None, "{text:?}");
        }
    }

    #[test]
    fn only_a_replica_of_the_feed_counts_as_a_primary() {
        for (port, is_primary) in [(22123, true), (22122, false)] {
            let role = format!("role:slave\r\nmaster_port:{port}\r\nsecond_repl_offset:9");
            let text = PRIMARY.replace("role:master", &role);
            let info = Info::parse(&text);
            let own = store(&info, None).expect("is an INFO");
            let donor = donor(&info, None).expect("is an INFO");
            let seen = [
                own.facts.role == StoreRole::Primary,
                own.link.is_none(),
                own.left.is_none(),
                donor.primary,
            ];
            assert_eq!(seen, [is_primary; 4], "{port}");
        }
    }
}
