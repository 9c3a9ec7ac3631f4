//! Tests that a ring's passwords and TLS can be turned on, rotated and turned off again while
//! applications use the ring.

mod defaults;
mod denied_traffic;
mod scene;
mod strangers;

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::{run, variable};
use dynomite_e2e::dial::Dial;
use dynomite_e2e::harm::{self, STORE};
use dynomite_e2e::mutual_tls::read_page;
use dynomite_e2e::storage::{BUCKET, CANARY, ENDPOINT, SECRET};
use dynomite_e2e::{
    Load, Namespace, ObjectStorage, Operator, TestCluster, TestRing, canary, holds, wait_for,
};
use serde_json::{Value, json};

use self::scene::{CHANGE_TIMEOUT, DATA, Scene};

/// How long old and new credentials are both valid during a rotation. It is long enough for the
/// test's applications to notice a changed Secret on a busy machine.
const OVERLAP_SECONDS: u32 = 6;
/// The promised time for a changed Secret to reach all nodes.
const SECRET_PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The network from which the test's own clients connect.
const CALLERS: &str = "198.18.0.0/24";
/// The prefix of every secret that the test chooses.
const CHOSEN: &str = "canary-77e1";

/// This test is slow, because the network policy enforcer and some of the clients take minutes to
/// build.
#[test]
fn a_ring_closes_rotates_and_opens_under_load() -> Result<()> {
    harm::cluster(&["policies", "on"])?;
    let outcome =
        close_rotate_open(&["redis-cli", "redis-py", "node-redis", "go-redis", "lettuce"]);
    harm::cluster(&["policies", "off"])?;
    outcome
}

fn manifest(name: &str, racks: &[&str], fields: &Value) -> String {
    let racks: Vec<Value> = racks
        .iter()
        .map(|it| json!({"name": it, "zone": format!("zone-{it}")}))
        .collect();
    let mut spec = fields.clone();
    spec["nodesPerRack"] = json!(1);
    spec["racks"] = json!(racks);
    spec["storage"] = json!({"size": "64Mi", "retention": "Delete"});
    json!({"apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster", "metadata": {"name": name}, "spec": spec}).to_string()
}

fn close_rotate_open(clients: &[&str]) -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-access")?;
    let store = json!({"name": "s3", "credentialsSecret": SECRET, "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true}});
    let open = json!({
        "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"},
        "compare": {"intervalSeconds": 10},
        "backup": {"stores": [store], "compression": "None", "encryption": {"keySecret": "backup-key", "keyId": "key"}},
    });
    let closed = json!({"access": {"overlapSeconds": 0}, "tls": {}});
    let scene = Scene {
        cluster: &cluster,
        namespace: &namespace,
        ring: TestRing::manifest(
            &cluster,
            &namespace,
            &manifest("ring", &["a", "b", "c"], &open),
        )?,
        other: TestRing::manifest(&cluster, &namespace, &manifest("other", &["a"], &closed))?,
        files: PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("access"),
    };
    fs::create_dir_all(&scene.files)?;
    scene.put_secret("backup-key", &json!({"key": format!("{CHOSEN:-<32}")}))?;
    scene.put_users("first")?;
    ObjectStorage::start(&cluster, &namespace)?;
    scene.other.wait_ready()?;
    scene.wait_followed("Open")?;
    let (pods, anonymous) = (scene.ring.pod_uids()?, scene.secret("ring-app")?);
    // Wait for the Service first: the applications never retry, and kube-proxy's rules lag behind
    // the ring's status.
    Load::wait_routed(&Dial::by_secret(&anonymous).address)?;

    let close = || scene.under_load("closing", || scene.close());
    ensure!(
        scene.shows_data(&[8102], close)?,
        "the capture misses the clients of an open ring"
    );
    ensure!(scene.ask_redis(&anonymous, "PING")?.starts_with('-'));
    ensure!(
        !scene.shows_data(&[8101, 8102, 8333, 8443], || scene
            .warm_up_back_up_and_compare())?,
        "a packet holds data in clear"
    );
    scene.connect_by_uri(clients)?;
    // Turn the network policy off, because `walk` then calls every port without credentials. Those
    // calls must fail for lack of credentials, and not because of the policy.
    scene.set_policy(&json!({"enabled": false}))?;
    scene.walk(&operator)?;
    scene.close_plain_port()?;
    scene.use_client_certificates()?;
    scene.check_policy()?;
    scene.serve_on_with_bad_input()?;

    let mut secrets = scene.generated_secrets()?;
    scene.under_load("rotating", || scene.rotate())?;
    secrets.extend(scene.generated_secrets()?);
    scene.use_cert_manager()?;

    scene.under_load("opening", || {
        scene.ring.patch(&json!({"spec": {
            "access": {"passwordRequired": false, "users": null, "metricsTokenSecret": null, "descriptionTokenSecret": null},
            "tls": {"clients": "disabled", "peers": "optional"},
            "networkPolicy": null,
        }}))?;
        scene.wait_followed("Open")
    })?;
    ensure!(scene.secret("ring-app")? == anonymous);
    ensure!(scene.ask_redis(&anonymous, "PING")?.starts_with("+PONG"));
    ensure!(
        namespace
            .kubectl(&["get", "networkpolicies", "-o=name"])?
            .is_empty()
    );
    ensure!(scene.ring.pod_uids()? == pods, "a pod was replaced");

    let secrets = secrets
        .iter()
        .map(String::as_str)
        .chain([CHOSEN, CANARY, DATA]);
    canary::check(&cluster, &namespace.name, &secrets.collect::<Vec<_>>())
}

impl Scene<'_> {
    fn put_users(&self, password: &str) -> Result<()> {
        let users = format!("user shop on >{CHOSEN}-{password} ~shop:* +@all -@dangerous\n");
        self.put_secret("users", &json!({"users.acl": users}))
    }

    /// Sends commands as the user `shop`, and returns the answers. `password` is the suffix of the
    /// password to use.
    fn as_shop(&self, password: &str, commands: &str) -> Result<String> {
        let mut secret = self.secret("ring-app")?;
        secret.insert("username".to_owned(), "shop".to_owned());
        secret.insert("password".to_owned(), format!("{CHOSEN}-{password}"));
        self.ask_redis(&secret, commands)
    }

    /// The secrets that the operator has generated: the password, and one line of each private key.
    fn generated_secrets(&self) -> Result<Vec<String>> {
        let mut secrets = vec![self.secret("ring-app")?["password"].clone()];
        for name in ["ring-server-tls", "ring-node-tls", "ring-ca"] {
            let key = &self.secret(name)?["tls.key"];
            secrets.push(key.lines().nth(2).context("a key")?.to_owned());
        }
        Ok(secrets)
    }

    fn close(&self) -> Result<()> {
        self.ring.patch(&json!({"spec": {
            "access": {"passwordRequired": true, "overlapSeconds": OVERLAP_SECONDS, "users": [{"secret": "users"}]},
            "tls": {"clients": "required", "peers": "required"},
            "networkPolicy": {
                "clientsFrom": [{"ipBlock": {"cidr": CALLERS}}],
                "egress": [{"to": [{"podSelector": {}}], "ports": [{"port": 8333}]}],
            },
        }}))?;
        self.wait_followed("AllClosed")?;
        let answers = self.as_shop("first", "SET shop:1 x\r\nSET other x\r\nKEYS *")?;
        let kinds: Vec<&str> = answers
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        ensure!(
            kinds == ["+OK", "+OK", "-NOPERM", "-NOPERM", "+OK"],
            "{answers}"
        );
        Ok(())
    }

    fn set_policy(&self, policy: &Value) -> Result<()> {
        self.ring
            .patch(&json!({"spec": {"networkPolicy": policy}}))?;
        self.wait_followed("AllClosed")
    }

    fn warm_up_back_up_and_compare(&self) -> Result<()> {
        let (begin, uids) = (jiff::Timestamp::now(), self.ring.pod_uids()?);
        let report = |pod: &str| -> Result<Value> {
            // Use a port-forward, because the network policy blocks every other way to this port.
            Ok(serde_json::from_str(&read_page(
                self.cluster,
                &self.ring,
                pod,
                8080,
                "/REST/v1/admin/info",
            )?)?)
        };
        let is_later = |time: &Value| time.as_str().and_then(|it| it.parse().ok()) > Some(begin);
        harm::kill(&uids["ring-c-0"], STORE)?;
        wait_for("a warm-up", CHANGE_TIMEOUT, || {
            let report = report("ring-c-0")?;
            let has_copied =
                report["proof"]["kind"] == "WarmUp" && is_later(&report["proof"]["since"]);
            Ok(holds(has_copied && report["ready"] == true, &report))
        })?;
        self.ring.wait_settled(3, CHANGE_TIMEOUT)?;
        self.under_load("backing up and comparing", || {
            let backup = json!({"apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup", "metadata": {"name": "one"}, "spec": {"cluster": "ring"}});
            self.cluster.apply(&self.namespace.name, &backup.to_string())?;
            self.namespace.kubectl(&["wait", "dynb/one", "--for=condition=Completed", "--timeout=2m"])?;
            wait_for("a comparison", CHANGE_TIMEOUT, || {
                let reports: Vec<Value> = uids.keys().map(|pod| report(pod)).collect::<Result<_>>()?;
                let is_whole = |last: &Value| is_later(&last["startedAt"]) && !last["finishedAt"].is_null() && last["broken"].is_null();
                let is_done = reports.iter().any(|report| is_whole(&report["compare"]["last"]));
                Ok(if is_done { Ok(()) } else { Err(json!(reports).to_string()) })
            })
        })
    }

    fn connect_by_uri(&self, clients: &[&str]) -> Result<()> {
        let (secret, binding) = (self.secret("ring-app")?, self.files.join("binding"));
        fs::create_dir_all(&binding)?;
        for key in ["uri", "ca.crt"] {
            fs::write(binding.join(key), &secret[key])?;
        }
        let app = format!("{}/tests/applications/app", variable("DYNOMITE_E2E_ROOT")?);
        for client in clients {
            let mut install = Command::new(&app);
            install.args(["install", client]);
            let installed = run(install, None)?;
            ensure!(
                installed.success,
                "installing {client}: {}{}",
                installed.stdout,
                installed.stderr
            );
            let said = harm::cluster(&[
                "exec",
                "--",
                &app,
                "connect",
                client,
                &binding.to_string_lossy(),
            ])?;
            ensure!(said.contains("hello"), "{client}: {said}");
        }
        Ok(())
    }

    fn close_plain_port(&self) -> Result<()> {
        let [metrics, description] =
            ["metrics", "description"].map(|name| format!("{CHOSEN}-{name}"));
        self.put_secret("metrics", &json!({"token": metrics}))?;
        self.put_secret("description", &json!({"token": description}))?;
        self.ring.patch(&json!({"spec": {"access": {"metricsTokenSecret": "metrics", "descriptionTokenSecret": "description"}}}))?;
        self.wait_followed("AllClosed")?;
        self.walk_plain_port(None, &["probes"])?;
        self.walk_plain_port(Some(&metrics), &["probes", "metrics"])?;
        self.walk_plain_port(Some(&description), &["probes", "the description"])
    }

    fn use_client_certificates(&self) -> Result<()> {
        self.put_secret(
            "clients",
            &json!({"ca.crt": self.secret("other-ca")?["ca.crt"]}),
        )?;
        let ask_for = |certificates: Value| {
            self.ring
                .patch(&json!({"spec": {"tls": {"clientCertificates": certificates}}}))?;
            self.wait_followed("AllClosed")
        };
        ask_for(json!({"caSecret": "clients", "required": true}))?;
        let login = format!("AUTH {}\r\n", self.secret("ring-app")?["password"]);
        let answers = self.ask(&[
            (
                self.dial(8102, true, Some(self.signed("other-ca", "shop", 2100)?))?,
                "ACL WHOAMI\r\nQUIT\r\n".to_owned(),
            ),
            (
                self.dial(8102, true, Some(self.signed("other-ca", "shop", 2021)?))?,
                login.clone(),
            ),
            (self.dial(8102, true, None)?, login),
        ])?;
        let are_refused = answers[1..].iter().all(|answer| !answer.contains("+OK"));
        ensure!(
            answers[0].starts_with("$4\r\nshop") && are_refused,
            "{answers:?}"
        );
        ask_for(json!({"required": false}))?;
        ask_for(Value::Null)
    }

    fn check_policy(&self) -> Result<()> {
        let address = self.ring.address("ring-a-0")?;
        let ports = [8080, 8101, 8102, 8443];
        let calls = ports.map(|port| {
            (
                Dial {
                    address: format!("{address}:{port}"),
                    ..Dial::default()
                },
                "QUIT\r\n\r\n".to_owned(),
            )
        });
        for (clients, reached) in [
            (json!([]), vec![]),
            (json!([{"ipBlock": {"cidr": CALLERS}}]), vec![8080, 8102]),
        ] {
            self.set_policy(&json!({"enabled": true, "clientsFrom": clients}))?;
            wait_for("the policy to be enforced", CHANGE_TIMEOUT, || {
                let answers = ports.into_iter().zip(self.ask(&calls)?);
                let open: Vec<u16> = answers
                    .filter(|(_, it)| !it.contains("timed out"))
                    .map(|(port, _)| port)
                    .collect();
                Ok(holds(open == reached, format!("{open:?} are reached")))
            })?;
        }
        Ok(())
    }

    fn serve_on_with_bad_input(&self) -> Result<()> {
        self.set_policy(&json!({"enabled": true}))?;
        let (ours, theirs) = (
            self.secret("ring-server-tls")?,
            self.secret("other-server-tls")?,
        );
        self.put_secret(
            "mixed",
            &json!({"tls.crt": ours["tls.crt"], "tls.key": theirs["tls.key"]}),
        )?;
        self.under_load("bad input", || {
            self.ring.patch(&json!({"spec": {"tls": {"certificateSecret": "mixed"}, "access": {"passwordSecret": "missing"}}}))?;
            let said = ["spec.tls.certificateSecret: Secret mixed: tls.key is not the key", "spec.access.passwordSecret: Secret missing does not exist"];
            self.ring.wait_status(&said, CHANGE_TIMEOUT)?;
            self.remove_a_user_beside_a_typo()?;
            self.ring.patch(&json!({"spec": {"tls": {"certificateSecret": null}, "access": {"passwordSecret": null}}}))?;
            self.wait_followed("AllClosed")
        })
    }

    fn remove_a_user_beside_a_typo(&self) -> Result<()> {
        let name_files = |names: &[&str]| {
            let files: Vec<Value> = names.iter().map(|it| json!({"secret": it})).collect();
            self.ring
                .patch(&json!({"spec": {"access": {"users": files}}}))
        };
        let wait_login = |answer: &str| {
            wait_for(
                &format!("{answer} for the user till"),
                CHANGE_TIMEOUT,
                || {
                    let said = self.as_shop("first", &format!("AUTH till {CHOSEN}-till"))?;
                    let is_so = said.starts_with(&format!("+OK\r\n{answer}"));
                    Ok(if is_so { Ok(()) } else { Err(said) })
                },
            )
        };
        let till = format!("user till on >{CHOSEN}-till +ping");
        self.put_secret("more-users", &json!({"users.acl": till}))?;
        name_files(&["users", "more-users"])?;
        wait_login("+OK")?;
        let typo = format!("user shop on >{CHOSEN}-first +@raed");
        self.put_secret("users", &json!({"users.acl": typo}))?;
        self.put_secret("more-users", &json!({"users.acl": "# nobody"}))?;
        Self::annotate(&self.ring)?;
        wait_login("-WRONGPASS")?;
        let said = [
            "RightsOutdated",
            "still log in with their earlier permissions: shop",
        ];
        self.ring.wait_status(&said, CHANGE_TIMEOUT)?;
        self.put_users("first")?;
        name_files(&["users"])
    }

    /// Waits until the entry `key` of the Secret for applications changes. The operator publishes
    /// the new value once all nodes have confirmed that they have it.
    fn wait_published(&self, key: &str, before: &str) -> Result<()> {
        let begin = Instant::now();
        wait_for(&format!("a new {key}"), SECRET_PROPAGATION_TIMEOUT, || {
            let is_new = self.secret("ring-app")?[key] != before;
            Ok(if is_new {
                Ok(())
            } else {
                Err(self.ring.condition("Ready")?.2)
            })
        })?;
        println!(
            "{key} reached all nodes after {:.1} s",
            begin.elapsed().as_secs_f64()
        );
        Ok(())
    }

    fn rotate(&self) -> Result<()> {
        let before = self.secret("ring-app")?;
        self.put_users("second")?;
        self.namespace
            .kubectl(&["delete", "secret", "ring-password"])?;
        Self::annotate(&self.ring)?;
        self.wait_published("password", &before["password"])?;
        ensure!(self.as_shop("second", "PING")?.starts_with("+OK"));

        self.namespace.kubectl(&["delete", "secret", "ring-ca"])?;
        self.wait_published("ca.crt", &before["ca.crt"])?;
        wait_for("only the new CA to be trusted", CHANGE_TIMEOUT, || {
            let now = self.secret("ring-app")?["ca.crt"].clone();
            Ok(if now.contains(&before["ca.crt"]) {
                Err(self.ring.condition("Ready")?.2)
            } else {
                Ok(())
            })
        })?;
        self.wait_followed("AllClosed")?;

        let after = self.secret("ring-app")?;
        for (key, refusal) in [
            ("password", "-WRONGPASS"),
            ("ca.crt", "no answer: invalid peer certificate"),
        ] {
            let mut outdated = after.clone();
            outdated.insert(key.to_owned(), before[key].clone());
            let answer = self.ask_redis(&outdated, "PING")?;
            ensure!(
                answer.starts_with(refusal),
                "with the earlier {key}: {answer}"
            );
        }
        ensure!(self.as_shop("first", "PING")?.starts_with("-WRONGPASS"));
        Ok(())
    }

    /// Tests a ring with a certificate from cert-manager. The test plays the part of cert-manager
    /// itself, because no image of cert-manager is available.
    fn use_cert_manager(&self) -> Result<()> {
        let version = json!({"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "certificates.cert-manager.io"},
            "spec": {"group": "cert-manager.io", "scope": "Namespaced", "versions": [version],
                "names": {"kind": "Certificate", "plural": "certificates"}},
        });
        self.cluster.apply("default", &definition.to_string())?;
        let path = format!(
            "/apis/cert-manager.io/v1/namespaces/{}/certificates",
            self.namespace.name
        );
        let wait_asked = |words: &str| {
            wait_for(words, CHANGE_TIMEOUT, || {
                let asked = format!("{} are asked for", self.cluster.read(&path)?["items"]);
                Ok(holds(asked.contains(words), asked))
            })
        };
        self.other
            .patch(&json!({"spec": {"tls": {"issuerRef": {"name": "company"}}}}))?;
        wait_asked(r#""secretName":"other-issued-tls""#)?;
        self.other
            .patch(&json!({"spec": {"tls": {"hostNames": ["cache.example.com"]}}}))?;
        wait_asked("cache.example.com")?;
        self.other
            .wait_unready("CertificatePending", "other-issued-tls", CHANGE_TIMEOUT)?;
        let issued = self.secret("ring-server-tls")?;
        self.put_secret("other-issued-tls", &json!(issued))?;
        wait_for("the issuer's CA to be published", CHANGE_TIMEOUT, || {
            let trusted = self.secret("other-app")?["ca.crt"].clone();
            Ok(holds(trusted == issued["ca.crt"], trusted))
        })?;
        self.other
            .patch(&json!({"spec": {"tls": {"issuerRef": null}}}))?;
        wait_asked("[] are asked for")
    }
}
