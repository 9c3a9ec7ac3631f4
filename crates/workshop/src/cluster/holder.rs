//! Starts and stops the embedded cluster, a Kubernetes cluster that runs in Linux namespaces on
//! this machine. One process, the *holder*, owns those namespaces, and killing the holder kills
//! every process in them.
//!
//! ```text
//!  down -> clean -> spawn holder -> follow its progress -> up
//!            ^                          |                   |
//!            '---- crash, kill, fail ---'----- kill --------'
//! ```

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::cgroups::Hierarchies;
use super::control::{self, Request};
use super::ip_family::IpFamily;
use super::locations::Layout;
use super::programs::{KubernetesRelease, Programs};
use super::{prerequisites, supervisor, system_images};
use crate::stage::Stages;
use crate::{filesystem, workspace};

/// How often to check the progress of a start, or whether a killed process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout for the whole start, across all its stages.
const START_TIMEOUT: Duration = Duration::from_mins(6);
/// How long a killed process may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts the cluster unless it is up, after removing the leftovers of an earlier
/// attempt. Returns whether it started the cluster.
pub(super) fn up(layout: &Layout, release: KubernetesRelease, stages: &mut Stages) -> Result<bool> {
    prerequisites::check()?;
    let _lock = lock(layout)?;
    if is_up(layout) {
        return Ok(false);
    }
    prerequisites::ensure_installed(stages)?;
    let programs = Programs::ensure(release, stages)?;
    system_images::ensure(&programs, stages)?;
    if has_leftovers(layout)? {
        stages.run("removing what an earlier cluster left", |_| clean(layout))?;
    }
    let mut holder = spawn(layout, release)?;
    let result = follow(layout, &mut holder, stages);
    if result.is_err() {
        // Kill the cluster's processes, but keep its logs for diagnosis. The next start removes
        // them.
        holder.kill()?;
        holder.wait()?;
        Hierarchies::find()?.kill(&layout.cgroup())?;
    }
    result.map(|()| true)
}

/// Stops the cluster and removes every trace of it. Returns whether there was anything to remove.
pub(super) fn down(layout: &Layout) -> Result<bool> {
    let _lock = lock(layout)?;
    let found = has_leftovers(layout)?;
    clean(layout)?;
    Ok(found)
}

/// Whether the cluster has started and answers on its control socket.
pub(super) fn is_up(layout: &Layout) -> bool {
    holder(layout).is_some() && control::ask(layout, &Request::Status).is_ok()
}

/// Whether the cluster is still starting, or its start was interrupted.
pub(super) fn is_half_up(layout: &Layout) -> bool {
    holder(layout).is_some() && !is_up(layout)
}

/// Returns the id of a process inside the cluster, through which its namespaces can be entered.
pub(super) fn inside(layout: &Layout) -> Result<u32> {
    let holder = holder(layout).with_context(|| {
        format!(
            "the cluster {} is not up: run `cargo xtask cluster up`",
            layout.name()
        )
    })?;
    child_of(holder).context("the cluster is just starting or ending")
}

/// Takes the cluster's lock, so that two commands that change the same cluster wait for each other.
fn lock(layout: &Layout) -> Result<File> {
    let path = layout.lock();
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)
            .with_context(|| format!("creating {}", directory.display()))?;
    }
    let file = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
    if file.try_lock().is_err() {
        println!("another command is changing this cluster; waiting for it to finish");
        file.lock()?;
    }
    Ok(file)
}

/// Starts the *holder*, the process that owns the cluster's Linux namespaces. It is detached from
/// the terminal and from this process.
fn spawn(layout: &Layout, release: KubernetesRelease) -> Result<Child> {
    fs::create_dir_all(layout.logs())?;
    // Open the API server's port here, so that it is on the host's loopback. The cluster inherits
    // the socket, and accepts connections on it from inside its own network namespace.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let log = File::create(layout.logs().join("holder.log"))?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut command = Command::new("setsid");
    command
        .args(["unshare", "--mount", "--pid", "--net", "--uts"])
        .args(["--fork", "--kill-child", "--mount-proc"])
        .arg(std::env::current_exe()?)
        .args(["cluster", "--name", layout.name()])
        .args(["--kubernetes", release.name(), "inner"])
        .env_clear()
        .env(
            "PATH",
            format!("{}:/usr/sbin:/sbin", path.to_string_lossy()),
        )
        .env(
            super::IPV6_VARIABLE,
            (layout.family() == IpFamily::V6).to_string(),
        )
        .env("HOME", "/root")
        .envs(crate::process::go_settings())
        .env("GOMEMLIMIT", "768MiB")
        .env(workspace::CACHE_VARIABLE, workspace::cache())
        .env("CARGO_MANIFEST_DIR", workspace::root())
        .current_dir("/")
        .stdin(OwnedFd::from(listener))
        .stdout(log.try_clone()?)
        .stderr(log);
    let child = command.spawn().context("starting setsid and unshare")?;
    let identity = format!("{} {}", child.id(), began(child.id()).unwrap_or_default());
    fs::write(layout.holder(), identity)?;
    Ok(child)
}

/// Prints each stage of the start as the cluster's process (`holder`) reports it, until the cluster
/// is up.
fn follow(layout: &Layout, holder: &mut Child, stages: &mut Stages) -> Result<()> {
    let begun = Instant::now();
    let mut seen = 0;
    let mut next = || -> Result<(String, String)> {
        loop {
            let text = fs::read_to_string(layout.progress()).unwrap_or_default();
            // Ignore a last line without a newline, because it is still being written.
            let complete = text.rfind('\n').map_or("", |end| &text[..end]);
            if let Some(line) = complete.lines().nth(seen) {
                seen += 1;
                let (event, text) = line.split_once('\t').context("an event has a text")?;
                return Ok((event.to_owned(), serde_json::from_str(text)?));
            }
            if let Some(status) = holder.try_wait()? {
                let log = layout.logs().join("holder.log");
                bail!(
                    "the cluster's process ended ({status}); the end of {}:\n{}",
                    log.display(),
                    supervisor::tail(&log)
                );
            }
            ensure!(
                begun.elapsed() < START_TIMEOUT,
                "the cluster did not start within {} s; logs are in {}",
                START_TIMEOUT.as_secs(),
                layout.logs().display()
            );
            thread::sleep(POLL_INTERVAL);
        }
    };
    let (mut event, mut text) = next()?;
    while event == "stage" {
        (event, text) = stages.run(&text, |_| {
            let (event, text) = next()?;
            ensure!(event != "error", "{text}");
            Ok((event, text))
        })?;
    }
    ensure!(event == "done", "{text}");
    Ok(())
}

/// Kills the cluster's processes and removes its state, if there is any.
fn clean(layout: &Layout) -> Result<()> {
    if let Some(pid) = holder(layout) {
        end(pid)?;
    }
    // Also kill everything in the cluster's cgroup. The processes in the cluster's namespaces exit
    // only a moment after the namespaces' owner, and an interrupted start may have left processes
    // that no PID file lists.
    let hierarchies = Hierarchies::find()?;
    hierarchies.kill(&layout.cgroup())?;
    hierarchies.remove(&layout.cgroup())?;
    let state = layout.state();
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    ensure!(
        !mounts
            .lines()
            .filter_map(|line| line.split(' ').nth(1))
            .any(|mounted| Path::new(mounted).starts_with(&state)),
        "something is mounted below {}: unmount it first",
        state.display()
    );
    filesystem::remove_directory(&state)
}

fn has_leftovers(layout: &Layout) -> Result<bool> {
    Ok(layout.state().exists() || Hierarchies::find()?.exists(&layout.cgroup()))
}

/// Kills the process that owns the cluster's namespaces, and waits until process 1 of the cluster's
/// PID namespace has exited too.
fn end(pid: u32) -> Result<()> {
    let first = child_of(pid);
    for pid in std::iter::once(pid).chain(first) {
        if let Some(pid) = Pid::from_raw(pid.cast_signed()) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
    let begun = Instant::now();
    for pid in std::iter::once(pid).chain(first) {
        while is_alive(pid) {
            ensure!(
                begun.elapsed() < EXIT_TIMEOUT,
                "process {pid} was killed but does not end"
            );
            thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

/// The id of the process that owns the cluster's namespaces (the *holder*), if that process is
/// alive and the id has not been reused.
fn holder(layout: &Layout) -> Option<u32> {
    let text = fs::read_to_string(layout.holder()).ok()?;
    let (pid, when) = text.split_once(' ')?;
    let pid = pid.parse().ok()?;
    // Process ids are reused, so compare the start time too.
    (is_alive(pid) && began(pid)?.to_string() == when).then_some(pid)
}

/// The fields of `/proc/PID/stat` after the program's name. The name is skipped because it may
/// contain any character.
fn stat(pid: u32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, rest) = text.rsplit_once(") ")?;
    Some(rest.split_whitespace().map(str::to_owned).collect())
}

/// A process' start time, in kernel ticks since boot.
fn began(pid: u32) -> Option<u64> {
    stat(pid)?.get(19)?.parse().ok()
}

/// Whether the process is running. A zombie counts as dead, because it only waits for its parent to
/// reap it.
fn is_alive(pid: u32) -> bool {
    stat(pid).is_some_and(|fields| !matches!(fields.first().map(String::as_str), Some("Z" | "X")))
}

/// Returns a child of `parent`. The process that owns the cluster's namespaces has only one child,
/// which is process 1 of the cluster.
fn child_of(parent: u32) -> Option<u32> {
    fs::read_dir("/proc")
        .ok()?
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .find(|pid| stat(*pid).and_then(|fields| fields.get(1)?.parse().ok()) == Some(parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_known_by_its_start() {
        let me = std::process::id();
        assert!(is_alive(me));
        assert!(began(me).is_some());
        assert!(!is_alive(u32::MAX));
    }
}
