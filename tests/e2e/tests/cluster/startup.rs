//! Tests how long a ring takes to start, compared with "bare" pods that run the same images without
//! an operator.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::{Namespace, Operator, TestCluster, TestRing, harm, wait_for};

/// The ring and the bare pods are measured alternately, this many times each, and the medians are
/// compared.
const ROUNDS: usize = 3;
/// The maximum ratio of a ring's start time to that of the bare pods.
const RATIO: f64 = 1.5;
/// The limit on the CPU time of all reconciles of a ring until it is Ready, in seconds.
const RECONCILE_CPU_THRESHOLD_SECONDS: f64 = 2.0;
/// The time limit for a ring, or the bare pods, to be up.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// The manifest of the baseline: six pods with the containers, volumes and probes of a ring's pods,
/// which no operator configures.
fn bare(image: &str, store: &str) -> String {
    let security = "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}";
    format!(
        r"
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: bare}}
spec:
  serviceName: bare
  replicas: 6
  podManagementPolicy: Parallel
  selector: {{matchLabels: {{app: bare}}}}
  volumeClaimTemplates:
  - metadata: {{name: data}}
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
  template:
    metadata: {{labels: {{app: bare}}}}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      securityContext: {{runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {{type: RuntimeDefault}}}}
      topologySpreadConstraints:
      - {{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {{matchLabels: {{app: bare}}}}}}
      initContainers:
      - name: sidecar
        image: {image}
        restartPolicy: Always
        command: [dynomite-sidecar, launch, sidecar]
        startupProbe: {{httpGet: {{path: /livez, port: 8080}}, periodSeconds: 1, failureThreshold: 60}}
        securityContext: {security}
        volumeMounts: [{{name: run, mountPath: /run/dynomite}}, {{name: data, mountPath: /data}}]
      containers:
      - name: store
        image: {store}
        command: [redis-server, --dir, /data]
        readinessProbe: {{tcpSocket: {{port: 6379}}, periodSeconds: 1}}
        securityContext: {security}
        volumeMounts: [{{name: data, mountPath: /data}}]
      - name: dynomite
        image: {image}
        command: [dynomite-sidecar, launch, dynomite, --, dynomite]
        securityContext: {security}
        volumeMounts: [{{name: run, mountPath: /run/dynomite}}]
      volumes: [{{name: run, emptyDir: {{}}}}]
"
    )
}

fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

/// The CPU time of the operator's main thread, which runs the reconciles, in seconds.
fn thread_time(operator: &Operator) -> Result<f64> {
    let pods = operator.pods()?;
    let uid = pods.first().and_then(|pod| pod["metadata"]["uid"].as_str());
    let running = harm::processes(uid.context("there is no operator")?, harm::OPERATOR)?;
    let pid = running
        .first()
        .context("the operator runs on another machine")?;
    let text = fs::read_to_string(format!("/proc/{pid}/schedstat"))?;
    Ok(text.split(' ').next().context("a time")?.parse::<f64>()? / 1e9)
}

#[test]
fn ring_comes_up_about_as_fast_as_bare_pods() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    let image = variable("DYNOMITE_E2E_OPERATOR_IMAGE")?;
    let (mut rings, mut bares, mut shares) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let namespace = Namespace::create(&cluster, &format!("e2e-bare-{round}"))?;
        let begin = Instant::now();
        cluster.apply(&namespace.name, &bare(&image, "docker.io/valkey/valkey:8"))?;
        wait_for("the bare pods", WAIT_TIMEOUT, || {
            let path = "jsonpath={.status.readyReplicas}";
            let args = [
                "get",
                "statefulset",
                "bare",
                "-n",
                &namespace.name,
                "-o",
                path,
            ];
            let ready = cluster.kubectl(&args)?;
            Ok(if ready == "6" { Ok(()) } else { Err(ready) })
        })?;
        bares.push(begin.elapsed().as_secs_f64());
        namespace.delete(WAIT_TIMEOUT)?;

        let namespace = Namespace::create(&cluster, &format!("e2e-startup-{round}"))?;
        let before = thread_time(&operator)?;
        let begin = Instant::now();
        let ring = TestRing::example(&cluster, &namespace, "three-zones.yaml")?;
        ring.wait_ready()?;
        rings.push(begin.elapsed().as_secs_f64());
        shares.push(thread_time(&operator)? - before);
        namespace.delete(WAIT_TIMEOUT * 2)?;
    }
    let (ring, bare) = (median(rings.clone()), median(bares.clone()));
    println!(
        "ring {rings:.1?} s, bare pods {bares:.1?} s, ratio {:.2}; the operator's processor time {shares:.2?} s",
        ring / bare
    );
    let share = median(shares);
    assert!(
        share <= RECONCILE_CPU_THRESHOLD_SECONDS,
        "the operator took {share:.2} s of processor time"
    );
    assert!(ring < WAIT_TIMEOUT.as_secs_f64(), "{ring} s");
    assert!(
        ring <= bare * RATIO,
        "a ring took {ring:.1} s, bare pods {bare:.1} s"
    );
    operator.log().map(drop).context("the operator lives")
}
