//! Wraps the three replicas of a benchmarked setup, and checks that they store and fsync its
//! writes.

use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::{Result, ensure};
use dynomite_rig::{Connection, Ring, WAIT_TIMEOUT, eventually};
use rustix::process::Pid;
use tokio::time::timeout;

use super::disk::Disk;
use super::etcd::Etcd;
use super::writer::{Request, VALUE_BYTES, Writer};
use crate::candidate::Candidate;
use crate::uniform_load::CONNECTIONS;

/// The number of writes that [`Servers::check`] sends.
pub const CHECKED_WRITES: u32 = 20;

pub enum Servers {
    Ring(Rc<Ring>),
    Primary(Candidate),
    Etcd(Box<Etcd>),
}

impl Servers {
    /// Where clients connect. Call this before each measurement, because the leader changes if it
    /// is starved of CPU.
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Ring(ring) => Candidate::at_follower("ring", ring).address,
            Self::Primary(primary) => primary.address,
            Self::Etcd(etcd) => etcd.follower(),
        }
    }

    /// Writes new keys one at a time, and returns how many fsyncs all replicas did meanwhile. Also
    /// checks that each replica has these keys and the keys of the preceding load.
    pub async fn check(&self, request: Request, disk: &Disk, is_durable: bool) -> Result<u64> {
        let count = || (0..3).map(|it| disk.syncs(self.pid(it))).sum::<u64>();
        let (address, before, keys) = (self.address(), count(), CONNECTIONS + CHECKED_WRITES);
        for key in CONNECTIONS..keys {
            let mut writer = Writer::connect(address, request, key, VALUE_BYTES).await?;
            timeout(WAIT_TIMEOUT, writer.write()).await??;
        }
        let syncs = count() - before;
        ensure!(
            !is_durable || syncs >= u64::from(2 * CHECKED_WRITES),
            "{CHECKED_WRITES} writes had only {syncs} syncs; if the temporary directory is in memory, \
             set TMPDIR to a directory on a disk"
        );
        let expected = vec!["x".repeat(VALUE_BYTES); keys as usize];
        for replica in 0..3 {
            eventually("the replica has all keys", || {
                self.values(replica) == expected
            });
        }
        Ok(syncs)
    }

    fn pid(&self, replica: usize) -> Pid {
        match self {
            Self::Ring(ring) => ring.store_pid(replica),
            Self::Primary(primary) => primary.stores[replica],
            Self::Etcd(etcd) => etcd.pid(replica),
        }
    }

    fn values(&self, replica: usize) -> Vec<String> {
        let mut store = match self {
            Self::Ring(ring) => ring.store(replica),
            Self::Primary(primary) if replica == 0 => primary.client(),
            Self::Primary(primary) => {
                let role = primary.client().ask(&["ROLE"]);
                let port = role.list()[2].list()[replica - 1].list()[1].text();
                Connection::to(SocketAddr::new(primary.address.ip(), port.parse().unwrap()))
                    .unwrap()
            }
            Self::Etcd(etcd) => return etcd.values(replica),
        };
        let keys = store.ask(&["KEYS", "key:*"]).texts();
        keys.iter()
            .map(|key| store.ask(&["GET", key]).text())
            .collect()
    }
}
