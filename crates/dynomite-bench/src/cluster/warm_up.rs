//! Compares the warm-up of a node whose store was killed with a full sync (`REPLICAOF`) between two
//! plain Redis servers.

use std::fmt::Write as _;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::harm::{self, STORE};
use dynomite_e2e::{Namespace, Operator, TestCluster, TestRing, wait_for};

use super::{COPY_TIMEOUT, fill, roll};
use crate::Common;
use crate::page::Page;
use crate::samples::median;

const NAMESPACE: &str = "bench-operator";
/// The node that warms up.
const NODE: &str = "bench-dc1-a-0";

#[derive(clap::Args)]
pub struct OperatorOptions {
    /// The amount of data of one token, in MiB.
    #[arg(long, default_value_t = 1024)]
    mebibytes: u64,
}

/// The results of one round, in seconds.
#[derive(Debug)]
struct Round {
    /// From the store's death until its node leaves the Service's endpoints.
    withdrawn: f64,
    /// How long the node reported that it was copying.
    copied: f64,
    /// From the store's death until its node is back in the endpoints.
    back: f64,
    /// From `REPLICAOF` between two plain Redis servers until the replica has finished its full
    /// sync.
    bare: f64,
    /// The sidecar's largest resident memory, MiB.
    resident: f64,
}

pub fn run(&OperatorOptions { mebibytes }: &OperatorOptions, common: &Common) -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let _operator = Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, NAMESPACE)?;
    let bench = Bench {
        cluster: &cluster,
        ring: TestRing::manifest(&cluster, &namespace, &ring(mebibytes))?,
    };
    bench.ring.wait_ready()?;
    cluster.apply(&namespace.name, &bare(mebibytes)?)?;
    for pod in ["pod/bare-0", "pod/bare-1"] {
        namespace.kubectl(&["wait", "--for=condition=Ready", "--timeout=60s", pod])?;
    }
    fill(&bench.ring.rack_targets()?[0], mebibytes)?;
    let keys = fill(
        &format!("{}:6379", bench.ring.address("bare-0")?),
        mebibytes,
    )?;
    let rounds = (0..common.rounds_or(3)).map(|_| bench.round(&keys));
    let rounds = rounds.collect::<Result<Vec<_>>>()?;
    namespace.delete(Duration::from_mins(2))?;
    publish(common.page(), mebibytes, &rounds)?;

    println!("\n{}", roll::measure(&cluster, mebibytes)?);
    Ok(())
}

fn publish(page: Page, mebibytes: u64, rounds: &[Round]) -> Result<()> {
    let of = |figure: fn(&Round) -> f64| median(rounds.iter().map(figure));
    let (bare, copied, back) = (of(|it| it.bare), of(|it| it.copied), of(|it| it.back));
    let (withdrawn, resident) = (of(|it| it.withdrawn), of(|it| it.resident));
    println!(
        "The node leaves the endpoints after {withdrawn:.1} s, and its sidecar holds {resident:.1} MiB."
    );
    let values = [
        ("plain REPLICAOF", bare),
        ("warm-up: copy only", copied),
        ("from crash to serving", back),
    ];
    let picture = page.bars(
        "warm-up.svg",
        &format!(
            "Seconds that a warm-up of {mebibytes} MiB takes, compared with a plain full sync"
        ),
        "s",
        &values,
    )?;
    page.publish("warm-up", &picture)
}

/// The YAML of a ring of two racks with one node each, without volumes, and with enough memory for
/// the data.
fn ring(mebibytes: u64) -> String {
    format!(
        "apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata: {{name: bench}}
spec:
  nodesPerRack: 1
  racks: [{{name: dc1-a, zone: zone-a}}, {{name: dc1-b, zone: zone-b}}]
  storage: {{medium: None}}
  store: {{resources: {{limits: {{memory: {}Mi}}}}}}
",
        mebibytes * 3
    )
}

/// The YAML of two pods with plain Redis servers. They have the ring's store image, and the
/// replication settings that warm-ups use.
fn bare(mebibytes: u64) -> Result<String> {
    let image = variable("DYNOMITE_E2E_STORE_IMAGE")?;
    let mut text = String::new();
    for (number, zone) in [(0, "zone-a"), (1, "zone-b")] {
        write!(
            text,
            "apiVersion: v1
kind: Pod
metadata: {{name: bare-{number}}}
spec:
  nodeSelector: {{topology.kubernetes.io/zone: {zone}}}
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
    - name: store
      image: {image}
      imagePullPolicy: IfNotPresent
      command: [redis-server, --port, '6379', --protected-mode, 'no', --save, '', --dir, /tmp,
        --repl-diskless-sync, 'yes', --repl-diskless-sync-delay, '0', --repl-diskless-load, on-empty-db]
      resources: {{limits: {{memory: {}Mi}}, requests: {{memory: 64Mi}}}}
      securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
      readinessProbe: {{tcpSocket: {{port: 6379}}, periodSeconds: 1}}
---
",
            mebibytes * 3
        )?;
    }
    Ok(text)
}

struct Bench<'a> {
    cluster: &'a TestCluster,
    ring: TestRing<'a>,
}

impl Bench<'_> {
    fn round(&self, keys: &str) -> Result<Round> {
        let uid = self.ring.pod_uids()?[NODE].clone();
        harm::kill(&uid, STORE)?;
        let killed = Instant::now();
        let (withdrawn, watched) = thread::scope(|scope| {
            let watching = scope.spawn(|| self.watch_copy(&uid));
            let left = self
                .ring
                .wait_endpoint(NODE, false, Duration::from_secs(10));
            (left.map(|()| killed.elapsed()), watching.join())
        });
        let withdrawn = withdrawn?;
        let (copied, resident) = watched.map_err(|_| anyhow!("watching the copy panicked"))??;
        self.ring.wait_endpoint(NODE, true, COPY_TIMEOUT)?;
        let back = killed.elapsed();
        self.ring.wait_ready()?;
        let bare = self.bare(keys)?;
        Ok(Round {
            withdrawn: withdrawn.as_secs_f64(),
            copied: copied.as_secs_f64(),
            back: back.as_secs_f64(),
            bare: bare.as_secs_f64(),
            resident,
        })
    }

    /// How long the node reports the phase `WarmingUp`, and the sidecar's peak resident memory in
    /// that time.
    fn watch_copy(&self, uid: &str) -> Result<(Duration, f64)> {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{NODE}:8080/proxy/metrics");
        let mut since: Option<Instant> = None;
        let mut resident = 0;
        wait_for("the copy to end", COPY_TIMEOUT, || {
            let metrics = self.cluster.kubectl(&["get", "--raw", &path])?;
            let copies = in_phase(&metrics, "WarmingUp");
            resident = resident.max(harm::memory_kib(harm::sidecar(uid)?, "VmRSS")?);
            Ok(match (since, copies) {
                (None, true) => {
                    since = Some(Instant::now());
                    Err("it copies".to_owned())
                }
                (Some(since), false) => Ok(since.elapsed()),
                (None, false) if in_phase(&metrics, "Serving") => {
                    Err("it serves, or has not begun".to_owned())
                }
                _ => Err("it copies".to_owned()),
            })
        })
        .map(|copied| {
            let kib = u32::try_from(resident).unwrap_or(u32::MAX);
            (copied, f64::from(kib) / 1024.0)
        })
    }

    /// Measures a full sync between the two plain Redis servers.
    fn bare(&self, keys: &str) -> Result<Duration> {
        let donor = self.ring.address("bare-0")?;
        let copy = |args: &[&str]| -> Result<String> {
            let mut all = vec!["exec", "bare-1", "-n", NAMESPACE, "--", "redis-cli"];
            all.extend(args);
            self.cluster.kubectl(&all)
        };
        copy(&["replicaof", "no", "one"])?;
        copy(&["flushall"])?;
        let begin = Instant::now();
        copy(&["replicaof", &donor, "6379"])?;
        wait_for("the bare copy", COPY_TIMEOUT, || {
            let info = copy(&["info", "replication"])?;
            Ok(if info.contains("master_link_status:up") {
                Ok(())
            } else {
                Err("the link is down".to_owned())
            })
        })?;
        let took = begin.elapsed();
        let size = copy(&["dbsize"])?;
        ensure!(size.trim() == keys, "the copy has {size} keys");
        Ok(took)
    }
}

fn in_phase(metrics: &str, phase: &str) -> bool {
    let wanted = format!("phase=\"{phase}\"");
    metrics.lines().any(|line| {
        line.starts_with("dynomite_node_phase") && line.contains(&wanted) && line.ends_with(" 1")
    })
}
