//! Implements `top`, which shows each node's traffic, and the ring's slowest commands, largest keys
//! and hottest keys.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::Result;
use dynomite_protocol::database::Database;
use futures::{StreamExt as _, stream};
use indicatif::{ProgressBar, ProgressStyle};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::output::{self, Format};
use crate::ring::Ring;
use crate::scrape::{self, Traffic};
use crate::store::{SESSIONS_MAX, StoreSession, ensure_client};
use crate::text::{self, or_gap, plain, table};
use crate::view::{Node, View};

/// The time over which traffic is measured.
const SAMPLE_DURATION: Duration = Duration::from_secs(1);
/// The number of rows in each ranking, such as that of the largest keys.
const PLACES: usize = 10;
/// The commands with which sidecars and engines check, configure and copy a store. They are left
/// out of the slowest commands, because no client has sent them.
const UPKEEP: &str = "BGREWRITEAOF BGSAVE CLIENT COMMAND CONFIG ECHO INFO PING PSYNC REPLCONF \
                      REPLICAOF ROLE SAVE SLAVEOF SLOWLOG _DB_NAME _FETCH_FILE _FETCH_META";
/// The beginnings of the Lua scripts that the ring runs to compare and repair replicas, and of the
/// plugin's own scripts. They are left out of the slowest commands too.
const UPKEEP_SCRIPTS: [&str; 7] = [
    "-- Computes a key's digest (type",
    "-- Reads a value in small steps,",
    "-- Writes the key again as it is.",
    "-- Writes data again as it is.",
    "local found = {} for i, key in ipairs(KEYS) do found[i] = r",
    "-- The store's slow log.",
    "-- Measures one page of keys",
];

#[derive(Serialize)]
struct Top {
    nodes: Vec<NodeLoad>,
    keys: Option<u64>,
    #[serde(flatten)]
    rankings: Rankings,
    gaps: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeLoad {
    name: String,
    #[serde(flatten)]
    traffic: Traffic,
    memory_bytes: Option<u64>,
    keys: Option<u64>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Rankings {
    examined_keys: u64,
    slowest: Vec<SlowCommand>,
    largest: Vec<KeyFacts>,
    hottest: Vec<KeyFacts>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SlowCommand {
    #[serde(default)]
    node: String,
    unix_time: i64,
    microseconds: u64,
    command: String,
}

impl SlowCommand {
    fn is_upkeep(&self) -> bool {
        match self.command.split_once(' ').unwrap_or_default() {
            ("EVAL" | "EVAL_RO", script) => UPKEEP_SCRIPTS.iter().any(|it| script.contains(it)),
            (name, _) => UPKEEP.split(' ').any(|it| it == name),
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct KeyFacts {
    #[serde(default)]
    database: u8,
    key: String,
    bytes: u64,
    /// The store's logarithmic LFU counter, from 0 to 255.
    frequency: Option<u8>,
}

#[derive(Deserialize)]
struct KeyPage {
    cursor: String,
    #[serde(default)]
    keys: Vec<KeyFacts>,
}

impl Rankings {
    fn absorb(&mut self, mut other: Self) {
        other.slowest.retain(|it| !it.is_upkeep());
        self.examined_keys += other.examined_keys;
        keep_highest(&mut self.slowest, other.slowest, |it| it.microseconds);
        keep_highest(&mut self.largest, other.largest, |it| it.bytes);
        // List each hot key only once, with the highest access counter that any replica has for it.
        self.hottest.extend(other.hottest);
        self.hottest.sort_by_key(|it| Reverse(it.frequency));
        let mut seen = BTreeSet::new();
        self.hottest
            .retain(|it| seen.len() < PLACES && seen.insert((it.database, it.key.clone())));
    }
}

fn keep_highest<T, K: Ord>(ranking: &mut Vec<T>, more: Vec<T>, score: impl Fn(&T) -> K) {
    ranking.extend(more);
    ranking.sort_by_key(|it| Reverse(score(it)));
    ranking.truncate(PLACES);
}

pub(super) async fn show(ring: &Ring, keys_max: u64, format: Format) -> Result<()> {
    ring.ensure_awake()?;
    // Measure the traffic before scanning the keys, because the scan adds to the latency.
    let earlier = scrape::all(ring).await;
    tokio::time::sleep(SAMPLE_DURATION).await;
    let later = scrape::all(ring).await;
    let view = View::new(ring, &later);
    let load = |node: &Node| NodeLoad {
        name: node.name.clone(),
        traffic: Traffic::between(&earlier, &later, |name| name == node.name),
        memory_bytes: node.memory.map(|it| it.bytes),
        keys: node.keys,
    };
    let mut gaps = view.gaps.clone();
    let rankings = rank(ring, &view, keys_max, &mut gaps).await?;
    let top = Top {
        nodes: view.nodes.iter().map(load).collect(),
        keys: view.keys(),
        rankings,
        gaps,
    };
    output::print(&format.render(&top, draw)?)
}

async fn rank(ring: &Ring, view: &View, keys_max: u64, gaps: &mut Vec<String>) -> Result<Rankings> {
    if let Err(why) = ensure_client(ring) {
        gaps.push(format!("no commands and keys: {why}"));
        return Ok(Rankings::default());
    }
    let is_measured = |node: &Node| {
        let chosen = view
            .replicas(node.token)
            .max_by_key(|it| (it.ready, it.leader));
        chosen.is_some_and(|it| it.name == node.name)
    };
    let measured = view.nodes.iter().filter(|node| is_measured(node));
    let expected = measured.map(|node| keys_max.min(node.keys.unwrap_or(keys_max)));
    let style = ProgressStyle::with_template("{bar:30.green/dim} {pos} keys, about {eta} left")?;
    let bar = ProgressBar::new(expected.sum()).with_style(style);
    let searches = stream::iter(&view.nodes).map(async |node| {
        (
            node,
            search(ring, view, node, keys_max, is_measured(node), &bar).await,
        )
    });
    let mut rankings = Rankings::default();
    for (node, found) in searches.buffered(SESSIONS_MAX).collect::<Vec<_>>().await {
        match found {
            Ok(found) => rankings.absorb(found),
            Err(why) => gaps.push(format!("no commands and keys of {}: {why}", node.name)),
        }
    }
    bar.finish_and_clear();
    if rankings.hottest.is_empty() && rankings.examined_keys > 0 {
        gaps.push("no hottest keys: only Redis and Valkey count accesses, with the maxmemory-policy allkeys-lfu or volatile-lfu".to_owned());
    }
    Ok(rankings)
}

/// Reads one node's slow log, and scans its keys for the largest and the hottest.
///
/// Key sizes are reported only if `is_measured`, which is true for one replica of each token. Hot
/// keys are reported by every replica, because a read counts only at the replica that answers it.
async fn search(
    ring: &Ring,
    view: &View,
    node: &Node,
    keys_max: u64,
    is_measured: bool,
    bar: &ProgressBar,
) -> Result<Rankings> {
    anyhow::ensure!(node.ready, "the node is not ready");
    let mut store = StoreSession::open(ring.api(), &node.name)?;
    let mut found = Rankings::default();
    found.absorb(Rankings {
        slowest: store
            .eval(include_str!("top_commands.lua"), Database::ZERO, "")
            .await?,
        ..Rankings::default()
    });
    for command in &mut found.slowest {
        command.node.clone_from(&node.name);
    }
    // Scan the databases round-robin, so that one large database does not use up the `--keys`
    // limit.
    let holds = |it: Database| {
        view.databases_token == Some(node.token) && view.databases.contains_key(&it.number())
    };
    let databases = Database::all().filter(|it| it.is_zero() || holds(*it));
    let mut scans: VecDeque<_> = databases.map(|it| (it, "0".to_owned())).collect();
    while found.examined_keys < keys_max
        && let Some((database, cursor)) = scans.pop_front()
    {
        let mut page: KeyPage = store
            .eval(include_str!("top_keys.lua"), database, &cursor)
            .await?;
        for key in &mut page.keys {
            key.database = database.number();
        }
        if is_measured {
            bar.inc(page.keys.len() as u64);
        } else if page.keys.iter().any(|it| it.frequency.is_none()) {
            break;
        }
        found.absorb(Rankings {
            examined_keys: page.keys.len() as u64,
            slowest: Vec::new(),
            hottest: page
                .keys
                .iter()
                .filter(|it| it.frequency.is_some())
                .cloned()
                .collect(),
            largest: page.keys,
        });
        if page.cursor != "0" {
            scans.push_back((database, page.cursor));
        }
    }
    if !is_measured {
        (found.examined_keys, found.largest) = (0, Vec::new());
    }
    Ok(found)
}

fn draw(top: &Top) -> String {
    let rate = |rate: Option<f64>| or_gap(rate.map(f64::round));
    let time = |seconds: Option<f64>| or_gap(seconds.map(text::milliseconds));
    let nodes = top.nodes.iter().map(
        |NodeLoad {
             name,
             traffic,
             memory_bytes,
             keys,
         }| {
            [
                name.clone(),
                rate(traffic.reads_per_second),
                rate(traffic.writes_per_second),
                time(traffic.median_seconds),
                time(traffic.p99_seconds),
                text::bytes(*memory_bytes),
                or_gap(*keys),
            ]
        },
    );
    let Rankings {
        examined_keys,
        slowest,
        largest,
        hottest,
    } = &top.rankings;
    let slowest = slowest.iter().map(|it| {
        [
            text::milliseconds(Duration::from_micros(it.microseconds).as_secs_f64()),
            or_gap(Timestamp::from_second(it.unix_time).ok().map(text::ago)),
            it.node.clone(),
            it.command.clone(),
        ]
    });
    let mut parts = vec![
        table(
            [
                "NODE", "READS/S", "WRITES/S", "MEDIAN", "P99", "MEMORY", "KEYS",
            ],
            nodes,
        ),
        table(["TOOK", "WHEN", "NODE", "SLOWEST COMMANDS"], slowest),
        table(
            ["MEMORY", "DB", "LARGEST KEYS"],
            largest.iter().map(|it| {
                [
                    text::bytes(Some(it.bytes)),
                    it.database.to_string(),
                    it.key.clone(),
                ]
            }),
        ),
        table(
            ["FREQUENCY", "DB", "HOTTEST KEYS"],
            hottest.iter().map(|it| {
                [
                    or_gap(it.frequency),
                    it.database.to_string(),
                    it.key.clone(),
                ]
            }),
        ),
    ];
    parts.retain(|table| table.lines().count() > 1);
    let mut footer = vec![format!(
        "Examined {examined_keys}{} keys; --keys sets the limit for each token.",
        top.keys.map_or_default(|all| format!(" of {all}"))
    )];
    footer.extend(top.gaps.iter().map(|gap| format!("Gap: {}", plain(gap))));
    parts.push(footer.join("\n"));
    parts.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_a_database_ranks_once_with_the_count_of_its_busiest_replica() {
        let mut rankings = Rankings::default();
        for replica in [[(0, 6), (3, 5)], [(0, 5), (3, 14)]] {
            let hottest = replica.map(|(database, frequency)| KeyFacts {
                database,
                key: "a".to_owned(),
                bytes: 1,
                frequency: Some(frequency),
            });
            rankings.absorb(Rankings {
                hottest: hottest.into(),
                ..Rankings::default()
            });
        }
        let found = rankings
            .hottest
            .iter()
            .map(|it| (it.database, it.frequency));
        assert_eq!(found.collect::<Vec<_>>(), [(3, Some(14)), (0, Some(6))]);
    }

    #[test]
    fn only_the_scripts_of_clients_are_slow_commands() {
        let is_upkeep = |script: &str| {
            ["EVAL", "EVAL_RO"].map(|name| {
                let command = format!("{name} {script:.60}");
                SlowCommand {
                    node: String::new(),
                    unix_time: 0,
                    microseconds: 1,
                    command,
                }
                .is_upkeep()
            })
        };
        for script in [
            dynomite_api::contract::DIGEST_SCRIPT,
            include_str!("../../../dynomite-sidecar/src/comparison/readers.lua"),
            include_str!("../../../dynomite-sidecar/src/comparison/rewrite.lua"),
            include_str!("../../../dynomite-engine/src/store/redis/order/faults/restatement.lua"),
            include_str!("top_commands.lua"),
            include_str!("top_keys.lua"),
        ] {
            assert_eq!(is_upkeep(script), [true; 2], "{script}");
        }
        assert_eq!(is_upkeep("-- Computes a rate limit."), [false; 2]);
    }

    #[test]
    fn the_upkeep_of_a_store_is_not_among_the_slowest_commands() {
        let commands = ["CONFIG SET", "INFO ", "_FETCH_META ", "GET INFO"];
        let slowest = commands.map(|command| SlowCommand {
            node: String::new(),
            unix_time: 0,
            microseconds: 1,
            command: command.to_owned(),
        });
        let mut rankings = Rankings::default();
        rankings.absorb(Rankings {
            slowest: slowest.into(),
            ..Rankings::default()
        });
        let found: Vec<_> = rankings.slowest.iter().map(|it| &it.command).collect();
        assert_eq!(found, ["GET INFO"]);
    }
}
