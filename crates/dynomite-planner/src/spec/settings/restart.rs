//! Decides which settings are applied live, and which need a new pod.

use dynomite_api::contract::SettingsByName;
use dynomite_protocol::store::Ability;
use dynomite_protocol::store::lifted_limits::MAX_CLIENTS_RECORD;
use serde::Serialize;

use super::runs_our_engine;
use crate::helpers::digest;
use crate::spec::cluster::Cluster;

/// The settings that Redis and Valkey read only when they start. If this list misses such a
/// setting, the node still reports it as waiting for a restart.
const STORE_RESTART: &[&str] = &[
    "aclfile",
    "always-show-logo",
    "aof_rewrite_cpulist",
    "aof-rewrite-cpulist",
    "appenddirname",
    "appendfilename",
    "bgsave_cpulist",
    "bgsave-cpulist",
    "bio_cpulist",
    "bio-cpulist",
    "databases",
    "disable-thp",
    "enable-debug-command",
    "enable-module-command",
    "enable-protected-configs",
    "io-threads",
    "io-threads-do-reads",
    "server_cpulist",
    "server-cpulist",
    "set-proc-title",
    "socket-mark-id",
    "syslog-enabled",
    "syslog-facility",
    "syslog-ident",
    "tcp-backlog",
];

/// The name under which a node reports a change of its memory limit for data.
const MEMORY: &str = "maxmemory";

/// Whether the operator replaces a pod whose node reports these settings as waiting for a restart.
///
/// It does so for a setting that is part of the pod's revision. If a new pod still reports such a
/// setting, the pod has started with the old configuration that was saved on its volume. It also
/// does so for a setting that was removed from the spec, which only a restart resets to its default.
pub(crate) fn restart_is_decided(cluster: &Cluster, reported: &[String]) -> bool {
    reported.iter().any(|name| match name.split_once('.') {
        Some(("dynomite", _)) => true,
        Some(("store", key)) => {
            let is_removed = !cluster.store.settings.contains_key(key);
            key == "persistence" || is_removed || is_read_at_start(cluster, key)
        }
        _ => false,
    })
}

/// Translates the names of the settings that a node reports as waiting for a restart into the names
/// of the spec's fields.
pub(crate) fn field_names(reported: &[String]) -> Vec<String> {
    let has_max_clients = reported
        .iter()
        .any(|it| it.eq_ignore_ascii_case("store.maxclients"));
    let field = |name: &String| match name.split_once('.') {
        Some(("store", MAX_CLIENTS_RECORD)) if has_max_clients => None,
        Some(("store", "persistence")) | None => Some(name.clone()),
        Some(("store", MEMORY)) => Some("store.resources.limits.memory".to_owned()),
        Some(("dynomite", "timeout")) => Some("dynomite.timeoutMilliseconds".to_owned()),
        Some((part, key)) => Some(format!("{part}.settings.{key}")),
    };
    reported.iter().filter_map(field).collect()
}

fn is_read_at_start(cluster: &Cluster, key: &str) -> bool {
    !cluster.store.kind.has(Ability::LiveSettings)
        || STORE_RESTART.contains(&key.to_ascii_lowercase().as_str())
}

/// The value that is hashed in place of the real timeout, if the engine can change its timeout
/// without a restart. It equals the default timeout, so that the digests of pods from older
/// releases still match.
const UNCHANGED_TIMEOUT_MS: u32 = 5000;

/// The settings that need a restart. Their digest is part of the pod's revision.
#[derive(Serialize)]
struct NeedsRestart<'a> {
    engine_timeout_ms: u32,
    engine: &'a SettingsByName,
    #[serde(skip_serializing_if = "Option::is_none")]
    netflix: Option<&'a dynomite_api::crd::NetflixSpec>,
    store: SettingsByName,
    #[serde(skip_serializing_if = "Option::is_none")]
    store_memory: Option<u64>,
}

/// A digest of the settings that need a restart: all engine settings, and the store settings that
/// are read at startup. The timeout is left out for this project's engine, which changes it without
/// a restart.
pub(crate) fn restart_digest(cluster: &Cluster) -> String {
    let store = &cluster.store.settings;
    let live = runs_our_engine(&cluster.spec, &cluster.defaults);
    digest(&NeedsRestart {
        engine_timeout_ms: if live {
            UNCHANGED_TIMEOUT_MS
        } else {
            cluster.engine.timeout_ms
        },
        engine: &cluster.engine.settings,
        netflix: cluster.access.tls.netflix.as_ref(),
        store_memory: is_read_at_start(cluster, MEMORY).then_some(cluster.store.max_memory_bytes),
        store: store
            .iter()
            .filter(|(key, _)| is_read_at_start(cluster, key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
    })
}
