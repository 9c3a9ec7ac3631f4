//! Determines the server name, version and modules that the ring reports in `HELLO` and `INFO
//! server`. They are the same at every node.
//!
//! Clients choose their commands by the server's version, so the ring reports the version of the
//! oldest store in the datacenter. For that, each engine sends its own store's identity to its
//! peers.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::Info;
use memchr::memmem;
use sha1::{Digest as _, Sha1};

use super::context::Context;
use crate::command::{Catalog, Greeting, StoreAbility};
use crate::interface::{LinkId, Now, SessionId};
use crate::link::{Ability, Asker, Link, Links, Notice};

/// The fields of `INFO server` that change while a store runs. They come from the store that answers.
const CHANGING: [&str; 8] = [
    "server_time_usec",
    "uptime_in_seconds",
    "uptime_in_days",
    "hz",
    "configured_hz",
    "clients_hz",
    "lru_clock",
    "io_threads_active",
];

const HEADING: &str = "# Server\r\n";

/// A store's answers to `INFO server` and `HELLO`. Values sort by release and then by number of
/// modules, so the minimum is the oldest store.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Introduction {
    rank: u32,
    modules: usize,
    server: Bytes,
    hello: Bytes,
}

impl Introduction {
    /// Returns `None` if the answer has no release, for example because a busy store has returned
    /// an error.
    fn new(server: &[u8], hello: &[u8]) -> Option<Self> {
        Some(Self {
            rank: Info::parse(str::from_utf8(server).ok()?).release()?.rank(),
            modules: memmem::find_iter(hello, b"\r\nver\r\n").count(),
            server: Bytes::copy_from_slice(server),
            hello: Bytes::copy_from_slice(hello),
        })
    }

    fn product(&self) -> Option<Product> {
        let fields = reply::elements(&self.hello)?;
        let field = |name: &str| {
            let mut pairs = fields.as_chunks::<2>().0.iter();
            let pair = pairs.find(|it| reply::string(&it[0]).is_some_and(|it| it == name));
            pair.map(|it| &it[1])
        };
        let modules = field("modules").filter(|it| reply::elements(it).is_some());
        Some(Product {
            server: reply::string(field("server")?)?,
            version: reply::string(field("version")?)?,
            modules: modules.map_or(NO_MODULES, Bytes::clone),
        })
    }
}

const NO_MODULES: Bytes = Bytes::from_static(b"*0\r\n");

/// The fields of the answer to `HELLO` that describe the store.
pub(super) struct Product {
    pub server: Bytes,
    pub version: Bytes,
    /// The list of modules, encoded as RESP.
    pub modules: Bytes,
}

impl Product {
    /// Guesses a Redis version from the commands that the local store has. This is the fallback
    /// while the release of some store in the datacenter is unknown.
    fn presumed(catalog: &Catalog) -> Self {
        let version = if !catalog.has(StoreAbility::AbsoluteExpiry) {
            "6.0.0"
        } else if catalog.has(StoreAbility::MultiPop) {
            "7.0.0"
        } else {
            "6.2.0"
        };
        Self {
            server: "redis".into(),
            version: version.into(),
            modules: NO_MODULES,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Identity {
    stores: BTreeMap<Asker, Introduction>,
    /// Whether the local store's identity has yet to be sent to the peers.
    has_news: bool,
}

impl Identity {
    pub(super) fn note_store(&mut self, greeting: &Greeting) {
        self.take(None, &greeting.server, &greeting.hello);
        self.has_news = true;
    }

    pub(super) fn take(&mut self, node: Asker, server: &[u8], hello: &[u8]) {
        self.stores
            .extend(Introduction::new(server, hello).map(|it| (node, it)));
    }

    pub(super) fn forget_peer(&mut self, peer: SessionId) {
        self.stores.remove(&Some(peer));
    }

    pub(super) fn announce(&self, now: Now, links: &mut Links, peer: LinkId) {
        if let Some(own) = self.stores.get(&None) {
            let notice = Notice::Store(own.server.clone(), own.hello.clone());
            links.notify(now, peer, notice);
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        if std::mem::take(&mut self.has_news) {
            for peer in cx.links.ids_where(Link::takes_order_messages) {
                self.announce(cx.now, cx.links, peer);
            }
        }
    }

    fn oldest(&self) -> Option<&Introduction> {
        self.stores.values().min()
    }

    pub(super) fn product(&self, cx: &Context<'_>) -> Product {
        let are_known = cx.router().check_ability("hello", Ability::OneServer);
        let oldest = self.oldest().filter(|_| are_known.is_ok());
        oldest
            .and_then(Introduction::product)
            .unwrap_or_else(|| Product::presumed(cx.catalog))
    }

    /// Replaces the `Server` section of a store's `INFO` with the ring's section.
    pub(super) fn in_info(&self, cx: &Context<'_>, text: &str) -> Option<String> {
        let (before, rest) = text.split_once(HEADING)?;
        let (own, after) = rest.split_at(rest.find("\r\n\r\n").map_or(rest.len(), |at| at + 2));
        let oldest = self.oldest().and_then(|it| reply::string(&it.server));
        let oldest = oldest.as_deref().and_then(|it| str::from_utf8(it).ok());
        let port = cx.settings.client_port;
        let line = |line: &str| {
            let (name, value) = line.split_once(':')?;
            let value = match name {
                "run_id" => &run_id(cx),
                "tcp_port" => &port.to_string(),
                "listener0" => &format!("name=tcp,bind=*,port={port}"),
                _ if name.starts_with("listener") => return None,
                _ if CHANGING.contains(&name) => Some(Info::parse(own).text(name))
                    .filter(|it| !it.is_empty())
                    .unwrap_or(value),
                _ => value,
            };
            Some(format!("{name}:{value}\r\n"))
        };
        let section: String = oldest.unwrap_or(own).lines().filter_map(line).collect();
        Some(format!("{before}{HEADING}{section}{after}"))
    }
}

/// The ring's `run_id`. It stays the same across restarts, because nodes restart one by one and the
/// ring as a whole keeps running.
fn run_id(cx: &Context<'_>) -> String {
    let ring = cx.settings.ring.as_deref().unwrap_or_default();
    let digest = Sha1::digest(format!("{ring} {}", cx.settings.datacenter));
    digest
        .iter()
        .fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}
