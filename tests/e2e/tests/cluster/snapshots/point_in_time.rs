//! Tests point-in-time recovery. A ring that archives its writes must be able to undo a mistake,
//! undo a restore, and survive the loss of all its volumes.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::data::{ask_engine, in_sync_for};
use dynomite_e2e::storage::CANARY;
use dynomite_e2e::{TestRing, canary, databases, harm, holds, wait_for};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{COMPLETION_TIMEOUT, Fixture, KEYS, NAMESPACE, stores, text, whole};
use crate::plugin::browser::Browser;
use crate::plugin::programs::{Background, Plugin, items};

const PLUGIN: Plugin<'_> = Plugin(NAMESPACE);
const POD: &str = "past-dc1-a-0";
/// The keys of the test's counters. There are enough of them to reach every token.
const COUNTERS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
/// How many increments of each counter are sent through one `kubectl exec`.
const ROUND: usize = 20;
/// How much of the latest writes may be missing from the write archive when a whole ring is lost,
/// at the default upload interval.
const DATA_LOSS_WINDOW: Duration = Duration::from_secs(15);

/// Configures a ring to upload its writes to an encrypted archive. Returns `None` with Netflix's
/// engine, which keeps no log of writes.
fn archived<'a>(fixture: &'a Fixture, name: &str) -> Result<Option<TestRing<'a>>> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "archive-keys"},
        "stringData": {"first": "canary-0123456789abcdef012345678"},
    });
    fixture.cluster.apply(NAMESPACE, &secret.to_string())?;
    let ring = fixture.ring(name, &json!({"backup": backup()}))?;
    if !databases::are_possible(&ring)? {
        ensure!(ring.condition("LogArchived")?.0 == "False");
        return Ok(None);
    }
    wait_for_window(&ring, Timestamp::MIN)?;
    fixture.fill(&ring, "canary")?;
    databases::fill(&fixture.cluster, &ring, "then")?;
    Ok(Some(ring))
}

fn backup() -> Value {
    let encryption = json!({"keySecret": "archive-keys", "keyId": "first"});
    json!({"stores": stores(), "encryption": encryption, "log": {}})
}

#[test]
fn an_archive_undoes_a_deletion_and_a_restore() -> Result<()> {
    let fixture = Fixture::get()?;
    let Some(ring) = archived(fixture, "ring")? else {
        return Ok(());
    };
    let (then, data_then) = (Timestamp::now(), whole(&ring)?);
    undo_a_deletion(fixture, &ring)?;
    databases::fill(&fixture.cluster, &ring, "later")?;
    let data_later = whole(&ring)?;
    let back = restore(fixture, &ring, "back", &then.to_string())?;
    ensure!(whole(&ring)? == data_then, "the ring is not as at {then}");
    databases::check(&fixture.cluster, &ring, "then")?;
    let forth = restore(fixture, &ring, "forth", text(&back, "/status/undoTime"))?;
    ensure!(whole(&ring)? == data_later, "the restore is not undone");
    databases::check(&fixture.cluster, &ring, "later")?;
    wait_for_window(&ring, text(&forth, "/status/committedAt").parse()?)?;
    // The plugin must still list the period before the restores as one to which the ring can be
    // restored.
    let listed = PLUGIN.run("backups ring")?;
    ensure!(listed.matches("Z to ").count() >= 2, "{listed}");
    canary::check(&fixture.cluster, NAMESPACE, &[CANARY, "canary:"])?;
    // Clear the other databases, because later tests compare a backup's key count with that of
    // database 0.
    databases::clear(&fixture.cluster, &ring)
}

#[test]
fn the_archive_of_a_restored_ring_outlives_all_its_volumes() -> Result<()> {
    let fixture = Fixture::get()?;
    let Some(ring) = archived(fixture, "past")? else {
        return fixture.kubectl(&["delete", "dyn", "past"]).map(drop);
    };
    let (then, data_then) = (Timestamp::now(), whole(&ring)?);
    fixture.fill(&ring, "canary-wrong")?;
    let back = restore(fixture, &ring, "past-back", &then.to_string())?;
    wait_for_window(&ring, text(&back, "/status/committedAt").parse()?)?;
    show_windows()?;
    let rounds = lose_under_load(fixture, &ring)?;
    let bootstrap = json!({"restoreFrom": {"from": {"time": "latest"}}});
    let spec = json!({"backup": backup(), "nodesPerRack": 1, "bootstrap": bootstrap});
    let ring = fixture.ring("past", &spec)?;
    check_loss(fixture, &ring, &rounds)?;
    ensure!(in_sync_for(&ring, "canary*")? == [data_then]);
    databases::check(&fixture.cluster, &ring, "then")?;
    fixture.kubectl(&["delete", "dyn", "past", "--wait=false"])?;
    Ok(())
}

pub(crate) fn wait_for_window(ring: &TestRing<'_>, after: Timestamp) -> Result<()> {
    wait_for("an open window", COMPLETION_TIMEOUT, || {
        let (object, condition) = (ring.get()?, ring.condition("LogArchived")?);
        let windows = &object["status"]["backup"]["windows"];
        let is_new = |it| text(it, "/from").parse().is_ok_and(|from| after <= from);
        let is_open = items(windows).any(|it| it["open"] == true && is_new(it));
        let state = format!("{condition:?} {windows}");
        Ok(holds(is_open && condition.0 == "True", state))
    })
}

fn restore(fixture: &Fixture, ring: &TestRing<'_>, name: &str, time: &str) -> Result<Value> {
    let done =
        fixture.restore_some(name, &json!({"time": time}), &json!({"cluster": ring.name}))?;
    ring.wait_ready()?;
    Ok(done)
}

/// Follows the guide's steps for undoing a deletion. One of the deleted keys is written again, and
/// must keep its new value.
fn undo_a_deletion(fixture: &Fixture, ring: &TestRing<'_>) -> Result<()> {
    let ask = |text: &str| ask_engine(&fixture.cluster, ring, "ring-dc1-a-0", text);
    let keys: Vec<_> = (0..KEYS).map(|it| format!("canary:plain:{it}")).collect();
    let keys = keys.join(" ");
    ask(&format!("DEL {keys}\nSET canary:plain:0 newer\n"))?;
    let listed = PLUGIN.run("writes canary:plain:* ring --command DEL")?;
    let advice = listed
        .lines()
        .find_map(|it| it.trim().strip_prefix("kubectl dynomite "));
    let advice = advice.with_context(|| listed.clone())?.replace('\'', "");
    let said = PLUGIN.run(&format!("{advice} --yes"))?;
    ensure!(said.contains(&format!("{} keys", KEYS - 1)), "{said}");
    let old = (1..KEYS).map(|it| format!("value-{it}"));
    let expected = std::iter::once("newer".to_owned()).chain(old);
    whole(ring)?;
    let values = ask(&format!("MGET {keys}\n"))?;
    ensure!(values.lines().eq(expected), "{values}");
    Ok(())
}

fn show_windows() -> Result<()> {
    let mut command = PLUGIN.command("ui past")?;
    let (_server, address) = Background::server(&mut command, "127.0.0.1:")?;
    let page = Browser::open(&format!("http://{address}/"))?;
    page.wait(1, "#timeline .period.Healthy", "")?;
    page.photograph("timeline")
}

/// Increments all counters in rounds, and then destroys the ring with its volumes. Returns the time
/// at which each round was acknowledged.
fn lose_under_load(fixture: &Fixture, ring: &TestRing<'_>) -> Result<Vec<Instant>> {
    let (pods, begun, mut rounds) = (ring.pod_uids()?, Instant::now(), Vec::new());
    let round = COUNTERS
        .map(|it| format!("INCR {it}\n"))
        .concat()
        .repeat(ROUND);
    while begun.elapsed() < DATA_LOSS_WINDOW + DATA_LOSS_WINDOW / 3 {
        ask_engine(&fixture.cluster, ring, POD, &round)?;
        rounds.extend([Instant::now(); ROUND]);
    }
    // Freeze the pods first, because a sidecar that gets SIGTERM would upload the remaining writes.
    harm::signal_all(pods.values(), "STOP")?;
    let own = "app.kubernetes.io/instance=past";
    fixture.kubectl(&["delete", "dyn", "past", "--wait=false"])?;
    fixture.kubectl(&["delete", "pod", "-l", own, "--now", "--timeout=120s"])?;
    fixture.kubectl(&["wait", "--for=delete", "dyn/past", "--timeout=120s"])?;
    fixture.kubectl(&["delete", "pvc,dynb", "-l", own, "--timeout=120s"])?;
    Ok(rounds)
}

fn check_loss(fixture: &Fixture, ring: &TestRing<'_>, rounds: &[Instant]) -> Result<()> {
    let request = format!("MGET {}\n", COUNTERS.join(" "));
    let counts = ask_engine(&fixture.cluster, ring, POD, &request)?;
    let counts: Result<Vec<usize>, _> = counts.lines().map(str::parse).collect();
    let (counts, end) = (counts?, *rounds.last().context("no round has ended")?);
    ensure!(counts.len() == COUNTERS.len(), "{counts:?}");
    for count in counts {
        let loss = end - rounds.get(count).copied().unwrap_or(end);
        println!(
            "{count} of {} rounds are back, all but {loss:.1?}",
            rounds.len()
        );
        ensure!(count <= rounds.len() && loss <= DATA_LOSS_WINDOW);
    }
    Ok(())
}
