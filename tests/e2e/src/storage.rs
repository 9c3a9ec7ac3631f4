//! Runs a real S3 server in a test's namespace, and lets the test read and change its objects.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::contract::{BackupPlace, Provider, StoreCredentials};

use crate::{Namespace, TestCluster, holds, wait_for};

/// The name of the bucket for backups.
pub const BUCKET: &str = "backups";
/// The Secret with the bucket's credentials.
pub const SECRET: &str = "s3-credentials";
/// The secret access key. It must not appear anywhere except in the Secret and in the S3 server's
/// own configuration.
pub const CANARY: &str = "canary-9f2c1b7e-secret-half";
/// The access key ID.
const ACCESS_KEY: &str = "AKIDEXAMPLE";
/// Where the nodes find the server.
pub const ENDPOINT: &str = "http://s3:8333";

/// How long the server may take to start.
const START_TIMEOUT: Duration = Duration::from_mins(3);

/// The bucket's location and credentials, for reading backups from the server at `endpoint`.
pub fn place(endpoint: &str) -> (BackupPlace, StoreCredentials) {
    let credentials = StoreCredentials {
        id: "tests".to_owned(),
        entries: [
            ("AWS_ACCESS_KEY_ID".to_owned(), ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY".to_owned(), CANARY.to_owned()),
        ]
        .into(),
    };
    let place = BackupPlace {
        store: "main".to_owned(),
        provider: Provider::S3 {
            bucket: BUCKET.to_owned(),
            region: None,
            endpoint: Some(endpoint.into()),
            path_style: true,
            identity: None,
        },
        prefix: String::new(),
        credentials: credentials.id.clone(),
        proxy: None,
    };
    (place, credentials)
}

/// An S3 server with one bucket.
#[derive(Debug)]
pub struct ObjectStorage<'a> {
    cluster: &'a TestCluster,
    namespace: &'a str,
}

impl<'a> ObjectStorage<'a> {
    /// Starts the server and creates its bucket.
    pub fn start(cluster: &'a TestCluster, namespace: &'a Namespace) -> Result<Self> {
        let namespace = namespace.name.as_str();
        cluster.apply(namespace, &manifest())?;
        let wait = format!("--timeout={}s", START_TIMEOUT.as_secs());
        cluster.kubectl(&[
            "wait",
            "-n",
            namespace,
            "--for=condition=Ready",
            &wait,
            "pod/s3",
        ])?;
        let storage = Self { cluster, namespace };
        wait_for("the bucket", START_TIMEOUT, || {
            storage.shell(&format!("s3.bucket.create -name {BUCKET}"))?;
            let names = storage.look("/buckets")?;
            let found = names.iter().any(|name| name == BUCKET);
            Ok(holds(found, format!("there are {names:?}")))
        })?;
        Ok(storage)
    }

    /// Where programs in the cluster's network find the server.
    pub fn endpoint(&self) -> Result<String> {
        let args = ["get", "pod", "s3", "-n", self.namespace];
        let pod = self.cluster.json(&args)?;
        let address = pod["status"]["podIP"].as_str();
        let address = address.context("the server has an address")?;
        Ok(format!(
            "http://{}",
            crate::cluster::endpoint(address, 8333)
        ))
    }

    /// Returns a handle to the S3 server that already runs in `namespace`.
    pub fn of(cluster: &'a TestCluster, namespace: &'a Namespace) -> Self {
        let namespace = namespace.name.as_str();
        Self { cluster, namespace }
    }

    /// Runs a command in the admin shell of the S3 server, which is `SeaweedFS`.
    fn shell(&self, command: &str) -> Result<String> {
        let args = [
            "exec",
            "-i",
            "-n",
            self.namespace,
            "s3",
            "--",
            "weed",
            "shell",
        ];
        let input = format!("{command}\nexit\n");
        Ok(self.cluster.try_kubectl(&args, Some(&input))?.stdout)
    }

    /// Lists a directory of the server.
    fn look(&self, directory: &str) -> Result<Vec<String>> {
        let listed = self.shell(&format!("fs.ls {directory}"))?;
        Ok(listed
            .lines()
            // Strip the shell's prompt, and the first line, which lists the servers that the shell
            // is connected to.
            .map(|line| line.trim_start_matches("> ").trim_matches('/'))
            .filter(|name| !name.starts_with("master: "))
            .map(str::to_owned)
            .collect())
    }

    /// The keys of all objects under a prefix, which ends with a slash or is empty.
    pub fn keys(&self, prefix: &str) -> Result<Vec<String>> {
        let mut keys = Vec::new();
        let mut open = vec![prefix.to_owned()];
        while let Some(directory) = open.pop() {
            for name in self.look(&format!("/buckets/{BUCKET}/{directory}"))? {
                // Tell objects from directories by name: the file name of each of our objects has a
                // dot, and no directory name has one. Skip names that begin with a dot, which are
                // the server's internal entries.
                if name.starts_with('.') || name.is_empty() {
                    continue;
                }
                if name.contains('.') {
                    keys.push(format!("{directory}{name}"));
                } else {
                    open.push(format!("{directory}{name}/"));
                }
            }
        }
        keys.sort();
        Ok(keys)
    }

    /// An object's content.
    pub fn read(&self, key: &str) -> Result<String> {
        self.cluster.kubectl(&["get", "--raw", &self.path(key)])
    }

    /// Changes one bit of one byte in the middle of an object.
    pub fn flip(&self, key: &str) -> Result<()> {
        let path = self.path(key);
        let read = self.cluster.command(&["get", "--raw", &path]).output()?;
        let mut content = read.stdout;
        let middle = content.len() / 2;
        let byte = content.get_mut(middle).context("the object is empty")?;
        *byte ^= 1;
        let file = std::env::temp_dir().join(format!("flipped-{}", std::process::id()));
        std::fs::write(&file, &content)?;
        let written = file.to_string_lossy().into_owned();
        let put = ["replace", "--raw", &path, "-f", &written];
        let put = self.cluster.kubectl(&put);
        std::fs::remove_file(&file)?;
        put?;
        let read = self.cluster.command(&["get", "--raw", &path]).output()?;
        ensure!(read.stdout == content, "{key} was not changed");
        Ok(())
    }

    fn path(&self, key: &str) -> String {
        let namespace = self.namespace;
        format!("/api/v1/namespaces/{namespace}/pods/s3:8888/proxy/buckets/{BUCKET}/{key}")
    }

    /// Stores an object to simulate a file that another tool uploaded earlier. It uses the server's
    /// plain HTTP file API (the "filer"), which needs no S3 authentication.
    pub fn write(&self, key: &str, content: &[u8]) -> Result<()> {
        let path = format!(
            "/api/v1/namespaces/{}/pods/s3:8888/proxy/buckets/{BUCKET}/{key}",
            self.namespace
        );
        let mut command = self
            .cluster
            .command(&["replace", "--raw", &path, "-f", "-"]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut pipe = child.stdin.take().context("kubectl has an input")?;
        pipe.write_all(content)?;
        drop(pipe);
        let said = child.wait_with_output()?;
        let why = String::from_utf8_lossy(&said.stderr);
        ensure!(said.status.success(), "{key} is not written: {why}");
        Ok(())
    }
}

/// The Kubernetes manifests of the S3 server, its Service and the Secret. The server complies with
/// the restricted Pod Security level.
///
/// The server is `SeaweedFS`, which has a master and a metadata server, the "filer". The filer runs
/// as a separate program, so that it can be given the master's full address. Otherwise the filer is
/// redirected and connects twice, and the master then often spins and uses a whole CPU.
fn manifest() -> String {
    format!(
        r#"
apiVersion: v1
kind: Secret
metadata: {{name: {SECRET}}}
stringData: {{AWS_ACCESS_KEY_ID: {ACCESS_KEY}, AWS_SECRET_ACCESS_KEY: {CANARY}}}
---
apiVersion: v1
kind: Secret
metadata: {{name: s3-server}}
stringData:
  s3.json: '{{"identities": [{{"name": "backup", "credentials": [{{"accessKey": "{ACCESS_KEY}", "secretKey": "{CANARY}"}}], "actions": ["Read", "Write", "List", "Admin"]}}]}}'
---
apiVersion: v1
kind: Service
metadata: {{name: s3}}
spec:
  selector: {{app: s3}}
  ports: [{{port: 8333}}]
---
apiVersion: v1
kind: Pod
metadata: {{name: s3, labels: {{app: s3}}}}
spec:
  automountServiceAccountToken: false
  # The server would take the variable S3_PORT of its own Service for an option.
  enableServiceLinks: false
  terminationGracePeriodSeconds: 1
  securityContext: {{runAsNonRoot: true, runAsUser: 999, fsGroup: 999, seccompProfile: {{type: RuntimeDefault}}}}
  volumes:
    - {{name: data, emptyDir: {{}}}}
    - {{name: config, secret: {{secretName: s3-server}}}}
  containers:
    - name: weed
      image: localhost/seaweedfs:dev
      imagePullPolicy: Never
      command: [weed, filer, -master=127.0.0.1:9333.19333, -ip=127.0.0.1, -ip.bind=0.0.0.0, -s3, -s3.port=8333, -s3.config=/etc/weed/s3.json]
      workingDir: /data
      securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
      volumeMounts: [{{name: data, mountPath: /data}}, {{name: config, mountPath: /etc/weed}}]
      readinessProbe: {{httpGet: {{path: /healthz, port: 8333}}, periodSeconds: 1}}
    - name: master
      image: localhost/seaweedfs:dev
      imagePullPolicy: Never
      command: [weed, server, -dir=/data, -ip=127.0.0.1, -volume.max=50, -master.volumeSizeLimitMB=256, -master.telemetry=false]
      securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
      volumeMounts: [{{name: data, mountPath: /data}}]
"#
    )
}
