//! Counts the requests that work only while a rack has one node, because their keys could end up on
//! different nodes. This warns an administrator before a rescale.

use bytes::Bytes;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::rescale::SeparableRequests;
use dynomite_protocol::resp::{Request, write};

use super::Features;
use super::context::Context;
use crate::command;
use crate::command::{Class, Command, Keys, sort_pattern};
use crate::interface::SessionId;

type KeyPair = [Hidden<Bytes>; 2];

#[derive(Debug, Default)]
pub(super) struct Separable {
    requests: SeparableRequests,
    /// Two keys with different hashes, from the first request that was counted. They serve as an
    /// example for the administrator.
    keys: Option<KeyPair>,
}

impl Separable {
    fn note(&mut self, example: impl FnOnce() -> (String, Option<KeyPair>)) {
        self.requests.count += 1;
        if self.requests.example.is_empty() {
            (self.requests.example, self.keys) = example();
        }
    }
}

impl Features {
    pub(crate) fn separable(&self) -> &SeparableRequests {
        &self.separable.requests
    }

    /// Lists the keys that stand in the way of a rescale. The ring's status leaves key names out,
    /// so an administrator asks for them with this command. Only a client that may read all keys
    /// gets the answer.
    pub(super) fn name_obstacles(&self, cx: &Context<'_>) -> Bytes {
        let quoted = |it: &Hidden<Bytes>| format!("\"{}\"", it.reveal().escape_ascii());
        let separable = self.separable.keys.iter().map(|keys| {
            let ([first, second], command) =
                (keys.each_ref().map(quoted), &self.separable().example);
            format!("{command} has used the keys {first} and {second}, which would separate")
        });
        let stopped = cx.move_obstacle.map(quoted);
        let stopped = stopped.map(|it| format!("the last failed move stopped at {it}"));
        write::strings_reply(separable.chain(stopped))
    }

    pub(super) fn count_separable(
        &mut self,
        cx: &Context<'_>,
        command: &Command,
        request: &Request,
    ) {
        let needs_one_node = match command.class {
            Class::Keyed(keys) | Class::Blocking(keys) => {
                keys != Keys::First || matches!(command.name, "sort_ro" | "move")
            }
            class => class == Class::Script,
        };
        if !needs_one_node || cx.ring.is_spread() {
            return;
        }
        let name = || command.name.to_ascii_uppercase();
        if cx.router().crosses_zero(command, request) {
            return self
                .separable
                .note(|| (format!("{} into or out of database 0", name()), None));
        }
        if !cx.database.is_zero() {
            return;
        }
        if let Some(keys) = separable_pair(cx, command::key_args(command, request)) {
            self.separable
                .note(|| (name(), Some(keys.map(Hidden::start_of))));
        } else if command.name.starts_with("sort")
            && let Some(option) = sort_pattern(request)
        {
            self.separable
                .note(|| (format!("{} with a pattern in {option}", name()), None));
        }
    }

    /// Counts a transaction whose keys have different hashes, so that a rescale could put them on
    /// different nodes. Call this before the client's `EXEC` is routed.
    pub(super) fn count_separable_transaction(&mut self, cx: &Context<'_>, id: SessionId) {
        if cx.ring.is_spread() || !self.transactions.has_several_places(id) {
            return;
        }
        self.separable.note(|| {
            let requests = self.transactions.queued_requests(id);
            let keys = requests
                .iter()
                .filter_map(|it| Some(command::key_args(cx.catalog.command_of(it).ok()?, it)));
            let keys = separable_pair(cx, keys.flatten());
            let example = keys.map_or("MULTI after a WATCH of other keys", |_| "MULTI");
            (example.to_owned(), keys.map(|it| it.map(Hidden::start_of)))
        });
    }
}

/// Finds two keys with different hashes, which a rescale could put on different nodes.
fn separable_pair<'a>(
    cx: &Context<'_>,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> Option<[&'a [u8]; 2]> {
    let (first, placement) = (keys.next()?, cx.settings.placement);
    let token = placement.token(first);
    Some([first, keys.find(|it| placement.token(it) != token)?])
}
