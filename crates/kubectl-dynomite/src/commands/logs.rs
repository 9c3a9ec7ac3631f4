//! Implements `logs`, which prints the logs of all containers, merged by their kubelets'
//! timestamps.
//!
//! `--follow` polls instead of keeping streams open, so it survives a pod's replacement and can
//! still sort the lines.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use console::style;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;

use crate::kubernetes::{ApiError, CORE, FAN_OUT};
use crate::output;
use crate::ring::Ring;
use crate::text::plain;

const CONTAINERS: [&str; 3] = ["sidecar", "dynomite", "store"];
const INTERVAL: Duration = Duration::from_secs(2);
/// The most bytes of a container's log to fetch in one request.
const BYTES_MAX: usize = 8 << 20;

/// A pod and one of its containers.
type Source<'a> = (&'a str, &'static str);

pub(super) fn path((pod, container): Source<'_>, range: &str) -> String {
    format!("pods/{pod}/log?container={container}&timestamps=true&limitBytes={BYTES_MAX}&{range}")
}

pub(super) async fn print(ring: &Ring, node: Option<&str>, tail: u32, follow: bool) -> Result<()> {
    if !follow {
        ring.ensure_awake()?;
    }
    let nodes = match node {
        Some(name) => vec![ring.node(name)?],
        None => ring.nodes().collect(),
    };
    ensure!(
        follow || nodes.iter().any(|it| it.pod_uid.is_some()),
        "there is no pod with a log: `kubectl dynomite status` says why"
    );
    let sources: Vec<Source<'_>> = nodes
        .iter()
        .flat_map(|node| CONTAINERS.map(|it| (node.name.as_str(), it)))
        .collect();
    let mut newest: BTreeMap<Source<'_>, Timestamp> = BTreeMap::new();
    let mut failed_before = BTreeMap::new();
    let (start, mut first_range) = (Timestamp::now(), format!("tailLines={tail}"));
    loop {
        let requests = stream::iter(&sources).map(async |source| {
            let range = newest
                .get(source)
                .map_or_else(|| first_range.clone(), |at| since(*at));
            (*source, ring.api().text(CORE, &path(*source, &range)).await)
        });
        let answers: Vec<_> = requests.buffered(FAN_OUT).collect().await;
        let (mut lines, mut failed) = (Vec::new(), BTreeMap::new());
        for (source, answer) in answers {
            match answer {
                Ok(log) => {
                    let fresh = timed_lines(&log).filter(|(at, _)| Some(at) > newest.get(&source));
                    lines.extend(fresh.map(|(at, line)| (at, source, plain(line))));
                }
                Err(error) if matches!(error.downcast_ref(), Some(ApiError::Forbidden(_))) => {
                    return Err(error);
                }
                Err(error) => {
                    failed.insert(source.0, error);
                }
            }
        }
        lines.sort_by_key(|(at, ..)| *at);
        for (at, (pod, container), line) in lines {
            newest.insert((pod, container), at);
            output::print(&format!(
                "{} {line}",
                style(format!("{at:.3} {} {container:<8}", plain(pod))).dim()
            ))?;
        }
        for (pod, error) in failed
            .iter()
            .filter(|(pod, _)| !failed_before.contains_key(*pod))
        {
            output::note(&format!("Gap: a log of {pod} is missing: {error}"));
        }
        if !follow {
            return Ok(());
        }
        (failed_before, first_range) = (failed, since(start));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The query parameter that asks for the log lines since `time`. The API server accepts only whole
/// seconds, so it returns some lines twice.
fn since(time: Timestamp) -> String {
    format!("sinceTime={time:.0}")
}

fn timed_lines(log: &str) -> impl Iterator<Item = (Timestamp, &str)> {
    log.lines().filter_map(|line| {
        let (time, rest) = line.split_once(' ')?;
        Some((time.parse().ok()?, rest))
    })
}
