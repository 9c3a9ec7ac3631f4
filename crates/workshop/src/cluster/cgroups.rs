//! Manages the test cluster's control groups (cgroups), which track its processes and set its CPU
//! share.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

/// How long killed processes and their cgroups may take to disappear.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);
/// How often to check whether the processes and cgroups have disappeared.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The file that holds a cgroup's CPU share, and its default value, for cgroup v1 and v2.
const SHARES: [(&str, u32); 2] = [("cpu.shares", 1024), ("cpu.weight", 100)];

/// The cluster's CPU weight relative to other programs. The cluster gets more because its tests
/// have time limits, and builds do not. An even higher weight would starve the tests' own clients,
/// which run outside the cluster's cgroup.
pub(super) const CLUSTER_WEIGHT: u32 = 3;
/// The control plane's CPU weight. It equals that of all nodes together, because a real control
/// plane has its own machines. A slow API server would delay the publication of each pod's address,
/// because a kubelet reports its pods' status one by one.
pub(super) const CONTROL_PLANE_WEIGHT: u32 = 3;
/// The CPU weight of a node's system programs, such as containerd and the kubelet. On a machine
/// with two CPUs, it equals the weight of all the node's pods.
pub(super) const NODE_SYSTEM_WEIGHT: u32 = 2;

/// Where this machine's cgroup hierarchies are mounted: one per controller (v1), or a single
/// unified hierarchy (v2).
pub(super) struct Hierarchies {
    roots: Vec<PathBuf>,
    unified: bool,
    /// The cgroup v2 hierarchy of a machine that also has v1 hierarchies. It has no controllers,
    /// but runc creates cgroups in it, and the cleanup must remove those too.
    bystander: Option<PathBuf>,
}

impl Hierarchies {
    /// Finds the hierarchies in the mount table.
    pub(super) fn find() -> Result<Self> {
        let mounts = fs::read_to_string("/proc/self/mounts").context("reading the mounts")?;
        let found = Self::parse(&mounts);
        if found.roots.is_empty() {
            bail!("no control groups are mounted: the kubelet needs them");
        }
        Ok(found)
    }

    fn parse(mounts: &str) -> Self {
        let of_type = |wanted: &str| -> Vec<PathBuf> {
            mounts
                .lines()
                .filter_map(|line| {
                    let mut fields = line.split(' ');
                    let (_, path, kind) = (fields.next()?, fields.next()?, fields.next()?);
                    (kind == wanted).then(|| PathBuf::from(path))
                })
                .collect()
        };
        let separate = of_type("cgroup");
        let together = of_type("cgroup2").into_iter().next();
        if separate.is_empty() {
            Self {
                roots: together.into_iter().collect(),
                unified: true,
                bystander: None,
            }
        } else {
            Self {
                roots: separate,
                unified: false,
                bystander: together,
            }
        }
    }

    /// Creates the cgroup `group` in every hierarchy, ready to hold processes and child cgroups.
    pub(super) fn create(&self, group: &str) -> Result<()> {
        for root in &self.roots {
            let mut directory = root.clone();
            for part in Path::new(group) {
                if self.unified {
                    delegate(&directory);
                }
                let above = directory.clone();
                directory.push(part);
                fs::create_dir_all(&directory)
                    .with_context(|| format!("creating {}", directory.display()))?;
                inherit_cpus(&above, &directory)?;
            }
        }
        Ok(())
    }

    /// Gives the cgroup `group` `weight` times the default CPU share. Errors are ignored, because
    /// only speed depends on this.
    pub(super) fn weigh(&self, group: &str, weight: u32) {
        for root in &self.roots {
            for (file, default) in SHARES {
                let path = root.join(group).join(file);
                if path.is_file() {
                    let _ = fs::write(path, (default * weight).to_string());
                }
            }
        }
    }

    /// Gives the cgroup `group` the minimum CPU weight. Also enables idle scheduling if the kernel
    /// supports it, so that other cgroups preempt this one at once.
    pub(super) fn make_idle(&self, group: &str) {
        for root in &self.roots {
            for (file, value) in [("cpu.shares", "2"), ("cpu.weight", "1"), ("cpu.idle", "1")] {
                // Errors are ignored: only speed depends on this, and no kernel has all of these
                // files.
                let _ = fs::write(root.join(group).join(file), value);
            }
        }
    }

    /// The `cgroup.procs` file into which a process id must be written, so that the process gets
    /// the CPU weight of the cgroup `group`.
    pub(super) fn processors_entrance(&self, group: &str) -> Option<PathBuf> {
        let mut directories = self.roots.iter().map(|root| root.join(group));
        let has_share = |it: &PathBuf| SHARES.iter().any(|(file, _)| it.join(file).is_file());
        Some(directories.find(has_share)?.join("cgroup.procs"))
    }

    /// Moves a process, and so its future children, into the cgroup `group`. [`Self::members`] then
    /// finds these processes, and the cgroup's CPU weight applies to them.
    pub(super) fn enter(&self, group: &str, pid: u32) -> Result<()> {
        // Join both the CPU hierarchy and the hierarchy that tracks processes, because in cgroup v1
        // they are separate.
        let tracking = self.tracking().join(group).join("cgroup.procs");
        for procs in self
            .processors_entrance(group)
            .into_iter()
            .chain([tracking])
        {
            fs::write(&procs, pid.to_string())
                .with_context(|| format!("writing {}", procs.display()))?;
        }
        Ok(())
    }

    /// Kills every process in the cgroup `group` and its child cgroups, and waits until none is
    /// left.
    pub(super) fn kill(&self, group: &str) -> Result<()> {
        let begun = Instant::now();
        loop {
            let members = self.members(group);
            if members.is_empty() {
                return Ok(());
            }
            if begun.elapsed() > EXIT_TIMEOUT {
                bail!("processes {members:?} of {group} do not end");
            }
            for pid in members.into_iter().filter_map(Pid::from_raw) {
                // Ignore errors, because the process may have exited already.
                let _ = kill_process(pid, Signal::KILL);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Removes the cgroup `group` and its child cgroups from every hierarchy, the deepest first.
    /// Their processes must have exited.
    pub(super) fn remove(&self, group: &str) -> Result<()> {
        for root in self.everywhere() {
            let mut directories = below(&root.join(group));
            directories.reverse();
            for directory in directories {
                remove_when_idle(&directory)?;
            }
        }
        Ok(())
    }

    pub(super) fn exists(&self, group: &str) -> bool {
        self.everywhere().any(|root| root.join(group).exists())
    }

    fn everywhere(&self) -> impl Iterator<Item = &PathBuf> {
        self.roots.iter().chain(&self.bystander)
    }

    /// The ids of the processes in the cgroup `group` and its child cgroups, as seen from this
    /// process' PID namespace.
    pub(super) fn members(&self, group: &str) -> Vec<i32> {
        below(&self.tracking().join(group))
            .iter()
            .filter_map(|directory| fs::read_to_string(directory.join("cgroup.procs")).ok())
            .flat_map(|text| {
                text.lines()
                    .filter_map(|line| line.parse().ok())
                    // Skip the id 0, which the kernel lists for a process of another PID namespace.
                    .filter(|pid| *pid > 0)
                    .collect::<Vec<i32>>()
            })
            .collect()
    }

    /// The cgroup hierarchy that is used to find the cluster's processes. It prefers the `pids`
    /// hierarchy, which limits nothing by default.
    fn tracking(&self) -> &Path {
        self.roots
            .iter()
            .find(|root| root.ends_with("pids"))
            .unwrap_or(&self.roots[0])
    }
}

/// Returns a directory and all directories below it, parents first.
fn below(directory: &Path) -> Vec<PathBuf> {
    if !directory.is_dir() {
        return Vec::new();
    }
    let mut found = vec![directory.to_owned()];
    let mut next = 0;
    while let Some(current) = found.get(next).cloned() {
        next += 1;
        if let Ok(entries) = fs::read_dir(current) {
            found.extend(
                entries
                    .flatten()
                    .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
                    .map(|entry| entry.path()),
            );
        }
    }
    found
}

/// Removes a cgroup. It retries, because the kernel keeps a cgroup busy for a moment after its last
/// process has exited.
fn remove_when_idle(directory: &Path) -> Result<()> {
    let begun = Instant::now();
    loop {
        match fs::remove_dir(directory) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(_) if begun.elapsed() < EXIT_TIMEOUT => thread::sleep(POLL_INTERVAL),
            Err(error) => {
                return Err(error).with_context(|| format!("removing {}", directory.display()));
            }
        }
    }
}

/// Enables all controllers for the children of a cgroup. It enables them one at a time, because
/// some may be unavailable.
fn delegate(directory: &Path) {
    let Ok(controllers) = fs::read_to_string(directory.join("cgroup.controllers")) else {
        return;
    };
    for controller in controllers.split_whitespace() {
        let _ = fs::write(
            directory.join("cgroup.subtree_control"),
            format!("+{controller}"),
        );
    }
}

/// Copies the CPUs and memory nodes of the parent cgroup to a new cgroup. In cgroup v1, a new
/// cpuset has neither, and accepts no process until they are set.
fn inherit_cpus(above: &Path, directory: &Path) -> Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        let (from, to) = (above.join(file), directory.join(file));
        if from.is_file() && to.is_file() {
            fs::write(&to, fs::read(&from)?)
                .with_context(|| format!("writing {}", to.display()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hybrid_layouts_use_the_old_hierarchies_only() {
        let found = Hierarchies::parse(
            "tmpfs /sys/fs/cgroup tmpfs rw 0 0\n\
             cgroup /sys/fs/cgroup/cpu cgroup rw,cpu 0 0\n\
             cgroup /sys/fs/cgroup/pids cgroup rw,pids 0 0\n\
             cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n",
        );
        assert!(!found.unified);
        assert_eq!(found.roots.len(), 2);
        assert_eq!(found.tracking(), Path::new("/sys/fs/cgroup/pids"));
        assert_eq!(found.everywhere().count(), 3);
    }

    #[test]
    fn a_unified_layout_has_one_hierarchy() {
        let found = Hierarchies::parse("cgroup2 /sys/fs/cgroup cgroup2 rw 0 0\n");
        assert!(found.unified);
        assert_eq!(found.roots, [PathBuf::from("/sys/fs/cgroup")]);
    }
}
