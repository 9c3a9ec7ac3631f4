//! Tests the table of known store settings, and the generated configuration file, against real
//! stores.

use std::path::Path;
use std::process::Command;

use dynomite_api::contract::SettingsByName;
use dynomite_api::settings::{EffectiveSettings, Treatment, treatment};
use dynomite_lifecycle::STORE_DEFAULTS;
use dynomite_protocol::store::lifted_limits::{BUFFER_LIMIT, ClientLimits, lift_all};
use dynomite_rig::{Store, stores};
use redis::ConnectionAddr;

use super::configuration::store_conf;
use crate::fixture;
use crate::store::connect;

/// Starts a store with these settings from a DynomiteCluster, and returns its reply to `CONFIG GET
/// *`.
async fn started_with(server: &Path, settings: SettingsByName) -> SettingsByName {
    let dir = tempfile::tempdir().unwrap();
    let (file, socket) = (dir.path().join("store.conf"), dir.path().join("store.sock"));
    let (mut desired, site) = (fixture::desired(), fixture::site());
    desired.store.settings = settings;
    desired.store.settings = EffectiveSettings::of(&desired.store).settings;
    let text = store_conf(&desired, &site).unwrap();
    let text = text
        .replace(
            site.store_private_socket().to_str().unwrap(),
            socket.to_str().unwrap(),
        )
        .replace(
            site.store_dir().to_str().unwrap(),
            dir.path().to_str().unwrap(),
        );
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new(server);
    command.arg(file);
    let store = Store::run(command, socket, &dir.path().join("log"))
        .ready()
        .unwrap();
    let mut connection = connect(ConnectionAddr::Unix(store.socket.clone()))
        .await
        .unwrap();
    let settings = redis::cmd("CONFIG")
        .arg("GET")
        .arg("*")
        .query_async(&mut connection)
        .await;
    settings.unwrap()
}

#[tokio::test]
async fn the_table_has_every_setting_of_every_store() {
    for server in stores::releases() {
        let all = started_with(&server, SettingsByName::new()).await;
        assert!(all.len() > 100);
        assert_eq!(all["databases"], "18");
        let missing: Vec<_> = all.keys().filter(|it| treatment(it).is_none()).collect();
        assert!(
            missing.is_empty(),
            "sort these settings of {} into store_keys.rs: {missing:?}",
            server.display()
        );
    }
}

#[tokio::test]
async fn every_store_has_the_defaults_that_undo_removed_settings() {
    for server in stores::releases() {
        let all = started_with(&server, SettingsByName::new()).await;
        // Leave out `maxclients`, which a store lowers to fit its limit of open files.
        for (name, value) in STORE_DEFAULTS.iter().filter(|it| it.0 != "maxclients") {
            assert_eq!(all[*name], *value, "{name} of {}", server.display());
        }
    }
}

#[tokio::test]
async fn every_store_starts_with_overridden_settings_and_lifted_limits() {
    for server in stores::releases() {
        let mut settings = started_with(&server, SettingsByName::new()).await;
        settings.retain(|name, value| {
            "harmful".clone_into(value);
            matches!(treatment(name), Some(Treatment::Fixed(..)))
        });
        // Leave out this setting, because Redis 6.2 reports it but does not read it from a file.
        settings.remove("watchdog-period");
        let limits = [
            ("maxclients", "1"),
            ("timeout", "1"),
            ("proto-max-bulk-len", "16mb"),
            ("client-query-buffer-limit", "1mb"),
            (BUFFER_LIMIT, "normal 1 1 1 pubsub 0 0 0"),
        ];
        settings.extend(limits.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let all = started_with(&server, settings.clone()).await;
        assert_eq!(lift_all(&all), []);
        assert_eq!(ClientLimits::read(&all), ClientLimits::read(&settings));
        assert!(
            all[BUFFER_LIMIT].contains("slave 1073741824 0 0"),
            "{all:?}"
        );
    }
}
