//! Tests the configuration examples of `docs/guides/platforms.md`. The tests read them from that
//! page and from `deploy/`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::{run, variable};
use dynomite_e2e::{Operator, TestCluster, TestRing, holds, operator, prepare, wait_for};
use serde_json::{Value, json};

const WAIT_TIMEOUT: Duration = Duration::from_mins(3);
const PAGE: &str = include_str!("../../../../docs/guides/platforms.md");

/// The YAML block in `docs/guides/platforms.md` that contains `words`.
fn recipe(words: &str) -> Result<Value> {
    let mut blocks = PAGE
        .split("```")
        .filter_map(|block| block.strip_prefix("yaml"));
    Ok(serde_yaml::from_str(
        blocks
            .find(|block| block.contains(words))
            .context("no such recipe")?,
    )?)
}

fn path(file: &str) -> Result<PathBuf> {
    Ok(PathBuf::from(variable("DYNOMITE_E2E_ROOT")?).join(file))
}

fn read(file: &str) -> Result<Value> {
    Ok(serde_yaml::from_str(&fs::read_to_string(path(file)?)?)?)
}

#[test]
fn helm_3_takes_the_definitions_over_and_helm_4_upgrades_its_release() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    Operator::ensure(&cluster)?.begin_change()?;
    let helm_3 = |args: &[&str]| {
        let mut helm = Command::new(variable("DYNOMITE_E2E_HELM_3")?);
        helm.current_dir(path("charts")?)
            .env("KUBECONFIG", cluster.kubeconfig());
        helm.args(args).args(["--namespace", operator::NAMESPACE]);
        let output = run(helm, None)?;
        ensure!(output.success, "helm {args:?}: {}", output.stderr);
        Ok(())
    };
    let image = variable("DYNOMITE_E2E_OPERATOR_IMAGE")?;
    let (repository, tag) = image.rsplit_once(':').context("a tag")?;
    let values = format!("--set=image.repository={repository},image.tag={tag}");
    let release = [operator::RELEASE, "./dynomite-operator", &values];
    helm_3(&["uninstall", operator::RELEASE])?;
    cluster.kubectl(&[
        "annotate",
        "crd",
        "dynomiteclusters.dynomite.io",
        "meta.helm.sh/release-name-",
    ])?;
    ensure!(
        helm_3(&[&["install"], &release[..]].concat()).is_err(),
        "no flag is needed"
    );
    helm_3(&[&["install", "--take-ownership"], &release[..]].concat())?;
    helm_3(&[&["upgrade", "--wait"], &release[..]].concat())?;
    Operator::ensure(&cluster).map(drop)
}

#[test]
fn kustomize_renames_the_secrets_and_rings_that_a_resource_names() -> Result<()> {
    let directory = std::env::temp_dir().join(format!("dynomite-kustomize-{}", std::process::id()));
    fs::create_dir_all(directory.join("dynomite"))?;
    for file in fs::read_dir(path("deploy/kustomize")?)? {
        let file = file?;
        fs::copy(
            file.path(),
            directory.join("dynomite").join(file.file_name()),
        )?;
    }
    let objects = [
        ("DynomiteCluster", json!({
            "pod": {"imagePullSecrets": [{"name": "s3-keys"}]},
            "backup": {
                "stores": [{"credentialsSecret": "s3-keys", "proxy": {"credentialsSecret": "s3-keys"}}],
                "encryption": {"keySecret": "s3-keys"},
            },
        })),
        ("DynomiteBackup", json!({"cluster": "shop"})),
        ("DynomiteRestore", json!({"cluster": "shop", "from": {"backup": "shop"}})),
    ].map(|(kind, spec)| format!("apiVersion: dynomite.io/v1alpha1\nkind: {kind}\nmetadata: {{name: shop}}\nspec: {spec}\n"));
    fs::write(directory.join("ring.yaml"), objects.join("---\n"))?;
    fs::write(directory.join("s3.env"), "KEY=value\n")?;
    fs::write(
        directory.join("kustomization.yaml"),
        recipe("namePrefix")?.to_string(),
    )?;
    let built = TestCluster::from_env()?.kubectl(&["kustomize", &directory.to_string_lossy()])?;
    fs::remove_dir_all(directory)?;
    assert_eq!(built.matches("prod-s3-keys-").count(), 5, "{built}");
    assert_eq!(built.matches("prod-shop").count(), 6, "{built}");
    Ok(())
}

#[test]
fn a_ring_without_zones_follows_the_recipes() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-platforms")?;
    namespace.kubectl(&["create", "quota", "limits", "--hard=limits.cpu=100"])?;
    namespace.wait_quota("limits")?;
    let ring = TestRing::small(&cluster, &namespace, "ring", &["a", "b", "c"], "Volume")?;
    ring.wait_status(
        &[
            "store.resources",
            "dynomite.resources",
            "pod.sidecarResources",
        ],
        WAIT_TIMEOUT,
    )?;
    let refused = ring.get()?;
    ring.patch(&recipe("sidecarResources")?)?;
    ring.patch(&recipe("LoadBalancer")?)?;
    cluster.apply(&namespace.name, &recipe("kind: Service")?.to_string())?;
    ring.wait_settled(3, WAIT_TIMEOUT)?;

    let hosts = namespace.kubectl(&["get", "pods", "-o=jsonpath={.items[*].spec.nodeName}"])?;
    ensure!(
        dynomite_e2e::harm::NODES
            .iter()
            .all(|node| hosts.contains(node)),
        "replicas share a machine: {hosts}"
    );
    let service = cluster.json(&["get", "service", "ring", "-n", &namespace.name])?;
    assert_eq!(service["spec"]["type"], "LoadBalancer");
    wait_for("the own Service to have all nodes", WAIT_TIMEOUT, || {
        let nodes = ring.endpoints("redis")?;
        Ok(holds(nodes.len() == 3, format!("{nodes:?}")))
    })?;

    let mut cases = vec![(refused, "Progressing"), (ring.get()?, "Healthy")];
    for (kind, phase, health) in [
        ("DynomiteBackup", "Running", "Progressing"),
        ("DynomiteBackup", "Completed", "Healthy"),
        ("DynomiteBackup", "Failed", "Degraded"),
        ("DynomiteRestore", "Completed", "Healthy"),
        ("DynomiteRestore", "RolledBack", "Degraded"),
    ] {
        cases.push((json!({"kind": kind, "status": {"phase": phase}}), health));
    }
    for (object, health) in &cases {
        assert_eq!(argo_health(&ring, object)?.trim(), *health, "{object}");
    }
    assert_flux_health(&cluster, &cases)
}

/// Tests that the replicas of each token run on different Kubernetes nodes. Spreading only the
/// ring's pods as a whole could put two replicas of one token on the same Kubernetes node.
#[test]
fn replicas_of_each_token_get_different_machines_without_zones() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-spread")?;
    let mut manifest = read("deploy/examples/three-zones.yaml")?;
    manifest["spec"]["racks"] = json!([{"name": "a"}, {"name": "b"}, {"name": "c"}]);
    let ring = TestRing::manifest(&cluster, &namespace, &manifest.to_string())?;
    let placed = wait_for("six pods to have machines", WAIT_TIMEOUT, || {
        let place = |pod: &Value| {
            let index = pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"].as_str()?;
            Some(format!("{index} on {}", pod["spec"]["nodeName"].as_str()?))
        };
        let placed: Vec<String> = ring.pods()?.iter().filter_map(place).collect();
        Ok(if placed.len() == 6 {
            Ok(placed)
        } else {
            Err(format!("{placed:?}"))
        })
    })?;
    let distinct: std::collections::BTreeSet<_> = placed.iter().collect();
    ensure!(distinct.len() == 6, "replicas share a machine: {placed:?}");
    Ok(())
}

/// Runs Argo CD's health check on `object`. The check is written in Lua 5.1, so a store can execute
/// it as a script.
fn argo_health(ring: &TestRing<'_>, object: &Value) -> Result<String> {
    let kind = object["kind"].as_str().context("a kind")?;
    let checks = read("deploy/argocd/health.yaml")?;
    let check =
        checks["data"][format!("resource.customizations.health.dynomite.io_{kind}")].as_str();
    let script = format!(
        "return (function(obj) {} end)(cjson.decode(ARGV[1])).status",
        check.context("a check")?
    );
    ring.redis_cli(
        "ring-a-0",
        &["EVAL", &script, "1", "key", &object.to_string()],
    )
}

/// Checks that Flux's health checks give the expected result for each case. The checks are written
/// in CEL, so the test has an admission policy evaluate them. The policy reports the results in its
/// denial message.
fn assert_flux_health(cluster: &TestCluster, cases: &[(Value, &str)]) -> Result<()> {
    let flux = read("deploy/flux/rings.yaml")?;
    let checks = flux["spec"]["healthCheckExprs"]
        .as_array()
        .context("checks")?;
    let mut results = Vec::new();
    for (object, _) in cases {
        let check = checks
            .iter()
            .find(|check| check["kind"] == object["kind"])
            .context("a check")?;
        let [waits, failed, current] =
            ["inProgress", "failed", "current"].map(|name| check[name].as_str().unwrap_or("false"));
        let (status, metadata) = (
            literal(&object["status"]),
            literal(&json!({"generation": object["metadata"]["generation"]})),
        );
        results.push(format!(
            "[{status}].map(status, [{metadata}].map(metadata, {waits} ? 'Progressing' : {failed} ? 'Degraded' : {current} ? 'Healthy' : 'Progressing'))[0][0]"
        ));
    }
    let name = "flux-health";
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"], "resourceNames": [name]});
    let validation = json!({"expression": "false", "messageExpression": results.join(" + ")});
    for (kind, spec) in [
        (
            "ValidatingAdmissionPolicy",
            json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]}),
        ),
        (
            "ValidatingAdmissionPolicyBinding",
            json!({"policyName": name, "validationActions": ["Deny"]}),
        ),
    ] {
        let object = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        cluster.apply("default", &object.to_string())?;
    }
    let expected: String = cases.iter().map(|(_, health)| *health).collect();
    wait_for(&expected, Duration::from_mins(1), || {
        let said = cluster
            .try_kubectl(&["create", "configmap", name, "--dry-run=server"], None)?
            .stderr;
        Ok(holds(said.contains(&expected), said))
    })?;
    cluster
        .kubectl(&[
            "delete",
            "validatingadmissionpolicybinding,validatingadmissionpolicy",
            name,
        ])
        .map(drop)
}

/// Writes a value as a CEL literal. It uses `dyn`, because Kubernetes requires all elements of a
/// literal to have the same type.
fn literal(value: &Value) -> String {
    match value {
        Value::Array(list) => format!(
            "dyn([{}])",
            list.iter().map(literal).collect::<Vec<_>>().join(",")
        ),
        Value::Object(map) => {
            let fields = map
                .iter()
                .map(|(name, value)| format!("{name:?}:{}", literal(value)));
            format!("dyn({{{}}})", fields.collect::<Vec<_>>().join(","))
        }
        scalar => format!("dyn({scalar})"),
    }
}

#[test]
fn a_newer_store_is_rolled_in_and_an_older_one_is_refused_with_both_versions() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-store-image")?;
    let ring = TestRing::small(&cluster, &namespace, "ring", &["a"], "Volume")?;
    ring.wait_ready()?;
    ring.redis_cli("ring-a-0", &["SET", "key", "kept"])?;
    let set_image = |image: &str| ring.patch(&json!({"spec": {"store": {"image": image}}}));
    let first = ring.pod_uids()?;
    set_image("localhost/valkey:dev")?;
    ring.wait_replaced(&first, WAIT_TIMEOUT)?;
    ring.wait_settled(1, WAIT_TIMEOUT)?;
    let second = ring.pod_uids()?;
    set_image(&variable("DYNOMITE_E2E_STORE_IMAGE")?)?;
    ring.wait_status(
        &["StoreImageRefused", "Redis 7.0", "the data of Valkey 9.1"],
        WAIT_TIMEOUT,
    )?;
    assert_eq!(ring.pod_uids()?["ring-a-0"], second["ring-a-0"]);
    assert_eq!(ring.redis_cli("ring-a-0", &["GET", "key"])?.trim(), "kept");
    Ok(())
}
