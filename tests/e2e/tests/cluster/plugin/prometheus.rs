//! Runs a real Prometheus with the chart's monitors and rules. This module stands in for the
//! Prometheus operator. It turns each `PodMonitor` into scrape targets, which Prometheus reaches
//! through the API server.

use std::fs;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::operator::{NAMESPACE, RELEASE};
use dynomite_e2e::{TestCluster, wait_for};
use serde_json::{Value, json};

use super::programs::{Background, WAIT_TIMEOUT, artifact, items, output, text};

const VALUES: &str = "metrics:
  podMonitor: {enabled: true}
  ringMonitor: {enabled: true}
  dashboard: {enabled: true}
  alerts:
    enabled: true
    for: {DynomiteUnavailable: 2s, DynomiteNoHeadroom: 2s, DynomiteNotReady: 2s}";

/// Whether a query returns data only for a ring with a remote datacenter, a write archive or a
/// disk-based store. The ring of these tests has none of those.
fn needs_another_ring(query: &str) -> bool {
    [
        "cluster_archive_",
        "cluster_remote_",
        "cluster_datacenters_",
        "cluster_undelivered_",
        "cluster_local_writes_",
        "store_block_cache_",
        "store_compaction_",
        "store_disk_",
        "store_write_",
    ]
    .iter()
    .any(|it| query.contains(it))
}

fn render(template: &str) -> Result<Value> {
    let mut helm = Command::new(variable("DYNOMITE_E2E_HELM")?);
    helm.current_dir(variable("DYNOMITE_E2E_ROOT")?);
    helm.args([
        "template",
        RELEASE,
        "charts/dynomite-operator",
        "--values=-",
    ]);
    helm.arg(format!("--show-only=templates/{template}.yaml"));
    Ok(serde_yaml::from_str(&output(helm, Some(VALUES))?)?)
}

fn rules() -> Result<Value> {
    Ok(render("prometheusrule")?["spec"]["groups"][0]["rules"].take())
}

fn job(cluster: &TestCluster, template: &str, namespace: &str, proxy: &str) -> Result<Value> {
    let monitor = render(template)?["spec"].take();
    let endpoint = &monitor["podMetricsEndpoints"][0];
    let labels = monitor["selector"]["matchLabels"]
        .as_object()
        .context("a selector")?;
    let selector: Vec<_> = labels
        .iter()
        .map(|(key, value)| format!("{key}={}", text(value)))
        .collect();
    let pods = cluster.json(&["get", "pods", "-n", namespace, "-l", &selector.join(",")])?;
    let target = |pod: &Value| {
        let containers =
            items(&pod["spec"]["containers"]).chain(items(&pod["spec"]["initContainers"]));
        let port = containers
            .flat_map(|it| items(&it["ports"]))
            .find(|it| it["name"] == endpoint["port"])?;
        let name = text(&pod["metadata"]["name"]);
        let path = format!(
            "/api/v1/namespaces/{namespace}/pods/{name}:{}/proxy{}",
            port["containerPort"],
            text(&endpoint["path"])
        );
        let mut labels = json!({"namespace": namespace, "pod": name, "instance": name, "__metrics_path__": path});
        for (key, value) in pod["metadata"]["labels"].as_object()? {
            labels[format!(
                "__meta_kubernetes_pod_label_{}",
                key.replace(['.', '/', '-'], "_")
            )] = value.clone();
        }
        Some(json!({"targets": [proxy], "labels": labels}))
    };
    let targets: Vec<_> = items(&pods["items"]).filter_map(target).collect();
    ensure!(!targets.is_empty(), "{template} selects no port of any pod");
    let relabel = |it: &Value| json!({"source_labels": it["sourceLabels"], "target_label": it["targetLabel"]});
    let relabelings: Vec<_> = items(&endpoint["relabelings"]).map(relabel).collect();
    Ok(json!({
        "job_name": template, "honor_labels": endpoint["honorLabels"],
        "static_configs": targets, "relabel_configs": relabelings,
    }))
}

pub struct Prometheus {
    address: String,
    namespace: String,
    _programs: [Background; 2],
}

impl Prometheus {
    pub fn start(cluster: &TestCluster, namespace: &str) -> Result<Self> {
        let (proxy, through) = Background::server(
            &mut cluster.command(&["proxy", "--port=0", "--accept-paths=/proxy/metrics$"]),
            "127.0.0.1:",
        )?;
        let directory = artifact("prometheus")?;
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        fs::create_dir(&directory)?;
        let jobs = [
            job(cluster, "podmonitor", NAMESPACE, &through)?,
            job(cluster, "podmonitor-rings", namespace, &through)?,
        ];
        let config = json!({
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": ["rules.json"], "scrape_configs": jobs,
        });
        fs::write(directory.join("config.json"), config.to_string())?;
        fs::write(
            directory.join("rules.json"),
            render("prometheusrule")?["spec"].to_string(),
        )?;
        let mut command = Command::new(variable("DYNOMITE_E2E_PROMETHEUS")?);
        command.current_dir(directory).args([
            "--config.file=config.json",
            "--storage.tsdb.path=data",
            "--web.listen-address=127.0.0.1:0",
        ]);
        let (server, address) = Background::server(&mut command, "address=127.0.0.1:")?;
        Ok(Self {
            address,
            namespace: namespace.to_owned(),
            _programs: [server, proxy],
        })
    }

    /// Sends a query to Prometheus, after filling in the dashboard's variables as Grafana would.
    fn query(&self, query: &str) -> Result<Value> {
        let query = query
            .replace("$namespace", &self.namespace)
            .replace("$ring", "ring")
            .replace("$__rate_interval", "1m");
        let url = format!("http://{}/api/v1/query", self.address);
        let url = reqwest::Url::parse_with_params(&url, [("query", &query)])?;
        let (path, form) = (url.path(), url.query().unwrap_or_default());
        // Send the request over a plain TCP connection, because starting curl for each of hundreds
        // of queries would be too slow.
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        stream.write_all(format!("GET {path}?{form} HTTP/1.0\r\n\r\n").as_bytes())?;
        let answer = io::read_to_string(stream)?;
        ensure!(answer.split(' ').nth(1) == Some("200"), "{query}: {answer}");
        let (_, body) = answer.split_once("\r\n\r\n").context("a body")?;
        Ok(serde_json::from_str::<Value>(body)?["data"]["result"].take())
    }

    pub fn wait_result(&self, query: &str) -> Result<()> {
        wait_for(query, WAIT_TIMEOUT, || {
            Ok(self
                .query(query)?
                .get(0)
                .map(drop)
                .ok_or_else(|| "no result".to_owned()))
        })
    }

    /// Waits until the alerts fire or, if `fire` is false, until they do not. The ring's metrics
    /// must be present in either case, so that a failed scrape is not mistaken for a resolved
    /// alert.
    pub fn wait_alerts(&self, names: &[&str], fire: bool) -> Result<()> {
        let operator = if fire { "and" } else { "unless" };
        names.iter().try_for_each(|name| self.wait_result(&format!(
            "dynomite_cluster_nodes{{namespace='$namespace'}} {operator} on (namespace, cluster, ring) ALERTS{{alertname='{name}',alertstate='firing'}}"
        )))
    }

    /// Checks that every dashboard panel has data, that every alert can be evaluated, and that all
    /// their metrics exist.
    pub fn check_queries(&self) -> Result<()> {
        let dashboard: Value =
            serde_json::from_str(text(&render("dashboard")?["data"]["dynomite.json"]))?;
        for target in items(&dashboard["panels"]).flat_map(|it| items(&it["targets"])) {
            match text(&target["expr"]) {
                query if needs_another_ring(query) => drop(self.query(query)?),
                query => self.wait_result(query)?,
            }
        }
        let rules = rules()?;
        for rule in items(&rules) {
            self.query(text(&rule["expr"]))?;
            let runbook = text(&rule["annotations"]["runbook_url"]);
            ensure!(runbook.starts_with("docs/runbooks/"), "{runbook}");
        }
        let all = format!("{dashboard}{rules}");
        let words = all.split(|c: char| !c.is_alphanumeric() && c != '_');
        let metrics: Vec<_> = words.filter(|word| word.starts_with("dynomite_")).collect();
        ensure!(metrics.len() > 30, "{metrics:?}");
        let exported = include_str!("../../../../../docs/reference/metrics.md");
        metrics.iter().try_for_each(|name| {
            if needs_another_ring(name) {
                ensure!(
                    exported.contains(&format!("`{name}`")),
                    "no program exports {name}"
                );
                return Ok(());
            }
            self.wait_result(&format!(
                "count_over_time({name}{{namespace='$namespace',cluster='$ring',ring='$ring'}}[1h])"
            ))
        })
    }
}
