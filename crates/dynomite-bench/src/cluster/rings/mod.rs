//! Measures the CPU and memory that one operator needs for many rings. The API server is real, and
//! this program simulates the pods.
//!
//! ```text
//! operator --- watches, writes --- API server --- StatefulSets, pods --- this program
//!     +-------------- mutual TLS at 127.x.y.z:8443 ---------------------------+
//! ```
//!
//! The controller manager and the scheduler must not run: this program does what they and the
//! kubelets would do. `cargo xtask bench rings` stops them.

mod pods;
mod sidecars;

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;
use workshop::image::BuildDirectories;

use crate::page::{cells, table};
use pods::Player;
use sidecars::Nodes;

/// The namespace of the rings. `cargo xtask bench rings` creates it, with its default service
/// account.
const NAMESPACE: &str = "bench-rings";
/// The address of the operator's metrics endpoint.
const METRICS: &str = "127.0.0.1:18080";
/// The timeout for all rings to start serving.
const SERVE_TIMEOUT: Duration = Duration::from_hours(1);
/// How long to wait before the idle operator is measured, so that its pending requeue timers
/// expire.
const SETTLE_DELAY: Duration = Duration::from_secs(70);
/// The minimum length of the measurement.
const MIN_MEASUREMENT_DURATION: Duration = Duration::from_mins(1);
/// The operator reconciles all idle rings in a repeating cycle. Each ring makes that cycle longer
/// by this time.
const CYCLE_DURATION_PER_RING: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub struct RingsOptions {
    /// How many rings the operator manages.
    #[arg(long, default_value_t = 1000)]
    rings: usize,
    /// Skips the measurement in which the pods are unschedulable.
    #[arg(long)]
    only_serving: bool,
    /// The path of the operator's binary. The default is the binary that is built for the image.
    #[arg(long, value_name = "PATH", value_parser = crate::programs::existing)]
    operator: Option<PathBuf>,
}

/// The results of one measurement of the operator's memory, CPU usage and start-up time.
struct Round {
    /// The operator's peak memory while it set up all rings at once, MiB.
    rush: f64,
    /// Memory of a restarted operator, MiB: current and peak.
    resident: f64,
    peak: f64,
    /// CPU usage while nothing changes, as a fraction of one CPU.
    processor: f64,
    /// Reconciles per second while nothing changes.
    passes: f64,
    /// Seconds from the start of an operator until it has reconciled every ring.
    known: f64,
    /// Seconds from the start of an operator until it has created a new ring's racks.
    helped: f64,
}

/// An operator process, killed on drop.
struct OperatorProcess(Child);

impl Drop for OperatorProcess {
    fn drop(&mut self) {
        // Ignore errors, because the process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl OperatorProcess {
    fn start(arguments: &RingsOptions) -> Result<Self> {
        let of_image = || BuildDirectories::of_checkout().binary("dynomite-operator");
        let program = arguments.operator.clone().unwrap_or_else(of_image);
        let child = Command::new(&program)
            .args(["--namespaces", NAMESPACE, "--image", "played:1"])
            .args(["--leader-elect", "false", "--metrics-addr", METRICS])
            .args(["--log-level", "warn"])
            .stdout(Stdio::null())
            .spawn()
            .with_context(|| program.display().to_string())?;
        Ok(Self(child))
    }

    /// A value of `/proc/PID/status`, MiB.
    fn memory(&self, field: &str) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let kib: f64 = line
            .and_then(|line| line.trim_start_matches(':').split_whitespace().next())
            .context("the status of a process names its memory")?
            .parse()?;
        Ok(kib / 1024.0)
    }

    /// The CPU time that the process has used so far, in seconds.
    fn spent(&self) -> Result<f64> {
        Ok(dynomite_e2e::harm::processor_time(self.0.id())?.as_secs_f64())
    }
}

/// The sum of a metric's samples, and how many there are.
async fn metric(name: &str) -> Result<(f64, usize)> {
    let text = reqwest::get(format!("http://{METRICS}/metrics"))
        .await?
        .text()
        .await?;
    let samples = text.lines().filter(|line| {
        let rest = line.strip_prefix(name);
        rest.is_some_and(|rest| rest.starts_with(['{', ' ']))
    });
    let values: Vec<f64> = samples
        .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
        .collect();
    Ok((values.iter().sum(), values.len()))
}

#[tokio::main]
pub async fn run(arguments: &RingsOptions) -> Result<()> {
    let nodes = Nodes::listen().await?;
    let mut player = Player::new(NAMESPACE, nodes).await?;
    player.make_rings(arguments.rings).await?;
    let (mut rounds, mut head) = (
        Vec::new(),
        format!("{} rings of six nodes", arguments.rings),
    );
    if !arguments.only_serving {
        rounds.push(round(arguments, &player, arguments.rings).await?);
        head += " | pods are unschedulable";
    }
    player.make_room();
    // Count one more ring for each earlier measurement, because each measurement creates a ring.
    rounds.push(round(arguments, &player, arguments.rings + rounds.len()).await?);

    let row = |what: &str, unit: &str, figure: fn(&Round) -> f64| {
        let figures = rounds.iter().map(|it| format!("{:.1} {unit}", figure(it)));
        format!("{what} | {}", cells(figures))
    };
    let rows = [
        row(
            "peak memory while all rings are set up at once",
            "MiB",
            |it| it.rush,
        ),
        row("after a restart: a new ring has its racks", "s", |it| {
            it.helped
        }),
        row("after a restart: every status is checked", "s", |it| {
            it.known
        }),
        row("after a restart: peak memory", "MiB", |it| it.peak),
        row("at rest: resident memory", "MiB", |it| it.resident),
        row("at rest: CPU", "%", |it| it.processor * 100.0),
        row("at rest: rings checked", "a second", |it| it.passes),
    ];
    println!("\n{}", table(&(head + " | rings serve"), rows));
    Ok(())
}

async fn round(arguments: &RingsOptions, player: &Player, rings: usize) -> Result<Round> {
    let operator = OperatorProcess::start(arguments)?;
    player.play_until_settled(SERVE_TIMEOUT).await?;
    let rush = operator.memory("VmHWM")?;
    drop(operator);

    // Restart the operator, with one new ring among the existing rings.
    let newcomer = format!("zz-{rings}");
    player.make_ring(&newcomer).await?;
    let begun = Instant::now();
    let operator = OperatorProcess::start(arguments)?;
    let (mut known, mut helped) = (None, None);
    while known.is_none() || helped.is_none() {
        ensure!(
            begun.elapsed() < SERVE_TIMEOUT,
            "the operator does not come up"
        );
        sleep(Duration::from_millis(500)).await;
        if helped.is_none() && player.has_racks(&newcomer).await? {
            helped = Some(begun.elapsed());
        }
        let seen = metric("dynomite_cluster_ready").await;
        if known.is_none() && seen.is_ok_and(|(_, rings_seen)| rings_seen > rings) {
            known = Some(begun.elapsed());
        }
    }
    player.play_until_settled(SERVE_TIMEOUT).await?;
    sleep(SETTLE_DELAY).await;
    let (spent, passes) = (operator.spent()?, metric(PASSES).await?.0);
    // Measure for a whole number of the operator's cycles over all rings. After a restart the
    // reconciles come in bursts, so a partial cycle would distort the average.
    let cycle = CYCLE_DURATION_PER_RING * u32::try_from(rings + 1)?;
    let measured = cycle.mul_f64(MIN_MEASUREMENT_DURATION.div_duration_f64(cycle).ceil());
    sleep(measured).await;
    let measured = measured.as_secs_f64();
    Ok(Round {
        rush,
        resident: operator.memory("VmRSS")?,
        peak: operator.memory("VmHWM")?,
        processor: (operator.spent()? - spent) / measured,
        passes: (metric(PASSES).await?.0 - passes) / measured,
        known: known.unwrap_or_default().as_secs_f64(),
        helped: helped.unwrap_or_default().as_secs_f64(),
    })
}

/// The metric that counts the operator's reconciles.
const PASSES: &str = "dynomite_operator_reconciles_total";
