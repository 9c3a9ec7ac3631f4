//! Implements `version`, which prints the releases of the plugin, the operator and the nodes.

use std::collections::BTreeMap;

use anyhow::Result;

use super::release_patches;
use crate::ring::Ring;
use crate::{output, scrape};

const OWN: &str = env!("CARGO_PKG_VERSION");
/// The programs of all releases before 0.5 report this version.
const UNNUMBERED: &str = "0.1.0";

fn shown(version: &str) -> &str {
    if version == UNNUMBERED {
        "0.4 or earlier"
    } else {
        version
    }
}

fn numbers(version: &str) -> Vec<u64> {
    let parts = version.split(['.', '-']);
    parts.map_while(|it| it.parse().ok()).collect()
}

fn line(part: &str, text: &str) -> Result<()> {
    output::sentence(&format!("{part:10}{text}"))
}

/// Prints the plugin's version. It is called before the plugin connects, so that the version
/// appears even if the cluster is unreachable.
pub(super) fn show_own() -> Result<()> {
    line("Plugin", OWN)
}

pub(super) async fn show(ring: &Ring) -> Result<()> {
    let Some(status) = ring.status() else {
        return line("Operator", "? (it has not yet seen the ring)");
    };
    let operator = status.operator_version.as_deref().unwrap_or(UNNUMBERED);
    line("Operator", shown(operator))?;

    let scrapes = scrape::all(ring).await;
    let mut nodes = BTreeMap::<Result<&str, &str>, Vec<&str>>::new();
    for node in ring.nodes() {
        let version = match scrapes.get(&node.name) {
            Some(Ok(scrape)) => scrape.version().ok_or("its metrics include no version"),
            Some(Err(why)) => Err(*why),
            None => Err("it has no pod"),
        };
        nodes.entry(version).or_default().push(&node.name);
    }
    for (version, names) in &nodes {
        let version = version.map_or_else(|why| format!("? ({why})"), |it| shown(it).to_owned());
        let which = if nodes.len() == 1 {
            format!("all {}", names.len())
        } else {
            names.join(", ")
        };
        line("Nodes", &format!("{version}: {which}"))?;
    }
    if let Some(image) = &ring.spec().dynomite.image {
        line(
            "Engines",
            &format!("{image}, which spec.dynomite.image sets"),
        )?;
    }

    let approval = status
        .plan
        .iter()
        .find(|it| it.reason == "UpgradeAwaitsApproval");
    if let Some(wait) = approval {
        line("Upgrade", &wait.message)?;
    } else if nodes.keys().flatten().any(|it| *it != operator) {
        line(
            "Upgrade",
            "not all nodes have the operator's version: `kubectl dynomite status` shows what their roll waits for",
        )?;
    }
    if approval.is_none() && status.effective.is_some() {
        for text in release_patches::after_upgrade(ring) {
            line("Defaults", &text)?;
        }
    }
    if numbers(OWN) < numbers(operator) {
        line(
            "Upgrade",
            "the plugin is older than the operator: install the newest",
        )?;
    }
    Ok(())
}
