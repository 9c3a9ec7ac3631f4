//! Keeps the nodes of this machine running, and stops them.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use dynomite_api::contract::{Distrust, Grant, NodeReport, Permission};
use rustix::process::{Pid, Signal, kill_process};

use crate::node::RunningNode;
use crate::node_dir::{Link, Locks};
use crate::recovery::{Replicas, Verdict};
use crate::{NodeDir, NodeProcess, Output, Programs, Request, report};

/// If the launcher of a node's process exits within this time after its start, the node counts as
/// unable to start, and is not restarted.
const FAILED_START_WINDOW: Duration = Duration::from_secs(1);

/// Runs the nodes of this machine. All nodes are killed when this is dropped.
pub struct Supervisor {
    nodes: Vec<Supervised>,
    programs: Programs,
    output: Output,
}

struct Supervised {
    /// The processes and the time of their start; `None` while the node is switched off.
    running: Option<(RunningNode, Instant)>,
    dir: NodeDir,
    locks: Locks,
    report: Option<NodeReport>,
    distrust: Option<Distrust>,
}

impl Supervisor {
    /// Starts the nodes, and does not wait for them. Starts none if any of them cannot start.
    pub fn start(dirs: Vec<NodeDir>, programs: Programs, output: Output) -> Result<Self> {
        let mut nodes = Vec::new();
        for dir in dirs {
            let locks = dir.lock()?;
            dir.check_certificates()?;
            dir.site().check_free()?;
            if dir.desired().log.is_durable || dir.racks() == 1 {
                dir.sync()?;
            }
            for request in [Request::Off, Request::KillStore] {
                dir.set_asked(request, false)?;
            }
            for log in NodeProcess::ALL.map(|it| dir.path().join(it.log())) {
                // Ignore errors, because a new node has no log yet.
                let _ = fs::rename(&log, log.with_extension("previous.log"));
            }
            nodes.push(Supervised {
                running: None,
                dir,
                locks,
                report: None,
                distrust: None,
            });
        }
        for node in &mut nodes {
            node.tend(&programs, output)?;
        }
        Ok(Self {
            nodes,
            programs,
            output,
        })
    }

    /// Carries out the user's requests, restarts nodes whose launcher processes have exited, and
    /// lets the freshest replica serve if no replica does. Returns a message for each wait that
    /// only the user can end. Call it in a loop.
    pub fn tend(&mut self) -> Result<Vec<String>> {
        for node in &mut self.nodes {
            node.tend(&self.programs, self.output)?;
        }
        for node in &mut self.nodes {
            node.listen(&self.programs)?;
            node.renew()?;
        }
        let mut waits = Vec::new();
        for node in &self.nodes {
            let donors = &node.dir.desired().donors;
            let is_replica = |it: &&Supervised| {
                it.dir.name() == node.dir.name()
                    || donors.iter().any(|donor| donor.name == it.dir.name())
            };
            let replicas: Vec<_> = self.nodes.iter().filter(is_replica).collect();
            if replicas[0].dir.name() == node.dir.name() {
                waits.extend(recover(&replicas)?);
            }
        }
        Ok(waits)
    }

    /// Each node, with its report at the last [`Self::tend`].
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeDir, Option<&NodeReport>)> {
        self.nodes.iter().map(|it| (&it.dir, it.report.as_ref()))
    }

    pub fn store(&self) -> &Path {
        &self.programs.store
    }

    pub fn all_serve(&self) -> bool {
        self.nodes().all(|(_, it)| it.is_some_and(report::serves))
    }

    /// A running process of the node with this index.
    pub fn pid(&self, node: usize, process: NodeProcess) -> Option<Pid> {
        self.nodes[node].running.as_ref()?.0.pid(process)
    }

    /// The directory with the sockets of the node with this index.
    pub fn run_dir(&self, node: usize) -> Option<&Path> {
        Some(self.nodes[node].running.as_ref()?.0.run_dir())
    }

    /// Asks all nodes to save their data and exit.
    pub fn terminate(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.terminate_node(node));
    }

    pub fn terminate_node(&mut self, node: usize) {
        if let Some((running, _)) = &mut self.nodes[node].running {
            running.terminate();
        }
    }

    pub fn has_ended(&mut self) -> bool {
        (0..self.nodes.len()).all(|node| self.has_node_ended(node))
    }

    pub fn has_node_ended(&mut self, node: usize) -> bool {
        let running = self.nodes[node].running.as_mut();
        running.is_none_or(|(it, _)| it.ended().len() == NodeProcess::ALL.len())
    }
}

impl Supervised {
    fn tend(&mut self, programs: &Programs, output: Output) -> Result<()> {
        if let Some((running, since)) = &mut self.running
            && let Some(process) = running.ended().first()
        {
            ensure!(
                since.elapsed() > FAILED_START_WINDOW,
                "the {} of {} cannot start: see its log, {}",
                process.name(),
                self.dir.name(),
                match output {
                    Output::Files => self.dir.path().join(process.log()).display().to_string(),
                    Output::Inherited => "above".to_owned(),
                }
            );
            // The whole node starts again, as a new pod would.
            self.running = None;
        }
        if self.dir.is_asked(Request::Off) {
            self.running = None;
        } else if self.running.is_none() && self.dir.site().check_free().is_ok() {
            // The ports were checked first, because killed processes keep them for a moment.
            let running = RunningNode::start(&self.dir, &self.locks.processes, programs, output)?;
            self.running = Some((running, Instant::now()));
        }
        if self.dir.is_asked(Request::KillStore) {
            let running = self.running.as_ref();
            if let Some(store) = running.and_then(|(it, _)| it.pid(NodeProcess::Store)) {
                // Ignore errors, because the store may already have exited.
                let _ = kill_process(store, Signal::KILL);
            }
            self.dir.set_asked(Request::KillStore, false)?;
        }
        Ok(())
    }

    /// Instructs a serving node to copy a replica, if it cannot follow its leader otherwise.
    fn renew(&mut self) -> Result<()> {
        let Some(report) = &self.report else {
            return Ok(());
        };
        let is_ordered = |since| {
            self.distrust
                .as_ref()
                .is_some_and(|it| it.proof_since == since)
        };
        let is_due = || {
            report::order(report).is_some_and(|it| it.needs_copy)
                && Replicas::of(&self.dir).have_leader()
        };
        let proof = report.proof.since.filter(|it| is_ordered(*it) || is_due());
        let distrust = proof.map(|proof_since| Distrust {
            pod_uid: report.pod_uid.clone(),
            proof_since,
            why: "its store cannot follow the leader; the engine's log says why".to_owned(),
            drops: None,
        });
        if distrust != self.distrust {
            self.dir.set_distrust(distrust.as_ref())?;
            self.distrust = distrust;
        }
        Ok(())
    }

    /// Fetches the node's status report. Also withdraws the node's permission to serve without a
    /// donor, once that permission can have no further effect.
    fn listen(&mut self, programs: &Programs) -> Result<()> {
        self.report = self.running.as_ref().and_then(|_| report::of(&self.dir));
        let Some(report) = &self.report else {
            return Ok(());
        };
        if report.ready {
            self.dir.note_served()?;
            // Remember the store and its modules only once the node is ready. A store that cannot
            // load this data must not become the default.
            let modules = programs
                .modules
                .iter()
                .map(|(it, file)| (Link::Module(*it), file));
            for (link, file) in modules.chain([(Link::Store, &programs.store)]) {
                if self.dir.linked(link).as_ref() != Some(file) {
                    self.dir.link(link, file);
                }
            }
        }
        let is_used =
            report::is_proven(report) || report::permission(report) == Some(Permission::Used);
        match self.dir.granted_pod() {
            Some(pod) if is_used || pod != report.pod_uid => self.dir.set_grant(None),
            _ => Ok(()),
        }
    }
}

/// Permits one replica of a token to serve without a donor, if this process runs all the token's
/// replicas (`own`). In a ring on several machines the user decides instead, because each machine
/// could choose a different replica.
fn recover(own: &[&Supervised]) -> Result<Option<String>> {
    let is_settled = |it: &&Supervised| {
        it.running.is_some() && it.dir.granted_pod().is_some()
            || it.report.as_ref().is_some_and(report::is_proven)
    };
    if own.iter().any(is_settled) {
        return Ok(None);
    }
    let first = own.iter().find(|it| it.dir.has_served()).unwrap_or(&own[0]);
    let has_all = own.len() > first.dir.desired().donors.len();
    let replicas = Replicas::of(&first.dir);
    let verdict = replicas.verdict(&first.dir, false);
    match &verdict {
        // Let all replicas start empty instead of copying the first: Kvrocks needs half a minute to
        // copy an empty store to two replicas.
        Verdict::New(_) if has_all => {
            for node in own {
                replicas.grant(&node.dir, |pod_uid| Grant::Bootstrap { pod_uid })?;
            }
        }
        Verdict::Freshest(name) if has_all => {
            for node in own.iter().filter(|it| it.dir.name() == name) {
                replicas.grant(&node.dir, |pod_uid| Grant::AcceptLocal { pod_uid })?;
            }
        }
        _ => return Ok(verdict.wait()),
    }
    Ok(None)
}
