//! Sets up logging to standard error, as text or JSON.

use std::io::IsTerminal;

use tracing_subscriber::EnvFilter;

use super::flags::LogFormat;

/// Starts logging. An invalid filter is an error, so that a typo does not silence the operator.
pub fn start(format: LogFormat, filter: &str) -> Result<(), String> {
    // kube's client logs each error that it also returns, so the error would appear twice.
    let directives = format!("{filter},kube_client::client::builder=off");
    let filter = EnvFilter::try_new(directives)
        .map_err(|error| format!("--log-level {filter:?} cannot be read: {error}"))?;
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    let started = match format {
        LogFormat::Text => log.try_init(),
        LogFormat::Json => log.json().flatten_event(true).try_init(),
    };
    started.map_err(|error| error.to_string())
}
