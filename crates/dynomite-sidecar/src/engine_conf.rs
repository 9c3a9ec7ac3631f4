//! Renders the engine's configuration file `dynomite.yml`, for our engine and for Netflix's.

use dynomite_api::contract::NodeDesired;
use dynomite_api::settings::{EngineValue, SettingError, engine_value};
use serde_yaml::{Mapping, Value};

use crate::site::Site;

/// The root key of `dynomite.yml`. Netflix's engine reports its statistics under this key, and
/// Netflix's sidecar (Dynomite-manager) accepted no other key.
const ROOT: &str = "dyn_o_mite";

/// How often the engine fetches its list of peers (the seeds) from the sidecar, in milliseconds. So
/// an engine learns a peer's new address about this much later than its sidecar.
const SEEDS_INTERVAL_MS: u64 = 1000;

/// The longest backoff before the engine reconnects to its store, in milliseconds. It is short
/// because the store's socket disappears and reappears with every restart.
const MAX_STORE_BACKOFF_MS: u64 = 1000;

/// Renders `dynomite.yml`. An error says what to change in the DynomiteCluster.
pub(crate) fn engine_conf(desired: &NodeDesired, site: &Site) -> Result<String, SettingError> {
    let mut pool = Mapping::new();
    let mut put = |key: &str, value: Value| pool.insert(key.into(), value);
    let listen = |port| Value::from(std::net::SocketAddr::new(site.listen, port).to_string());
    let node = &desired.node;
    put("datacenter", name("datacenter", &node.datacenter)?);
    put("rack", name("rack", &node.rack)?);
    put("tokens", node.token.to_string().into());
    put("listen", listen(site.ports.client));
    put("dyn_listen", listen(site.ports.peer));
    put("stats_listen", site.admin().to_string().into());
    let store = format!("{}:1", site.store_socket().display());
    put("servers", vec![Value::from(store)].into());
    put("data_store", desired.store.kind.data_store().into());
    put("dyn_seed_provider", "florida_provider".into());
    put("gos_interval", SEEDS_INTERVAL_MS.into());
    put("server_retry_timeout", MAX_STORE_BACKOFF_MS.into());
    put("read_consistency", desired.consistency.read.name().into());
    put("write_consistency", desired.consistency.write.name().into());
    if desired.engine.timeout_ms > 0 {
        // Netflix's engine reads zero as "unset", so leave it out and keep the default.
        put("timeout", desired.engine.timeout_ms.into());
    }
    if let Some(netflix) = desired.access.as_ref().and_then(|it| it.netflix.as_ref()) {
        put("secure_server_option", netflix.scope.name().into());
        put(
            "pem_key_file",
            site.netflix_key().display().to_string().into(),
        );
    }
    for (key, text) in &desired.engine.settings {
        put(key, further(key, text)?);
    }
    let root = Mapping::from_iter([(ROOT.into(), pool.into())]);
    // Ignore the error, because strings, numbers and booleans under string keys always serialise.
    Ok(serde_yaml::to_string(&root).unwrap_or_default())
}

/// Validates a datacenter or rack name. It must not contain `:` or `|`, because the engine's list
/// of peers uses these as separators.
fn name(key: &str, text: &str) -> Result<Value, SettingError> {
    let bad = |c: char| c.is_whitespace() || c.is_control() || c == ':' || c == '|';
    if text.is_empty() || text.contains(bad) {
        return Err(SettingError::Value {
            file: "dynomite",
            key: key.to_owned(),
            want: "a name without blanks, colons and bars".to_owned(),
        });
    }
    Ok(text.into())
}

fn further(key: &str, text: &str) -> Result<Value, SettingError> {
    Ok(match engine_value(key, text)? {
        EngineValue::Number(number) => number.into(),
        EngineValue::Switch(on) => on.into(),
        EngineValue::Text(text) => text.into(),
    })
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv6Addr};

    use dynomite_api::contract::ConsistencyLevel;
    use dynomite_protocol::config::{Config, Endpoint, SeedProvider};
    use proptest::prelude::*;

    use super::*;
    use crate::fixture::{desired, site};

    #[test]
    fn the_file_says_what_netflix_engine_reads() {
        let want = "\
dyn_o_mite:
  datacenter: dc1
  rack: dc1-a
  tokens: '1383429731'
  listen: 0.0.0.0:8102
  dyn_listen: 0.0.0.0:8101
  stats_listen: 127.0.0.1:22222
  servers:
  - /run/dynomite/store.sock:1
  data_store: 0
  dyn_seed_provider: florida_provider
  gos_interval: 1000
  server_retry_timeout: 1000
  read_consistency: DC_ONE
  write_consistency: DC_ONE
  timeout: 5000
";
        assert_eq!(engine_conf(&desired(), &site()).unwrap(), want);
    }

    #[test]
    fn our_engine_reads_it() {
        let mut desired = desired();
        desired.consistency.write = ConsistencyLevel::DcSafeQuorum;
        let settings = [("hash_tag", "{}"), ("netflix_peers", "true")];
        desired.engine.settings = settings.map(|(k, v)| (k.into(), v.into())).into();
        let mut site = site();
        site.listen = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        let config: Config = engine_conf(&desired, &site).unwrap().parse().unwrap();
        assert_eq!(config.pool_name, ROOT);
        assert_eq!(config.listen, Endpoint::Tcp("::".into(), 8102));
        assert_eq!(config.dyn_listen, Endpoint::Tcp("::".into(), 8101));
        let socket = "/run/dynomite/store.sock".to_owned();
        assert_eq!(config.server, Endpoint::Unix(socket));
        assert_eq!(config.token.to_string(), "1383429731");
        assert_eq!(config.seed_provider, SeedProvider::Florida);
        assert_eq!(config.gos_interval.as_millis(), 1000);
        assert_eq!(config.write_consistency.to_string(), "DC_SAFE_QUORUM");
        assert!(config.placement.hash_tag.is_some() && config.netflix_peers);
    }

    fn with(key: &str, value: &str) -> Result<String, SettingError> {
        let mut desired = desired();
        desired.engine.settings = [(key.to_owned(), value.to_owned())].into();
        engine_conf(&desired, &site())
    }

    #[test]
    fn the_operators_own_settings_are_refused() {
        let text = engine_conf(&desired(), &site()).unwrap();
        let file: Mapping = serde_yaml::from_str(&text).unwrap();
        for key in file[ROOT].as_mapping().unwrap().keys() {
            let key = key.as_str().unwrap();
            let refused = matches!(with(key, "1"), Err(SettingError::Owned { .. }));
            assert_eq!(refused, key != "server_retry_timeout", "{key}");
        }
        assert!(matches!(
            with("no_such_key", "1"),
            Err(SettingError::Unknown { .. })
        ));
    }

    #[test]
    fn values_of_the_wrong_kind_are_refused() {
        let cases = [
            ("max_msgs", "5s"),
            ("max_msgs", "-5"),
            ("max_msgs", ""),
            ("max_msgs", "99999999999"),
            ("preconnect", "yes"),
            ("preconnect", ""),
            ("hash_tag", "{"),
            ("hash_tag", "é"),
            ("hash", ""),
            ("hash", "murmur\nlisten: 1"),
        ];
        for (key, value) in cases {
            assert!(
                matches!(with(key, value), Err(SettingError::Value { .. })),
                "{key}: {value:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn no_text_reaches_beyond_its_value(text in "\\PC{0,40}|.{0,40}", rack in "\\PC{0,12}") {
            let mut desired = desired();
            desired.node.rack.clone_from(&rack);
            desired.engine.settings = [("env".to_owned(), text.clone())].into();
            if let Ok(file) = engine_conf(&desired, &site()) {
                let file: Mapping = serde_yaml::from_str(&file).unwrap();
                prop_assert_eq!(file.len(), 1);
                let pool = file[ROOT].as_mapping().unwrap();
                prop_assert_eq!(pool.len(), 15);
                prop_assert_eq!(pool["env"].as_str(), Some(&*text));
                prop_assert_eq!(pool["rack"].as_str(), Some(&*rack));
            }
        }

        #[test]
        fn ordinary_text_is_not_refused(text in "[ -~]{1,64}") {
            prop_assert!(with("env", &text).is_ok());
        }
    }
}
