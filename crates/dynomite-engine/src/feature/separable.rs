//! Counts the requests that work only while a rack has one node, so that a person knows before it grows.

use dynomite_protocol::rescale::SeparableRequests;
use dynomite_protocol::resp::Request;

use super::Features;
use super::context::Context;
use crate::command;
use crate::command::{Class, Command, Keys, sort_pattern};
use crate::interface::SessionId;

/// The example shows so many bytes of a key.
const SHOWN: usize = 48;

impl Features {
    pub(crate) fn separable(&self) -> &SeparableRequests {
        &self.separable
    }

    pub(super) fn count_separable(
        &mut self,
        cx: &Context<'_>,
        command: &Command,
        request: &Request,
    ) {
        let needs_one_node = match command.class {
            Class::Keyed(keys) | Class::Blocking(keys) => {
                keys != Keys::First || command.name == "sort_ro"
            }
            class => class == Class::Script,
        };
        if !needs_one_node || cx.ring.is_spread() {
            return;
        }
        let name = || command.name.to_ascii_uppercase();
        if let Some(keys) = separable_pair(cx, keys_of(command, request)) {
            note(&mut self.separable, || {
                format!("{} {}", name(), shown(keys))
            });
        } else if command.name.starts_with("sort")
            && let Some(option) = sort_pattern(request)
        {
            note(&mut self.separable, || {
                format!("{} with a pattern in {option}", name())
            });
        }
    }

    /// Call it before the client's `EXEC`.
    pub(super) fn count_separable_transaction(&mut self, cx: &Context<'_>, id: SessionId) {
        if cx.ring.is_spread() || !self.transactions.has_several_tokens(id) {
            return;
        }
        note(&mut self.separable, || {
            let requests = self.transactions.queued_requests(id);
            let keys = requests
                .iter()
                .filter_map(|it| Some(keys_of(cx.catalog.command_of(it).ok()?, it)));
            separable_pair(cx, keys.flatten()).map_or_else(
                || "MULTI after a WATCH of other keys".to_owned(),
                |keys| format!("MULTI with {}", shown(keys)),
            )
        });
    }
}

fn note(requests: &mut SeparableRequests, example: impl FnOnce() -> String) {
    requests.count += 1;
    if requests.example.is_empty() {
        requests.example = example();
    }
}

fn keys_of<'a>(
    command: &Command,
    request: &'a Request,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let places = command::all_keys_of(command, request).unwrap_or_default();
    places.into_iter().map(|at| request.arg(at))
}

/// Two keys with different tokens.
fn separable_pair<'a>(
    cx: &Context<'_>,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> Option<[&'a [u8]; 2]> {
    let (first, placement) = (keys.next()?, cx.settings.placement);
    let token = placement.token(first);
    Some([first, keys.find(|it| placement.token(it) != token)?])
}

fn shown(keys: [&[u8]; 2]) -> String {
    keys.map(|key| key[..key.len().min(SHOWN)].escape_ascii().to_string())
        .join(" ")
}
