//! Questions that the contacted node's store answers better than the engine: `CONFIG GET`, `COMMAND DOCS`.
//!
//! Clients ask them when they connect. So the engine's own answer remains, for a store that is away.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, reply, write};

use crate::command::Command;
use crate::error_text;
use crate::job_and_merge::Merge;
use crate::read_failover::is_refusal;
use crate::routing::{JobPlan, store_only};

/// Settings in which a ring differs from its store. A follower's store is a replica of its engine.
const OF_RING: &[(&str, &str)] = &[
    ("databases", "1"),
    ("timeout", "0"),
    ("replicaof", ""),
    ("slaveof", ""),
];

/// Parts of the names of secret settings. Modules and later stores add settings, so no list of whole
/// names would stay complete.
const SECRET: &[&str] = &["pass", "auth", "secret", "token", "credential"];

/// A question to the store, and the engine's own answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreQuestion {
    are_settings: bool,
    without_store: Bytes,
}

/// Whether the store is asked, although the engine has an answer.
pub(crate) fn is_for_store(command: &Command, request: &Request) -> bool {
    let is = |word: &str| request.arg_is(1, word);
    match command.name {
        "config" => is("get") && request.len() > 2 || is("resetstat") || is("help"),
        "command" => is("docs") || is("help") || request.len() > 2,
        _ => false,
    }
}

pub(crate) fn plan(command: &Command, request: &Request, without_store: Bytes) -> JobPlan {
    let mut plan = store_only(command, request);
    plan.parts[0].if_silent = Some(error_text::STORE_REFUSED);
    plan.merge = Merge::Question(Box::new(StoreQuestion {
        are_settings: request.arg_is(1, "get"),
        without_store,
    }));
    plan
}

impl StoreQuestion {
    pub(crate) fn answer(&self, of_store: &Bytes) -> Bytes {
        // Stores before Redis 7 lack some of these subcommands, or their forms.
        let is_unknown = of_store
            .get(..23)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"-ERR unknown subcommand"));
        if is_unknown || is_refusal(of_store) {
            self.without_store.clone()
        } else if self.are_settings && !reply::is_error(of_store) {
            public_settings(of_store)
        } else {
            of_store.clone()
        }
    }
}

fn public_settings(answer: &Bytes) -> Bytes {
    let (mut pairs, mut count) = (BytesMut::new(), 0);
    for pair in reply::elements(answer).unwrap_or_default().chunks_exact(2) {
        let name = reply::string(&pair[0]).unwrap_or_default();
        let name = String::from_utf8_lossy(&name).to_ascii_lowercase();
        if SECRET.iter().any(|part| name.contains(part)) {
            continue;
        }
        count += 2;
        pairs.extend_from_slice(&pair[0]);
        match OF_RING.iter().find(|(own, _)| *own == name) {
            Some((_, value)) => write::bulk(&mut pairs, value.as_bytes()),
            None => pairs.extend_from_slice(&pair[1]),
        }
    }
    let mut out = BytesMut::new();
    write::array(&mut out, count);
    out.extend_from_slice(&pairs);
    out.freeze()
}
