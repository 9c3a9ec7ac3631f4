//! Reads and writes the directory of one node. The *supervisor* is the process that runs the node.
//!
//! ```text
//! desired.yaml      what the sidecar follows; people may edit it
//! tls/              the node's certificate and the ring's CA
//! data/             what a pod has on its volume
//! store, run        links to the store's program, and to the directory of the sockets
//! module-*          links to the store's modules
//! *.lock            held by the supervisor, and by the node's processes
//! served            exists once the node has served
//! off, kill-store   requests to the supervisor
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use dynomite_api::contract::{Distrust, Grant, NodeDesired};
use dynomite_protocol::hidden::without_value;
use dynomite_protocol::store::{Ability, Module};
use dynomite_protocol::token::Token;
use dynomite_tls::authority::{KEY_CA, KEY_CERTIFICATE, KEY_PRIVATE};

use crate::private_files::replace;
use crate::{Ports, Site};

pub(crate) const DESIRED: &str = "desired.yaml";
const SERVED: &str = "served";
const GRANT: &str = "grant:";
const DISTRUST: &str = "distrust:";
const SUPERVISOR_LOCK: &str = "supervisor.lock";
const PROCESSES_LOCK: &str = "processes.lock";
/// How long to wait for a node's processes to exit after the `dynomite-local` that ran them was
/// killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// A symlink to a path outside the node's directory. The node uses it to remember that path from
/// one start to the next.
#[derive(Clone, Copy)]
pub(crate) enum Link {
    Store,
    Module(Module),
    RunDir,
}

/// File locks that stop a second set of processes from using a node's data.
pub(crate) struct Locks {
    _supervisor: File,
    /// This lock is held until every process that inherited the file has closed it.
    pub(crate) processes: File,
}

/// A fault that the user asks the supervisor to inject.
#[derive(Clone, Copy, Debug)]
pub enum Request {
    /// Kills all processes of the node. They start again when the request is withdrawn.
    Off,
    /// Kills the store. The supervisor then withdraws the request.
    KillStore,
}

#[derive(Clone)]
pub struct NodeDir {
    path: PathBuf,
    /// The node's configuration as it was when the directory was opened. The node's identity in it
    /// never changes.
    desired: NodeDesired,
}

impl NodeDir {
    pub(crate) fn create(path: &Path, desired: &NodeDesired) -> Result<()> {
        // The supervisor later replaces `grant` and `distrust` line by line, so each field must be
        // on one line.
        let mut rest = desired.clone();
        let (grant, distrust) = (rest.grant.take(), rest.distrust.take());
        let mut lines = vec![serde_yaml::to_string(&rest)?];
        lines.extend(grant.map(|it| format!("{GRANT} {}\n", serde_json::json!(it))));
        lines.extend(distrust.map(|it| format!("{DISTRUST} {}\n", serde_json::json!(it))));
        replace(&path.join(DESIRED), &lines.concat())
    }

    pub fn open(path: &Path) -> Result<Self> {
        let file = path.join(DESIRED);
        let shown = file.display();
        let text = fs::read(&file)
            .with_context(|| format!("cannot read {shown}: name the directory of a node"))?;
        match serde_yaml::from_slice(&text) {
            Ok(desired) => Ok(Self {
                path: std::path::absolute(path)?,
                desired,
            }),
            Err(error) => bail!("correct {shown}: {}", without_value(&error)),
        }
    }

    /// The nodes of the ring in `dir`, sorted by name; empty if there is no ring. `dir` may also be
    /// the directory of a single node.
    pub fn all_in(dir: &Path) -> Result<Vec<Self>> {
        if dir.join(DESIRED).exists() {
            return Ok(vec![Self::open(dir)?]);
        }
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("cannot read {}", dir.display()))?,
        };
        let mut nodes = Vec::new();
        for entry in entries {
            let path = entry?.path();
            if path.join(DESIRED).exists() {
                nodes.push(Self::open(&path)?);
            }
        }
        nodes.sort_by_key(|it| (it.rack().to_owned(), it.name().len(), it.name().to_owned()));
        for node in &nodes {
            let copies = nodes.iter().filter(|it| it.name() == node.name());
            ensure!(
                copies.count() == 1,
                "{} has several directories of the node {}: move the copies elsewhere",
                dir.display(),
                node.name()
            );
        }
        Ok(nodes)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn tls(&self) -> PathBuf {
        self.path.join("tls")
    }

    pub fn desired(&self) -> &NodeDesired {
        &self.desired
    }

    pub fn name(&self) -> &str {
        &self.desired.node.name
    }

    pub fn rack(&self) -> &str {
        &self.desired.node.rack
    }

    pub fn nodes_per_rack(&self) -> usize {
        let peers = self.desired.peers.iter();
        peers.filter(|it| it.rack == self.rack()).count() + 1
    }

    pub(crate) fn racks(&self) -> usize {
        self.desired.donors.len() + 1
    }

    pub fn site(&self) -> Site {
        Site::of(&self.desired)
    }

    /// Edits the node's configuration and rewrites `desired.yaml`. Comments in the file are lost.
    pub fn change(&mut self, change: impl FnOnce(&mut NodeDesired)) -> Result<()> {
        *self = Self::open(&self.path)?;
        change(&mut self.desired);
        Self::create(&self.path, &self.desired)
    }

    /// Changes the ports of a stopped node.
    pub fn use_ports(&mut self, ports: Ports) -> Result<()> {
        if self.site().ports == ports {
            return Ok(());
        }
        let _lock = self.lock()?;
        self.change(|desired| ports.apply(desired))
    }

    /// Sets whether the node confirms a write only after the write is on disk. The node must be
    /// stopped.
    pub fn set_durable(&mut self, is_durable: bool) -> Result<()> {
        if self.desired.log.is_durable == is_durable {
            return Ok(());
        }
        let _lock = self.lock()?;
        self.change(|desired| desired.log.is_durable = is_durable)
    }

    /// Enables databases 1 to 15 in a ring that an older release created. `nodes` are all nodes of
    /// the ring, sorted by name, and are about to start with the same programs.
    pub fn add_databases(nodes: &mut [Self]) -> Result<()> {
        let named = nodes.iter().find_map(|it| it.desired.log.first_group);
        let group = named.or(nodes.first().map(|it| Token(it.desired.node.token.0)));
        for node in nodes {
            let NodeDesired { store, log, .. } = &node.desired;
            if store.kind.has(Ability::Databases) && log.first_group.is_none() {
                let _lock = node.lock()?;
                node.change(|desired| desired.log.first_group = group)?;
            }
        }
        Ok(())
    }

    /// Syncs to disk the files and directories that the node needs to find its data again after a
    /// power cut.
    pub(crate) fn sync(&self) -> Result<()> {
        let sync = || -> io::Result<()> {
            fs::create_dir_all(self.path.join("data"))?;
            let tls = self.tls();
            let files = fs::read_dir(&tls)?.flatten().map(|it| it.path());
            for file in files.chain([self.path.join(DESIRED)]) {
                File::open(file)?.sync_all()?;
            }
            // Sync the parent directories too, because the ring's directory may be new. Skip those
            // that the user has no permission to open.
            let mut folders = tls.ancestors().take(4).flat_map(File::open);
            folders.try_for_each(|it| it.sync_all())
        };
        sync().with_context(|| format!("cannot sync {}: check its disk", self.path.display()))
    }

    /// The pod UID in the file's grant (the permission to serve without copying a replica). The UID
    /// identifies the one start of the node to which the grant applies.
    pub(crate) fn granted_pod(&self) -> Option<String> {
        let text = fs::read_to_string(self.path.join(DESIRED)).ok()?;
        let grant = text.lines().find_map(|line| line.strip_prefix(GRANT))?;
        let grant: Grant = serde_yaml::from_str(grant).ok()?;
        Some(grant.pod_uid().to_owned())
    }

    /// Sets or removes the grant, which permits the node to serve without copying a replica.
    pub(crate) fn set_grant(&self, grant: Option<&Grant>) -> Result<()> {
        self.set_line(GRANT, grant.map(serde_json::to_string).transpose()?)
    }

    /// Sets or removes the instruction to distrust the node's data and copy a replica.
    pub(crate) fn set_distrust(&self, distrust: Option<&Distrust>) -> Result<()> {
        self.set_line(DISTRUST, distrust.map(serde_json::to_string).transpose()?)
    }

    /// Replaces or removes the line of one field. All other text stays as the user wrote it.
    fn set_line(&self, field: &str, value: Option<String>) -> Result<()> {
        let file = self.path.join(DESIRED);
        let text =
            fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
        let kept = text.lines().filter(|line| !line.starts_with(field));
        let mut lines: Vec<_> = kept.map(str::to_owned).collect();
        lines.extend(value.map(|value| format!("{field} {value}")));
        replace(&file, &(lines.join("\n") + "\n"))
    }

    /// Locks the node's directory. Fails if the node is running, and waits if its processes are
    /// still shutting down.
    pub(crate) fn lock(&self) -> Result<Locks> {
        let shown = self.path.display();
        let take = |name: &str, timeout: Duration| -> Result<File> {
            let cannot = || format!("cannot lock {shown}");
            let lock = File::create(self.path.join(name)).with_context(cannot)?;
            let begun = Instant::now();
            loop {
                match lock.try_lock() {
                    Ok(()) => return Ok(lock),
                    Err(TryLockError::Error(error)) => return Err(error).with_context(cannot),
                    Err(TryLockError::WouldBlock) => ensure!(
                        begun.elapsed() < timeout,
                        "the node in {shown} already runs: use it, or stop it first"
                    ),
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        };
        Ok(Locks {
            // Wait briefly for this lock, because `is_running` takes it for a moment.
            _supervisor: take(SUPERVISOR_LOCK, Duration::from_millis(200))?,
            processes: take(PROCESSES_LOCK, STOP_TIMEOUT)?,
        })
    }

    /// Whether a `dynomite-local` process is running this node.
    pub fn is_running(&self) -> bool {
        let lock = File::open(self.path.join(SUPERVISOR_LOCK));
        lock.is_ok_and(|it| matches!(it.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    /// Fails if a certificate file is missing. Without it no replica could copy the node's data,
    /// and a ring that requires TLS could not serve.
    pub(crate) fn check_certificates(&self) -> Result<()> {
        let tls = self.tls();
        ensure!(
            [KEY_CA, KEY_CERTIFICATE, KEY_PRIVATE]
                .iter()
                .all(|it| tls.join(it).is_file()),
            "files are missing in {}: copy that directory from another node of the ring",
            tls.display()
        );
        Ok(())
    }

    pub(crate) fn linked(&self, link: Link) -> Option<PathBuf> {
        fs::read_link(self.file_of_link(link)).ok()
    }

    /// Creates or replaces the symlink. Errors are ignored: on a file system without symlinks, the
    /// node just does not remember the path.
    pub(crate) fn link(&self, link: Link, target: &Path) {
        let file = self.file_of_link(link);
        let _ = fs::remove_file(&file);
        let _ = symlink(target, file);
    }

    fn file_of_link(&self, link: Link) -> PathBuf {
        self.path.join(match link {
            Link::Store => "store".to_owned(),
            Link::Module(module) => format!("module-{module}"),
            Link::RunDir => "run".to_owned(),
        })
    }

    pub(crate) fn has_served(&self) -> bool {
        self.path.join(SERVED).exists()
    }

    pub(crate) fn note_served(&self) -> Result<()> {
        mark(&self.path.join(SERVED), true)
    }

    pub fn is_asked(&self, request: Request) -> bool {
        self.file_of(request).exists()
    }

    pub fn set_asked(&self, request: Request, is_asked: bool) -> Result<()> {
        mark(&self.file_of(request), is_asked)
    }

    fn file_of(&self, request: Request) -> PathBuf {
        self.path.join(match request {
            Request::Off => "off",
            Request::KillStore => "kill-store",
        })
    }
}

/// Creates or removes an empty file.
fn mark(file: &Path, exists: bool) -> Result<()> {
    let changed = match (file.exists(), exists) {
        (false, true) => fs::write(file, ""),
        (true, false) => fs::remove_file(file),
        _ => Ok(()),
    };
    changed.with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::StoreKind;

    use super::*;
    use crate::Layout;

    #[test]
    fn a_grant_comes_and_goes_without_touching_other_text() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::on_loopback(1, StoreKind::Redis, Ports::STANDARD, None).unwrap();
        let node = &layout.write(dir.path()).unwrap()[0];
        let file = node.path().join(DESIRED);
        let own = format!("# My note.\n{}", fs::read_to_string(&file).unwrap());
        fs::write(&file, &own).unwrap();
        let pod_uid = "7".to_owned();
        let grant = Some(Grant::AcceptLocal { pod_uid });
        node.set_grant(grant.as_ref()).unwrap();
        assert_eq!(NodeDir::open(node.path()).unwrap().desired.grant, grant);
        node.set_grant(None).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), own);
    }
}
