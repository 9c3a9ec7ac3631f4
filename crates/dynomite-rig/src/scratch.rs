//! Simulates a *scratch pod*, a temporary pod outside the ring that replays archived writes. It has
//! two processes: `dynomite-sidecar verify`, and the launcher that starts and stops the store.

use std::fs::File;
use std::net::IpAddr;
use std::process::{Child, Command};

use dynomite_api::contract::env::ALLOCATOR;
use dynomite_local::{Launcher, Programs};
use rustix::process::Pid;

use crate::node::print_after_failure;
use crate::{Addresses, Dir, eventually, secure_port};

/// A running scratch pod. Its processes are killed on drop.
pub struct Scratch {
    pub(crate) host: IpAddr,
    sidecar: Child,
    store: Launcher,
    dir: Dir,
}

impl Scratch {
    pub(crate) const POD: &str = "scratch";

    pub fn start(programs: &Programs) -> Self {
        let (dir, host) = (Dir::fresh(), Addresses::unused().clients.ip());
        secure_port::write_certificates(&dir, host);
        let log = File::create(dir.join("log")).unwrap();
        let log = || log.try_clone().unwrap();
        let words = format!(
            "verify --node={0} --pod-uid={0} --run-dir=. --data-dir=data --tls-dir=. --listen={host} --local={host}",
            Self::POD
        );
        let mut sidecar = Command::new(&programs.sidecar);
        sidecar
            .args(words.split(' '))
            .envs(ALLOCATOR)
            .current_dir(&*dir)
            .stderr(log());
        let mut store = Launcher::command(&programs.sidecar, "store", &dir);
        store
            .args(programs.module_options())
            .args(["--end-with-parent", "--"])
            .arg(&programs.store)
            .arg(dir.join("conf/store.conf"));
        let scratch = Self {
            host,
            store: Launcher::start(store.stdout(log()).stderr(log())).unwrap(),
            sidecar: sidecar.spawn().unwrap(),
            dir,
        };
        eventually("the scratch pod takes the key", || {
            crate::archive::hand_key(host)
        });
        scratch
    }

    pub fn sidecar(&self) -> Pid {
        Pid::from_child(&self.sidecar)
    }

    /// The process ID of the pod's store, if it is running. The store runs only during a replay.
    pub fn store(&self) -> Option<Pid> {
        self.store.program()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = self.sidecar.kill();
        let _ = self.sidecar.wait();
        print_after_failure(&self.dir.join("log"));
    }
}
