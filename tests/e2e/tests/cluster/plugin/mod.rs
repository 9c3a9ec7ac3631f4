//! Tests the kubectl plugin and its web page, the chart's alerts and dashboard, hibernation and
//! maintenance windows. The tests of this file share one ring with passwords and TLS.

pub mod browser;
pub mod programs;
mod prometheus;
mod troubles;

use std::fs;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::harm::Cordon;
use dynomite_e2e::ring::open_example;
use dynomite_e2e::storage::{BUCKET, CANARY, ENDPOINT, SECRET};
use dynomite_e2e::{Namespace, ObjectStorage, TestCluster, TestRing, holds, prepare, wait_for};
use serde_json::{Value, json};

use browser::Browser;
use programs::{Background, Plugin, WAIT_TIMEOUT, artifact, items, output, text};
use prometheus::Prometheus;

const PLUGIN: Plugin<'_> = Plugin("e2e-plugin");
const ALERTS: [&str; 3] = [
    "DynomiteNotReady",
    "DynomiteNoHeadroom",
    "DynomiteUnavailable",
];

fn shared() -> Result<(&'static TestCluster, &'static Namespace, TestRing<'static>)> {
    static PLACE: OnceLock<(TestCluster, Namespace)> = OnceLock::new();
    if PLACE.get().is_none() {
        let (cluster, namespace) = prepare(PLUGIN.0)?;
        ObjectStorage::start(&cluster, &namespace)?;
        PLACE.get_or_init(|| (cluster, namespace));
    }
    let (cluster, namespace) = PLACE.get().context("a namespace")?;
    let mut manifest: Value = serde_yaml::from_str(&open_example("three-zones.yaml")?)?;
    let spec = &mut manifest["spec"];
    spec["consistency"] = json!({});
    spec["store"]["settings"] = json!({"maxmemory-policy": "volatile-lfu"});
    spec["compare"] = json!({"intervalSeconds": 10});
    spec["hibernated"] = json!(false);
    spec["backup"] = json!({"verify": {}, "stores": [{
        "name": "main", "credentialsSecret": SECRET,
        "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
    }]});
    let ring = TestRing::as_written(cluster, namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    Ok((cluster, namespace, ring))
}

/// Sends `command` 500 times, with `#` replaced by a different number each time, and returns the
/// replies.
fn for_many_keys(command: &str) -> Result<String> {
    let lines: Vec<_> = (0..500)
        .map(|n| command.replace('#', &n.to_string()) + "\n")
        .collect();
    output(PLUGIN.command("cli")?, Some(&lines.concat()))
}

#[test]
fn cli_key_and_top_show_the_data_and_the_report_does_not() -> Result<()> {
    const KEY: &str = "canary-key\u{1b}[2J\"'\n";
    let (_, namespace, ring) = shared()?;
    for_many_keys("SET user:# #")?;
    PLUGIN.run(&format!("cli -- SETRANGE {KEY} 90000 canary-value"))?;
    output(
        PLUGIN.command("cli")?,
        Some("SETRANGE \"binary\\xff\" 50000 v\nSET a{user:1} v\n"),
    )?;
    output(PLUGIN.command("cli -- -x SET a{user:1}")?, Some("piped"))?;
    ensure!(PLUGIN.run("cli -- GET a{user:1}")?.trim() == "piped");
    wait_for("the last replica to have the key", WAIT_TIMEOUT, || {
        let binary = PLUGIN.json("key --hex 62696e617279ff")?;
        Ok(holds(binary["verdict"] == "Agree", binary))
    })?;
    ensure!(!PLUGIN.try_run("cli -- LPUSH user:1 v")?.success);
    for key in [KEY, "user:1", "user:2", "user:3", "a{user:1}"] {
        ensure!(
            !PLUGIN
                .wait_first_line(&format!("key {key}"), "All replicas agree")?
                .contains('\u{1b}')
        );
    }
    ensure!(PLUGIN.json("key missing")?["verdict"] == "Absent");
    PLUGIN.run("cli --database 1 -- SETRANGE apart 20000 v")?;
    PLUGIN.wait_first_line("key apart --database 1", "All replicas agree")?;
    wait_for("the status to count database 1", WAIT_TIMEOUT, || {
        let counts = PLUGIN.json("status")?["databases"].take();
        Ok(holds(counts == json!({"1": 1}), counts))
    })?;

    for_many_keys("GET user:7")?;
    let slow = "redis.log(redis.LOG_WARNING,KEYS[1]);for\ti=1,5e7\tdo\tend";
    PLUGIN.run(&format!("cli -- EVAL {slow} 1 {KEY}"))?;
    let top = PLUGIN.json("top")?;
    ensure!(
        top["largest"][0]["key"] == KEY && top["largest"][1]["key"] == r"binary\xff",
        "{top}"
    );
    ensure!(
        items(&top["largest"]).any(|it| it["key"] == "apart" && it["database"] == 1),
        "{top}"
    );
    ensure!(
        items(&top["hottest"]).any(|it| it["key"] == "user:7"),
        "{top}"
    );
    ensure!(
        items(&top["slowest"]).any(|it| text(&it["command"]).starts_with("EVAL")),
        "{top}"
    );
    ensure!(!PLUGIN.run("top")?.contains('\u{1b}'));
    ensure!(PLUGIN.run("logs")?.contains(r"canary-key\u{1b}[2J"));

    ring.patch(&json!({"metadata": {"annotations": {"example.com/key": "canary-note"}}}))?;
    let archive = artifact(&format!("report-{}.tar.gz", std::process::id()))?;
    let mut report = PLUGIN.command("report --file")?;
    report.arg(&archive);
    output(report, None)?;
    let mut tar = Command::new("tar");
    tar.arg("-xzOf").arg(&archive);
    let content = output(tar, None)?;
    fs::rename(archive, artifact("report.tar.gz")?)?;
    let password = namespace.kubectl(&[
        "get",
        "secret/ring-app",
        "-o=go-template={{.data.password | base64decode}}",
    ])?;
    ensure!(content.contains("dynomite_store_keys") && content.contains("volumeClaimTemplates"));
    for secret in ["canary-", CANARY, &password, "PRIVATE KEY", "user:7"] {
        ensure!(!content.contains(secret), "the report has {secret}");
    }
    Ok(())
}

#[test]
fn a_reader_of_rings_gets_a_view_with_gaps_and_changes_nothing() -> Result<()> {
    let (_, namespace, _) = shared()?;
    let grant = |role, verbs, resource| {
        namespace.kubectl(&["create", "role", role, verbs, "--resource", resource])?;
        namespace.kubectl(&[
            "create",
            "rolebinding",
            role,
            "--role",
            role,
            "--user=reader",
        ])
    };
    grant("reader", "--verb=get", "dynomiteclusters")?;
    let view = PLUGIN.wait_first_line("status ring --as reader", ":")?;
    ensure!(
        view.contains("you do not have permission to get pods/proxy"),
        "{view}"
    );
    for command in ["pause", "logs", "backups", "cli"] {
        let said = PLUGIN.try_run(&format!("{command} ring --as reader"))?;
        ensure!(
            !said.success && said.stderr.lines().count() == 1 && said.stderr.contains("cannot"),
            "{said:?}"
        );
    }
    grant("forwarder", "--verb=get,create", "pods/portforward")?;
    wait_for(
        "the figures to come through port forwards",
        WAIT_TIMEOUT,
        || {
            let view = PLUGIN.wait_first_line("status ring --as reader", ":")?;
            Ok(holds(!view.contains("you do not have permission"), view))
        },
    )
}

#[test]
fn open_rings_that_only_take_snapshots_keep_their_last_write_through_hibernations() -> Result<()> {
    let plugin = Plugin("e2e-plugin-open");
    let (cluster, namespace) = prepare(plugin.0)?;
    for (name, racks) in [
        ("lone", json!([{"name": "a"}])),
        ("pair", json!([{"name": "a"}, {"name": "b"}])),
    ] {
        let manifest = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster", "metadata": {"name": name},
            "spec": {
                "nodesPerRack": 1, "racks": racks, "storage": {"size": "64Mi"},
                "store": {"image": variable("DYNOMITE_E2E_STORE_IMAGE")?, "persistence": "rdb"},
            },
        });
        TestRing::manifest(&cluster, &namespace, &manifest.to_string())?.wait_ready()?;
        // Repeat in long runs, to test hibernating a ring right after its nodes have copied their
        // data on resuming.
        for round in 1..=if test_tier::is_long() { 3 } else { 1 } {
            plugin.run(&format!("cli {name} -- INCR rounds"))?;
            plugin.run(&format!("hibernate {name} --yes --timeout 4m"))?;
            plugin.run(&format!("resume {name} --timeout 4m"))?;
            ensure!(plugin.run(&format!("cli {name} -- GET rounds"))? == format!("{round}\n"));
        }
        plugin.wait_first_line(&format!("key rounds {name}"), "All replicas agree")?;
        ensure!(plugin.json(&format!("top {name}"))?["largest"][0]["key"] == "rounds");
    }
    Ok(())
}

#[test]
fn page_and_prometheus_follow_a_restore_a_failure_and_a_hibernation() -> Result<()> {
    let (cluster, namespace, ring) = shared()?;
    let prometheus = Prometheus::start(cluster, PLUGIN.0)?;
    for_many_keys("SET user:# #")?;
    PLUGIN.run("backup --name first --timeout 4m")?;
    ensure!(PLUGIN.json("backups")?[0]["metadata"]["name"] == "first");
    output(
        PLUGIN.command("cli")?,
        Some("GET a\nEVAL return 1 a\nMULTI\nSET user:1 later\nEXEC\n"),
    )?;
    prometheus.wait_result(
        "count(sum by (kind) (dynomite_engine_command_duration_seconds_count) > 0) == 4",
    )?;
    prometheus.check_queries()?;
    PLUGIN.run("restore first --yes --timeout 4m")?;
    ring.wait_ready()?;
    PLUGIN.wait_first_line("cli -- GET user:1", "1")?;
    lose_a_leader(cluster, namespace, &ring, &prometheus)?;
    hibernate(cluster, &ring, &prometheus)
}

fn lose_a_leader(
    cluster: &TestCluster,
    namespace: &Namespace,
    ring: &TestRing<'_>,
    prometheus: &Prometheus,
) -> Result<()> {
    let (server, address) = Background::server(&mut PLUGIN.command("ui")?, "127.0.0.1:")?;
    let page = Browser::open(&format!("http://{address}/"))?;
    page.wait(2, ".arc.leader", "")?;
    prometheus.wait_alerts(&ALERTS, false)?;
    let view = PLUGIN.json("status")?;
    let with_role = |leads: bool| {
        items(&view["nodes"])
            .find(|it| it["leader"] == leads)
            .map(|it| text(&it["name"]))
    };
    let (leader, follower) = with_role(true)
        .zip(with_role(false))
        .context("a leader and a follower")?;
    let _traffic = [
        repeat(follower, "0.01 GET user:1", Stdio::null())?,
        repeat(follower, "0.03 INCR visits", Stdio::null())?,
    ];
    page.wait(2, "#latency b", "ms")?;
    record(cluster, ring, follower)?;

    let cordon = Cordon::all(cluster)?;
    namespace.kubectl(&["delete", "pod", leader])?;
    page.wait(1, "#headline", "Unschedulable")?;
    page.wait(1, ".arc.Critical", leader)?;
    page.wait(2, ".arc.leader:not(.Critical)", "")?;
    prometheus.wait_alerts(&ALERTS[..2], true)?;
    prometheus.wait_result("dynomite_cluster_elections_total{namespace='$namespace'} > 0")?;
    page.photograph("failed")?;
    drop(cordon);
    page.wait(1, "#ring .count", "6/6")?;
    page.wait(0, "#headline", "Unschedulable")?;
    prometheus.wait_alerts(&ALERTS, false)?;
    page.photograph("healed")?;

    // Test HTML escaping. The operator quotes an invalid annotation value in the status, and the
    // page must show that value as text.
    let markup = "<img src=x>";
    ring.patch(&json!({"metadata": {"annotations": {"dynomite.io/update-images": markup}}}))?;
    page.wait(1, "#details", markup)?;
    page.wait(0, "img", "")?;
    ring.patch(&json!({"metadata": {"annotations": {"dynomite.io/update-images": null}}}))?;
    drop(server);
    page.wait(1, ".outdated", "does not answer")
}

/// Repeats a Redis command until its node stops. `words` has the interval in seconds, followed by
/// the command.
fn repeat(node: &str, words: &str, replies: Stdio) -> Result<Background> {
    let exec = format!(
        "exec -n {} {node} -c store -- redis-cli -s /run/dynomite/engine.sock -r -1 -i {words}",
        PLUGIN.0
    );
    let mut kubectl = TestCluster::from_env()?.command(&exec.split(' ').collect::<Vec<_>>());
    Background::start(kubectl.stdout(replies).stderr(Stdio::null()))
}

/// Saves samples from the running ring, such as a node's metrics, for the plugin's unit tests and
/// for the manual.
fn record(cluster: &TestCluster, ring: &TestRing<'_>, node: &str) -> Result<()> {
    let metrics = cluster.kubectl(&[
        "get",
        "--raw",
        &format!(
            "/api/v1/namespaces/{}/pods/{node}:8080/proxy/metrics",
            PLUGIN.0
        ),
    ])?;
    let mut promtool = Command::new(variable("DYNOMITE_E2E_PROMTOOL")?);
    promtool.args(["check", "metrics"]);
    output(promtool, Some(&metrics))?;
    fs::write(artifact("metrics.txt")?, metrics)?;
    fs::write(
        artifact("ring.json")?,
        cluster.kubectl(&["get", "dyn", &ring.name, "-n", PLUGIN.0, "-o=json"])?,
    )?;
    Ok(fs::write(
        artifact("status.txt")?,
        PLUGIN.try_run("status")?.stdout,
    )?)
}

fn hibernate(cluster: &TestCluster, ring: &TestRing<'_>, prometheus: &Prometheus) -> Result<()> {
    let refusal = |spec: Value| {
        ring.patch(&json!({"spec": spec}))
            .err()
            .map_or_default(|it| it.to_string())
    };
    ensure!(
        refusal(json!({"hibernated": true, "store": {"persistence": "none"}}))
            .contains("lose all its data")
    );
    let data = for_many_keys("GET user:#")?;
    let replies = artifact("counter.txt")?;
    let _writer = repeat(
        "ring-dc1-a-0",
        "0.005 INCR counter",
        fs::File::create(&replies)?.into(),
    )?;
    let acknowledged = || {
        anyhow::Ok(
            fs::read_to_string(&replies)?
                .lines()
                .filter_map(|line| line.parse::<u64>().ok())
                .max(),
        )
    };
    wait_for("a write", WAIT_TIMEOUT, || {
        Ok(acknowledged()?.ok_or_else(String::new))
    })?;

    PLUGIN.run("hibernate --yes --timeout 4m")?;
    ensure!(ring.pods()?.is_empty() && PLUGIN.run("status")?.starts_with("○ Hibernated"));
    ensure!(refusal(json!({"store": {"persistence": "rdb"}})).contains("in a hibernated ring"));
    prometheus.wait_result("dynomite_cluster_hibernated{namespace='$namespace'} == 1")?;
    prometheus.wait_alerts(&ALERTS, false)?;

    // A ring that should be running but cannot be scheduled is an outage, so the alerts must fire.
    let cordon = Cordon::all(cluster)?;
    PLUGIN.run("resume --no-wait")?;
    prometheus.wait_alerts(&ALERTS, true)?;
    drop(cordon);
    ring.wait_ready()?;
    prometheus.wait_alerts(&ALERTS, false)?;
    ensure!(for_many_keys("GET user:#")? == data);
    let counter: u64 = PLUGIN.run("cli -- GET counter")?.trim().parse()?;
    ensure!(
        Some(counter) >= acknowledged()?,
        "the counter fell back to {counter}"
    );
    PLUGIN.wait_first_line("key counter", "All replicas agree")?;
    ensure!(ring.events("ChangeTakenBack")?.is_empty());
    Ok(())
}

#[test]
fn restart_waits_for_its_window_and_replace_does_not() -> Result<()> {
    let (_, _, ring) = shared()?;
    PLUGIN.run("cli -- SET kept yes")?;
    let cron = (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(12))
        .strftime("0 %-H * * *")
        .to_string();
    ring.patch(&json!({"spec": {"maintenanceWindows": [{"cron": cron, "durationMinutes": 60}]}}))?;
    let before = ring.pod_uids()?;
    ensure!(PLUGIN.run("restart --timeout 4m")?.contains("deferred"));
    PLUGIN.run("replace ring-dc1-b-0 --yes --timeout 4m")?;
    ring.wait_ready()?;
    ensure!(
        ring.pod_uids()?
            .iter()
            .all(|(pod, uid)| (before.get(pod) == Some(uid)) != (pod == "ring-dc1-b-0"))
    );
    PLUGIN.run("maintenance")?;
    ensure!(
        PLUGIN
            .run("restart --timeout 10m")?
            .contains("All 6 nodes have restarted")
    );
    ring.wait_replaced(&before, WAIT_TIMEOUT)?;
    PLUGIN
        .wait_first_line("key kept", "All replicas agree")
        .map(drop)
}
