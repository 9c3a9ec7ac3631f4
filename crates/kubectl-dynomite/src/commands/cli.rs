//! Implements `cli`, which runs redis-cli in a node's pod. The engine's local socket needs neither
//! a password nor TLS. So the plugin reads no Secret, and no password appears in a list of
//! processes.

use std::io::{IsTerminal as _, stdin, stdout};
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow};
use dynomite_api::contract::PORT_CLIENT;
use dynomite_protocol::database::Database;

use crate::kubernetes::NO_KUBECTL;
use crate::ring::Ring;
use crate::scrape;
use crate::store::{engine_address, ensure_client, redis_cli};

pub(super) async fn run(
    ring: &Ring,
    node: Option<&str>,
    database: Database,
    words: &[String],
) -> Result<ExitCode> {
    ring.ensure_awake()?;
    ensure_client(ring).map_err(|why| {
        let (name, namespace) = (ring.name(), ring.api().namespace());
        anyhow!("{why}: run `kubectl port-forward --namespace {namespace} service/{name} {PORT_CLIENT}`, and connect your own")
    })?;
    let node = scrape::choose_node(ring, node).await?;
    let flags: &[&str] = match words {
        [] if stdin().is_terminal() && stdout().is_terminal() => &["--stdin", "--tty"],
        [] => &["--stdin"],
        // Forward standard input if there are options. Those such as `-x` and `--pipe` read it, and
        // would treat a closed input as an empty value.
        [first, ..] if first.starts_with('-') => &["--stdin"],
        // Do not forward standard input to a plain command, because that would consume the input of
        // the calling script.
        _ => &[],
    };
    let mut command = redis_cli(ring.api(), &node.name, flags);
    command.args(engine_address(ring));
    if !database.is_zero() {
        // Check first that the ring has this database. After a refused SELECT, redis-cli may run
        // the command in database 0.
        let mut scrapes = scrape::all(ring).await;
        scrapes.retain(|name, _| *name == node.name);
        scrape::first_group(&scrapes)?;
        command.args(["-n", &database.to_string()]);
    }
    if stdout().is_terminal() {
        // On a terminal, make redis-cli escape the control characters in values.
        command.arg("--no-raw");
    }
    if !words.is_empty() {
        // Pass `-e`, so that an error reply gives a non-zero exit code.
        command.arg("-e").args(words);
    }
    let status = command.status().await.context(NO_KUBECTL)?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
