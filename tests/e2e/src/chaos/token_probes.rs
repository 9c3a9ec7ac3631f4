//! Measures availability with small writes to every token through every rack. Their outcomes show
//! when clients were served.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use dynomite_protocol::hash::Placement;
use dynomite_protocol::token::Token;
use dynomite_snapshot::token_ranges::Ownership;
use redis::Connection;
use serde::{Deserialize, Serialize};

use super::UNRECORDED;
use crate::client::connect;
use crate::power::now;

const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// One attempt to write. A connection that cannot be made counts as a failed write.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ProbeWrite {
    pub(super) token: u32,
    /// When the write began, in milliseconds since 1970.
    pub(super) begun: u64,
    pub(super) ended: u64,
    pub(super) failed: bool,
}

/// Writes to each token through each target until `ended` is set. The ring must use the default
/// hash function.
pub fn probe_tokens(
    targets: &[String],
    tokens: &[u32],
    ended: &AtomicBool,
) -> Result<Vec<ProbeWrite>> {
    let keys = tokens
        .iter()
        .map(|token| Ok((*token, key_of(tokens, *token)?)));
    let keys: Vec<(u32, String)> = keys.collect::<Result<_>>()?;
    let (sender, writes) = mpsc::channel();
    let probe = |target: &str, token: u32, key: &str| {
        let mut connection = None;
        while !ended.load(Ordering::Relaxed) {
            let begun = now();
            connection = set(connection, target, key).ok();
            // Ignore the result: sending cannot fail, because the receiver outlives the threads.
            let _ = sender.send(ProbeWrite {
                token,
                begun,
                ended: now(),
                failed: connection.is_none(),
            });
            thread::sleep(PROBE_INTERVAL);
        }
    };
    thread::scope(|scope| {
        for target in targets {
            for (token, key) in &keys {
                scope.spawn(move || probe(target, *token, key));
            }
        }
    });
    Ok(writes.try_iter().collect())
}

fn set(connection: Option<Connection>, target: &str, key: &str) -> Result<Connection> {
    let mut connection = connection.map_or_else(|| connect(target), Ok)?;
    redis::cmd("SET").arg((key, 1)).exec(&mut connection)?;
    Ok(connection)
}

fn key_of(tokens: &[u32], token: u32) -> Result<String> {
    let tokens: Vec<Token> = tokens.iter().copied().map(Token).collect();
    let range = Ownership::new(&tokens, Token(token));
    let mut keys = (0..10_000).map(|number| format!("{UNRECORDED}probe:{number}"));
    keys.find(|key| range.owns(Placement::default().token(key.as_bytes())))
        .with_context(|| format!("no key belongs to token {token}"))
}
