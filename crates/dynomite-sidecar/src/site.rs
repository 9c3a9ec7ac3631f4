//! Defines the paths, addresses and ports of one node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use dynomite_api::contract;
use dynomite_lifecycle::ProcessName;
use dynomite_protocol::store::volume::STORE_FOLDER;

/// The directory with the control sockets of the containers' supervisor processes (the launchers).
pub(crate) fn sockets_dir(run_dir: &Path) -> PathBuf {
    run_dir.join("launch")
}

/// The path of a marker file, which shows that the supervised program `name` has failed to write to
/// the data volume.
pub(crate) fn failed_write_note(sockets: &Path, name: &str) -> PathBuf {
    sockets.join(format!("{name}.failed-write"))
}

/// The node's directories, addresses and ports.
///
/// In a pod they all have the fixed values from `dynomite_api::contract`. Outside Kubernetes,
/// several nodes can share one machine by using different directories and addresses.
#[derive(Clone, Debug)]
pub struct Site {
    /// The volume shared by the pod's containers.
    pub run_dir: PathBuf,
    pub data_dir: PathBuf,
    /// The directory with `tls.crt`, `tls.key` and `ca.crt`.
    pub tls_dir: PathBuf,
    /// The listen address of the client port, the peer port and the sidecar's two ports. An
    /// unspecified address means every address of the machine.
    pub listen: IpAddr,
    /// The listen address of the ports that only this node's own processes use. These are the
    /// engine's REST port, and the port through which the store reaches its donor.
    pub local: IpAddr,
    /// The pod's address, which changes with the pod; `None` outside Kubernetes.
    pub address: Option<IpAddr>,
    pub ports: Ports,
    /// The node's name, for the reports that are sent before the node has its configuration.
    pub node: String,
    /// The pod's UID; empty outside Kubernetes.
    pub pod_uid: String,
}

/// The ports of one node.
#[derive(Args, Clone, Copy, Debug)]
pub struct Ports {
    /// The port for Redis clients
    #[arg(long = "client-port", value_name = "PORT", default_value_t = contract::PORT_CLIENT)]
    pub(crate) client: u16,
    /// The port for the engines of other nodes
    #[arg(long = "peer-port", value_name = "PORT", default_value_t = contract::PORT_PEER)]
    pub(crate) peer: u16,
    /// The engine's REST port
    #[arg(long = "admin-port", value_name = "PORT", default_value_t = contract::PORT_ENGINE_ADMIN)]
    pub(crate) admin: u16,
    /// The plain HTTP port: probes, metrics and the read-only REST paths
    #[arg(long = "plain-port", value_name = "PORT", default_value_t = contract::PORT_PLAIN)]
    pub(crate) plain: u16,
    /// The mutual-TLS port: for the node's configuration and status report, and for replication
    #[arg(long = "secure-port", value_name = "PORT", default_value_t = contract::PORT_SECURE)]
    pub(crate) secure: u16,
    /// The loopback port through which the store replicates from its donor
    #[arg(long = "replication-port", value_name = "PORT", default_value_t = contract::PORT_REPLICATION)]
    pub replication: u16,
}

impl Default for Ports {
    fn default() -> Self {
        Self {
            client: contract::PORT_CLIENT,
            peer: contract::PORT_PEER,
            admin: contract::PORT_ENGINE_ADMIN,
            plain: contract::PORT_PLAIN,
            secure: contract::PORT_SECURE,
            replication: contract::PORT_REPLICATION,
        }
    }
}

/// The arguments that `run` and `verify` share.
#[derive(Args, Clone, Debug)]
pub struct PodArguments {
    /// The name of the node, and of its pod
    #[arg(long, env = contract::env::POD_NAME, default_value = "")]
    node: String,
    /// The pod's UID. The operator names it when it permits a node to serve or to load data, so that
    /// a later pod with the same name does not obey
    #[arg(long, env = contract::env::POD_UID, default_value = "")]
    pod_uid: String,
    /// The directory of sockets and files that the pod's processes share
    #[arg(long, default_value = contract::DIR_RUN)]
    run_dir: PathBuf,
    /// The directory for the node's data, and for backups that are downloaded for a restore
    #[arg(long, default_value = contract::DIR_DATA)]
    data_dir: PathBuf,
    /// The directory with `tls.crt`, `tls.key` and `ca.crt`
    #[arg(long, default_value = contract::DIR_TLS)]
    tls_dir: PathBuf,
    /// The address for clients, peers, the operator and probes; all addresses by default
    #[arg(long)]
    listen: Option<IpAddr>,
    /// The loopback address for traffic between this node's processes
    #[arg(long, default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    local: IpAddr,
}

impl PodArguments {
    /// The [`Site`] of a pod, with the default ports.
    pub fn site(&self) -> Site {
        // Make the paths absolute, because the store changes to its data directory at startup.
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let address = std::env::var(contract::env::POD_IP).ok();
        let address = address.and_then(|text| text.parse().ok());
        Site {
            run_dir: absolute(&self.run_dir),
            data_dir: absolute(&self.data_dir),
            tls_dir: absolute(&self.tls_dir),
            // Use the IPv6 wildcard in a pod with an IPv6 address. That wildcard also covers IPv4.
            listen: self.listen.unwrap_or(match address {
                Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
                _ => Ipv4Addr::UNSPECIFIED.into(),
            }),
            local: self.local,
            address,
            ports: Ports::default(),
            node: self.node.clone(),
            pod_uid: self.pod_uid.clone(),
        }
    }
}

impl Site {
    pub fn store_dir(&self) -> PathBuf {
        self.data_dir.join(STORE_FOLDER)
    }

    /// A marker file that exists once the store has failed to write to disk.
    pub(crate) fn failed_write_note(&self) -> PathBuf {
        failed_write_note(&sockets_dir(&self.run_dir), ProcessName::Store.name())
    }

    /// The path of the store's socket while the node has no proof. The engine does not connect to
    /// this path.
    pub fn store_private_socket(&self) -> PathBuf {
        self.run_dir.join("private/store.sock")
    }

    /// The path of the store's socket while the node has a proof. The engine connects to this path.
    pub fn store_socket(&self) -> PathBuf {
        self.run_dir.join("store.sock")
    }

    /// The file with the downloaded (staged) backup for the restore with this UID.
    pub fn staged(&self, restore: &str) -> PathBuf {
        self.restore_dir().join(format!("{restore}.rdb"))
    }

    /// The file with the store's data from before the restore with this UID, kept for a rollback.
    pub(crate) fn previous(&self, restore: &str) -> PathBuf {
        self.restore_dir().join(format!("{restore}.previous.rdb"))
    }

    /// The directory for the files of restores. Each file name begins with its restore's UID.
    pub fn restore_dir(&self) -> PathBuf {
        self.data_dir.join(".dynomite/restore")
    }

    pub fn launcher_socket(&self, process: ProcessName) -> PathBuf {
        sockets_dir(&self.run_dir).join(format!("{}.sock", process.name()))
    }

    pub fn store_conf(&self) -> PathBuf {
        self.run_dir.join("conf/store.conf")
    }

    pub(crate) fn engine_conf(&self) -> PathBuf {
        self.run_dir.join("conf/dynomite.yml")
    }

    /// The file with the engine's users and keys. The engine expects it next to its configuration
    /// file.
    pub(crate) fn access_file(&self) -> PathBuf {
        self.engine_conf()
            .with_file_name(dynomite_protocol::access::ACCESS_FILE)
    }

    /// The socket at which the running sidecar serves the kubectl plugin.
    pub fn keys_socket(&self) -> PathBuf {
        self.run_dir.join("private/keys.sock")
    }

    /// The file with the ring's CA, for administrators who run a client in the store's container.
    pub(crate) fn authorities(&self) -> PathBuf {
        self.run_dir.join("ca.crt")
    }

    /// The file with the key that Netflix's engine uses to encrypt traffic between peers.
    pub(crate) fn netflix_key(&self) -> PathBuf {
        self.run_dir.join("conf/dynomite.pem")
    }

    /// The socket at which an engine with passwords or TLS serves this node's own processes.
    pub fn engine_socket(&self) -> PathBuf {
        self.run_dir.join("engine.sock")
    }

    /// The engine's REST interface.
    pub(crate) fn admin(&self) -> SocketAddr {
        SocketAddr::new(self.local, self.ports.admin)
    }

    /// A second address for the plain HTTP port, if `listen` does not cover loopback. The engine
    /// needs it, because the sidecar gives the seeds only to callers on loopback.
    pub(crate) fn plain_port_on_loopback(&self) -> Option<SocketAddr> {
        let is_covered = self.listen.is_unspecified() || self.listen.is_loopback();
        (!is_covered).then_some(SocketAddr::new(self.local, self.ports.plain))
    }

    pub fn replication(&self) -> SocketAddr {
        SocketAddr::new(self.local, self.ports.replication)
    }

    /// The address at which the engine acts as a Redis primary for its own store, to send the store
    /// the replicated writes.
    pub(crate) fn feed(&self) -> SocketAddr {
        SocketAddr::new(self.local, contract::PORT_STORE_FEED)
    }

    /// The engine's client port, as this node's own processes reach it.
    pub fn client(&self) -> SocketAddr {
        self.open_to_others(self.ports.client)
    }

    /// The engine's peer port, as this node's own processes reach it.
    pub(crate) fn peer(&self) -> SocketAddr {
        self.open_to_others(self.ports.peer)
    }

    fn open_to_others(&self, port: u16) -> SocketAddr {
        let host = if self.listen.is_unspecified() {
            self.local
        } else {
            self.listen
        };
        SocketAddr::new(host, port)
    }
}
