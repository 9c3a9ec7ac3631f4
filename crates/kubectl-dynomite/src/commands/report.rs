//! Implements `report`, which collects the ring's state and logs into one tar archive for a bug
//! report.
//!
//! It reads no Secret and sends no command to a store. It also leaves out the stores' logs, because
//! a crash report or a script can write keys and values there.

use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use dynomite_api::annotations::LABEL_NAME;
use dynomite_api::contract::without_url_secrets;
use dynomite_api::settings::shown_name;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::logs;
use crate::kubernetes::{CORE, FAN_OUT, Kubernetes, OURS};
use crate::ring::Ring;
use crate::view::View;
use crate::{output, scrape, text};

const LOG_RANGE: &str = "tailLines=2000";
/// The report cuts off each message after this phrase, because an operator of an older release may
/// quote Redis keys there.
const QUOTE_OF_KEYS: &str = "The engine reports: ";
const REMOVED: &str = "(removed)";
/// A setting is redacted if its name contains one of these strings, because it may hold a secret.
/// The strings are short, so that they also match a mistyped name.
const SECRET_SETTINGS: [&str; 7] = ["pas", "requ", "auth", "secret", "token", "user", "rename"];
/// The minimum length of a secret setting's value that is also redacted wherever other text quotes
/// it. A shorter value, such as `yes`, also occurs by chance.
const SECRET_LENGTH_MIN: usize = 4;

/// One file of the report: its name, and either its text or the reason why it is missing.
type Entry = (String, Result<String>);

pub(super) async fn write(
    ring: &Ring,
    file: Option<PathBuf>,
    operator_namespace: &str,
) -> Result<()> {
    let path = file
        .unwrap_or_else(|| format!("{}-report-{}.tar.gz", ring.name(), text::time_suffix()).into());
    let file = File::create_new(&path).with_context(|| {
        format!(
            "{} cannot be created, so choose another --file",
            path.display()
        )
    })?;
    let scrapes = scrape::all(ring).await;
    let mut entries = vec![
        (
            "version.txt".to_owned(),
            Ok(env!("CARGO_PKG_VERSION").to_owned()),
        ),
        (
            "status.yaml".to_owned(),
            yaml(json!(View::new(ring, &scrapes))),
        ),
        ("ring.yaml".to_owned(), yaml(json!(ring.resource()))),
        (
            "logs/operator.log".to_owned(),
            operator_log(ring, &ring.api().in_namespace(operator_namespace)).await,
        ),
    ];
    entries.extend(scrapes.iter().map(|(node, scrape)| {
        let page = scrape.as_ref().map(|it| it.page().to_owned());
        (
            format!("metrics/{node}.txt"),
            page.map_err(|why| anyhow::anyhow!(*why)),
        )
    }));
    entries.extend(objects(ring).await);
    entries.extend(node_logs(ring).await);
    // Redact the values of secret settings in all files. If the store rejects a setting, the
    // status, Events and logs quote its value.
    for (name, value) in ring.spec().store.settings.texts() {
        if may_be_secret("settings", &name) && value.len() >= SECRET_LENGTH_MIN {
            for text in entries
                .iter_mut()
                .filter_map(|(_, text)| text.as_mut().ok())
            {
                *text = text.replace(&value, REMOVED);
            }
        }
    }
    let gaps: Vec<String> = entries
        .iter()
        .filter_map(|(name, text)| Some(format!("{name}: {}\n", text.as_ref().err()?)))
        .collect();
    entries.push(("gaps.txt".to_owned(), Ok(gaps.concat())));
    pack(file, &entries).with_context(|| format!("{} cannot be written", path.display()))?;
    if !gaps.is_empty() {
        output::note(&format!(
            "Files that could not be read: {}. gaps.txt in the archive says why.",
            gaps.len()
        ));
    }
    output::sentence(&format!(
        "Wrote {}. It contains the names of your machines, addresses and buckets, so read it before you share it.",
        path.display()
    ))
}

async fn objects(ring: &Ring) -> Vec<Entry> {
    let (name, selector) = (ring.name(), ring.selector());
    let is_of_ring = |object: &Value| {
        let subject = &object["involvedObject"]["name"];
        object["spec"]["cluster"] == name
            || *subject == name
            || ring.nodes().any(|node| *subject == node.name)
    };
    let mut entries = Vec::new();
    for (group, kind, query) in [
        (CORE, "pods", selector.as_str()),
        (CORE, "services", &selector),
        (CORE, "persistentvolumeclaims", &selector),
        ("apis/apps/v1", "statefulsets", &selector),
        (CORE, "events", ""),
        (OURS, "dynomitebackups", ""),
        (OURS, "dynomiterestores", ""),
    ] {
        let listed = ring
            .api()
            .list::<Value>(group, &format!("{kind}?{query}"))
            .await;
        let text = listed.and_then(|all| {
            yaml(
                all.into_iter()
                    .filter(|it| !query.is_empty() || is_of_ring(it))
                    .collect(),
            )
        });
        entries.push((format!("{kind}.yaml"), text));
    }
    entries
}

async fn node_logs(ring: &Ring) -> Vec<Entry> {
    let sources = ring
        .nodes()
        .flat_map(|node| ["sidecar", "dynomite"].map(|it| (node.name.as_str(), it)));
    let requests = stream::iter(sources).map(async |(pod, container)| {
        let log = ring
            .api()
            .text(CORE, &logs::path((pod, container), LOG_RANGE))
            .await;
        (format!("logs/{pod}-{container}.log"), log)
    });
    requests.buffered(FAN_OUT).collect().await
}

/// The lines of the operator's log that mention this ring and its namespace.
async fn operator_log(ring: &Ring, api: &Kubernetes) -> Result<String> {
    let pods: Vec<Value> = api
        .list(
            CORE,
            &format!("pods?labelSelector={LABEL_NAME}%3Ddynomite-operator"),
        )
        .await?;
    anyhow::ensure!(
        !pods.is_empty(),
        "no operator runs in {}: give --operator-namespace",
        api.namespace()
    );
    let (name, mut lines) = (ring.name(), String::new());
    for pod in pods
        .iter()
        .filter_map(|pod| pod["metadata"]["name"].as_str())
    {
        let log = api
            .text(CORE, &logs::path((pod, "operator"), LOG_RANGE))
            .await?;
        lines.extend(
            log.lines()
                .filter(|line| line.contains(&name) && line.contains(ring.api().namespace()))
                .map(|line| without_keys(line) + "\n"),
        );
    }
    Ok(lines)
}

fn yaml(mut value: Value) -> Result<String> {
    redact("", &mut value);
    Ok(serde_yaml::to_string(&value)?)
}

/// Redacts the fields in which users and other tools put secrets. `parent` is the name of the field
/// that holds `value`.
fn redact(parent: &str, value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| redact(parent, item)),
        Value::Object(fields) => {
            fields.remove("managedFields");
            if parent == "settings" {
                // Redact the names too, because users sometimes paste a whole configuration line,
                // with its password, as a name.
                let given = std::mem::take(fields).into_iter();
                fields.extend(given.map(|(name, field)| (shown_name(&name), field)));
            }
            for (name, field) in fields {
                if may_be_secret(parent, name) {
                    *field = json!(REMOVED);
                } else {
                    redact(name, field);
                }
            }
        }
        // Redact a URL or a peer address that contains `@`, because it may include a user and a
        // password.
        Value::String(text)
            if (text.contains("://") || parent == "seeds") && text.contains('@') =>
        {
            REMOVED.clone_into(text);
        }
        Value::String(text) => *text = without_url_secrets(&without_keys(text)),
        _ => {}
    }
}

fn without_keys(message: &str) -> String {
    match message.split_once(QUOTE_OF_KEYS) {
        Some((start, _)) => format!("{start}{QUOTE_OF_KEYS}{REMOVED}"),
        None => message.to_owned(),
    }
}

fn may_be_secret(parent: &str, name: &str) -> bool {
    match parent {
        "annotations" => !name.starts_with("dynomite.io/"),
        "settings" => SECRET_SETTINGS
            .iter()
            .any(|part| name.to_lowercase().contains(part)),
        "env" | "httpHeaders" => name == "value",
        "containers" | "initContainers" | "ephemeralContainers" => {
            matches!(name, "command" | "args")
        }
        // Redact a terminated container's message, because Kubernetes may copy the end of its log
        // there.
        "terminated" => name == "message",
        _ => false,
    }
}

fn pack(file: File, entries: &[Entry]) -> Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in entries {
        let Ok(text) = text else { continue };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(Timestamp::now().as_second().unsigned_abs());
        archive.append_data(&mut header, format!("report/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?;
    Ok(())
}
