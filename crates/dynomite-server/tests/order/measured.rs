//! The measurements of `cargo xtask bench order`. Without its parameters, only one failover runs.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use dynomite_rig::{Engine, Reply, Ring, Shape, alone, stores, usage};
use serde_json::{Value, json};

use crate::order::start_ring;

/// The variable with the parameters: `benchmark`, `engine` and `earlier` (programs), `earlier_has_order`,
/// `requests` and `rounds`.
const WANTED: &str = "DYNOMITE_BENCH_ORDER";
/// Connections to all nodes together.
pub const CONNECTIONS: u32 = 48;
/// The time of a message between far racks, in one direction.
pub const BETWEEN_RACKS: Duration = Duration::from_millis(1);

#[test]
fn a_client_counts_on_through_a_failover() {
    let wanted = std::env::var(WANTED).ok();
    let wanted: Option<Value> = wanted.map(|text| serde_json::from_str(&text).unwrap());
    let rounds = wanted.as_ref().and_then(|it| it["rounds"].as_u64());
    for _ in 0..rounds.unwrap_or(1) {
        let loads = wanted.as_ref().map(loads);
        let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
            return;
        };
        let round = json!({"loads": loads, "failover": failover(&ring).as_secs_f64()});
        println!("\nmeasured {round}");
    }
}

/// Kills the leader, and returns how long the next write at another node takes.
fn failover(ring: &Ring) -> Duration {
    let leader = ring.leader();
    let mut client = ring.client(ring.racks_without(leader)[0]);
    assert_eq!(client.ask(&["INCR", "failover"]), Reply::Number(1));
    let start = Instant::now();
    ring.kill(leader);
    assert_eq!(client.ask(&["INCR", "failover"]), Reply::Number(2));
    start.elapsed()
}

/// Measures every load with the earlier engine, in the classical mode, and in one order.
fn loads(wanted: &Value) -> Vec<Value> {
    let [engine, earlier] =
        ["engine", "earlier"].map(|it| wanted[it].as_str().unwrap().to_owned().leak());
    let three = Shape::THREE_AT_QUORUM.on_volumes();
    let modes = [
        ("earlier", &*earlier, wanted["earlier_has_order"] == true),
        ("classical", &*engine, false),
        ("ordered", &*engine, true),
    ];
    let mut measured = Vec::new();
    for level in ["DC_ONE", "DC_QUORUM"] {
        for is_far in [false, true] {
            for (mode, engine, has_order) in modes {
                let shape = if has_order { three } else { three.classical() };
                let shape = if is_far {
                    shape.delayed(BETWEEN_RACKS)
                } else {
                    shape
                };
                let ring = Ring::start(&Engine::new(engine), &stores::all()[0], shape);
                // The stores' own files would hide what the engines' logs cost.
                ring.configure_stores("appendonly", "no");
                ring.set_level(&level.to_lowercase());
                let one = if has_order {
                    ring.racks_without(ring.leader())[0]
                } else {
                    0
                };
                for load in BenchmarkLoad::all(wanted, is_far) {
                    let (through, racks) = if load.through_all {
                        ("all nodes", ring.racks())
                    } else {
                        ("one node", vec![one])
                    };
                    let mut figures = load.measure(&ring, &racks);
                    let BenchmarkLoad {
                        command, pipeline, ..
                    } = load;
                    figures["name"] =
                        json!(format!("`{command}`, `{level}`, P={pipeline}, {through}"));
                    figures["mode"] = json!(mode);
                    figures["far"] = json!(is_far);
                    measured.push(figures);
                }
            }
        }
    }
    measured
}

/// One run of `redis-benchmark`.
pub struct BenchmarkLoad<'a> {
    pub program: &'a str,
    pub command: &'a str,
    pub pipeline: u32,
    /// To all nodes together.
    pub requests: u32,
    pub connections: u32,
    pub keys: u32,
    /// The size of a value.
    pub bytes: usize,
    pub through_all: bool,
}

impl<'a> BenchmarkLoad<'a> {
    /// Between far racks latency is measured, so few clients leave the processors idle.
    fn all(wanted: &'a Value, is_far: bool) -> Vec<Self> {
        let requests = u32::try_from(wanted["requests"].as_u64().unwrap()).unwrap();
        let kinds: &[_] = if is_far {
            &[(1, requests / 30, 3)]
        } else {
            &[(1, requests, CONNECTIONS), (16, requests * 4, CONNECTIONS)]
        };
        let mut all = Vec::new();
        for command in ["SET", "GET", "INCR"] {
            for &(pipeline, requests, connections) in kinds {
                all.extend([false, true].map(|through_all| Self {
                    program: wanted["benchmark"].as_str().unwrap(),
                    command,
                    pipeline,
                    requests,
                    connections,
                    keys: 100_000,
                    bytes: 100,
                    through_all,
                }));
            }
        }
        all
    }

    /// With several nodes, rate and latencies are those of the slowest node's client.
    fn measure(&self, ring: &Ring, racks: &[usize]) -> Value {
        let nodes = u32::try_from(racks.len()).unwrap();
        let before = processor_seconds(ring);
        let start = |rack: &usize| self.start(ring.node(*rack).clients, nodes);
        let clients: Vec<Child> = racks.iter().map(start).collect();
        let lines: Vec<Vec<f64>> = clients.into_iter().map(figures_of).collect();
        let used = processor_seconds(ring) - before;
        // The columns are rate, mean, minimum, p50, p95, p99 and maximum.
        let column = |at: usize| lines.iter().map(move |line| line[at]);
        json!({
            "rate": column(0).fold(f64::MAX, f64::min) * f64::from(nodes),
            "processor": used * 1e6 / f64::from(self.requests),
            "p50": column(3).fold(0.0, f64::max),
            "p99": column(5).fold(0.0, f64::max),
        })
    }

    /// Starts one node's share of the load.
    pub fn start(&self, address: SocketAddr, nodes: u32) -> Child {
        self.command(address, nodes).spawn().unwrap()
    }

    pub fn command(&self, address: SocketAddr, nodes: u32) -> Command {
        let mut command = Command::new(self.program);
        command
            .args(["-h", &address.ip().to_string()])
            .args(["-p", &address.port().to_string()])
            .args(["-c", &(self.connections / nodes).to_string()])
            .args(["-n", &(self.requests / nodes).to_string()])
            .args(["-P", &self.pipeline.to_string()])
            .args(["-r", &self.keys.to_string()])
            .args(["-d", &self.bytes.to_string()])
            .args(["-t", self.command, "--csv"])
            .stdout(Stdio::piped());
        command
    }
}

/// The numbers in the last line of a `redis-benchmark --csv`.
pub fn figures_of(client: Child) -> Vec<f64> {
    let output = client.wait_with_output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "redis-benchmark failed: {text}");
    let fields = text.lines().last().unwrap().split(',').skip(1);
    fields
        .map(|field| field.trim_matches('"').parse().unwrap())
        .collect()
}

/// The processor time of all engines and stores since their start.
pub fn processor_seconds(ring: &Ring) -> f64 {
    let number = |text: &str| text.parse::<f64>().unwrap();
    let of_rack = |rack| {
        let mut store = ring.store(rack);
        usage::processor_seconds(ring.node(rack).pid())
            + number(&store.info("used_cpu_user"))
            + number(&store.info("used_cpu_sys"))
    };
    ring.racks().into_iter().map(of_rack).sum()
}

#[test]
fn a_request_at_a_follower_takes_one_round_trip_between_racks() {
    const HOP: Duration = Duration::from_millis(100);
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.delayed(HOP)) else {
        return;
    };
    let follower = ring.racks_without(ring.leader())[0];
    std::thread::scope(|scope| {
        for mut client in [0; 3].map(|_| ring.client(follower)) {
            scope.spawn(move || {
                let mut times = [Duration::ZERO; 9].map(|_| {
                    let start = Instant::now();
                    assert_eq!(client.ask(&["SET", "key", "value"]), Reply::of("OK"));
                    start.elapsed()
                });
                times.sort();
                assert!(times[4] < 3 * HOP + HOP / 2, "{times:?}");
            });
            std::thread::sleep(HOP / 3);
        }
    });
}
