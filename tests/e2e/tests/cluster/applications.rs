//! Tests that the applications in `tests/applications` keep working with a ring while its leaders
//! are killed. The table of frameworks in `docs/reference/clients.md` shows the results.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use dynomite_e2e::cluster::{run, variable};
use dynomite_e2e::harm::{self, ENGINE, STORE};
use dynomite_e2e::order::{wait_ordered, wait_primaries};
use dynomite_e2e::{TestRing, prepare, wait_for};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

/// The timeout for a ring to elect its leaders and get all replicas in sync.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(2);
/// The time limit for each half of an application's work. Each application pauses halfway, so that
/// the test can kill the leaders during the second half.
const WORK_TIMEOUT: Duration = Duration::from_mins(5);
/// How long the applications work on their second half before the leaders are killed.
const KILL_DELAY: Duration = Duration::from_millis(500);

const PAGE: &str = "docs/reference/clients.md";
const TABLE_BEGIN: &str = "<!-- frameworks: begin -->\n";
const TABLE_END: &str = "<!-- frameworks: end -->\n";

/// A test application for one framework, with that framework's entries in the manual's table of
/// frameworks.
struct Application {
    folder: &'static str,
    framework: &'static str,
    /// What the framework needs in order to work on a ring with one node in each rack.
    one_node: &'static str,
    /// What the framework needs in order to work on a ring with several nodes in each rack.
    several_nodes: &'static str,
    /// What the framework needs in order to work with Kvrocks. This entry comes from a manual test,
    /// which these tests do not repeat.
    kvrocks: &'static str,
}

const AS_IT_IS: &str = "as it is";
const IN_DATABASE_1: &str = "database 1";

const APPLICATIONS: &[Application] = &[
    Application {
        folder: "arq",
        framework: "arq",
        one_node: AS_IT_IS,
        several_nodes: IN_DATABASE_1,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "asynq",
        framework: "asynq",
        one_node: AS_IT_IS,
        several_nodes: AS_IT_IS,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "bullmq",
        framework: "BullMQ",
        one_node: AS_IT_IS,
        several_nodes: "`prefix: \"{bull}\"`",
        kvrocks: "`skipVersionCheck: true`",
    },
    Application {
        folder: "celery",
        framework: "Celery",
        one_node: AS_IT_IS,
        several_nodes: "`global_keyprefix: \"{celery}\"` for broker and results",
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "channels",
        framework: "Django Channels",
        one_node: AS_IT_IS,
        several_nodes: IN_DATABASE_1,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "django",
        framework: "Django: both caches, sessions",
        one_node: "`allow_flush`",
        several_nodes: "the same; `set_many` and `delete_pattern` need a hash tag in `KEY_PREFIX`",
        kvrocks: "`allow_flush`",
    },
    Application {
        folder: "flask-limiter",
        framework: "Flask-Limiter",
        one_node: AS_IT_IS,
        several_nodes: AS_IT_IS,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "laravel",
        framework: "Laravel: cache, queue",
        one_node: "`allow_flushdb: \"1\"`",
        several_nodes: "the same; queue `{default}`",
        kvrocks: "`allow_flush`; the cache in database 0",
    },
    Application {
        folder: "redisson",
        framework: "Redisson: locks",
        one_node: AS_IT_IS,
        several_nodes: AS_IT_IS,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "rq",
        framework: "RQ",
        one_node: AS_IT_IS,
        several_nodes: IN_DATABASE_1,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "sidekiq",
        framework: "Sidekiq",
        one_node: AS_IT_IS,
        several_nodes: "`namespace: \"{sidekiq}\"`",
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "socket.io",
        framework: "socket.io: Redis adapter",
        one_node: AS_IT_IS,
        several_nodes: AS_IT_IS,
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "spring",
        framework: "Spring Session and Cache",
        one_node: AS_IT_IS,
        several_nodes: "`spring.session.data.redis.namespace={session}`",
        kvrocks: AS_IT_IS,
    },
    Application {
        folder: "walrus",
        framework: "walrus",
        one_node: AS_IT_IS,
        several_nodes: IN_DATABASE_1,
        kvrocks: "as it is; a failover is not tested",
    },
];

impl Application {
    fn row(&self, versions: &str) -> String {
        format!(
            "| [{}](../../tests/applications/{}) | {versions} | {} | {} | {} |\n",
            self.framework, self.folder, self.one_node, self.several_nodes, self.kvrocks,
        )
    }
}

#[test]
fn all_applications_work_and_make_the_table() -> Result<()> {
    let rows = try_applications("e2e-applications-one", 1);
    // Check the first result only afterwards, so that one run reports the failures of both rings.
    let several = try_applications("e2e-applications-two", 2);
    let rows = rows?;
    several?;

    let path = in_checkout(PAGE)?;
    let page = fs::read_to_string(&path)?;
    let (before, rest) = page.split_once(TABLE_BEGIN).context(TABLE_BEGIN)?;
    let (_, after) = rest.split_once(TABLE_END).context(TABLE_END)?;
    let head = "| framework | versions | one node in each rack | several nodes in each rack | Kvrocks |\n\
                |---|---|---|---|---|\n";
    let table = [before, TABLE_BEGIN, head, &rows.concat(), TABLE_END, after];
    if variable("DYNOMITE_WRITE_DOCS").is_ok() {
        return Ok(fs::write(path, table.concat())?);
    }
    ensure!(
        page == table.concat(),
        "{PAGE} has another table: run this test with DYNOMITE_WRITE_DOCS=1\n{}",
        rows.concat()
    );
    Ok(())
}

fn in_checkout(path: &str) -> Result<PathBuf> {
    Ok(PathBuf::from(variable("DYNOMITE_E2E_ROOT")?).join(path))
}

pub fn manifest(nodes_per_rack: usize) -> Value {
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "datacenter": "dc1", "nodesPerRack": nodes_per_rack,
            "racks": [{"name": "a"}, {"name": "b"}, {"name": "c"}],
            "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"},
            "dynomite": {"settings": {"hash_tag": "{}", "allow_flush": "true"}},
            "store": {"resources": {"requests": {"cpu": "20m", "memory": "32Mi"}}},
            "storage": {"medium": "None"},
        },
    })
}

/// Runs the applications in parallel on a new ring, and returns their rows for the manual's table
/// of frameworks.
fn try_applications(name: &str, nodes: usize) -> Result<Vec<String>> {
    let begin = Instant::now();
    let reached = |step: &str| println!("{name}: {step} after {} s", begin.elapsed().as_secs());
    let (cluster, namespace) = prepare(name)?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest(nodes).to_string())?;
    install_all()?;
    reached("installed");
    ring.wait_ready()?;
    wait_ordered(&cluster, &ring, SETTLE_TIMEOUT)?;
    ring.wait_settled(3 * nodes, SETTLE_TIMEOUT)?;
    reached("ring ready");

    let start = |it: &Application| Running::start(it.folder, &ring, nodes, &[]);
    let mut running: Vec<Running> = APPLICATIONS.iter().map(start).collect::<Result<_>>()?;
    for application in &mut running {
        application.wait_for_line("halfway");
    }
    reached("halfway");
    // Kill the leader of every token, because an application's keys may all be on one token.
    let leaders = wait_primaries(&ring, nodes, SETTLE_TIMEOUT)?;
    let uids = ring.pod_uids()?;
    // Find the leaders' process IDs before the applications resume, because the lookup can take
    // longer than an application's remaining work.
    let mut victims = Vec::new();
    for leader in &leaders {
        // Kill the engine as well as the store. An engine that saw its store die would return
        // errors for the scripts in flight, because one of those scripts may have caused the crash.
        for names in [ENGINE, STORE] {
            victims.extend(harm::victims(&uids[leader], names)?);
        }
    }
    running.iter_mut().for_each(Running::resume);
    thread::sleep(KILL_DELAY);
    harm::signal_each(&victims, "KILL")?;
    for application in &mut running {
        if application.line("finished").is_some() {
            application.fail(anyhow!("it finished before the leaders were killed"));
        }
    }
    for application in &mut running {
        application.wait_for_line("finished");
    }
    reached("finished");

    // Finish the applications one after the other, because a cache's `clear()` empties a whole
    // database.
    let (mut rows, mut failures) = (Vec::new(), String::new());
    for (application, running) in APPLICATIONS.iter().zip(running) {
        match running.finish() {
            Ok(versions) => rows.push(application.row(&versions)),
            Err(error) => writeln!(failures, "{name}: {}: {error:#}", application.folder)?,
        }
    }
    reached("ended");
    println!("{failures}");
    ensure!(failures.is_empty(), "{failures}");
    Ok(rows)
}

fn install_all() -> Result<()> {
    thread::scope(|scope| {
        let start = |it: &Application| {
            let folder = it.folder;
            scope.spawn(move || install(folder))
        };
        let installing: Vec<_> = APPLICATIONS.iter().map(start).collect();
        installing
            .into_iter()
            .try_for_each(|it| it.join().map_err(|_| anyhow!("an installation panicked"))?)
    })
}

pub fn install(folder: &str) -> Result<()> {
    let mut command = Command::new(in_checkout("tests/applications/app")?);
    command.args(["install", folder]);
    let output = run(command, None)?;
    ensure!(
        output.success,
        "installing {folder}: {}{}",
        output.stdout,
        output.stderr
    );
    Ok(())
}

/// A running application, whose processes are killed when this value is dropped. Its first failure
/// is only reported by [`Running::finish`], so that the other applications can continue.
pub struct Running {
    folder: &'static str,
    child: Child,
    log: PathBuf,
    failure: Option<anyhow::Error>,
}

impl Running {
    pub fn start(
        folder: &'static str,
        ring: &TestRing,
        nodes: usize,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let logs = PathBuf::from(env!("CARGO_TARGET_TMPDIR"));
        fs::create_dir_all(&logs)?;
        let log = logs.join(format!("{}-{folder}.log", ring.namespace()));
        let output = File::create(&log)?;
        let host = format!("{}.{}.svc.cluster.local", ring.name, ring.namespace());
        let child = Command::new(variable("DYNOMITE_E2E_XTASK")?)
            .args(["cluster", "exec", "--"])
            .arg(in_checkout("tests/applications/app")?)
            .args(["run", folder, &host, "8102", &nodes.to_string()])
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .spawn()?;
        Ok(Self {
            folder,
            child,
            log,
            failure: None,
        })
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Finds the first line of the application's output that begins with `word`, and returns the
    /// rest of that line.
    fn line(&self, word: &str) -> Option<String> {
        let output = self.output();
        let rest = output.lines().find_map(|line| line.strip_prefix(word))?;
        Some(rest.trim().to_owned())
    }

    fn fail(&mut self, error: anyhow::Error) {
        self.failure.get_or_insert(error);
    }

    /// Waits until the application has printed this word, or has exited.
    pub fn wait_for_line(&mut self, word: &str) {
        let waited = wait_for(&format!("the line `{word}`"), WORK_TIMEOUT, || {
            let is_over = self.failure.is_some() || self.child.try_wait()?.is_some();
            Ok(match self.line(word) {
                Some(_) => Ok(true),
                None if is_over => Ok(false),
                None => Err("the application still runs".to_owned()),
            })
        });
        match waited {
            Ok(true) => {}
            Ok(false) => self.fail(anyhow!("it ended before the line `{word}`")),
            Err(error) => self.fail(error),
        }
    }

    pub fn resume(&mut self) {
        if self.failure.is_none()
            && let Some(input) = &mut self.child.stdin
            && let Err(error) = input.write_all(b"\n")
        {
            self.fail(error.into());
        }
    }

    /// Lets the application run to completion, and returns the versions of the libraries that it
    /// used.
    pub fn finish(mut self) -> Result<String> {
        self.resume();
        let ended = match self.failure.take() {
            Some(error) => Err(error),
            None => wait_for("the application to end", WORK_TIMEOUT, || {
                Ok(self.child.try_wait()?.ok_or("it still runs".to_owned()))
            }),
        };
        let output = self.output();
        let lines: Vec<&str> = output.lines().collect();
        let tail = lines[lines.len().saturating_sub(20)..].join("\n");
        let tail = format!("{} ends with:\n{tail}", self.log.display());
        let status = ended.map_err(|error| anyhow!("{error:#}; {tail}"))?;
        ensure!(status.success(), "{status}; {tail}");
        let result = self.line("result").context("it printed no result")?;
        println!("{}: {result}", self.folder);
        self.line("versions").context("it printed no versions")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Ignore errors, because the process group is already empty if the application has exited
        // normally.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}
