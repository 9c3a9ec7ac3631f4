//! Provides the fixture for the tests of passwords and TLS: two rings, their Secrets, and clients
//! in the cluster's network.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::{run, variable};
use dynomite_e2e::dial::Dial;
use dynomite_e2e::{Load, Namespace, TestCluster, TestRing, holds, wait_for};
use serde_json::{Value, json};

/// The timeout for one change of credentials, including the overlap in which both old and new
/// credentials are valid.
pub const CHANGE_TIMEOUT: Duration = Duration::from_mins(2);
/// The prefix of every key and value of the test.
pub const DATA: &str = "plaintext-5d1c";
/// How often the test copies the ring's Secret into the file from which its applications read their
/// credentials.
const SECRET_COPY_INTERVAL: Duration = Duration::from_millis(300);

pub type Entries = BTreeMap<String, String>;

pub struct Scene<'a> {
    pub cluster: &'a TestCluster,
    pub namespace: &'a Namespace,
    pub ring: TestRing<'a>,
    /// A second ring, whose credentials the first ring must reject.
    pub other: TestRing<'a>,
    pub files: PathBuf,
}

impl Scene<'_> {
    pub fn secret(&self, name: &str) -> Result<Entries> {
        self.ring.secret(name)
    }

    pub fn put_secret(&self, name: &str, entries: &Value) -> Result<()> {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": entries});
        self.cluster
            .apply(&self.namespace.name, &secret.to_string())
    }

    /// Changes an annotation on the ring, which makes the operator read the ring's Secrets again at
    /// once.
    pub fn annotate(ring: &TestRing<'_>) -> Result<()> {
        ring.patch(
            &json!({"metadata": {"annotations": {"example.com/changed": jiff::Timestamp::now()}}}),
        )
    }

    /// Waits until the ring has applied its spec, and the overlap of old and new credentials has
    /// ended.
    pub fn wait_followed(&self, closed: &str) -> Result<()> {
        wait_for(&format!("the ring to be {closed}"), CHANGE_TIMEOUT, || {
            let ring = self.ring.get()?;
            let status = &ring["status"];
            let is_over = status["observedGeneration"] == ring["metadata"]["generation"]
                && dynomite_e2e::ring::said(&ring, "Ready").0 == "True"
                && dynomite_e2e::ring::said(&ring, "Closed").1 == closed
                && status["access"]["overlapUntil"].is_null()
                && (closed != "Open" || status["access"].is_null());
            Ok(holds(
                is_over,
                format!("{} {}", status["access"], status["conditions"]),
            ))
        })
    }

    /// Runs `work` while applications use the ring and pick up changes of its Secret. None of their
    /// requests may fail.
    pub fn under_load(&self, what: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let (path, is_over) = (self.files.join("secret.json"), AtomicBool::new(false));
        let copy = || {
            fs::write(
                path.with_extension("new"),
                json!(self.secret("ring-app")?).to_string(),
            )?;
            anyhow::Ok(fs::rename(path.with_extension("new"), &path)?)
        };
        copy()?;
        let load = Load::start_program(
            "dynomite-caller",
            &["follow", &path.to_string_lossy(), DATA],
        )?;
        let (worked, copied) = thread::scope(|scope| {
            let kubelet = scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    copy()?;
                    thread::sleep(SECRET_COPY_INTERVAL);
                }
                anyhow::Ok(())
            });
            let worked = work();
            is_over.store(true, Ordering::Relaxed);
            (worked, kubelet.join())
        });
        let tally = load.stop()?;
        println!(
            "{what}: {} writes and reads, {} failed",
            tally.acknowledged, tally.failed
        );
        worked.with_context(|| format!("{what}: {tally:?}"))?;
        copied.ok().context("copying the Secret panicked")??;
        ensure!(
            tally.failed == 0 && tally.acknowledged > 0,
            "{what}: {tally:?}"
        );
        Ok(())
    }

    /// Sends each message over a separate connection, and returns the answers.
    pub fn ask(&self, messages: &[(Dial, String)]) -> Result<Vec<String>> {
        let path = self.files.join("messages.json");
        fs::write(&path, serde_json::to_vec(messages)?)?;
        let caller = Load::start_program("dynomite-caller", &["ask", &path.to_string_lossy()])?;
        Ok(serde_json::from_slice(&caller.output()?)?)
    }

    /// Sends Redis commands with the address and credentials in `secret`, and returns the replies.
    pub fn ask_redis(&self, secret: &Entries, commands: &str) -> Result<String> {
        let dial = Dial::by_secret(secret);
        let login = secret
            .get("password")
            .map(|password| format!("AUTH {} {password}\r\n", secret["username"]));
        let message = format!("{}{commands}\r\nQUIT\r\n", login.unwrap_or_default());
        Ok(self.ask(&[(dial, message)])?.concat())
    }

    /// Captures the packets between pods and clients during `work`, and returns whether a key or
    /// value appears in plain text. The capture must contain traffic on each of the `ports`.
    pub fn shows_data(&self, ports: &[u16], work: impl FnOnce() -> Result<()>) -> Result<bool> {
        let path = self.files.join("packets.pcap");
        let mut capture = Command::new(variable("DYNOMITE_E2E_XTASK")?);
        capture.args(["cluster", "capture"]).arg(&path);
        let mut capture = capture
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(capture.stdout.take().context("an output")?).lines();
        let has_begun = lines
            .by_ref()
            .map_while(Result::ok)
            .any(|line| line == "capturing");
        let worked = has_begun.then(work);
        drop(capture.stdin.take());
        let count = lines.map_while(Result::ok).last().unwrap_or_default();
        ensure!(
            capture.wait()?.success(),
            "the capture is not whole: {count}"
        );
        worked.context("the capture did not begin")??;
        for port in ports {
            let mut first = Command::new("tcpdump");
            first
                .args(["-n", "-c1", "-r"])
                .arg(&path)
                .arg(format!("port {port}"));
            ensure!(
                !run(first, None)?.stdout.is_empty(),
                "no packet of port {port} was captured"
            );
        }
        let packets = fs::read(&path)?;
        fs::remove_file(path)?;
        println!("packets: {count}");
        Ok(String::from_utf8_lossy(&packets).contains(DATA))
    }
}
