//! Starts the rings and the Redis primary that are compared, all with the same settings.

use std::rc::Rc;
use std::time::Duration;

use dynomite_rig::{Ring, Shape, usage};

use super::{Contender, WritesBench};
use crate::candidate::Candidate;
use crate::credentials::Credentials;

pub(super) enum Settings {
    Bare,
    /// TLS, a password and append-only files, as in the README's example ring.
    Readme(Rc<Credentials>),
}

impl Settings {
    pub(super) fn of_readme() -> Self {
        Self::Readme(Rc::new(Credentials::new()))
    }

    pub(super) fn credentials(&self) -> Option<&Rc<Credentials>> {
        match self {
            Self::Bare => None,
            Self::Readme(credentials) => Some(credentials),
        }
    }

    /// Starts a ring whose engines poll their list of peers once a second, as they do in pods.
    pub(super) fn ring(
        &self,
        Contender { engine, store, .. }: &Contender,
        shape: Shape,
    ) -> Rc<Ring> {
        let shape = shape.polling_every(Duration::from_secs(1));
        let Self::Readme(credentials) = self else {
            return Rc::new(Ring::start(engine, store, shape));
        };
        let ring = Ring::start(engine, store, shape.on_volumes());
        credentials.require_at(&ring);
        Rc::new(ring)
    }
}

/// The servers that are compared: a ring of three nodes for each engine and store under test, and a
/// Redis primary with two replicas.
pub(super) struct Servers {
    pub(super) rings: Vec<(&'static str, Rc<Ring>)>,
    primary: Candidate,
}

impl Servers {
    pub(super) fn start(bench: &WritesBench<'_>, settings: &Settings) -> Self {
        // Include Kvrocks only in the runs with persistence, because it always writes files.
        let kvrocks = settings.credentials().and(bench.kvrocks.as_ref());
        let start = |it: &Contender| (it.name, settings.ring(it, Shape::THREE_AT_QUORUM));
        Self {
            rings: bench.engines.iter().chain(kvrocks).map(start).collect(),
            primary: Candidate::primary(&bench.engines[0].store, settings.credentials(), ""),
        }
    }

    /// Returns the setups to measure. In each ring, clients connect to a follower. Each call finds
    /// the followers again, because the leader changes if it is starved of CPU.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let credentials = self.primary.credentials.as_ref();
        let rings = self
            .rings
            .iter()
            .map(|(name, ring)| Candidate::at_follower(name, ring).requiring(credentials));
        rings.chain(self.primaries()).collect()
    }

    /// The baselines: the primary with clients that do not wait for a replica, and with clients
    /// that do.
    pub(super) fn primaries(&self) -> [Candidate; 2] {
        [self.primary.clone(), self.primary.with_wait()]
    }

    /// Sets the consistency level of reads. It applies to connections that are opened later.
    pub(super) fn set_read_level(&self, level: &str) {
        for member in self.rings.iter().flat_map(|(_, ring)| ring.members()) {
            let (status, body) = member
                .node
                .try_get(&format!("/set_consistency/read/{level}"));
            assert_eq!(status, 200, "{body}");
        }
    }

    /// Checks that the waiting clients send exactly one `WAIT` for each pipeline of writes, because
    /// only then is the comparison fair. `write` sends the writes, and returns their number.
    pub(super) fn check_primary(&self, pipeline: usize, write: impl FnOnce(&Candidate) -> usize) {
        self.primary.client().expect("CONFIG RESETSTAT", "+OK");
        let writes = write(&self.primary.with_wait());
        let counted = self.primary.client().ask_text("INFO commandstats");
        for (command, calls) in [("set", writes), ("wait", writes / pipeline)] {
            let line = format!("cmdstat_{command}:calls={calls},");
            assert!(counted.contains(&line), "no {line} in {counted}");
        }
    }
}

/// The highest value of a memory field such as `VmRSS` among the ring's engines, in MiB.
pub(super) fn mebibytes(ring: &Ring, field: &str) -> f64 {
    let sizes = ring
        .members()
        .iter()
        .map(|it| usage::kibibytes(it.node.pid(), field));
    f64::from(u32::try_from(sizes.max().unwrap()).unwrap()) / 1024.0
}
