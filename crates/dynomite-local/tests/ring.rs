//! Tests `dynomite-local` as a user runs it, with real sidecars, engines and stores.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use dynomite_local::NodeDir;
use dynomite_rig::{Connection, SidecarRing, eventually, stores};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_dynomite-local");

/// A temporary directory with a ring, and the `dynomite-local` process while the ring runs.
struct Laptop {
    running: Option<Child>,
    home: TempDir,
    store: Option<PathBuf>,
}

impl Laptop {
    fn with(store: Option<PathBuf>) -> Option<Self> {
        // Use an awkward path on purpose. It is too long for a socket, and its spaces, quotes and
        // non-ASCII letter would break a badly quoted command line.
        let name = format!("my 'ring' é{}", "-long".repeat(20));
        Some(Self {
            running: None,
            store: Some(SidecarRing::programs(PROGRAM, store?)?.store),
            home: TempDir::with_prefix(name).unwrap(),
        })
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command
            .args(words.split_whitespace())
            .current_dir(&self.home);
        if let Some(store) = self.store.as_ref().filter(|_| words.starts_with("start")) {
            command.arg("--store").arg(store);
        }
        command
    }

    /// Runs a command that must succeed.
    fn run(&self, words: &str) {
        let output = self.command(words).output().unwrap();
        assert!(
            output.status.success(),
            "{words}: {output:?}\n{}",
            self.printed()
        );
    }

    /// Runs a command that must fail with an error that contains `expected`.
    fn refuse(&self, words: &str, expected: &str) {
        let output = self.command(words).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains(expected),
            "{words}: {error}"
        );
    }

    fn spawn(&mut self, options: &str) {
        let output = File::create(self.home.path().join("output")).unwrap();
        let mut start = self.command(&format!("start {options}"));
        start.stdout(output.try_clone().unwrap()).stderr(output);
        self.running = Some(start.spawn().unwrap());
    }

    fn start(&mut self, options: &str) {
        self.spawn(options);
        self.wait_for("The ring serves");
    }

    fn printed(&self) -> String {
        fs::read_to_string(self.home.path().join("output")).unwrap_or_default()
    }

    fn wait_for(&self, words: &str) {
        eventually(words, || {
            let printed = self.printed();
            assert!(!printed.contains("error: "), "{printed}");
            printed.contains(words)
        });
    }

    /// Sends a signal, and returns whether the program then exited successfully.
    fn signal(&mut self, signal: Signal) -> bool {
        let mut running = self.running.take().unwrap();
        kill_process(Pid::from_child(&running), signal).unwrap();
        running.wait().unwrap().success()
    }

    /// The directory with the sockets of the first node.
    fn run_dir(&self) -> PathBuf {
        fs::read_link(self.nodes()[0].path().join("run")).unwrap()
    }

    fn nodes(&self) -> Vec<NodeDir> {
        NodeDir::all_in(&self.home.path().join("dynomite-data")).unwrap()
    }

    fn client(&self, node: usize) -> Connection {
        Connection::to(self.nodes()[node].site().clients()).unwrap()
    }
}

impl Drop for Laptop {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.printed());
        }
        if self.running.is_some() {
            self.signal(Signal::TERM);
        }
    }
}

/// The first of four free ports in a row.
fn free_ports() -> u16 {
    workshop::ports::free(4).unwrap().start
}

fn any_port() -> String {
    format!("--port {}", free_ports())
}

#[test]
fn a_ring_keeps_its_data_through_ctrl_c_a_kill_and_another_port() {
    let Some(mut laptop) = Laptop::with(stores::first()) else {
        return;
    };
    let port = free_ports();
    laptop.start(&format!(
        "--port {port} --nodes-per-rack 2 --durability memory"
    ));
    assert!(
        laptop
            .printed()
            .contains(&format!("redis://127.0.0.1:{port}"))
    );
    // No request may fail once the address is printed.
    laptop
        .client(0)
        .expect("MSET a 1 b 2 c 3 d 4; MSETNX {t}a 1 {t}b 2", "+OK; :1");
    laptop
        .client(1)
        .expect("SELECT 1; MSETNX a 7 b 7 c 7 d 7", "+OK; :1");
    laptop.refuse("start", "already runs");
    assert!(laptop.signal(Signal::INT));
    laptop.refuse("status", "does not run");
    laptop.refuse("start --nodes-per-rack 1", "--nodes-per-rack 2");

    // Imitate a ring of an older release, whose `desired.yaml` files have no `firstGroup`.
    for mut node in laptop.nodes() {
        node.change(|it| it.log.first_group = None).unwrap();
    }
    // The ring remembers its port and its store.
    laptop.store = None;
    laptop.start("");
    laptop
        .client(5)
        .expect("INCR a; INCR b; INCR c; INCR d", ":2; :3; :4; :5");
    assert!(!laptop.signal(Signal::KILL));
    let left = laptop.run_dir();

    laptop.start(&format!("{} --durability disk", any_port()));
    let mut store = Connection::to_socket(&laptop.run_dir().join("store.sock")).unwrap();
    eventually("the store syncs", || {
        store.ask_text("CONFIG GET appendfsync").contains("always")
    });
    assert!(!left.exists() && laptop.run_dir().exists());
    assert!(laptop.nodes().iter().all(|it| it.desired().log.is_durable));
    laptop
        .client(2)
        .expect("INCR a; INCR b; INCR c; INCR d", ":3; :4; :5; :6");
    laptop.client(3).expect("SELECT 1; INCR a", "+OK; :8");
}

#[test]
fn followers_copy_their_leader_if_a_rejected_write_cannot_be_repaired() {
    let Some(mut laptop) = Laptop::with(stores::first()) else {
        return;
    };
    laptop.start(&any_port());
    let store = |node: &NodeDir| {
        let run = fs::read_link(node.path().join("run")).unwrap();
        Connection::to_socket(&run.join("store.sock"))
    };
    laptop.client(0).expect("SET other 1", "+OK");
    let mut leader = None;
    for mut store in laptop.nodes().iter().map(|it| store(it).unwrap()) {
        if store.info("role") == "slave" {
            store.expect(
                "CONFIG SET replica-read-only no; SET list wrong",
                "+OK; +OK",
            );
        } else {
            leader = Some(store);
        }
    }
    // Write a key to the store's database 2, which clients of the ring cannot select. The leader
    // cannot replicate such a key by putting its value into the log.
    let script = "redis.call('RPUSH','list','x')~redis.call('COPY','list','copy','DB',2)";
    leader.unwrap().ask_text(&format!("EVAL {script} 1 list"));
    for node in laptop.nodes() {
        eventually("each store has the list", || {
            store(&node)
                .and_then(|mut it| it.try_ask_text("LLEN list"))
                .is_ok_and(|it| it == ":1")
        });
    }
    laptop.run("status --wait 60");
    laptop.client(0).expect("INCR other", ":2");
}

#[test]
fn after_a_power_cut_the_rack_that_was_off_first_does_not_win() {
    let Some(mut laptop) = Laptop::with(stores::first()) else {
        return;
    };
    laptop.start(&format!("{} --durability memory", any_port()));
    laptop.client(0).expect("SET count 1", "+OK");
    laptop.run("may-stop dynomite-data/dc1-a-0 --wait 100");
    laptop.run("off dc1-a");
    laptop.refuse("status", "not all nodes serve");
    laptop.refuse("may-stop dynomite-data/dc1-b-0", "dc1-a-0 does not serve");
    let mut client = laptop.client(1);
    eventually("two racks take a write", || {
        client.ask_text("SET count 2") == "+OK"
    });
    // Keep writing for two seconds, because the nodes save their log positions only once a second.
    let cut = std::time::Instant::now() + Duration::from_secs(2);
    eventually("writes go on", || {
        client.expect("SET other 1", "+OK");
        std::time::Instant::now() > cut
    });
    laptop.run("off dc1-b");
    laptop.run("off dc1-c");

    laptop.run("on dc1-a");
    laptop.wait_for("may have the newest writes: dc1-b-0, dc1-c-0");
    laptop.run("on dc1-b");
    laptop.run("on dc1-c");
    laptop.run("status --wait 100");
    laptop.client(0).expect("GET count", "\"2\"");
}

#[test]
fn a_damaged_or_deleted_node_copies_the_others_and_a_ring_without_data_asks() {
    let Some(mut laptop) = Laptop::with(stores::first()) else {
        return;
    };
    laptop.start(&any_port());
    // Write through the last node, so that it has the write. Only that node's files will stay
    // intact.
    laptop.client(2).expect("SET kept 1", "+OK");
    assert!(laptop.signal(Signal::TERM));
    let data: Vec<_> = laptop
        .nodes()
        .iter()
        .map(|it| it.path().join("data"))
        .collect();
    fs::remove_dir_all(laptop.nodes()[0].path()).unwrap();
    spoil(&data[1].join(".dynomite"));
    laptop.start("");
    laptop.client(0).expect("GET kept", "\"1\"");

    assert!(laptop.signal(Signal::TERM));
    for data in &data {
        fs::remove_dir_all(data).unwrap();
    }
    laptop.spawn("");
    laptop.wait_for("--accept-loss");
    laptop.refuse("serve dynomite-data/dc1-a-0", "has served before");
    laptop.run("serve dynomite-data/dc1-a-0 --accept-loss");
    laptop.wait_for("The ring serves");
    laptop.client(2).expect("DBSIZE", ":0");
}

/// Corrupts the files directly in `dir`, in which the node keeps its own state.
fn spoil(dir: &Path) {
    let files = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let files: Vec<_> = files.filter(|it| it.is_file()).collect();
    assert!(!files.is_empty());
    for file in files {
        fs::write(file, "{spoilt").unwrap();
    }
}

#[test]
fn the_other_kinds_of_store_serve_and_heal() {
    if let Some(mut laptop) = Laptop::with(stores::kvrocks()) {
        laptop.start(&any_port());
        laptop.client(0).expect("SET kept 1", "+OK");
        assert!(laptop.signal(Signal::INT));
        laptop.start("");
        laptop.client(1).expect("INCR kept", ":2");
    }
    if let Some(mut laptop) = Laptop::with(stores::memcached()) {
        laptop.start(&any_port());
        let mut client = laptop.client(0);
        client.write("set kept 0 0 1\r\n1\r\n").unwrap();
        assert_eq!(client.line().unwrap(), "STORED");
        laptop.run("kill-store dc1-b");
        laptop.run("status --wait 100");
        let mut client = laptop.client(1);
        client.write("get kept\r\n").unwrap();
        assert_eq!(client.line().unwrap(), "VALUE kept 0 1");
    }
}

#[test]
fn each_mistake_gets_an_error_that_says_what_to_do() {
    let Some(mut laptop) = Laptop::with(stores::first()) else {
        return;
    };
    laptop.refuse("status", "run `dynomite-local start`");
    laptop.refuse(
        "write --kind memcached --durability disk a b c",
        "keeps no files",
    );
    let mut without_store = Command::new(PROGRAM);
    without_store
        .arg("start")
        .env("PATH", "")
        .current_dir(&laptop.home);
    let error = String::from_utf8(without_store.output().unwrap().stderr).unwrap();
    assert!(error.contains("apt install redis-server"), "{error}");

    let port = free_ports();
    let taken = TcpListener::bind(("127.0.0.3", port + 2)).unwrap();
    let in_use = format!("{} is in use", taken.local_addr().unwrap());
    laptop.refuse(&format!("start --port {port}"), &in_use);
    assert!(!laptop.nodes().iter().any(NodeDir::is_running));

    let node = laptop.nodes()[2].path().to_owned();
    let store = laptop.store.replace("kvrocks".into());
    laptop.refuse("start", "this ring's store is redis");
    laptop.store = store;
    fs::remove_dir_all(node.join("tls")).unwrap();
    drop(taken);
    laptop.refuse("start", "copy that directory from another node");
    fs::write(node.join("desired.yaml"), "serve: maybe").unwrap();
    laptop.refuse("start", "correct dynomite-data/dc1-c-0/desired.yaml");
}

#[test]
fn a_ring_tries_its_modules_and_remembers_them() {
    let Some(mut laptop) = Laptop::with(stores::first()) else {
        return;
    };
    let module = dynomite_rig::TestModule::build();
    let file = module.file().display().to_string();
    laptop.refuse(
        &format!("start --module Bloom={file}"),
        "as the module Bloom",
    );
    laptop.refuse("start --module JSON=none.so", "none.so is missing");
    laptop.start(&format!("{} --module JSON={file}", any_port()));
    laptop.client(0).expect("JSON.SET a $ 1", "+OK");
    assert!(laptop.signal(Signal::TERM));
    laptop.start("");
    laptop.client(1).expect("JSON.GET a", "\"1\"");
}

#[test]
fn only_a_new_ring_with_one_node_in_each_rack_takes_search() {
    let [Some(mut new), Some(mut old)] = [(); 2].map(|()| Laptop::with(stores::release("8.8")))
    else {
        return;
    };
    let module = dynomite_rig::TestModule::search();
    let option = format!("--module Search={}", module.file().display());
    new.refuse(&format!("start --nodes-per-rack 2 {option}"), "on one node");
    new.start(&format!("{} {option}", any_port()));
    new.client(0).expect("FT.CREATE i SCHEMA a", "+OK");
    assert!(new.signal(Signal::TERM));
    new.start("");
    new.client(1).expect("FT.SEARCH i *", ":0");
    old.start(&any_port());
    assert!(old.signal(Signal::TERM));
    old.refuse(&format!("start {option}"), "only to a new local ring");
}
