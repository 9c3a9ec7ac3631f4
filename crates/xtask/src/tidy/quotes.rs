//! Keeps users' data out of logs and reports. Keys, values and the replies of stores are passed
//! around as bytes, which do not implement `Display`. So a log message can contain them only after
//! a conversion to text. This check allows such conversions only in the listed files.

use super::Findings;
use super::rust_source::Source;

const CONVERSIONS: [&str; 2] = ["from_utf8_lossy", "escape_ascii"];

/// The crates that see users' data, and write logs or reports.
const CRATES: [&str; 7] = [
    "engine", "order", "protocol", "recovery", "server", "sidecar", "snapshot",
];

/// The files or folders that may convert bytes to text, as `crate/path below src`, grouped by what
/// they convert.
#[rustfmt::skip]
const ALLOWED: [&str; 6] = [
    // These files convert a request or a reply. The text goes only to the client that sent the
    // request.
    "engine/answer/ engine/command/ engine/error_text.rs engine/feature/blocking/attempt.rs \
     engine/feature/client_list/ engine/feature/connection.rs engine/feature/description.rs \
     engine/feature/separable.rs engine/feature/tracking/options.rs engine/session/client_line.rs \
     engine/store/kvrocks/scripts.rs",
    // This file converts a request for a `MONITOR` client, whose user may read all keys anyway.
    "engine/feature/pubsub/monitor.rs",
    // These files convert keys, to show them to the administrator who asked for them through
    // `kubectl exec`.
    "recovery/key_tools/",
    // These files convert only a store's statistics and settings, and numbers in its replies.
    "engine/feature/census.rs engine/feature/used_keys.rs engine/replicate/classical/cuts.rs \
     engine/store/kvrocks/order/replies.rs engine/store/redis/order/replica_buffer.rs \
     engine/store/redis/order/replies.rs engine/store/side_connection.rs server/driver/store_activity.rs \
     server/driver/store_limits.rs sidecar/store/memcached/connection.rs sidecar/store/memcached/stats.rs \
     sidecar/store/redis/backup/bgsave.rs sidecar/store/resp/ sidecar/fixture/ snapshot/rdb/verifier.rs",
    // These files convert only Dynomite's own protocols and files.
    "engine/replicate/ordered/channels.rs order/local/rescued_writes.rs protocol/replication.rs \
     server/netflix_cipher/shared_key.rs server/seeds_provider.rs sidecar/certificates.rs \
     sidecar/engine_rest.rs sidecar/plain_port/forwarded_metrics.rs sidecar/run/engine_task.rs \
     snapshot/tar_stream.rs",
    // These files convert a store's reply or log line into a `Gist`, which is the same text with
    // users' data redacted.
    "protocol/hidden/ sidecar/launch/exit.rs",
];

pub(crate) fn check(sources: &[Source]) -> Findings {
    let mut found = Vec::new();
    for source in sources.iter().filter(|it| is_checked(it)) {
        let path = source.path.display();
        let converts = |name: &String| CONVERSIONS.contains(&name.as_str());
        for call in source
            .shipped_names()
            .filter(|it| it.segments.iter().any(converts))
        {
            found.push(format!(
                "{path}:{}: bytes become text here: for a message use `Gist`, or else list the file in tidy/quotes.rs",
                call.line
            ));
        }
    }
    found
}

fn is_checked(source: &Source) -> bool {
    let path = source.path.to_string_lossy();
    let parts = path.strip_prefix("crates/dynomite-");
    let Some((package, file)) = parts.and_then(|it| it.split_once("/src/")) else {
        return false;
    };
    let name = format!("{package}/{file}");
    let mut allowed = ALLOWED.iter().flat_map(|it| it.split(' '));
    CRATES.contains(&package) && !source.is_test() && !allowed.any(|it| name.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conversion_is_found_outside_the_listed_files() {
        for (path, findings) in [
            ("crates/dynomite-engine/src/rescale/duty.rs", 1),
            ("crates/dynomite-engine/src/answer/info.rs", 0),
            ("crates/dynomite-engine/src/tests/world.rs", 0),
            ("crates/kubectl-dynomite/src/store.rs", 0),
        ] {
            let source = Source::new(path.into(), "fn f() { warn!(key = %key.escape_ascii()); }");
            assert_eq!(check(&[source]).len(), findings, "{path}");
        }
    }
}
