//! Starts a test ring with a given number of racks and nodes per rack. Hash tags are enabled. If
//! the ring has several racks, it uses leader-based replication.

use std::ops::{Deref, DerefMut};
use std::path::Path;

use dynomite_protocol::access::AccessFile;
use dynomite_protocol::acl::password_hash;
use dynomite_protocol::order::OrderRole;
use dynomite_rig::{
    Connection, Node, Ring, Shape, Store, WAIT_TIMEOUT, digest, eventually, stores,
};

use crate::{FLUSH, engine};

/// The two ring sizes that most tests use, as `(racks, nodes per rack)`. The first ring has two
/// tokens without replicas. The second ring has one token with a leader and followers.
pub const BOTH_KINDS: [(usize, usize); 2] = [(1, 2), (3, 1)];

pub struct Grid {
    ring: Ring,
    per_rack: usize,
}

impl Grid {
    /// Starts a ring of each size in `shapes`, one after the other, with the default store.
    pub fn each(shapes: &[(usize, usize)]) -> impl Iterator<Item = Self> {
        let program = stores::first();
        let start = move |shape: &(usize, usize)| Some(Self::start(program.as_ref()?, *shape));
        shapes.iter().filter_map(start)
    }

    pub fn start(program: &Path, (racks, per_rack): (usize, usize)) -> Self {
        const TOKENS: [u32; 2] = [1000, u32::MAX / 2 + 1000];
        println!("{racks} racks of {per_rack} with {}", program.display());
        let level = if racks > 2 { "safe_quorum" } else { "one" };
        let settings = format!(
            "{FLUSH}  hash_tag: \"{{}}\"\n  read_consistency: dc_{level}\n  write_consistency: dc_{level}\n"
        );
        let shape = Shape::new(racks, &TOKENS[..per_rack]).with_timeout(WAIT_TIMEOUT / 8);
        let shape = if racks > 1 { shape } else { shape.classical() };
        let ring = Ring::start(&engine(), program, shape.with_settings(settings.leak()));
        ring.wait_until_serving();
        Self { ring, per_rack }
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.members().len()
    }

    /// The node with this index, modulo the number of nodes.
    pub fn node(&self, index: usize) -> &Node {
        self.ring.node(index % self.all().end)
    }

    pub fn client(&self, index: usize) -> Connection {
        self.node(index).client()
    }

    /// A store that belongs to no ring, and a client of it.
    pub fn bare_store(&self, program: &Path, name: &str) -> (Store, Connection) {
        let store = self.ring.bare_store(program, name);
        let client = Connection::to(store.address()).unwrap();
        (store, client)
    }

    /// Gives all nodes these users, and waits until every node has loaded them.
    pub fn set_users(&self, users: &str) {
        self.set_access(&AccessFile {
            id: password_hash(users.as_bytes()),
            users: users.into(),
            ..AccessFile::default()
        });
    }

    /// Waits until a node of a ring with one token is the leader, and returns that node. The other
    /// nodes need not follow it yet.
    pub fn leader(&self) -> usize {
        let mut found = None;
        eventually("a node leads", || {
            found = self
                .all()
                .find(|it| self.facts(*it).role == OrderRole::Leader);
            found.is_some()
        });
        found.unwrap()
    }

    /// For each node of a rack, a hash tag (with its braces) whose keys belong to that node.
    pub fn tags(&self) -> Vec<String> {
        let mut client = self.client(0);
        let mut tag_of = |node: usize| {
            let mut tags = (0..200).map(|number| format!("{{t{number}}}"));
            let found = tags.find(|tag| {
                client.expect(&format!("SET {tag} 1"), "+OK");
                // Send `DBSIZE` to wait until this rack's stores have the write. That works because
                // `DBSIZE` reads those stores directly.
                client.ask(&["DBSIZE"]);
                let is_there =
                    self.per_rack == 1 || self.store(node).ask(&["GET", tag]).text() == "1";
                client.expect(&format!("DEL {tag}"), ":1");
                is_there
            });
            found.unwrap()
        };
        (0..self.per_rack).map(&mut tag_of).collect()
    }

    /// Waits until all stores are equal, with a digest that supports all types of Kvrocks.
    pub fn wait_until_equal(&self) {
        self.wait_until_equal_by(&[], digest::of_store);
    }
}

impl Deref for Grid {
    type Target = Ring;

    fn deref(&self) -> &Ring {
        &self.ring
    }
}

impl DerefMut for Grid {
    fn deref_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }
}
