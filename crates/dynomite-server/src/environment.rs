//! Builds the engine's settings from the configuration file and from environment variables.

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;

use dynomite_engine::{RunState, Settings};
use dynomite_protocol::config::Config;
use dynomite_protocol::dnode::is_ring;
use dynomite_protocol::limits::MAX_RING;
use dynomite_protocol::order::LOG_DIR_VARIABLE;

use crate::admin::advertised_address;
use crate::clock::Clock;
use crate::limits::{BATCH_DELAY, MAX_THREADS};
use crate::open_file_limit;

pub(crate) fn settings(config: &Config, clock: Clock) -> anyhow::Result<Settings> {
    let mut settings = Settings::from_config(config, incarnation(clock));
    if let Some(address) = advertised_address() {
        settings.host = address;
    }
    if let Some(state) = start_state()? {
        settings.start_state = state;
    }
    settings.ring = ring()?;
    settings.store_corrections = store_corrections()?;
    settings.deferral = BATCH_DELAY;
    settings.max_clients = open_file_limit::make_room_for(settings.max_clients);
    Ok(settings)
}

/// Whether the engine starts serving at once, or starts on standby. This is an environment
/// variable, because the configuration file must also work for Netflix's Dynomite, which rejects
/// unknown keys.
fn start_state() -> anyhow::Result<Option<RunState>> {
    match std::env::var("DYNOMITE_START_STATE").as_deref() {
        Ok("standby") => Ok(Some(RunState::Standby)),
        Ok("normal") => Ok(Some(RunState::Normal)),
        Ok(other) => anyhow::bail!("DYNOMITE_START_STATE is normal or standby, not `{other}`"),
        Err(_) => Ok(None),
    }
}

/// Whether the engine works around known bugs of stores. Tests turn that off, to observe the bugs.
fn store_corrections() -> anyhow::Result<bool> {
    match std::env::var("DYNOMITE_STORE_CORRECTIONS").as_deref() {
        Ok("off") => Ok(false),
        Ok("on" | "") | Err(_) => Ok(true),
        Ok(other) => anyhow::bail!("DYNOMITE_STORE_CORRECTIONS is on or off, not `{other}`"),
    }
}

/// The name of the ring. This is an environment variable, because the configuration file must also
/// work for Netflix's Dynomite, which rejects unknown keys.
fn ring() -> anyhow::Result<Option<String>> {
    let given = std::env::var("DYNOMITE_RING").ok();
    let given = given.filter(|name| !name.is_empty());
    if let Some(name) = given.as_ref().filter(|name| !is_ring(name)) {
        anyhow::bail!(
            "DYNOMITE_RING is a name without spaces of at most {MAX_RING} bytes, not `{name}`"
        );
    }
    Ok(given)
}

/// The number of serving threads, if it is fixed. This is an environment variable, because the
/// configuration file must also work for Netflix's Dynomite, which rejects unknown keys.
pub(crate) fn threads() -> anyhow::Result<Option<u8>> {
    let given = std::env::var("DYNOMITE_THREADS").unwrap_or_default();
    let count = given.parse().ok();
    let count = count.filter(|count| (1..=MAX_THREADS).contains(count));
    anyhow::ensure!(
        count.is_some() || given.is_empty(),
        "DYNOMITE_THREADS is a number from 1 to {MAX_THREADS}, not `{given}`; without the \
         variable, the load decides"
    );
    Ok(count)
}

/// The directory for the engine's Raft votes and its replication backlog. This is an environment
/// variable, because the configuration file must also work for Netflix's Dynomite, which rejects
/// unknown keys.
pub(crate) fn log_dir() -> Option<PathBuf> {
    std::env::var_os(LOG_DIR_VARIABLE)
        .filter(|it| !it.is_empty())
        .map(PathBuf::from)
}

fn incarnation(clock: Clock) -> String {
    let random = RandomState::new().hash_one((std::process::id(), clock.now().unix_millis));
    format!("{random:016x}")
}
