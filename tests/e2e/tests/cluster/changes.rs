//! Tests changes to a serving ring: new settings, operator upgrades, manual edits, and racks that
//! cannot run.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::harm;
use dynomite_e2e::ring::open_example;
use dynomite_e2e::shared_ring::{KEYS, NAMESPACE};
use dynomite_e2e::{Load, Namespace, SharedRing, TestRing, holds, wait_for};
use serde_json::{Value, json};

/// The time limit for rolling a change through all six nodes.
const ROLL_TIMEOUT: Duration = Duration::from_mins(5);
/// The time limit for the operator to repair objects that a test has edited or deleted by hand.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn setting_that_needs_a_restart_rolls_one_pod_at_a_time() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let before = ring.pod_uids()?;
    let targets = ring.rack_targets()?.join(",");
    let writer = Load::writing(&ring, &targets, "roll", &["--seconds", "600"])?;
    ring.patch(&json!({"spec": {"dynomite": {"settings": {"mbuf_size": "32768"}}}}))?;
    let mut saw_one_leave = false;
    let begin = Instant::now();
    wait_for("every pod to be another one", ROLL_TIMEOUT, || {
        let endpoints = ring.endpoints(&ring.name)?;
        let away: Vec<_> = before.keys().filter(|it| !endpoints.contains(it)).collect();
        saw_one_leave |= away.len() == 1;
        // Include the logs in the failure message, because the roll soon deletes these pods and
        // their logs.
        assert!(
            away.len() <= 1,
            "several nodes are away at once: {:?}\n{}\n{}",
            away.iter().map(|it| ring.why_away(it)).collect::<Vec<_>>(),
            away.iter().map(|it| ring.logs(it)).collect::<String>(),
            ring.describe()
        );
        let now = ring.pod_uids()?;
        let old = now
            .iter()
            .filter(|(name, uid)| before.get(*name) == Some(*uid))
            .count();
        let done = old == 0 && now.len() == 6 && endpoints.len() == 6;
        Ok(holds(
            done,
            format!("{old} old pods, {} endpoints", endpoints.len()),
        ))
    })
    .map_err(|error| error.context(ring.describe()))?;
    println!("six nodes rolled in {:.0} s", begin.elapsed().as_secs_f64());
    ring.wait_ready()?;
    let wrote = writer.stop()?;
    assert!(saw_one_leave, "no node has left the endpoints");
    assert_eq!((wrote.failed, wrote.lost), (0, 0), "{:?}", wrote.examples);
    if !test_tier::is_long() {
        // A short run skips the second rolling restart, so the setting stays for later tests.
        // Applying the example again does not remove a field that only a patch has set.
        return Ok(());
    }
    let back = r#"[{"op":"remove","path":"/spec/dynomite/settings"}]"#;
    fixture.kubectl(&["patch", "dyn", "ring", "--type=json", "-p", back])?;
    wait_for("the way back", ROLL_TIMEOUT, || {
        let (status, _, message) = ring.condition("Ready")?;
        let now = ring.pod_uids()?;
        let rolled = now
            .values()
            .all(|uid| !before.values().any(|old| old == uid));
        let settled = ring.condition("Reconciling")?.0 == "False";
        Ok(holds(status == "True" && rolled && settled, message))
    })
}

#[test]
fn nodes_grow_in_place_and_their_stores_follow() -> Result<()> {
    /// The expected `maxmemory`: 65 % of 320 MiB. It divides by 100 first, to round as the operator
    /// does.
    const MAX_MEMORY: u64 = 320 * 1024 * 1024 / 100 * 65;
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let (before, restarted) = (ring.pod_uids()?, ring.restarts()?);
    let targets = ring.rack_targets()?.join(",");
    let writer = Load::writing(&ring, &targets, "grow", &[])?;
    let memory =
        |limit: &str| json!({"spec": {"store": {"resources": {"limits": {"memory": limit}}}}});
    ring.patch(&memory("320Mi"))?;
    let has = |pod: &str| -> Result<u64> {
        let said = ring.redis_cli(pod, &["config", "get", "maxmemory"])?;
        said.lines()
            .last()
            .unwrap_or_default()
            .parse()
            .context("a number")
    };
    for pod in before.keys() {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}");
        wait_for("the kubelet to grant the memory", ROLL_TIMEOUT, || {
            let all = fixture.cluster.read(&path)?["status"]["containerStatuses"].take();
            let mut all = all.as_array().into_iter().flatten();
            let store = all.find(|it| it["name"] == "store").context("a store")?;
            let limit = &store["resources"]["limits"]["memory"];
            Ok(holds(limit == "320Mi", limit))
        })
        .map_err(|error| error.context(ring.describe()))?;
        wait_for("the store to use it", REPAIR_TIMEOUT, || {
            let max = has(pod)?;
            Ok(holds(max == MAX_MEMORY, max))
        })?;
    }
    let wrote = writer.stop()?;
    assert_eq!((wrote.failed, wrote.lost), (0, 0), "{:?}", wrote.examples);
    ring.patch(&memory("256Mi"))?;
    wait_for("the way back", ROLL_TIMEOUT, || {
        let mut limits = Vec::new();
        for pod in ring.pods()? {
            limits.push(pod["spec"]["containers"][0]["resources"]["limits"]["memory"].to_string());
        }
        let settled = ring.condition("Reconciling")?.0 == "False";
        let all = limits.iter().all(|limit| limit.contains("256Mi"));
        Ok(holds(all && settled, format!("{limits:?}")))
    })
    .map_err(|error| error.context(ring.describe()))?;
    ring.wait_ready()?;
    assert_eq!(ring.pod_uids()?, before, "no pod was replaced");
    assert_eq!(ring.restarts()?, restarted, "no container was restarted");
    Ok(())
}

#[test]
fn more_than_any_node_has_is_told_and_reverting_heals() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let memory = |limit: &str, request: &str| {
        json!({"spec": {"store": {"resources": {
            "limits": {"memory": limit}, "requests": {"memory": request},
        }}}})
    };
    let before = ring.pod_uids()?;
    ring.patch(&memory("4Ti", "4Ti"))?;
    wait_for(
        "the ring to say that there is no such node",
        Duration::from_mins(2),
        || {
            let ready = ring.condition("Ready")?;
            let told = ready.1 == "SuccessorRefused" && ready.2.contains("Ask for less memory");
            Ok(holds(told, format!("{ready:?}")))
        },
    )
    .map_err(|error| error.context(ring.describe()))?;
    assert_eq!(ring.endpoints(&ring.name)?.len(), 6, "every node serves");
    assert_eq!(ring.pod_uids()?, before, "no pod goes for it");
    ring.patch(&memory("256Mi", "64Mi"))?;
    wait_for("the ring to heal", ROLL_TIMEOUT, || {
        let endpoints = ring.endpoints(&ring.name)?.len();
        let ready = ring.condition("Ready")?;
        let healed = endpoints == 6 && ready.0 == "True";
        Ok(holds(healed, format!("{ready:?}")))
    })
    .map_err(|error| error.context(ring.describe()))
}

#[test]
fn volumes_grow_without_a_restart_and_a_restart_can_be_asked_for() -> Result<()> {
    let fixture = SharedRing::get()?;
    // Use a separate ring, because this test grows the volumes. The shared ring's volumes could not
    // shrink back for later tests.
    let namespace = Namespace::create(&fixture.cluster, "e2e-volumes")?;
    let text = open_example("three-zones.yaml")?.replace("nodesPerRack: 2", "nodesPerRack: 1");
    let ring = TestRing::manifest(&fixture.cluster, &namespace, &text)?;
    ring.wait_ready()?;
    let kubectl = |args: &[&str]| namespace.kubectl(args);
    let (before, restarted) = (ring.pod_uids()?, ring.restarts()?);
    let sets = || {
        kubectl(&[
            "get",
            "statefulsets",
            "-o",
            "jsonpath={.items[*].metadata.uid}",
        ])
    };
    let old = sets()?;
    ring.patch(&json!({"spec": {"storage": {"size": "1100Mi"}}}))?;
    let asked = |kind: &str, path: &str| -> Result<Vec<String>> {
        let text = kubectl(&["get", kind, "-o", path])?;
        Ok(text.split_whitespace().map(str::to_owned).collect())
    };
    wait_for("claims and templates to ask for more", ROLL_TIMEOUT, || {
        let claims = asked(
            "pvc",
            "jsonpath={.items[*].spec.resources.requests.storage}",
        )?;
        let path =
            "jsonpath={.items[*].spec.volumeClaimTemplates[0].spec.resources.requests.storage}";
        let templates = asked("statefulset", path)?;
        let all = claims.iter().chain(&templates).all(|size| size == "1100Mi");
        let made = claims.len() == 3 && templates.len() == 3;
        Ok(holds(all && made, format!("{claims:?} {templates:?}")))
    })
    .map_err(|error| error.context(ring.describe()))?;
    let new = sets()?;
    assert!(
        old.split(' ').all(|uid| !new.contains(uid)),
        "the sets are others: {new}"
    );
    wait_for(
        "the new sets to have adopted the pods",
        REPAIR_TIMEOUT,
        || {
            let path = "jsonpath={.items[*].metadata.ownerReferences[0].uid}";
            let owners = asked("pods", path)?;
            let adopted = owners.len() == 3 && owners.iter().all(|uid| new.contains(uid.as_str()));
            Ok(holds(adopted, format!("{owners:?}")))
        },
    )?;
    ring.wait_ready()?;
    assert_eq!(ring.pod_uids()?, before, "no pod was replaced");
    assert_eq!(ring.restarts()?, restarted, "no container was restarted");
    let word = "kubectl.kubernetes.io/restartedAt=2026-01-01T00:00:00Z";
    kubectl(&["annotate", "dyn", "ring", word])?;
    wait_for("every pod to be another one", ROLL_TIMEOUT, || {
        let endpoints = ring.endpoints(&ring.name)?.len();
        let now = ring.pod_uids()?;
        let old = now
            .iter()
            .filter(|(name, uid)| before.get(*name) == Some(*uid));
        let old = old.count();
        assert!(endpoints >= 2, "more than one node was away at a time");
        Ok(holds(
            old == 0 && endpoints == 3,
            format!("{old} old pods, {endpoints} endpoints"),
        ))
    })
    .map_err(|error| error.context(ring.describe()))?;
    racks_come_and_go(&ring)?;
    if test_tier::is_long() {
        quota_is_told_and_raising_it_heals(&ring, &kubectl)?;
    }
    Ok(())
}

/// Checks that an added rack copies the data of the other racks, and that a removed rack leaves no
/// trace in them.
fn racks_come_and_go(ring: &TestRing) -> Result<()> {
    const NEW: &str = "ring-dc1-d-0";
    ring.wait_settled(3, ROLL_TIMEOUT)?;
    let before = ring.pod_uids()?;
    let targets = ring.rack_targets()?;
    let filled = Load::run(&["fill", "--target", &targets[0], "--keys", KEYS])?;
    assert_eq!(filled.acknowledged.to_string(), KEYS);
    let writer = Load::writing(ring, &targets.join(","), "racks", &[])?;
    let declared = ring.get()?["spec"]["racks"].clone();
    let mut racks = declared.as_array().cloned().context("a list of racks")?;
    racks.push(json!({"name": "dc1-d", "zone": "zone-a"}));
    ring.patch(&json!({"spec": {"racks": racks}}))?;
    ring.wait_settled(4, ROLL_TIMEOUT)?;
    let own = ring.rack_targets()?[3].clone();
    Load::verify(&own, KEYS)?;
    let peers = |pod: &str| -> Result<String> {
        let target = format!(
            "http://{}:8080/REST/v1/admin/cluster_describe",
            ring.address(pod)?
        );
        harm::cluster(&["exec", "--", "curl", "-fsS", "--max-time", "5", &target])
    };
    let old = "ring-dc1-b-0";
    assert!(peers(old)?.contains("dc1-d"), "its peers know the new rack");
    ring.patch(&json!({"spec": {"racks": declared}}))?;
    ring.wait_settled(3, ROLL_TIMEOUT)?;
    wait_for("the peers to forget the rack", REPAIR_TIMEOUT, || {
        let known = peers(old)?;
        Ok(if known.contains("dc1-d") {
            Err(known)
        } else {
            Ok(())
        })
    })?;
    let wrote = writer.stop()?;
    assert_eq!((wrote.failed, wrote.lost), (0, 0), "{:?}", wrote.examples);
    assert_eq!(ring.pod_uids()?, before, "no other pod was restarted");
    assert!(!ring.tokens()?.contains_key(NEW));
    Ok(())
}

fn quota_is_told_and_raising_it_heals(
    ring: &TestRing,
    kubectl: &dyn Fn(&[&str]) -> Result<String>,
) -> Result<()> {
    let victim = "ring-dc1-b-0";
    kubectl(&["create", "quota", "few", "--hard=pods=2"])?;
    kubectl(&["delete", "pod", victim, "--wait=false"])?;
    ring.wait_unready("PodNotCreated", "quota", Duration::from_mins(2))?;
    assert_eq!(
        ring.endpoints(&ring.name)?.len(),
        2,
        "the other racks serve"
    );
    kubectl(&["delete", "quota", "few"])?;
    ring.wait_settled(3, Duration::from_mins(2))
}

#[test]
fn live_settings_restart_nothing() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let before = ring.pod_uids()?;
    ring.patch(&json!({"spec": {
        "consistency": {"read": "DC_QUORUM"},
        "store": {"settings": {"maxmemory-policy": "allkeys-lru"}},
    }}))?;
    for pod in before.keys() {
        wait_for("the store to have the setting", REPAIR_TIMEOUT, || {
            let said = ring.redis_cli(pod, &["config", "get", "maxmemory-policy"])?;
            Ok(holds(said.contains("allkeys-lru"), said))
        })?;
    }
    let target = &ring.rack_targets()?[1];
    Load::verify(target, KEYS)?;
    ring.wait_ready()?;
    assert_eq!(ring.pod_uids()?, before, "no pod was restarted");
    Ok(())
}

#[test]
fn setting_with_a_typo_is_told_and_costs_nothing() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let before = ring.pod_uids()?;
    let victim = "ring-dc1-a-1";
    let known = ring.get()?["spec"]["store"]["settings"].clone();
    ring.patch(&json!({"spec": {"store": {"settings": {
        "maxmemory-polcy": "allkeys-lru", "hz": "often",
    }}}}))?;
    for word in ["maxmemory-polcy", "hz", "take it out"] {
        ring.wait_unready("SettingRefused", word, REPAIR_TIMEOUT)?;
    }
    // Misspell an engine setting. A valid setting would restart every pod, but the operator must
    // detect the typo and refuse the change.
    ring.patch(&json!({"spec": {"dynomite": {"settings": {"max_mgs": "300000"}}}}))?;
    ring.wait_unready("SettingRefused", "max_mgs", REPAIR_TIMEOUT)?;
    ring.crash_store(victim)?;
    wait_for("all six endpoints", REPAIR_TIMEOUT, || {
        let names = ring.endpoints(&ring.name)?;
        Ok(holds(names.len() == 6, names.join(" ")))
    })?;
    assert_eq!(ring.pod_uids()?, before, "nobody was rolled into it");
    ring.patch(&json!({"spec": {
        "store": {"settings": {"maxmemory-polcy": null, "hz": known["hz"].clone()}},
        "dynomite": {"settings": {"max_mgs": null}},
    }}))?;
    ring.wait_settled(6, REPAIR_TIMEOUT)?;
    assert_eq!(ring.pod_uids()?, before, "no pod was restarted");
    Ok(())
}

#[test]
fn upgrade_of_the_operator_restarts_no_ring_pod() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let before = ring.pod_uids()?;
    let names = |pods: Vec<Value>| -> Vec<String> {
        let name = |pod: &Value| pod["metadata"]["uid"].as_str().map(str::to_owned);
        pods.iter().filter_map(name).collect()
    };
    let operators = names(fixture.operator.pods()?);
    let next = another_name_of_the_operators_image()?;
    let (_, tag) = next.rsplit_once(':').context("the image has a tag")?;
    fixture.operator.upgrade(&[&format!("image.tag={tag}")])?;
    wait_for("another operator", Duration::from_mins(1), || {
        let now = names(fixture.operator.pods()?);
        let old = now.iter().any(|uid| operators.contains(uid));
        Ok(if old || now.is_empty() {
            Err(format!("{now:?}"))
        } else {
            Ok(())
        })
    })?;
    let image = fixture.operator.pods()?[0]["spec"]["containers"][0]["image"].clone();
    assert_eq!(image, next, "the operator itself is another one");
    // The new operator must notice that an older release created the ring's pods, and must wait for
    // approval before it replaces them.
    wait_for(
        "the new operator to have looked",
        Duration::from_mins(1),
        || {
            let plan = ring.get()?["status"]["plan"].to_string();
            let told = plan.contains("UpgradeAwaitsApproval") && plan.contains(&next);
            Ok(if told { Ok(()) } else { Err(plan) })
        },
    )
    .map_err(|error| error.context(ring.describe()))?;
    ring.wait_settled(6, REPAIR_TIMEOUT)?;
    assert_eq!(ring.pod_uids()?, before, "no pod was restarted");
    fixture.operator.upgrade(&[])
}

/// Loads the operator's image into every Kubernetes node under another tag, to simulate a new
/// release.
fn another_name_of_the_operators_image() -> Result<String> {
    let image = variable("DYNOMITE_E2E_OPERATOR_IMAGE")?;
    let name = image
        .strip_suffix(":dev")
        .context("the image's tag is dev")?;
    let archive = variable("DYNOMITE_E2E_OPERATOR_ARCHIVE")?;
    let next = format!("{name}:nxt");
    // Rename the image by overwriting the bytes of its name in the tar archive. That keeps the
    // archive valid, because the new name has the same length.
    let (old, new) = (image.as_bytes(), next.as_bytes());
    let mut bytes = fs::read(&archive).with_context(|| archive.clone())?;
    let mut at = 0;
    let mut found = 0;
    while let Some(place) = bytes[at..].windows(old.len()).position(|part| part == old) {
        bytes[at + place..at + place + old.len()].copy_from_slice(new);
        at += place + old.len();
        found += 1;
    }
    ensure!(found > 0, "{archive} does not name {image}");
    let copy = std::env::temp_dir().join(format!("dynomite-operator-{}.tar", std::process::id()));
    fs::write(&copy, bytes)?;
    let loaded = harm::cluster(&["load", &copy.display().to_string()]);
    fs::remove_file(&copy)?;
    loaded.map(|_| next)
}

#[test]
fn wrong_manual_changes_are_undone() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let before = ring.pod_uids()?;
    for (kind, name) in [
        ("service", "ring"),
        ("service", "ring-nodes"),
        ("poddisruptionbudget", "ring-token-0"),
        ("configmap", "ring-tokens"),
    ] {
        let uid = fixture.kubectl(&["get", kind, name, "-o", "jsonpath={.metadata.uid}"])?;
        fixture.kubectl(&["delete", kind, name])?;
        wait_for(
            &format!("{kind} {name} to come back"),
            REPAIR_TIMEOUT,
            || {
                let now =
                    fixture.kubectl(&["get", kind, name, "-o", "jsonpath={.metadata.uid}"])?;
                Ok(if now.is_empty() || now == uid {
                    Err(now)
                } else {
                    Ok(())
                })
            },
        )?;
    }
    let selector = r#"{"spec":{"selector":{"dynomite.io/rack":"dc1-b"}}}"#;
    fixture.kubectl(&[
        "patch",
        "service",
        "ring-dc1-a",
        "--type=merge",
        "-p",
        selector,
    ])?;
    let path = r"jsonpath={.spec.selector.dynomite\.io/rack}";
    wait_for("the Service to select its own rack", REPAIR_TIMEOUT, || {
        let rack = fixture.kubectl(&["get", "service", "ring-dc1-a", "-o", path])?;
        Ok(if rack == "dc1-a" { Ok(()) } else { Err(rack) })
    })?;
    ring.wait_ready()?;
    assert_eq!(ring.pod_uids()?, before, "no pod was restarted");
    Ok(())
}

#[test]
fn settled_operator_asks_the_api_server_for_nothing() -> Result<()> {
    /// How long the operator's requests to the API server are observed.
    const WINDOW: Duration = Duration::from_mins(1);
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let status = harm::cluster(&["status"])?;
    let audit = status
        .lines()
        .find_map(|line| line.strip_prefix("audit"))
        .context("the cluster has an audit log")?
        .trim()
        .to_owned();
    wait_for(
        "the operator to have settled",
        Duration::from_mins(1),
        || {
            Ok(holds(
                ring.condition("Reconciling")?.0 == "False",
                "it reconciles",
            ))
        },
    )?;
    let (mut leaders, mut begin, mut from) = (None, Instant::now(), 0);
    wait_for("the window to pass", WINDOW * 5, || {
        // Restart the observation whenever a leader changes. Half a minute after a ring starts,
        // leadership moves to the preferred rack, and the operator must write that into the status.
        let tokens = ring.get()?["status"]["tokens"].take();
        let tokens = tokens.as_array().into_iter().flatten();
        let present = Some(tokens.map(|it| it["leader"].clone()).collect::<Vec<_>>());
        if leaders != present {
            (leaders, begin, from) = (present, Instant::now(), fs::metadata(&audit)?.len());
        }
        Ok(holds(begin.elapsed() >= WINDOW, "not yet"))
    })?;
    let text = fs::read(&audit)?;
    let from = usize::try_from(from)?;
    let lines = String::from_utf8_lossy(text.get(from..).context("the log was rotated meanwhile")?)
        .into_owned();
    let mut asked = Vec::new();
    let mut secrets = BTreeSet::new();
    let mut leases = 0;
    for line in lines.lines() {
        let Ok(event) = serde_json::from_str::<Value>(line) else {
            continue;
        };
        let user = event["user"]["username"].as_str().unwrap_or_default();
        let namespace = event["objectRef"]["namespace"].as_str().unwrap_or_default();
        // Ignore other tests' namespaces, because the operator may still be deleting an earlier
        // test's ring.
        let is_foreign = namespace.starts_with("e2e-") && namespace != NAMESPACE;
        if is_foreign || !user.starts_with("system:serviceaccount:dynomite-system:") {
            continue;
        }
        let verb = event["verb"].as_str().unwrap_or_default();
        let resource = event["objectRef"]["resource"].as_str().unwrap_or_default();
        match (verb, resource) {
            ("watch", _) => {}
            (_, "leases") => leases += 1,
            // Allow one read of each Secret and NetworkPolicy. The operator does not watch Secrets,
            // but reads each by name every few minutes.
            ("get", "secrets" | "networkpolicies")
                if secrets.insert(event["requestURI"].to_string()) => {}
            _ => asked.push(format!("{verb} {}", event["requestURI"])),
        }
    }
    assert!(asked.is_empty(), "in {} s: {asked:?}", WINDOW.as_secs());
    assert!(
        leases > 0,
        "the lease was not renewed: was the operator there at all?"
    );
    Ok(())
}

#[test]
fn bad_image_breaks_no_pod_and_reverting_heals() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let image = ring.get()?["spec"]["store"]["image"].clone();
    ring.patch(&json!({"spec": {"store": {"image": "localhost/no-such-image:1"}}}))?;
    wait_for(
        "the ring to say that the image cannot be pulled",
        Duration::from_mins(2),
        || {
            let ready = ring.condition("Ready")?;
            let told = ready.1 == "ImageNotPulled" && ready.2.contains("no-such-image");
            Ok(holds(told, format!("{ready:?}")))
        },
    )
    .map_err(|error| error.context(ring.describe()))?;
    assert_eq!(ring.endpoints(&ring.name)?.len(), 6, "no pod is broken");
    Load::verify(&ring.rack_targets()?[1], KEYS)?;
    ring.patch(&json!({"spec": {"store": {"image": image}}}))?;
    wait_for("the ring to heal", ROLL_TIMEOUT, || {
        let endpoints = ring.endpoints(&ring.name)?.len();
        let ready = ring.condition("Ready")?;
        Ok(holds(
            endpoints == 6 && ready.0 == "True",
            format!("{ready:?}"),
        ))
    })
    .map_err(|error| error.context(ring.describe()))
}

#[test]
fn zone_without_nodes_is_told_and_the_other_racks_serve() -> Result<()> {
    let fixture = SharedRing::get()?;
    let text = open_example("memory-only.yaml")?;
    let wrong = text.replace("zone-c", "zone-x");
    let ring = TestRing::manifest(&fixture.cluster, &fixture.namespace, &wrong)?;
    wait_for("the other racks to serve", Duration::from_mins(2), || {
        let available = ring.condition("Available")?;
        Ok(holds(available.0 == "True", format!("{available:?}")))
    })
    .map_err(|error| error.context(ring.describe()))?;
    let said = ring.get()?.to_string();
    assert!(
        said.contains("zone-x"),
        "the zone is not named: {}",
        ring.describe()
    );
    let filled = Load::run(&["fill", "--target", &ring.rack_targets()?[0], "--keys", KEYS])?;
    assert_eq!(filled.acknowledged.to_string(), KEYS);
    let ring = TestRing::manifest(&fixture.cluster, &fixture.namespace, &text)?;
    wait_for("the ring to be whole", Duration::from_mins(3), || {
        let ready = ring.condition("Ready")?;
        let endpoints = ring.endpoints(&ring.name)?.len();
        Ok(holds(
            ready.0 == "True" && endpoints == 6,
            format!("{ready:?}"),
        ))
    })
    .map_err(|error| error.context(ring.describe()))?;
    Load::verify(&ring.rack_targets()?[2], KEYS)?;
    fixture
        .kubectl(&["delete", "dyn", &ring.name, "--timeout=60s"])
        .map(drop)
}

#[test]
fn y_deleted_ring_keeps_its_volumes_and_comes_back() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let tokens = ring.tokens()?;
    let ca = || fixture.kubectl(&["get", "secret/ring-ca", r"-o=jsonpath={.data.ca\.crt}"]);
    let ca_before = ca()?;
    fixture.kubectl(&["delete", "dyn", &ring.name, "--timeout=60s"])?;
    wait_for("the pods to be gone", Duration::from_mins(2), || {
        let left = ring.pods()?.len();
        Ok(holds(left == 0, format!("{left} pods")))
    })?;
    let claims = fixture.cluster.json(&[
        "get",
        "pvc",
        "-n",
        &fixture.namespace.name,
        "-l",
        "app.kubernetes.io/instance=ring",
    ])?;
    assert_eq!(
        claims["items"].as_array().map_or(0, Vec::len),
        6,
        "the volumes stay"
    );

    let ring = TestRing::example(&fixture.cluster, &fixture.namespace, "three-zones.yaml")?;
    ring.wait_ready()?;
    assert_eq!(ring.tokens()?, tokens, "each node keeps its token");
    assert_eq!(ca()?, ca_before, "the CA lives as long as the volumes");
    for target in ring.rack_targets()? {
        Load::verify(&target, KEYS)?;
    }
    Ok(())
}

#[test]
fn zz_the_namespace_goes_away() -> Result<()> {
    SharedRing::get()?.namespace.delete(Duration::from_mins(2))
}
