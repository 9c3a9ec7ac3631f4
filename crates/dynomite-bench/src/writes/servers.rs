//! Starts rings and a primary with the same settings.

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

    /// Starts a ring whose engines poll their seed list once a second, as they do in pods.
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

/// A ring of three nodes for each contender, and a primary.
pub(super) struct Servers {
    pub(super) rings: Vec<(&'static str, Rc<Ring>)>,
    pub(super) primary: Candidate,
}

impl Servers {
    pub(super) fn start(bench: &WritesBench<'_>, settings: &Settings) -> Self {
        // Kvrocks always has files.
        let kvrocks = settings.credentials().and(bench.kvrocks.as_ref());
        let start = |it: &Contender| (it.name, settings.ring(it, Shape::THREE_AT_QUORUM));
        Self {
            rings: bench.engines.iter().chain(kvrocks).map(start).collect(),
            primary: Candidate::primary(&bench.engines[0].store, settings.credentials(), ""),
        }
    }

    /// Returns the candidates, with clients at a follower. Each call finds the followers again,
    /// because the leader changes if it is starved of CPU.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let credentials = self.primary.credentials.as_ref();
        let rings = self
            .rings
            .iter()
            .map(|(name, ring)| Candidate::at_follower(name, ring).requiring(credentials));
        rings.chain([self.primary.clone()]).collect()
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

    /// The comparison is fair only if the primary waits once for each pipeline of writes. `write` returns
    /// how many writes it has sent.
    pub(super) fn check_primary(&self, pipeline: usize, write: impl FnOnce(&Candidate) -> usize) {
        self.primary.client().expect("CONFIG RESETSTAT", "+OK");
        let writes = write(&self.primary);
        let counted = self.primary.client().ask_text("INFO commandstats");
        for (command, calls) in [("set", writes), ("wait", writes / pipeline)] {
            let line = format!("cmdstat_{command}:calls={calls},");
            assert!(counted.contains(&line), "no {line} in {counted}");
        }
    }
}

/// A memory size such as `VmRSS`, in MiB, of the engine for which it is largest.
pub(super) fn mebibytes(ring: &Ring, field: &str) -> f64 {
    let sizes = ring
        .members()
        .iter()
        .map(|it| usage::kibibytes(it.node.pid(), field));
    f64::from(u32::try_from(sizes.max().unwrap()).unwrap()) / 1024.0
}
