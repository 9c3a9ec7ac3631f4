//! Injects the demo's faults into a ring on Kubernetes. Each fault begins when the ring has healed
//! from the previous fault.

use anyhow::{Context as _, Result};
use workshop::cluster::NodeAction;

use super::installation::{NAMESPACE, OPERATOR_NAMESPACE};
use super::load::Load;
use super::ring_status::{self, Node, Ring};
use crate::cluster::{ClusterOrigin, RunningCluster};
use crate::process;
use crate::stage::{Stage, Stages, say};

/// After each fault, the ring must acknowledge this many writes before the demo continues.
pub(super) const WRITES: usize = 200;

/// Injects faults into one of `racks`, and returns the healed ring.
pub(super) fn inject(
    cluster: &RunningCluster,
    ring: &Ring,
    racks: &[String],
    load: &Load,
    stages: &mut Stages,
) -> Result<Ring> {
    let victim = victim(cluster, ring, racks)?;
    let heal = |before: &Ring, stage: &Stage| {
        let start = load.acknowledged();
        let has_healed = |ring: &Ring| ring.is_whole() && load.acknowledged() >= start + WRITES;
        let ring = before.follow(cluster, "heal", has_healed, stage)?;
        let writes = load.acknowledged() - start;
        say(&format!(
            "      all nodes serve again, and {writes} writes were acknowledged meanwhile"
        ));
        Ok(ring)
    };
    if !matches!(cluster.origin, ClusterOrigin::Embedded(_)) {
        stages.skip(
            "switch a zone off",
            "only the embedded cluster can power off a zone",
        );
        return announce(
            stages,
            &format!("delete the pods of {}", victim.rack),
            |stage| {
                let pods = ring.nodes.iter().filter(|node| node.rack == victim.rack);
                let mut delete = cluster.kubectl();
                delete.args([
                    "--namespace",
                    NAMESPACE,
                    "delete",
                    "pod",
                    "--now",
                    "--wait=false",
                ]);
                process::run(delete.args(pods.map(|node| &node.name)), stage)?;
                heal(
                    &ring.follow(cluster, "become unready", |ring| !ring.is_whole(), stage)?,
                    stage,
                )
            },
        );
    }
    let ring = announce(
        stages,
        &format!("kill the store of {}", victim.name),
        |stage| {
            let get = ["--namespace", NAMESPACE, "get", "pod", &victim.name];
            let uid = process::read(
                cluster
                    .kubectl()
                    .args(get)
                    .arg("-o=jsonpath={.metadata.uid}"),
            )?;
            cluster.kill(&uid, &["valkey-server", "redis-server"])?;
            heal(ring, stage)
        },
    )?;
    let degraded = announce(stages, &format!("switch {} off", victim.zone), |stage| {
        cluster.node(&victim.machine, NodeAction::Stop)?;
        let before = load.acknowledged();
        let serves_without_zone = |ring: &Ring| {
            let mut off = ring.nodes.iter().filter(|node| node.rack == victim.rack);
            off.all(|node| !node.ready) && load.acknowledged() >= before + WRITES
        };
        let ring = ring.follow(
            cluster,
            "serve without the zone",
            serves_without_zone,
            stage,
        )?;
        say(&format!(
            "      the other zones have acknowledged {} writes",
            load.acknowledged() - before
        ));
        say(&format!("\n{}\n", ring_status::view(cluster)?));
        Ok(ring)
    });
    // Switch the zone back on even if the previous stage failed, because the cluster stays in use.
    announce(stages, &format!("switch {} on", victim.zone), |stage| {
        cluster.node(&victim.machine, NodeAction::Start)?;
        heal(&degraded?, stage)
    })
}

/// Runs `fault` as a step of the demo. The step's name stays on the terminal, as a heading for the
/// nodes' status changes.
pub(super) fn announce<T>(
    stages: &mut Stages,
    name: &str,
    fault: impl FnOnce(&Stage) -> Result<T>,
) -> Result<T> {
    stages.run(name, |stage| {
        stage.print_heading();
        fault(stage)
    })
}

/// Picks the node that will suffer the faults. It must not run on the same Kubernetes node as the
/// operator. The ring would serve without the operator, but nothing would update the status that
/// the demo shows.
fn victim<'a>(cluster: &RunningCluster, ring: &'a Ring, racks: &[String]) -> Result<&'a Node> {
    let get = ["--namespace", OPERATOR_NAMESPACE, "get", "pods"];
    let operator = process::read(
        cluster
            .kubectl()
            .args(get)
            .arg("-o=jsonpath={.items[0].spec.nodeName}"),
    )?;
    let mut nodes = ring.nodes.iter();
    nodes
        .rfind(|node| racks.contains(&node.rack) && node.machine != operator)
        .context("the demo needs three racks on different machines")
}
