//! Follows the guide for plain machines, with each node in a network namespace of its own.

use std::fs::{self, File};
use std::io::Read as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::Arc;

use dynomite_api::contract::CN_NODE;
use dynomite_local::NodeDir;
use dynomite_protocol::dnode::{self, Header, Kind, Tag};
use dynomite_rig::{Authority, Connection, SidecarRing, eventually, stores};
use dynomite_tls::authority::certificates;
use rustix::process::{Pid, Signal, kill_process};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tempfile::TempDir;

use crate::network::Network;
use crate::{PROGRAM, refuse, run};

const ADDRESSES: &str = "10.77.0.1 10.77.0.2 10.77.0.3";
const RACKS: [&str; 3] = ["dc1-a-0", "dc1-b-0", "dc1-c-0"];

/// A ring's directory `ring`, and the directory `machines` with the copies that the nodes run from.
struct Machines {
    running: Vec<Child>,
    network: Network,
    hosts: Vec<String>,
    store: PathBuf,
    home: TempDir,
}

impl Machines {
    fn new(hosts: &str, store: Option<PathBuf>) -> Option<Self> {
        let store = SidecarRing::programs(PROGRAM, store?)?.store;
        let hosts: Vec<_> = hosts.split(' ').map(str::to_owned).collect();
        let home = TempDir::new().unwrap();
        Some(Self {
            running: Vec::new(),
            network: Network::new(hosts.len(), home.path())?,
            hosts,
            store,
            home,
        })
    }

    /// Writes a ring, and starts it.
    fn serving(hosts: &str, options: &str, store: Option<PathBuf>) -> Option<Self> {
        let mut ring = Self::new(hosts, store)?;
        ring.at_desk(&format!("write --dir ring {options} {hosts}"));
        ring.begin();
        Some(ring)
    }

    fn begin(&mut self) {
        self.shell("mkdir machines && cp -r ring/dc1-* machines");
        self.start();
        run(&mut self.on(0, "serve"));
        self.wait();
    }

    fn start(&mut self) {
        for node in 0..self.hosts.len() {
            let log = File::create(self.home.path().join(format!("{node}.log"))).unwrap();
            let mut command = self.on(node, "node");
            command.arg("--store").arg(&self.store);
            command.stdout(log.try_clone().unwrap()).stderr(log);
            self.running.push(command.spawn().unwrap());
        }
    }

    fn stop(&mut self) {
        for node in &self.running {
            let _ = kill_process(Pid::from_child(node), Signal::TERM);
        }
        for mut node in self.running.drain(..) {
            let _ = node.wait();
        }
    }

    fn wait(&self) {
        self.at_desk("status --dir ring --wait 120");
    }

    fn shell(&self, line: &str) {
        run(Command::new("sh")
            .args(["-c", line])
            .current_dir(&self.home));
    }

    /// A command of `dynomite-local` for a node's directory, on that node's machine.
    fn on(&self, node: usize, words: &str) -> Command {
        let mut command = self.network.machines[node].command(PROGRAM, self.home.path());
        command.args(words.split(' '));
        command.arg(format!("machines/{}", RACKS[node]));
        command
    }

    #[track_caller]
    fn at_desk(&self, words: &str) -> String {
        let mut command = self.network.desk.command(PROGRAM, self.home.path());
        run(command.args(words.split_whitespace()))
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.home.path().join(file)).unwrap_or_default()
    }

    fn plain(&self, node: usize, port: u16) -> Connection {
        let address = Network::address(&self.hosts[node]);
        self.network.desk.connect(SocketAddr::new(address, port))
    }

    /// Connects with the CA in `ring/client`, and verifies the node's host as an application does.
    fn tls(&self, node: usize, port: u16, shows_certificate: bool) -> Connection {
        let pem = |name| self.read(&format!("ring/client/{name}")).into_bytes();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&pem("ca.crt")).into_iter().take(1));
        let config = ClientConfig::builder_with_provider(Arc::new(dynomite_tls::provider()));
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots);
        let config = if shows_certificate {
            let key = PrivateKeyDer::from_pem_slice(&pem("tls.key")).unwrap();
            let chain = certificates(&pem("tls.crt"));
            config.with_client_auth_cert(chain, key).unwrap()
        } else {
            config.with_no_client_auth()
        };
        let name = ServerName::try_from(self.hosts[node].clone()).unwrap();
        let session = ClientConnection::new(Arc::new(config), name).unwrap();
        self.plain(node, port).with_session(session)
    }

    fn try_client(&self, node: usize) -> Option<Connection> {
        let mut client = self.tls(node, 8102, false);
        let login = format!("AUTH {}", self.read("ring/client/password"));
        (client.try_ask_text(&login).ok()? == "+OK").then_some(client)
    }

    fn client(&self, node: usize) -> Connection {
        self.try_client(node).expect("the password is accepted")
    }

    /// Whether the node answers a request in the peer protocol from a machine without credentials.
    fn answers_any_peer(&self, node: usize) -> bool {
        let request = b"*2\r\n$3\r\nGET\r\n$5\r\ncount\r\n";
        let header = Header {
            id: 1,
            kind: Kind::Request,
            encrypted: false,
            same_dc: true,
            tag: Tag::None,
        };
        let mut message = bytes::BytesMut::new();
        dnode::write_header(&mut message, &header, request.len());
        message.extend_from_slice(request);
        first_line(self.plain(node, 8101), message).contains("$2014$")
    }

    fn check_strangers_are_refused(&self, node: usize) {
        let open = self.network.machines[node].open_ports();
        assert_eq!(open, [8080, 8101, 8102, 8443]);
        let answer = first_line(self.plain(node, 8102), "PING\r\n");
        assert!(
            !answer.contains("PONG") && !answer.contains("NOAUTH"),
            "{answer}"
        );
        assert!(!self.answers_any_peer(node));
        let get = |path| format!("GET {path} HTTP/1.0\r\nHost: node\r\n\r\n");
        assert_eq!(
            first_line(self.tls(node, 8443, false), get("/v1/report")),
            ""
        );
        for path in ["/REST/v1/admin/get_seeds", "/REST/v1/admin/stop"] {
            let answer = first_line(self.plain(node, 8080), get(path));
            assert!(answer.contains(" 403 "), "{path}: {answer}");
        }
    }

    /// Writes through the first node, and reads through the last node.
    fn check_redis(&self) {
        let last = self.hosts.len() - 1;
        self.client(0).expect("INCR count", ":1");
        let mut client = self.client(last);
        eventually("the write arrives", || {
            client.ask_text("GET count") == "\"1\""
        });
        self.check_strangers_are_refused(last);
        let mut stranger = self.tls(last, 8102, false);
        stranger.expect_error("GET count", "NOAUTH");
        stranger.expect_error("AUTH guess", "WRONGPASS");
    }

    fn store_setting(&self, node: usize, name: &str) -> String {
        let socket = format!("machines/{}/run/store.sock", RACKS[node]);
        let mut store = Connection::to_socket(&self.home.path().join(socket)).unwrap();
        store.ask(&["CONFIG", "GET", name]).list()[1].text()
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (0..self.hosts.len()).for_each(|it| println!("{}", self.read(&format!("{it}.log"))));
        }
        self.stop();
    }
}

/// The first line of the answer; empty if the server closes the connection instead.
fn first_line(mut connection: Connection, request: impl AsRef<[u8]>) -> String {
    let answer = connection.write(request).and_then(|()| connection.line());
    answer.unwrap_or_default()
}

#[test]
fn the_guides_ring_serves_refuses_strangers_and_renews_as_root() {
    let Some(mut ring) = Machines::serving(ADDRESSES, "", stores::first()) else {
        return;
    };
    ring.check_redis();
    assert_eq!(ring.store_setting(1, "appendfsync"), "always");
    // Only a durable ring accepts a wait for the replicas' disks.
    let mut client = ring.client(1);
    client.expect("SET other 1", "+OK");
    assert!(!client.ask_text("WAITAOF 0 1 0").starts_with('-'));
    run(&mut ring.on(0, "may-stop --wait 120"));
    refuse(&mut ring.on(0, "start --dir"), "dynomite-local node");

    ring.at_desk("renew --dir ring --new-ca");
    assert!(ring.try_client(0).is_none());
    ring.shell("for it in ring/dc1-*; do cp -r $it/tls machines/${it#ring/}; done");
    for node in 0..3 {
        eventually("the node shows its new certificate", || {
            ring.try_client(node).is_some()
        });
    }
    client.expect("INCR count", ":2");

    ring.stop();
    ring.start();
    eventually("the freshest replica serves", || {
        (0..3).any(|node| ring.on(node, "serve").output().unwrap().status.success())
    });
    ring.wait();
    let mut client = ring.client(2);
    eventually("the data is back", || {
        client.ask_text("GET count") == "\"2\""
    });
    ring.check_strangers_are_refused(0);
}

#[test]
fn names_and_ipv6_addresses_serve_as_root() {
    // The third host has a name with only an IPv6 address.
    if let Some(ring) = Machines::serving("fd77::1 four-2.test six-3.test", "", stores::first()) {
        ring.check_redis();
        ring.check_strangers_are_refused(0);
        ring.client(1).expect("INCR count", ":2");
    }
}

#[test]
fn a_single_node_syncs_each_write_and_restarts_by_itself_as_root() {
    let kinds = [
        ("redis", stores::first(), "appendfsync", "always"),
        (
            "kvrocks",
            stores::kvrocks(),
            "rocksdb.write_options.sync",
            "yes",
        ),
    ];
    for (kind, store, setting, value) in kinds {
        let options = format!("--kind {kind}");
        let Some(mut ring) = Machines::serving("10.77.0.1", &options, store) else {
            continue;
        };
        ring.check_redis();
        assert_eq!(ring.store_setting(0, setting), value);
        run(&mut ring.on(0, "off dc1-a --dir"));
        run(&mut ring.on(0, "on dc1-a --dir"));
        ring.wait();
        let mut client = ring.client(0);
        eventually("writes succeed", || client.ask_text("SET other 1") == "+OK");
        client.expect("INCR count", ":2");
        ring.stop();
        ring.start();
        ring.wait();
        ring.client(0).expect("GET count", "\"2\"");
    }
}

#[test]
fn two_nodes_serve_at_named_levels_as_root() {
    let levels = "--read DC_ONE --write DC_ONE";
    if let Some(ring) = Machines::serving("10.77.0.1 10.77.0.2", levels, stores::first()) {
        ring.check_redis();
    }
}

#[test]
fn kvrocks_is_closed_and_durable_as_root() {
    if let Some(ring) = Machines::serving(ADDRESSES, "--kind kvrocks", stores::kvrocks()) {
        ring.check_redis();
        assert_eq!(ring.store_setting(2, "rocksdb.write_options.sync"), "yes");
    }
}

#[test]
fn memcached_needs_a_client_certificate_as_root() {
    let Some(ring) = Machines::serving(ADDRESSES, "--kind memcached", stores::memcached()) else {
        return;
    };
    let ask = |node, has_certificate, text| first_line(ring.tls(node, 8102, has_certificate), text);
    assert_eq!(ask(0, true, "set kept 0 0 1\r\n1\r\n"), "STORED");
    assert_eq!(ask(2, true, "get kept\r\n"), "VALUE kept 0 1");
    assert_eq!(ask(2, false, "get kept\r\n"), "");
    assert!(!first_line(ring.plain(2, 8102), "get kept\r\n").contains("VALUE"));
    ring.check_strangers_are_refused(2);
    // A client's certificate is from the ring's CA, but must not pass for a node's certificate.
    let mut client = ring.tls(2, 8443, true);
    client
        .write("GET /v1/ring HTTP/1.0\r\nHost: node\r\n\r\n")
        .unwrap();
    let mut status = [0; 12];
    client.reader().read_exact(&mut status).unwrap();
    assert!(status.ends_with(b" 403"), "{}", status.escape_ascii());
}

#[test]
fn a_directory_of_0_6_serves_as_it_is_until_it_is_closed_as_root() {
    let Some(mut ring) = Machines::new(ADDRESSES, stores::first()) else {
        return;
    };
    let ca = Authority::new("ring");
    let own = ca.issue_with(CN_NODE, |params| {
        let names = rcgen::CertificateParams::new(ring.hosts.clone()).unwrap();
        params.subject_alt_names = names.subject_alt_names;
    });
    let documents = [
        include_str!("written-by-0.6/dc1-a-0.yaml"),
        include_str!("written-by-0.6/dc1-b-0.yaml"),
        include_str!("written-by-0.6/dc1-c-0.yaml"),
    ];
    for (name, document) in RACKS.into_iter().zip(documents) {
        let dir = ring.home.path().join("ring").join(name);
        fs::create_dir_all(dir.join("tls")).unwrap();
        for (file, text) in [
            ("desired.yaml", document),
            ("tls/ca.crt", &ca.pem()),
            ("tls/tls.crt", &own.certificate),
            ("tls/tls.key", &own.key),
        ] {
            fs::write(dir.join(file), text).unwrap();
        }
    }
    ring.begin();
    ring.plain(0, 8102).expect("INCR count", ":1");
    assert!(ring.answers_any_peer(1));
    assert!(ring.read("0.log").contains("Close an open ring"));
    let node = NodeDir::open(&ring.home.path().join("machines/dc1-b-0")).unwrap();
    assert!(!node.desired().log.is_durable);

    ring.at_desk("close --dir ring");
    ring.shell("cp -r ring/dc1-* machines");
    for node in 0..3 {
        eventually("the node is closed", || {
            ring.try_client(node).is_some() && !ring.answers_any_peer(node)
        });
        ring.check_strangers_are_refused(node);
    }
    ring.client(2).expect("INCR count", ":2");
}

#[test]
fn the_status_warns_of_an_expired_certificate_as_root() {
    let Some(ring) = Machines::new("10.77.0.1", stores::first()) else {
        return;
    };
    ring.at_desk("write --dir ring 10.77.0.1");
    let status = || {
        let mut status = ring.network.desk.command(PROGRAM, ring.home.path());
        let output = status.args(["status", "--dir", "ring"]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(!status().contains("renew"));
    let expired = Authority::new("ring").issue_expired(CN_NODE).certificate;
    fs::write(ring.home.path().join("ring/dc1-a-0/tls/tls.crt"), expired).unwrap();
    assert!(status().contains("valid until 2001-01-01"), "{}", status());
}
