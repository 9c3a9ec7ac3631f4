//! Runs nodes until a signal arrives, and prints what happens to them.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::credentials::expiry_warning;
use crate::replication::Synced;
use crate::{NodeDir, Supervisor, report};
use anyhow::{Result, bail};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// The intervals for polling the nodes: short while any node does not serve, and longer otherwise.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(50);
const CALM_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// State changes are not printed for this long after the start. A normal start is faster, and its
/// steps are of no interest.
const QUIET_START_WINDOW: Duration = Duration::from_secs(5);
/// A problem is printed once it has lasted this long.
const EXPLANATION_DELAY: Duration = Duration::from_secs(5);
/// How often the warnings about access and certificates are repeated.
const WARNING_INTERVAL: Duration = Duration::from_hours(24);

pub(crate) fn run(start: impl FnOnce() -> Result<Supervisor>) -> Result<()> {
    let begun = Instant::now();
    let mut supervisor = start()?;
    let signalled = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&signalled))?;
    }
    let is_signalled = || signalled.swap(false, Ordering::Relaxed);
    let watched = watch(&mut supervisor, begun, is_signalled);
    say("Shutting down gracefully.");
    supervisor.terminate();
    let stopping = Instant::now();
    while !supervisor.has_ended() {
        sleep(BUSY_POLL_INTERVAL);
        // Ignore a second signal within the first second: a closing terminal or the `timeout`
        // command may send its signal twice.
        if is_signalled() && stopping.elapsed() > Duration::from_secs(1) {
            bail!("a second signal has killed the nodes: they recover at their next start");
        }
    }
    say("Stopped.");
    watched
}

fn watch(
    supervisor: &mut Supervisor,
    begun: Instant,
    is_signalled: impl Fn() -> bool,
) -> Result<()> {
    let mut printed: Vec<_> = supervisor.nodes().map(|_| ("", Trouble::new())).collect();
    let (mut waiting, mut has_served) = (Trouble::new(), false);
    let mut releases = BTreeSet::new();
    let mut next_warning = begun;
    while !is_signalled() {
        if Instant::now() >= next_warning {
            next_warning += WARNING_INTERVAL;
            supervisor.nodes().for_each(|(node, _)| warn(node));
        }
        let waits = supervisor.tend()?;
        for store in supervisor.nodes().filter_map(|(_, it)| it?.store.as_ref()) {
            if !store.version.is_empty()
                && releases.insert(store.release())
                && let Some(warning) = store.release().untested()
            {
                say(&format!("Warning: {warning}."));
            }
        }
        let all_serve = supervisor.all_serve();
        let is_shown = has_served || begun.elapsed() > QUIET_START_WINDOW;
        for ((state, trouble), (node, report)) in printed.iter_mut().zip(supervisor.nodes()) {
            let (name, now) = (node.name(), report::state(node, report));
            if is_shown && *state != now {
                say(&format!("{name}: {now}"));
            }
            if is_shown || all_serve {
                *state = now;
            }
            let (words, texts): (_, Vec<_>) = report::troubles(node, report).into_iter().unzip();
            if trouble.has_just_lasted(words) {
                for text in texts {
                    say(&format!("{name}: {text}"));
                }
            }
        }
        if waiting.has_just_lasted(waits.clone()) && !waits.is_empty() {
            say(&waits.join("\n"));
        }
        if all_serve && !std::mem::replace(&mut has_served, true) {
            say(&welcome(supervisor, begun.elapsed()));
        }
        sleep(if all_serve {
            CALM_POLL_INTERVAL
        } else {
            BUSY_POLL_INTERVAL
        });
    }
    Ok(())
}

fn warn(node: &NodeDir) {
    // Read the file again, because the user may have closed the ring since its start.
    let is_open = NodeDir::open(node.path()).is_ok_and(|it| it.desired().access.is_none());
    if is_open && !node.site().is_on_loopback() {
        say(&format!(
            "Warning: {} has no access settings, so anybody who reaches it can read and change its \
             data: see \"Close an open ring\" in the manual.",
            node.name()
        ));
    }
    if let Some(warning) = expiry_warning(node, Timestamp::now()) {
        say(&format!("Warning: {warning}."));
    }
}

/// Tracks how long a problem has lasted. Most problems pass within seconds and are not printed.
struct Trouble {
    words: Vec<String>,
    since: Instant,
    is_printed: bool,
}

impl Trouble {
    fn new() -> Self {
        Self {
            words: Vec::new(),
            since: Instant::now(),
            is_printed: false,
        }
    }

    fn has_just_lasted(&mut self, words: Vec<String>) -> bool {
        if self.words != words {
            *self = Self {
                words,
                ..Self::new()
            };
        }
        self.since.elapsed() > EXPLANATION_DELAY && !std::mem::replace(&mut self.is_printed, true)
    }
}

fn welcome(supervisor: &Supervisor, took: Duration) -> String {
    let nodes: Vec<_> = supervisor.nodes().map(|(node, _)| node).collect();
    let address = nodes[0].site().clients();
    if let [node] = nodes[..] {
        return format!("{} serves at port {}.", node.name(), address.port());
    }
    let others = nodes[1..].iter().map(|it| it.site().clients().to_string());
    let dir = nodes[0].path().parent().unwrap_or(nodes[0].path());
    let desired = nodes[0].desired();
    let protocol = desired.store.kind.client_protocol();
    let scheme = match desired.access.as_ref().and_then(|it| it.clients.as_ref()) {
        Some(_) => protocol.tls_scheme,
        None => protocol.name,
    };
    let files = if desired.store.kind.has(Ability::Volume) {
        "Its data and logs are"
    } else {
        "Its logs are"
    };
    let synced = if desired.log.is_durable {
        Synced::Majority
    } else {
        Synced::Nowhere
    };
    format!(
        "The ring serves after {:.1} s, at\n\n    {scheme}://{address}\n\n\
         Its other nodes accept the same requests: {}.\n{}\nIts store is {}.\n{files} in {}. Ctrl-C stops it.",
        took.as_secs_f64(),
        others.collect::<Vec<_>>().join(", "),
        synced.promise(),
        supervisor.store().display(),
        dir.display()
    )
}

/// Prints a line and ignores errors. `println!` would panic on a closed terminal or pipe, and the
/// nodes would be killed without a graceful shutdown.
pub(crate) fn say(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}
