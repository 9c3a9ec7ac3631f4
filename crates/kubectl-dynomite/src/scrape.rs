//! Scrapes the nodes' Prometheus metrics, and computes request rates and latencies from two
//! scrapes.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, bail};
use dynomite_api::Token;
use dynomite_api::crd::NodeStatus;
use futures::{StreamExt as _, stream};
use serde::Serialize;

use crate::kubernetes::FAN_OUT;
use crate::ring::Ring;
use dynomite_api::crd::NodeHints;

/// For each node's name, the node's metrics, or the reason why they are missing.
pub(crate) type Scrapes = BTreeMap<String, Result<Scrape, &'static str>>;

pub(crate) fn hints<'a>(ring: &Ring, scrapes: &'a Scrapes) -> NodeHints<'a> {
    let heard = || {
        scrapes
            .iter()
            .filter_map(|(node, it)| Some((node, it.as_ref().ok()?)))
    };
    let is_silent = |name| scrapes.get(name).is_some_and(Result::is_err);
    NodeHints {
        operator_silence: heard()
            .filter_map(|(_, it)| it.gauge("dynomite_operator_silence_seconds"))
            .min(),
        has_silent_node: ring.nodes().any(|it| it.ready && is_silent(&it.name)),
        unready: heard()
            .find(|(_, it)| it.gauge("dynomite_node_ready") == Some(0))
            .map(|(node, _)| node.as_str()),
    }
}

pub(crate) async fn all(ring: &Ring) -> Scrapes {
    let with_pods = ring.nodes().filter(|node| node.pod_uid.is_some());
    let scrapes = stream::iter(with_pods).map(async |node| {
        let page = ring.api().metrics(node).await;
        (
            node.name.clone(),
            page.map(|page| Scrape {
                page,
                at: Instant::now(),
            }),
        )
    });
    scrapes.buffer_unordered(FAN_OUT).collect().await
}

/// The token of the nodes that hold databases 1 to 15.
pub(crate) fn first_group(scrapes: &Scrapes) -> anyhow::Result<Token> {
    if let Some(Err(why)) = scrapes.values().min_by_key(|it| it.is_err()) {
        bail!("no metrics say which nodes hold databases 1 to 15: {why}");
    }
    scrapes
        .values()
        .flatten()
        .find_map(|it| it.gauge("dynomite_node_databases_token")?.try_into().ok())
        .map(Token)
        .context("the ring has only database 0: see Databases in `kubectl describe dyn`")
}

pub(crate) struct Scrape {
    page: String,
    at: Instant,
}

impl Scrape {
    pub(crate) fn page(&self) -> &str {
        &self.page
    }

    /// The value of an integer metric without labels.
    pub(crate) fn gauge(&self, name: &str) -> Option<u64> {
        self.samples(name).next()?.1.parse().ok()
    }

    /// The number of keys in each of the databases 1 to 15 that is not empty.
    pub(crate) fn other_databases(&self) -> BTreeMap<u8, u64> {
        self.samples("dynomite_store_database_keys")
            .filter_map(|(labels, keys)| {
                Some((label(labels, "database")?.parse().ok()?, keys.parse().ok()?))
            })
            .filter(|(database, _)| *database > 0)
            .collect()
    }

    /// The version of the node's sidecar.
    pub(crate) fn version(&self) -> Option<&str> {
        label(self.samples("dynomite_node_info").next()?.0, "version")
    }

    /// The part that makes this node slow: `engine`, `store` or `network`. `None` if the node's
    /// engine does not consider the node slow.
    pub(crate) fn slow_part(&self) -> Option<&str> {
        let mut parts = self.samples("dynomite_engine_order_slow");
        label(parts.find(|(_, value)| *value == "1")?.0, "cause")
    }

    /// The labels and the value of each sample of a metric.
    fn samples(&self, name: &str) -> impl Iterator<Item = (&str, &str)> {
        let lines = self
            .page
            .match_indices(name)
            .filter(|(at, _)| *at == 0 || self.page[..*at].ends_with('\n'));
        lines
            .filter_map(|(at, name)| {
                self.page[at + name.len()..]
                    .lines()
                    .next()?
                    .rsplit_once(' ')
            })
            .filter(|(labels, _)| labels.is_empty() || labels.starts_with('{'))
    }

    /// How much each series of the counter `name` has grown since the scrape `earlier`. `None` if a
    /// restart has reset the counter.
    fn growth(&self, earlier: &Self, name: &str) -> Option<Vec<(&str, f64)>> {
        let before: BTreeMap<_, _> = earlier.samples(name).collect();
        let grown = self.samples(name).map(|(labels, value)| {
            let growth = value.parse::<f64>().ok()? - before.get(labels)?.parse::<f64>().ok()?;
            (growth >= 0.0).then_some((labels, growth))
        });
        grown.collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Traffic {
    pub reads_per_second: Option<f64>,
    pub writes_per_second: Option<f64>,
    pub median_seconds: Option<f64>,
    pub p99_seconds: Option<f64>,
}

impl Traffic {
    /// The combined request rates and latencies of the chosen nodes, between two scrapes.
    pub(crate) fn between(
        earlier: &Scrapes,
        later: &Scrapes,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Self {
        let mut traffic = Self::default();
        let mut buckets: BTreeMap<&str, f64> = BTreeMap::new();
        for (node, later) in later.iter().filter(|(node, _)| is_chosen(node)) {
            let (Some(Ok(earlier)), Ok(later)) = (earlier.get(node), later) else {
                continue;
            };
            let seconds = later.at.duration_since(earlier.at).as_secs_f64();
            let growth = |name| later.growth(earlier, name).unwrap_or_default();
            for (labels, requests) in growth("dynomite_engine_client_requests_total") {
                let rate = match label(labels, "access") {
                    Some("read") => &mut traffic.reads_per_second,
                    _ => &mut traffic.writes_per_second,
                };
                *rate.get_or_insert_default() += requests / seconds;
            }
            for (labels, count) in growth("dynomite_engine_command_duration_seconds_bucket") {
                *buckets
                    .entry(label(labels, "le").unwrap_or_default())
                    .or_default() += count;
            }
        }
        let mut buckets: Vec<(f64, f64)> = buckets
            .into_iter()
            .filter_map(|(end, count)| Some((end.parse().ok()?, count)))
            .collect();
        buckets.sort_by(|left, right| left.0.total_cmp(&right.0));
        Self {
            median_seconds: quantile(&buckets, 0.5),
            p99_seconds: quantile(&buckets, 0.99),
            ..traffic
        }
    }
}

fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = labels
        .split(['{', ',', '}'])
        .filter_map(|pair| pair.split_once('='));
    Some(pairs.find(|(key, _)| *key == name)?.1.trim_matches('"'))
}

/// Estimates the quantile `share` of a histogram by interpolating within its cumulative buckets, as
/// Prometheus does.
fn quantile(buckets: &[(f64, f64)], share: f64) -> Option<f64> {
    let rank = buckets.last().filter(|(_, all)| *all > 0.0)?.1 * share;
    let index = buckets.iter().position(|(_, count)| *count >= rank)?;
    let (start, below) = buckets[..index].last().copied().unwrap_or_default();
    let (end, count) = buckets[index];
    Some(if end.is_finite() {
        start + (end - start) * (rank - below) / (count - below)
    } else {
        start
    })
}

/// The named node, or else the healthiest ready node.
pub(crate) async fn choose_node<'a>(
    ring: &'a Ring,
    name: Option<&str>,
) -> anyhow::Result<&'a NodeStatus> {
    if let Some(name) = name {
        return ring.node(name);
    }
    // Prefer nodes that answer a scrape, because the status takes a while to show that a machine is
    // down.
    let scrapes = all(ring).await;
    let is_silent = |node: &NodeStatus| scrapes.get(&node.name).is_none_or(Result::is_err);
    ring.nodes()
        .filter(|node| node.ready)
        .min_by_key(|node| (is_silent(node), node.findings.len()))
        .ok_or_else(|| anyhow::anyhow!("no node is ready: `kubectl dynomite status` says why"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn scrapes(at: Instant, fast: u32, all: u32) -> Scrapes {
        let page = format!(
            "dynomite_engine_client_requests_total{{access=\"read\"}} {all}\n\
             dynomite_engine_command_duration_seconds_bucket{{kind=\"read\",le=\"2\"}} {fast}\n\
             dynomite_engine_command_duration_seconds_bucket{{kind=\"read\",le=\"+Inf\"}} {all}\n"
        );
        ["a", "b"]
            .map(|node| {
                (
                    node.to_owned(),
                    Ok(Scrape {
                        page: page.clone(),
                        at,
                    }),
                )
            })
            .into()
    }

    #[test]
    fn traffic_is_the_growth_of_all_nodes_and_unknown_after_a_restart() {
        let start = Instant::now();
        let (earlier, end) = (scrapes(start, 10, 10), start + Duration::from_secs(2));
        let expected = Traffic {
            reads_per_second: Some(100.0),
            writes_per_second: None,
            median_seconds: Some(1.25),
            p99_seconds: Some(2.0),
        };
        assert_eq!(
            Traffic::between(&earlier, &scrapes(end, 90, 110), |_| true),
            expected
        );
        assert_eq!(
            Traffic::between(&earlier, &scrapes(end, 1, 1), |_| true),
            Traffic::default()
        );
    }
}
