//! Parses the text of `dynomite.yml` into a validated [`Config`].

use std::str::FromStr;
use std::time::Duration;

use serde_yaml::Value;

use super::directive::Directive;
use super::{Config, Endpoint, SecureLinks, SeedProvider, StartState};
use crate::hash::HashTag;
use crate::limits::MAX_CONFIG_FILE;
use crate::seeds::{self, InvalidSeed, Seed};
use crate::store::{Ability, StoreKind};
use crate::token::Token;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("not YAML: {0}")]
    Yaml(String),
    #[error("expected one root key, such as `dyn_o_mite:`, with all directives beneath it")]
    Shape,
    #[error("directive \"{0}\" is unknown")]
    Unknown(String),
    #[error("directive \"{0}\" is missing")]
    Missing(&'static str),
    #[error("directive \"{key}\" {why}")]
    Value { key: String, why: String },
    #[error("directive \"dyn_seeds\": {0}")]
    Seeds(InvalidSeed),
}

/// Keys that Netflix's engine accepts, but that have no effect in that engine or in ours.
const WITHOUT_EFFECT: &[&str] = &[
    "auto_eject_hosts",
    "client_connections",
    "conn_msg_rate",
    "datastore_connections",
    "distribution",
    "dyn_connections",
    "dyn_port",
    "dyn_read_timeout",
    "dyn_write_timeout",
    "env",
    "local_peer_connections",
    "max_msgs",
    "preconnect",
    "recon_iv_file",
    "recon_key_file",
    "redis",
    "remote_peer_connections",
    "server_connections",
    "server_failure_limit",
    "server_retry_timeout",
    "stats_interval",
];

/// Keys that have an effect only with a `secure_server_option`.
const ONLY_FOR_ENCRYPTION: &[&str] = &["mbuf_size", "pem_key_file"];

/// The directives read so far; required keys may still be missing.
struct Draft {
    listen: Option<Endpoint>,
    dyn_listen: Option<Endpoint>,
    server: Option<Endpoint>,
    token: Option<Token>,
    rest: Config,
}

impl Draft {
    fn new(pool_name: &str) -> Self {
        Self {
            listen: None,
            dyn_listen: None,
            server: None,
            token: None,
            rest: Config::with_defaults(pool_name),
        }
    }

    fn take(&mut self, entry: &Directive<'_>) -> Result<(), ConfigError> {
        let config = &mut self.rest;
        match entry.key {
            "listen" => self.listen = Some(listener(entry)?),
            "dyn_listen" => self.dyn_listen = Some(tcp_listener(entry)?),
            "stats_listen" => config.stats_listen = tcp_listener(entry)?,
            "servers" => self.server = Some(server(entry)?),
            "tokens" => self.token = Some(parsed(entry)?),
            "datacenter" => config.datacenter = name(entry)?,
            "rack" => config.rack = name(entry)?,
            "dyn_seeds" => config.seeds = seed_list(entry)?,
            "dyn_seed_provider" => config.seed_provider = provider(entry)?,
            "data_store" => config.store_kind = data_store(entry)?,
            "hash" => config.placement.hash = parsed(entry)?,
            "hash_tag" => config.placement.hash_tag = Some(hash_tag(entry)?),
            "timeout" => config.timeout = millis(entry)?,
            "gos_interval" => config.gos_interval = millis(entry)?,
            "read_consistency" => config.read_consistency = parsed(entry)?,
            "write_consistency" => config.write_consistency = parsed(entry)?,
            "backlog" => config.backlog = entry.number(1, 65_535)?,
            "secure_server_option" => config.secure_links = secure_links(entry)?,
            "pem_key_file" => config.pem_key_file = entry.text()?,
            "mbuf_size" => config.mbuf_size = entry.number(512, 512_000)?,
            "enable_gossip" => switched_off(entry, "a broken gossip keeps nodes from serving")?,
            "read_repairs_enabled" => switched_off(entry, "read repairs are not supported")?,
            "start_state" => config.start_state = start_state(entry)?,
            "deterministic_writes" => config.deterministic_writes = entry.flag()?,
            "netflix_peers" => config.netflix_peers = entry.flag()?,
            "max_request_bytes" => config.max_request_bytes = entry.number(64 << 10, 512 << 20)?,
            "allow_flush" => config.allow_flush = entry.flag()?,
            "allow_flushdb" => config.allow_flushdb = entry.databases()?,
            "share_clients" => config.share_clients = entry.flag()?,
            "max_client_connections" => {
                config.max_client_connections = entry.number(1, 1_000_000)?;
            }
            other if WITHOUT_EFFECT.contains(&other) => without_effect(entry, config)?,
            other => return Err(ConfigError::Unknown(other.to_owned())),
        }
        Ok(())
    }

    fn finish(self) -> Result<Config, ConfigError> {
        let mut config = self.rest;
        config.listen = self.listen.ok_or(ConfigError::Missing("listen"))?;
        config.dyn_listen = self.dyn_listen.ok_or(ConfigError::Missing("dyn_listen"))?;
        config.server = self.server.ok_or(ConfigError::Missing("servers"))?;
        config.token = self.token.ok_or(ConfigError::Missing("tokens"))?;
        if config.netflix_peers
            && let Err(missing) = config.store_kind.require(Ability::NetflixEngine)
        {
            return Err(ConfigError::Value {
                key: "netflix_peers".to_owned(),
                why: format!("must be false: {missing}"),
            });
        }
        Ok(config)
    }
}

/// Checks a single directive, with its value as text.
///
/// # Errors
///
/// The error that a file with this directive would get.
pub fn check_directive(key: &str, text: &str) -> Result<(), ConfigError> {
    let value = Value::String(text.to_owned());
    let entry = Directive { key, value: &value };
    Draft::new("").take(&entry)
}

impl FromStr for Config {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > MAX_CONFIG_FILE {
            return Err(ConfigError::Yaml("the file is too large".to_owned()));
        }
        let document: Value =
            serde_yaml::from_str(text).map_err(|error| ConfigError::Yaml(error.to_string()))?;
        let Value::Mapping(root) = &document else {
            return Err(ConfigError::Shape);
        };
        let mut pools = root.iter();
        let (Some((Value::String(pool), Value::Mapping(directives))), None) =
            (pools.next(), pools.next())
        else {
            return Err(ConfigError::Shape);
        };
        let mut draft = Draft::new(pool);
        for (key, value) in directives {
            let Value::String(key) = key else {
                return Err(ConfigError::Shape);
            };
            draft.take(&Directive { key, value })?;
        }
        if draft.rest.secure_links == SecureLinks::None {
            let unused = ONLY_FOR_ENCRYPTION
                .iter()
                .filter(|key| directives.contains_key(key));
            draft.rest.remarks.extend(unused.map(|key| no_effect(key)));
        }
        draft.finish()
    }
}

fn parsed<T: FromStr<Err: std::fmt::Display>>(entry: &Directive<'_>) -> Result<T, ConfigError> {
    let text = entry.text()?;
    text.parse()
        .map_err(|error: T::Err| entry.wrong(error.to_string()))
}

fn name(entry: &Directive<'_>) -> Result<String, ConfigError> {
    let text = entry.text()?;
    if text
        .chars()
        .any(|c| c.is_whitespace() || c == ':' || c == '|')
    {
        return Err(entry.wrong("must not contain a space, `:` or `|`"));
    }
    Ok(text)
}

fn millis(entry: &Directive<'_>) -> Result<Duration, ConfigError> {
    entry.number(1, 86_400_000).map(Duration::from_millis)
}

fn host_and_port(text: &str) -> Option<Endpoint> {
    let (host, port) = text.rsplit_once(':')?;
    let port = port.parse().ok().filter(|&port| port > 0)?;
    Some(Endpoint::Tcp(seeds::host_name(host)?.to_owned(), port))
}

fn tcp_listener(entry: &Directive<'_>) -> Result<Endpoint, ConfigError> {
    host_and_port(&entry.text()?)
        .ok_or_else(|| entry.wrong("must be host:port, IPv6 addresses in brackets"))
}

fn listener(entry: &Directive<'_>) -> Result<Endpoint, ConfigError> {
    let text = entry.text()?;
    if text.starts_with('/') {
        return Ok(Endpoint::Unix(text));
    }
    tcp_listener(entry)
}

/// Parses the store's address: `host:port:weight [name]` or `/path:weight [name]`. The weight is
/// ignored, because a node has only one store.
fn server(entry: &Directive<'_>) -> Result<Endpoint, ConfigError> {
    let servers = entry.list()?;
    let Some(last) = servers.last() else {
        return Err(entry.wrong("is empty"));
    };
    let address = last.split_whitespace().next().unwrap_or_default();
    let shape = || entry.wrong("must be host:port:weight or /socket:weight");
    let (address, weight) = address.rsplit_once(':').ok_or_else(shape)?;
    if weight.parse::<u32>().is_err() {
        return Err(shape());
    }
    if address.starts_with('/') {
        return Ok(Endpoint::Unix(address.to_owned()));
    }
    host_and_port(address).ok_or_else(shape)
}

fn seed_list(entry: &Directive<'_>) -> Result<Vec<Seed>, ConfigError> {
    let seeds: Vec<Seed> = entry
        .list()?
        .iter()
        .map(|text| text.split_whitespace().next().unwrap_or_default().parse())
        .collect::<Result<_, _>>()
        .map_err(ConfigError::Seeds)?;
    seeds::check_list(&seeds).map_err(ConfigError::Seeds)?;
    Ok(seeds)
}

fn provider(entry: &Directive<'_>) -> Result<SeedProvider, ConfigError> {
    match entry.text()?.as_str() {
        "simple_provider" => Ok(SeedProvider::Simple),
        "florida_provider" => Ok(SeedProvider::Florida),
        "dns_provider" => Err(entry.wrong(
            "`dns_provider` is not supported: TXT records cannot hold a real ring; use florida_provider, \
             or host names in dyn_seeds",
        )),
        other => Err(entry.wrong(format!(
            "must be simple_provider or florida_provider, not `{other}`"
        ))),
    }
}

fn data_store(entry: &Directive<'_>) -> Result<StoreKind, ConfigError> {
    let number = entry.number(0, u8::MAX)?;
    let found = StoreKind::ALL
        .into_iter()
        .find(|kind| kind.data_store() == number);
    found.ok_or_else(|| {
        let known = StoreKind::ALL.map(|kind| format!("{} ({kind})", kind.data_store()));
        entry.wrong(format!("must be one of {}", known.join(", ")))
    })
}

fn hash_tag(entry: &Directive<'_>) -> Result<HashTag, ConfigError> {
    match entry.text()?.as_bytes() {
        &[open, close] => Ok(HashTag { open, close }),
        _ => Err(entry.wrong("must be exactly two characters, such as '{}'")),
    }
}

fn start_state(entry: &Directive<'_>) -> Result<StartState, ConfigError> {
    match entry.text()?.as_str() {
        "normal" => Ok(StartState::Normal),
        "standby" => Ok(StartState::Standby),
        other => Err(entry.wrong(format!("must be normal or standby, not `{other}`"))),
    }
}

/// Parses `secure_server_option`. Netflix's engine treats a misspelt value as `none`. We refuse to
/// start instead, so that a typo cannot turn encryption off.
fn secure_links(entry: &Directive<'_>) -> Result<SecureLinks, ConfigError> {
    match entry.text()?.as_str() {
        "none" => Ok(SecureLinks::None),
        "datacenter" => Ok(SecureLinks::Datacenter),
        "rack" => Ok(SecureLinks::Rack),
        "all" => Ok(SecureLinks::All),
        other => Err(entry.wrong(format!(
            "must be none, datacenter, rack or all, not `{other}`"
        ))),
    }
}

fn switched_off(entry: &Directive<'_>, why: &str) -> Result<(), ConfigError> {
    if entry.flag()? {
        return Err(entry.wrong(format!("must be false: {why}")));
    }
    Ok(())
}

/// Handles a directive that has no effect. Its value is still checked, so that a file that is valid
/// here is also valid for Netflix's engine.
fn without_effect(entry: &Directive<'_>, config: &mut Config) -> Result<(), ConfigError> {
    match entry.key {
        "auto_eject_hosts" | "preconnect" => {
            entry.flag()?;
        }
        "distribution" | "env" | "recon_key_file" | "recon_iv_file" => {
            entry.text()?;
        }
        "redis" => {
            return Err(entry.wrong("is not a directive of dynomite: use `data_store: 0`"));
        }
        "max_msgs" => {
            entry.number(100_000_u32, 1_000_000)?;
        }
        _ => {
            entry.number(0, u32::MAX)?;
        }
    }
    config.remarks.push(no_effect(entry.key));
    Ok(())
}

fn no_effect(key: &str) -> String {
    format!("directive \"{key}\" has no effect")
}
