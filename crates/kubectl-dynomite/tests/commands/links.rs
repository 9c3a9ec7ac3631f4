//! Tests `kubectl dynomite join`, with each ring on its own mock API server.

use serde_json::{Value, json};

use crate::server::{RING, Server};

const JOIN: &str = "join ring --to ring --to-context near --no-wait --yes";
const LINK: &str = "secrets/ring-link";
const COPY: &str = "secrets/ring-link-to-dc1";

/// The mock API servers of the home and of the joining ring. The joining ring's kubeconfig has a
/// context for each.
fn regions() -> [Server; 2] {
    let regions = ["dc1", "dc2"].map(|name| {
        let server = Server::healthy();
        server.put(
            RING,
            &json!({"spec": {"datacenter": name, "gateway": {"type": "LoadBalancer"}}}),
        );
        server.put(
            LINK,
            &json!({"data": {"datacenter": name, "serverName": name, "tokens": "7"}}),
        );
        server
    });
    let [near, far] = regions.each_ref().map(|server| {
        let config: Value =
            serde_json::from_slice(&std::fs::read(server.file("config")).unwrap()).unwrap();
        config["clusters"][0]["cluster"].clone()
    });
    let contexts = ["near", "far"]
        .map(|name| json!({"name": name, "context": {"cluster": name, "namespace": "shop"}}));
    let clusters = json!([{"name": "near", "cluster": near}, {"name": "far", "cluster": far}]);
    let config = json!({"current-context": "far", "contexts": contexts, "clusters": clusters});
    std::fs::write(regions[1].file("config"), config.to_string()).unwrap();
    regions
}

#[test]
fn joining_exchanges_the_secrets_and_joining_again_renews_them() {
    let [near, far] = regions();
    for ca in ["first", "second"] {
        near.put(LINK, &json!({"data": {"ca.crt": ca}}));
        far.expect(JOIN, 0, "Requested the link");
        for (side, other, name) in [(&near, &far, "dc2"), (&far, &near, "dc1")] {
            let (spec, copy) = (&side.get(RING)["spec"], format!("ring-link-to-{name}"));
            assert_eq!(spec["home"], json!({"datacenter": "dc1", "epoch": 1}));
            assert_eq!(
                spec["remoteDatacenters"],
                json!([{"name": name, "linkSecret": copy}])
            );
            assert_eq!(
                side.get(&format!("secrets/{copy}"))["data"],
                other.get(LINK)["data"]
            );
        }
        far.put(COPY, &json!({"data": {"hashTag": "stale"}}));
    }
}

#[test]
fn a_slip_changes_neither_ring() {
    let home = json!({"spec": {"home": {"datacenter": "dc2"}}});
    for (side, path, change, words) in [
        (
            1,
            RING,
            json!({"spec": {"datacenter": "dc1"}}),
            "both rings",
        ),
        (0, RING, json!({"spec": {"gateway": null}}), "spec.gateway"),
        (1, RING, home.clone(), "cannot follow dc1"),
        (0, RING, home, "promote it first"),
        (0, LINK, json!({"data": {"tokens": "8"}}), "their tokens"),
        (
            0,
            LINK,
            json!({"data": {"serverName": null}}),
            "not a link Secret",
        ),
    ] {
        let regions = regions();
        regions[side].put(path, &change);
        regions[1].expect(JOIN, 1, words);
        assert!(regions.iter().all(|it| it.writes().is_empty()), "{words}");
    }
    regions()[1].expect(JOIN.trim_end_matches(" --yes"), 1, "add --yes");
}

#[test]
fn local_writes_outlast_another_join_and_a_promotion() {
    let [near, far] = regions();
    far.expect(&format!("{JOIN} --local-writes"), 0, "Requested the link");
    far.expect(JOIN, 0, "Requested the link");
    let home = json!({"datacenter": "dc1", "epoch": 1, "role": "Following"});
    far.put(RING, &json!({"status": {"home": home}}));
    far.expect("promote ring --force --no-wait --yes", 0, "Requested");
    assert_eq!(
        far.get(RING)["spec"]["home"],
        json!({"datacenter": "dc2", "epoch": 2, "forceEpoch": 2, "localWrites": true})
    );
    assert_eq!(near.get(RING)["spec"]["home"]["localWrites"], Value::Null);
}

#[test]
fn an_older_store_is_named_before_it_joins() {
    for (release, code, words) in [
        ("Valkey 8.1.1", 1, "cannot read the data of Valkey 9.1.0"),
        (
            "Valkey 9.0.3",
            0,
            "WARNING: datacenter dc2 runs Valkey 9.0.3",
        ),
    ] {
        let [near, far] = regions();
        near.put(RING, &json!({"status": {"storeRelease": "Valkey 9.1.0"}}));
        far.put(RING, &json!({"status": {"storeRelease": release}}));
        far.expect(JOIN, code, words);
        assert_eq!(far.writes().is_empty(), code == 1);
    }
}

/// The mock API servers of the home and of the follower ring, after `join` has linked them.
fn linked() -> [Server; 2] {
    let regions = regions();
    regions[1].expect(JOIN, 0, "Requested the link");
    for (side, role) in regions.iter().zip(["Home", "Following"]) {
        let home = json!({"datacenter": "dc1", "epoch": 1, "role": role});
        side.put(RING, &json!({"status": {"home": home, "nodesPerRack": 2}}));
    }
    regions
}

#[test]
fn a_ring_without_the_homes_data_is_not_promoted() {
    let [_, far] = linked();
    far.put(
        RING,
        &json!({"metadata": {"uid": "7"}, "status": {"home": {"lacksData": true}}}),
    );
    let writes = far.writes();
    assert!(
        !far.expect("promote", 1, "repair the link")
            .contains("--force")
    );
    far.expect("promote --force --yes", 1, "ERASE ALL KEYS");
    assert_eq!(far.writes(), writes);
    let consent = json!({"dynomite.io/accept-loss": "erase-other-datacenters-7"});
    far.put(RING, &json!({"metadata": {"annotations": consent}}));
    far.expect("promote --force --yes --no-wait", 0, "Requested");
}

#[test]
fn scale_and_restore_name_the_other_datacenters_before_they_change_anything() {
    let regions = linked();
    for (side, words) in regions.iter().zip(["REPLACED TOO: dc2", "in the home dc1"]) {
        let backup = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup", "metadata": {"name": "old"},
            "spec": {"cluster": "ring"}, "status": {"phase": "Completed"},
        });
        side.put("dynomitebackups/old", &backup);
        let writes = side.writes();
        side.expect("scale 3", 1, "is linked to");
        side.expect("restore old", 1, words);
        assert_eq!(side.writes(), writes);
    }
}

#[test]
fn the_home_drops_a_ring_only_after_it_has_detached() {
    const DETACH: &str = "detach ring --from ring --from-context near --yes --timeout 0s";
    let [near, far] = linked();
    far.expect("detach ring --from ring --yes", 1, "does not follow");
    far.expect(DETACH, 1, "stays requested");
    assert_eq!(far.get(RING)["spec"]["home"]["detached"], true);
    near.expect("scale 3 --no-wait", 1, "in --with");
    far.after_write(|objects| {
        let ring = objects.get_mut(RING).unwrap();
        ring["status"]["observedGeneration"] = ring["metadata"]["generation"].clone();
        ring["status"]["conditions"][0]["type"] = json!("DatacentersLevel");
        ring["status"]["conditions"][0]["reason"] = json!("Detached");
    });
    far.expect(DETACH, 0, "is detached");
    near.expect("scale 3 --no-wait", 0, "Requested");
}

#[test]
fn a_ring_joins_a_grown_home_after_its_last_move() {
    let [near, far] = linked();
    far.put(RING, &json!({"spec": {"home": {"detached": true}}}));
    let writes = far.writes();
    let change = dynomite_api::crd::RescaleStatus::default();
    near.put(RING, &json!({"status": {"rescale": change}}));
    far.expect(JOIN, 1, "dc1 is being rescaled");
    let ranges =
        [1_383_429_731_u32, 3_530_913_378, 9].map(|it| json!({"token": it, "end": it + 1}));
    near.put(
        RING,
        &json!({"status": {"rescale": null, "ranges": ranges[..1]}}),
    );
    far.expect(JOIN, 1, "create the joining ring again");
    assert_eq!(far.writes(), writes);

    near.put(RING, &json!({"status": {"ranges": ranges}}));
    near.put(LINK, &json!({"data": {"tokens": "grown"}}));
    far.after_write(|objects| objects.get_mut(LINK).unwrap()["data"]["tokens"] = json!("grown"));
    far.expect(JOIN, 0, "gets nodesPerRack 3");
    let spec = &far.get(RING)["spec"];
    assert_eq!(
        (&spec["nodesPerRack"], &spec["home"]["detached"]),
        (&json!(3), &Value::Null)
    );
    assert_eq!(
        near.get("secrets/ring-link-to-dc2")["data"]["tokens"],
        "grown"
    );
}

#[test]
fn linked_rings_are_all_checked_before_one_is_detached() {
    const GROW: &str = "scale 3 ring --context near --with shop/ring@far --yes --timeout 0s";
    let [near, far] = linked();
    let is_detached = || far.get(RING)["spec"]["home"]["detached"] == true;
    let answer = |side: &Server, reason: &str| {
        let message = "the change to nodesPerRack 3 is judged";
        let plan = json!([{"step": "Rescale", "reason": reason, "message": message}]);
        side.put(RING, &json!({"status": {"plan": plan}}));
    };
    far.expect(&GROW.replace("scale 3", "scale 1"), 1, "cannot shrink");
    for (reasons, refusing) in [
        (
            ["SizeFits", "KeysWouldSeparate"],
            "clients of datacenter dc2",
        ),
        (["SizeDoesNotFit", "SizeFits"], "datacenter dc1 the change"),
    ] {
        answer(&near, reasons[0]);
        answer(&far, reasons[1]);
        far.expect(GROW, 1, refusing);
        assert!(!is_detached());
        for side in [&near, &far] {
            assert_eq!(
                side.get(RING)["metadata"]["annotations"]["dynomite.io/check-size"],
                Value::Null
            );
        }
    }
    answer(&near, "SizeFits");
    far.expect(GROW, 1, "the detachment has not finished");
    assert!(is_detached());
}

#[test]
fn a_former_home_that_is_created_again_joins_the_present_home() {
    let [near, far] = regions();
    let home = json!({"datacenter": "dc1", "epoch": 2});
    near.put(RING, &json!({"spec": {"home": home}}));
    far.put(
        RING,
        &json!({"spec": {"home": {"datacenter": "dc2", "epoch": 1}}}),
    );
    far.expect(JOIN, 1, "cannot follow dc1");
    far.put(RING, &json!({"status": {"servedSince": null}}));
    far.expect(JOIN, 0, "Requested the link");
    assert_eq!(far.get(RING)["spec"]["home"], home);
}
