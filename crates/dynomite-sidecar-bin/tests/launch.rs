//! Tests the program in separate processes. The first tests check how a launcher (the supervisor
//! process of a container) handles its child process, its socket and signals. The others test a
//! ring of complete nodes.

mod point_in_time;

use std::fs;
use std::io::{BufRead, BufReader, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use dynomite_api::contract::Persistence;
use dynomite_protocol::store::main_thread::{MAX_STAT, STAT_SOCKET, ThreadSample};
use dynomite_rig::{Addresses, Launcher, NodeProcess, SidecarRing, probe, stores};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

const SIDECAR: &str = env!("CARGO_BIN_EXE_dynomite-sidecar");
/// How long a test waits for a condition. This is shorter than the grace period that the launcher
/// (the supervisor process) gives its child. So a test fails if the launcher waits for the whole
/// grace period.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(begun.elapsed() < TEST_TIMEOUT, "never: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn launch(name: &str, run_dir: &Path) -> Command {
    let mut command = Launcher::command(SIDECAR.as_ref(), name, run_dir);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

fn start(command: &mut Command) -> Launcher {
    Launcher::start(command).unwrap()
}

fn launch_script(run_dir: &Path, grace: u64, script: &str) -> Launcher {
    let words = ["--grace", &grace.to_string(), "--", "sh", "-c", script];
    start(launch("store", run_dir).args(words))
}

fn ended(launcher: &mut Launcher) -> bool {
    eventually("the launcher ends", || launcher.status()).success()
}

/// Plays the sidecar on the control socket of a launcher (the store's supervisor process).
struct Sidecar(BufReader<UnixStream>);

impl Sidecar {
    fn connect(run_dir: &Path) -> (Self, Value) {
        let path = run_dir.join("launch/store.sock");
        let stream = eventually("the launcher listens", || UnixStream::connect(&path).ok());
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let mut sidecar = Self(BufReader::new(stream));
        let status = sidecar.next();
        (sidecar, status)
    }

    fn next(&mut self) -> Value {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap_or(Value::Null)
    }

    fn say(&mut self, command: &Value) {
        writeln!(self.0.get_mut(), "{command}").unwrap();
    }

    fn start(&mut self) -> Value {
        self.say(&json!({"command": "start"}));
        let started = self.next();
        assert_eq!(started["event"], "started", "{started}");
        started
    }
}

fn wait_for(path: &Path) {
    eventually("the program has begun", || path.exists().then_some(()));
}

#[test]
fn a_program_is_held_started_watched_and_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let (first, up) = (dir.path().join("first"), dir.path().join("up"));
    let script = format!(
        "if mkdir {} 2>/dev/null; then exit 3; fi; trap '' TERM; echo up > {}; while :; do sleep 0.01; done",
        first.display(),
        up.display(),
    );
    // Put a stale file at the socket's path, as an earlier run of `launch` would leave behind.
    fs::create_dir(dir.path().join("launch")).unwrap();
    fs::write(dir.path().join("launch/store.sock"), "").unwrap();
    let mut launcher = launch_script(dir.path(), 25, &script);
    let (mut sidecar, status) = Sidecar::connect(dir.path());
    assert_eq!(status["running"], Value::Null);

    let once = sidecar.start();
    let exited = json!({"event": "exited", "how": "exit status 3"});
    assert_eq!(sidecar.next(), exited);
    let twice = sidecar.start();
    assert_eq!(twice["starts"], 2);
    assert_ne!(twice["incarnation"], once["incarnation"]);
    wait_for(&up);

    let (_other, status) = Sidecar::connect(dir.path());
    assert_eq!(status["running"]["incarnation"], twice["incarnation"]);
    sidecar.say(&json!({"command": "stop", "grace_ms": 30}));
    let killed = json!({"event": "exited", "how": "killed by signal 9"});
    assert_eq!(sidecar.next(), killed);

    launcher.signal(Signal::TERM);
    assert_eq!(sidecar.next(), json!({"event": "terminating"}));
    assert!(ended(&mut launcher));

    // Run `launch` again, as after a container restart. Its count of starts must continue.
    let _next = launch_script(dir.path(), 25, &script);
    let (_sidecar, status) = Sidecar::connect(dir.path());
    assert_eq!(status["starts"], 2);
}

#[test]
fn a_program_that_fails_is_told_with_the_line_that_says_why() {
    let dir = tempfile::tempdir().unwrap();
    let script =
        "echo first; echo '# Internal error in RDB reading offset 0' >&2; echo last; exit 1";
    let _launcher = launch_script(dir.path(), 25, script);
    let (mut sidecar, _) = Sidecar::connect(dir.path());
    sidecar.start();
    let exited = json!({
        "event": "exited",
        "how": "exit status 1: Internal error in RDB reading offset 0"
    });
    assert_eq!(sidecar.next(), exited);
    let dir = tempfile::tempdir().unwrap();
    let _launcher = launch_script(
        dir.path(),
        25,
        "echo first; echo Out of memory at canary; exit 1",
    );
    let (mut sidecar, _) = Sidecar::connect(dir.path());
    sidecar.start();
    let exited = json!({"event": "exited", "how": "exit status 1: Out of memory at ..."});
    assert_eq!(sidecar.next(), exited);
}

#[test]
fn a_terminating_launcher_holds_its_program_until_it_is_told() {
    let dir = tempfile::tempdir().unwrap();
    let mut launcher = launch_script(dir.path(), 25, "exec sleep 600");
    let (mut sidecar, _) = Sidecar::connect(dir.path());
    let started = sidecar.start();
    launcher.signal(Signal::TERM);
    assert_eq!(sidecar.next(), json!({"event": "terminating"}));
    sidecar.say(&json!({"command": "status"}));
    let status = sidecar.next();
    assert_eq!(status["running"]["incarnation"], started["incarnation"]);
    sidecar.say(&json!({"command": "start"}));
    sidecar.say(&json!({"command": "stop", "grace_ms": 10_000}));
    assert_eq!(sidecar.next()["event"], "refused");
    let stopped = json!({"event": "exited", "how": "killed by signal 15"});
    assert_eq!(sidecar.next(), stopped);
    assert!(ended(&mut launcher));
}

#[test]
fn a_terminating_launcher_ends_the_hold_when_its_grace_is_over() {
    let dir = tempfile::tempdir().unwrap();
    let mut launcher = launch_script(dir.path(), 0, "exec sleep 600");
    let (mut sidecar, _) = Sidecar::connect(dir.path());
    sidecar.start();
    launcher.signal(Signal::TERM);
    assert_eq!(sidecar.next(), json!({"event": "terminating"}));
    let stopped = json!({"event": "exited", "how": "killed by signal 15"});
    assert_eq!(sidecar.next(), stopped);
    assert!(ended(&mut launcher));
}

#[test]
fn leftover_children_of_a_program_are_killed_and_reaped() {
    let dir = tempfile::tempdir().unwrap();
    let left = dir.path().join("left");
    let script = format!("sleep 600 & echo $! > {}", left.display());
    let _launcher = launch_script(dir.path(), 25, &script);
    let (mut sidecar, _) = Sidecar::connect(dir.path());
    sidecar.start();
    assert_eq!(sidecar.next()["event"], "exited");
    let pid = fs::read_to_string(&left).unwrap();
    let proc = Path::new("/proc").join(pid.trim());
    eventually("the orphan is gone, not a zombie", || {
        (!proc.exists()).then_some(())
    });
}

#[test]
fn a_program_that_is_not_there_is_told() {
    let dir = tempfile::tempdir().unwrap();
    let _launcher = start(launch("store", dir.path()).args(["--", "/no/such/program"]));
    let (mut sidecar, _) = Sidecar::connect(dir.path());
    sidecar.say(&json!({"command": "start"}));
    let exited = sidecar.next();
    let how = exited["how"].as_str().unwrap();
    assert!(how.contains("/no/such/program"), "{exited}");
}

#[test]
fn a_sidecar_that_ends_is_run_again_until_it_is_terminated() {
    let dir = tempfile::tempdir().unwrap();
    // Give the command `run` a data directory that cannot be created, so that it exits at once.
    let (log, writer) = std::io::pipe().unwrap();
    let mut launcher = start(
        launch("sidecar", dir.path())
            .args(["--", "--data-dir", "/dev/null/nowhere"])
            .args(["--listen", "127.0.0.1", "--plain-port", "0"])
            .stderr(writer),
    );
    let log = BufReader::new(log);
    let runs = log
        .lines()
        .map_while(Result::ok)
        .filter(|line| line.contains("is restarted"));
    assert_eq!(runs.take(3).count(), 3);
    launcher.signal(Signal::TERM);
    assert!(!ended(&mut launcher), "it ends as its sidecar ended");

    let copy = fs::read(dir.path().join("bin/dynomite-sidecar")).unwrap();
    let own = fs::read(SIDECAR).unwrap();
    assert!(
        copy == own,
        "the other containers launch with the same binary"
    );
}

#[test]
fn a_sidecar_that_hangs_or_crashes_is_replaced_between_two_answers_to_probes() {
    let dir = tempfile::tempdir().unwrap();
    let address = SocketAddr::new(Addresses::unused().clients.ip(), 8080);
    let launcher = start(
        launch("sidecar", &dir.path().join("run"))
            .args(["--", "--listen", &address.ip().to_string()])
            .args(["--secure-port", "0", "--replication-port", "0"])
            .args(["--run-dir", "run", "--data-dir", "data"])
            .current_dir(&dir),
    );
    eventually("the sidecar is alive", || probe(address, "/livez"));

    // Use a lock to kill the sidecar only between two probes, because a probe in progress would
    // fail.
    let between = Arc::new(Mutex::new(()));
    let (stop, stopped) = mpsc::channel::<()>();
    let prober = std::thread::spawn({
        let between = Arc::clone(&between);
        move || {
            let mut asked = 0;
            while stopped.try_recv().is_err() {
                let probing = between.lock().unwrap();
                probe(address, "/livez").expect("every probe succeeds");
                asked += 1;
                drop(probing);
                std::thread::sleep(Duration::from_millis(10));
            }
            asked
        }
    });
    for signal in [Signal::STOP, Signal::KILL, Signal::STOP] {
        let before = eventually("the sidecar runs", || launcher.program());
        let nobody = between.lock().unwrap();
        kill_process(before, signal).unwrap();
        drop(nobody);
        eventually("another sidecar runs", || {
            let now = launcher.program()?;
            (now != before && !prober.is_finished()).then_some(())
        });
        drop(between.lock().unwrap());
        eventually("it answers", || probe(address, "/livez"));
    }
    stop.send(()).unwrap();
    let asked = prober.join().expect("no probe failed");
    assert!(asked >= 3, "{asked}");
}

#[test]
fn a_launcher_shows_that_its_program_works_until_the_program_is_stopped() {
    let run_dir = tempfile::tempdir().unwrap();
    let launcher = launch_script(run_dir.path(), 0, "while :; do :; done");
    let (mut sidecar, _) = Sidecar::connect(run_dir.path());
    sidecar.start();
    let socket = UnixStream::connect(run_dir.path().join(STAT_SOCKET)).unwrap();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut attached = RecvAncillaryBuffer::new(&mut space);
    let mut text = [0; MAX_STAT];
    let pieces = &mut [IoSliceMut::new(&mut text)];
    recvmsg(socket, pieces, &mut attached, RecvFlags::CMSG_CLOEXEC).unwrap();
    let mut last = ThreadSample::parse(&text).unwrap();
    let Some(RecvAncillaryMessage::ScmRights(mut files)) = attached.drain().next() else {
        panic!("no file is attached");
    };
    let stat = fs::File::from(files.next().unwrap());
    let mut works = || {
        let count = stat.read_at(&mut text, 0).unwrap();
        let sample = ThreadSample::parse(&text[..count]).unwrap();
        sample.has_worked_since(std::mem::replace(&mut last, sample), Duration::ZERO)
    };
    eventually("the program works", || works().then_some(()));
    kill_process(launcher.program().unwrap(), Signal::STOP).unwrap();
    eventually("the program rests", || (!works()).then_some(()));
}

#[test]
fn a_node_whose_store_is_killed_returns_with_the_data() {
    let Some(programs) = stores::first().and_then(|it| SidecarRing::programs(SIDECAR, it)) else {
        return;
    };
    // Turn persistence off, so that a restarted store can get its data only from another node.
    let mut ring = SidecarRing::start(programs, 1, |it| it.store.persistence = Persistence::None);
    ring.client(1).expect("SET before 1", "+OK");
    ring.kill(0, NodeProcess::Store);
    ring.wait_until_all_serve();
    ring.store(0).expect("GET before", "\"1\"");
    ring.client(0).expect("INCR before", ":2");
    ring.client(1).expect("GET before", "\"2\"");
}
