//! Provides small volumes for tests of a full disk. Each volume has its own in-memory file system,
//! so tests can fill it without filling this machine's disk.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;

use crate::cluster::{TestCluster, run, variable};
use crate::harm::{self, LAUNCHERS, NODES};

/// The declared capacity of the volumes; the real capacity is smaller.
const PRETENDED: &str = "1Gi";
/// A safety limit on the size of the file that fills a volume. A volume that accepts more data is
/// not one of the small test volumes, and must not be filled.
const LIMIT_MIB: usize = 512;
/// The file that fills a disk, in a node's data directory.
const FILLER: &str = "data/filler";
/// The directory for the files that use up the inodes.
const FILES: &str = "data/files";
/// The number of inodes of a small disk.
const INODES: usize = 4096;

/// A `StorageClass` with small in-memory volumes on the test cluster's Kubernetes nodes.
#[derive(Debug)]
pub struct SmallDisks {
    cluster: TestCluster,
    class: String,
    volumes: Vec<String>,
    /// The mount point of each volume, with the name of its Kubernetes node.
    mounts: Vec<(&'static str, PathBuf)>,
}

impl SmallDisks {
    /// Creates a `StorageClass` with `per_node` volumes of `mebibytes` on each node.
    pub fn make(
        cluster: &TestCluster,
        class: &str,
        per_node: usize,
        mebibytes: usize,
    ) -> Result<Self> {
        let mut disks = Self {
            cluster: cluster.clone(),
            class: class.to_owned(),
            volumes: Vec::new(),
            mounts: Vec::new(),
        };
        disks.remove_objects();
        let storage_class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": class},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        });
        cluster.apply("default", &storage_class.to_string())?;
        for node in NODES {
            let (pid, directory) = node_process(node)?;
            // Mount the volumes outside the Kubernetes nodes' own directories, because a simulated
            // power cut unmounts everything in those directories.
            let nodes = directory.parent().context("nodes have a directory")?;
            for number in 0..per_node {
                let name = format!("{class}-{node}-{number}");
                let path = nodes.join("small-disks").join(&name);
                mount(pid, &path, mebibytes)?;
                disks.mounts.push((node, path.clone()));
                let volume = json!({
                    "apiVersion": "v1", "kind": "PersistentVolume",
                    "metadata": {"name": name, "labels": {"small-disks": class}},
                    "spec": {
                        "capacity": {"storage": PRETENDED},
                        "accessModes": ["ReadWriteOnce"],
                        "persistentVolumeReclaimPolicy": "Retain",
                        "storageClassName": class,
                        "local": {"path": path},
                        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{
                            "key": "kubernetes.io/hostname", "operator": "In", "values": [node],
                        }]}]}},
                    },
                });
                cluster.apply("default", &volume.to_string())?;
                disks.volumes.push(name);
            }
        }
        Ok(disks)
    }

    fn remove_objects(&self) {
        let selector = format!("small-disks={}", self.class);
        let volumes = ["delete", "pv", "-l", &selector, "--timeout=20s"];
        let class = ["delete", "storageclass", &self.class, "--ignore-not-found"];
        for args in [&volumes[..], &class[..]] {
            if let Err(error) = self.cluster.kubectl(args) {
                eprintln!("{error:#}");
            }
        }
    }
}

impl Drop for SmallDisks {
    fn drop(&mut self) {
        self.remove_objects();
        for (node, path) in &self.mounts {
            let path = path.display().to_string();
            // Look the process up again: if the node was powered off and on, its containerd is a
            // new process.
            let unmounted =
                node_process(node).and_then(|(pid, _)| inside(pid, &["umount", "--lazy", &path]));
            if let Err(error) = unmounted {
                eprintln!("{error:#}");
            }
        }
    }
}

/// The process ID of a Kubernetes node's containerd, and the directory of that node on this
/// machine.
fn node_process(node: &str) -> Result<(u32, PathBuf)> {
    let cluster = variable("DYNOMITE_CLUSTER")?;
    let tail = format!("/{cluster}/{node}/containerd.toml");
    let nested = format!("/{cluster}/nodes/{node}/containerd.toml");
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        else {
            continue;
        };
        // Ignore read errors, because a process may exit while it is being read.
        let line = fs::read_to_string(entry.path().join("cmdline")).unwrap_or_default();
        let mut words = line.split('\0');
        if !words
            .next()
            .is_some_and(|program| program.ends_with("containerd"))
        {
            continue;
        }
        let found = words.find(|word| word.ends_with(&tail) || word.ends_with(&nested));
        if let Some(directory) =
            found.and_then(|word| PathBuf::from(word).parent().map(PathBuf::from))
        {
            return Ok((pid, directory));
        }
    }
    bail!("the containerd of {node} does not run")
}

fn mount(pid: u32, path: &std::path::Path, mebibytes: usize) -> Result<()> {
    let path = path.display().to_string();
    inside(pid, &["mkdir", "-p", &path])?;
    let options = format!("size={mebibytes}m,nr_inodes={INODES},mode=777");
    inside(
        pid,
        &["mount", "-t", "tmpfs", "-o", &options, "tmpfs", &path],
    )
}

/// Runs a program of this machine in the mount namespace of a process.
fn inside(pid: u32, words: &[&str]) -> Result<()> {
    let mut command = Command::new("nsenter");
    command
        .arg(format!("--mount=/proc/{pid}/ns/mnt"))
        // Enter the PID namespace too, because umount reads `/proc/self/mounts`, and the `/proc`
        // that is mounted there belongs to that namespace.
        .arg(format!("--pid=/proc/{pid}/ns/pid"))
        .args(words);
    let output = run(command, None)?;
    ensure!(output.success, "{}: {}", words.join(" "), output.stderr);
    Ok(())
}

/// Fills a node's data volume to the last byte. The engine then frees space by deleting its
/// replication backlog (its files of recent writes). So call this again to keep the disk full.
pub fn fill(pod_uid: &str) -> Result<()> {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(filler(pod_uid)?)?;
    let block = vec![0_u8; 1 << 20];
    for size in [block.len(), 4096, 1] {
        for _ in 0..LIMIT_MIB * 4 {
            match file.write_all(&block[..size]) {
                Ok(()) => ensure!(
                    file.metadata()?.len() < (LIMIT_MIB as u64) << 20,
                    "this is no small disk"
                ),
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                Err(error) => return Err(error).context("filling the disk"),
            }
        }
    }
    Ok(())
}

/// Frees the space that [`fill`] has used.
pub fn free(pod_uid: &str) -> Result<()> {
    fs::remove_file(filler(pod_uid)?).context("freeing the disk")
}

/// Creates empty files on a node's data volume until it runs out of inodes.
pub fn fill_inodes(pod_uid: &str) -> Result<()> {
    let directory = root(pod_uid)?.join(FILES);
    fs::create_dir(&directory)?;
    for number in 0..=INODES {
        match File::create(directory.join(number.to_string())) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
            Err(error) => return Err(error).context("making files"),
        }
    }
    bail!("this is no small disk")
}

/// Removes the files of [`fill_inodes`].
pub fn free_inodes(pod_uid: &str) -> Result<()> {
    fs::remove_dir_all(root(pod_uid)?.join(FILES)).context("removing the files")
}

fn filler(pod_uid: &str) -> Result<PathBuf> {
    Ok(root(pod_uid)?.join(FILLER))
}

/// The root directory of the sidecar container's file system, reached through `/proc`. It uses the
/// container's launcher, the process that starts the sidecar, because the launcher keeps running
/// whatever happens to the store.
pub fn root(pod_uid: &str) -> Result<PathBuf> {
    let pids = harm::processes(pod_uid, LAUNCHERS)?;
    // Try the launcher of each container, and take one that sees the data volume. The engine's
    // container does not mount it. Process IDs cannot tell the containers apart, because they wrap
    // around.
    let mut roots = pids
        .iter()
        .map(|pid| PathBuf::from(format!("/proc/{pid}/root")));
    roots
        .find(|root| root.join("data/store").is_dir())
        .context("the pod has no sidecar")
}
