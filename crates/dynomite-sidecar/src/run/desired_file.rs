//! Reads the node's configuration (the desired document) from a file, for a node that runs without
//! an operator.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{ConsistencyLevel, NodeDesired, Persistence};
use dynomite_api::settings::EffectiveSettings;
use dynomite_protocol::hidden::without_value;
use dynomite_protocol::store::Ability;
use tokio::sync::{mpsc, oneshot, watch};

use crate::driver_channels::{Input, SidecarView};
use crate::site::Site;

/// How often the file is polled. The interval is short because it delays each start of a ring
/// outside Kubernetes. Such a ring gets its permission to serve through this file.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Watches the file with the node's configuration, and sends each new version to the sidecar's main
/// loop.
pub(super) struct DesiredFile {
    pub(super) path: PathBuf,
    pub(super) site: Arc<Site>,
    pub(super) view: watch::Receiver<SidecarView>,
    pub(super) inputs: mpsc::Sender<Input>,
    /// The result of the last read. Unchanged content is not sent again, even if it was refused.
    pub(super) seen: Option<Result<Vec<u8>, io::ErrorKind>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReadOutcome {
    Same,
    Taken,
    /// The node has rejected the file for this reason, and keeps its old configuration.
    Refused(String),
}

impl DesiredFile {
    /// Sends the file's content to the sidecar's main loop, at once and whenever the content
    /// changes.
    pub(super) async fn follow(mut self) {
        let path = self.path.display().to_string();
        while !self.inputs.is_closed() {
            match self.look().await {
                ReadOutcome::Same => {}
                ReadOutcome::Taken => tracing::info!(path, "accepted the desired document"),
                ReadOutcome::Refused(why) => {
                    tracing::warn!(path, why, "rejected the desired document");
                }
            }
            crate::rhythm::wait(POLL_INTERVAL).await;
        }
    }

    /// Reads the file. If the configuration in it has changed, validates it and sends it to the
    /// sidecar's main loop.
    pub(super) async fn look(&mut self) -> ReadOutcome {
        let read = fs::read(&self.path);
        let seen = read.as_ref().cloned().map_err(io::Error::kind);
        if self.seen.as_ref() == Some(&seen) {
            return ReadOutcome::Same;
        }
        self.seen = Some(seen);
        let text = match read {
            Ok(text) => text,
            Err(error) => return ReadOutcome::Refused(format!("it cannot be read: {error}")),
        };
        // Only warn about an unknown field. It may be a typo, but it may also be a field of a later
        // release.
        let unknown = |field: serde_ignored::Path<'_>| {
            tracing::warn!(%field, "the desired document has an unknown field, which is ignored");
        };
        let document = serde_yaml::Deserializer::from_slice(&text);
        let mut desired: NodeDesired = match serde_ignored::deserialize(document, unknown) {
            Ok(desired) => desired,
            Err(error) => {
                let error = without_value(&error);
                return ReadOutcome::Refused(format!("it cannot be understood: {error}"));
            }
        };
        if desired.order.is_classical()
            && let Err(missing) = desired.store.kind.require(Ability::ClassicalRing)
        {
            return ReadOutcome::Refused(format!("{missing}: add `order: {{kind: one}}`"));
        }
        if let Err(remedy) = add_sync_settings(&mut desired) {
            return ReadOutcome::Refused(format!("log.isDurable needs {remedy}"));
        }
        // Override the same harmful settings that the operator would override.
        let effective = EffectiveSettings::of(&desired.store);
        for explanation in &effective.explanations {
            tracing::warn!(explanation, "a setting does not apply as it is written");
        }
        desired.store.settings = effective.settings;
        let Some(desired) = self.following(desired) else {
            return ReadOutcome::Same;
        };
        let (answer, answered) = oneshot::channel();
        let input = Input::Desired(Box::new(desired), answer);
        if self.inputs.send(input).await.is_err() {
            return ReadOutcome::Same;
        }
        match answered.await {
            Ok(Ok(_)) => ReadOutcome::Taken,
            Ok(Err(refused)) => ReadOutcome::Refused(refused.why.to_string()),
            // There is no reply, because the sidecar's main loop is shutting down.
            Err(_) => ReadOutcome::Same,
        }
    }

    /// Sets the generation of a new configuration to that of the current configuration plus one.
    /// Returns `None` if the two configurations are equal.
    fn following(&self, mut desired: NodeDesired) -> Option<NodeDesired> {
        desired.node.pod_uid.clone_from(&self.site.pod_uid);
        if let Some(held) = &self.view.borrow().desired {
            desired.generation = held.generation;
            desired.cluster_generation = desired.cluster_generation.max(held.cluster_generation);
            // Compare all fields, because the configuration's digest would miss a change of the
            // replication mode, the log settings or the users.
            if desired == **held {
                return None;
            }
            desired.generation = held.generation.saturating_add(1);
        } else {
            desired.generation = 1;
        }
        Some(desired)
    }
}

/// Adds the store's fsync settings if the ring is durable, as the operator would. A durable ring
/// syncs each write to disk before it acknowledges the write. An error says which setting the
/// configuration is missing.
fn add_sync_settings(desired: &mut NodeDesired) -> Result<(), String> {
    if !desired.log.is_durable {
        return Ok(());
    }
    let (store, log) = (&mut desired.store, desired.log);
    let syncs = store.kind.sync_settings();
    let has = |name: &str, start: &str| {
        let mut given = store.settings.iter();
        given.any(|it| {
            it.0.eq_ignore_ascii_case(name) && it.1.to_ascii_lowercase().starts_with(start)
        })
    };
    let needs = [
        (!syncs.is_empty(), "a store with files"),
        (!desired.order.is_classical(), "`order: {kind: one}`"),
        (
            store.persistence == Persistence::Aof,
            "`store.persistence: aof`",
        ),
        (
            desired.consistency.write != ConsistencyLevel::DcOne,
            "`consistency.write: DC_QUORUM`",
        ),
        (log.backlog_bytes.is_some(), "a number in log.backlogBytes"),
        (log.local_writes.is_none(), "a ring without log.localWrites"),
        (
            !has("maxmemory-policy", "allkeys-"),
            "`maxmemory-policy: noeviction`, or a volatile policy",
        ),
        (
            !has("aof-load-truncated", "no"),
            "`aof-load-truncated: yes`",
        ),
    ];
    if let Some((_, need)) = needs.into_iter().find(|(is_met, _)| !is_met) {
        return Err(need.to_owned());
    }
    for &(name, value) in syncs {
        let mut given = store.settings.iter();
        if given.any(|it| it.0.eq_ignore_ascii_case(name) && !it.1.eq_ignore_ascii_case(value)) {
            return Err(format!("`{name} {value}`: remove store.settings.{name}"));
        }
        store.settings.insert(name.to_owned(), value.to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{DesiredWriteOrder, StoreKind};

    use super::*;

    #[test]
    fn a_durable_document_gets_its_settings_unless_it_contradicts_itself() {
        let with = |change: fn(&mut NodeDesired)| {
            let mut desired = crate::fixture::desired();
            desired.order = DesiredWriteOrder::One { wait_seconds: None };
            desired.store.persistence = Persistence::Aof;
            desired.consistency.write = ConsistencyLevel::DcQuorum;
            (desired.log.is_durable, desired.log.backlog_bytes) = (true, Some(0));
            change(&mut desired);
            add_sync_settings(&mut desired).map(|()| desired.store.settings)
        };
        assert_eq!(with(|_| ()).unwrap()["appendfsync"], "always");
        for (outcome, words) in [
            (with(|it| it.store.kind = StoreKind::Memcached), "files"),
            (with(|it| it.order = DesiredWriteOrder::Classical), "order"),
            (with(|it| it.store.persistence = Persistence::Rdb), "aof"),
            (
                with(|it| it.consistency.write = ConsistencyLevel::DcOne),
                "DC_QUORUM",
            ),
            (with(|it| it.log.backlog_bytes = None), "backlogBytes"),
            (with(|it| it.log.local_writes = Some(1)), "localWrites"),
            (
                with(|it| {
                    it.store.settings = [("maxmemory-policy".into(), "allkeys-lru".into())].into();
                }),
                "noeviction",
            ),
            (
                with(|it| it.store.settings = [("aof-load-truncated".into(), "No".into())].into()),
                "truncated",
            ),
            (
                with(|it| it.store.settings = [("AppendFsync".into(), "no".into())].into()),
                "remove",
            ),
        ] {
            assert!(outcome.is_err_and(|it| it.contains(words)), "{words}");
        }
    }
}
