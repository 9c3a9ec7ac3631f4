//! Chooses the database in which each test case runs, and lists the cases that need databases 1 to
//! 15.

use super::commands::Likeness::{Equal, OwnWording};
use super::commands::{Group, data, session, undamaged};

pub(super) const DATABASES: [u8; 4] = [0, 1, 2, 3];

/// A configuration of the ring under test. Each test case runs in one of these configurations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// A ring with only database 0. Kvrocks has no other databases, so all its cases run here.
    OneDatabase,
    /// A rack of several nodes, with leaderless (classical) replication. It runs half of the cases
    /// that use database 0.
    Classical,
    /// The same rack after switching to leader-based replication. It runs the other half.
    SeveralNodes,
    OneNode,
}

impl Stage {
    /// The upper bound of `lot`, the random number that assigns a test case to a ring configuration
    /// and a database.
    pub(super) const LOTS: usize = 2 * DATABASES.len();

    /// The databases that one transaction, script, `MOVE` or `COPY` may use together in this ring
    /// configuration.
    pub(super) fn neighbours(self) -> &'static [u8] {
        match self {
            Self::OneDatabase | Self::Classical => &DATABASES[..1],
            Self::SeveralNodes => &DATABASES[1..],
            Self::OneNode => &DATABASES,
        }
    }

    /// The database in which a test case begins. `None` if the case does not run in this ring
    /// configuration.
    pub(super) fn database_of(self, group: &Group, syntax: &str, lot: usize) -> Option<u8> {
        let neighbours = self.neighbours();
        if group.crosses_databases {
            return (neighbours.len() > 1).then(|| neighbours[lot % neighbours.len()]);
        }
        let with_order = DATABASES.get(lot).filter(|_| !syntax.contains(" [db 0]"));
        match self {
            Self::OneDatabase => Some(0),
            Self::Classical => with_order.is_none().then_some(0),
            Self::SeveralNodes => with_order.copied(),
            Self::OneNode => Some(with_order.copied().unwrap_or(0)),
        }
    }
}

const fn crossing(group: Group) -> Group {
    Group {
        crosses_databases: true,
        ..group
    }
}

#[rustfmt::skip]
pub(super) const GROUPS: &[Group] = &[
    crossing(data(Equal, &[
        "move $key $database", "copy $key ($same|$key) [db $database] db $database [replace]",
    ])),
    // Never corrupt these requests. After a refused `SELECT`, a ring refuses the next commands too,
    // unlike a standalone store.
    undamaged(crossing(session(Equal, &[
        "select $database; type $key; {select (0|$database); (append $same x|del $same|dbsize);} [reset;] type $same",
        "flushdb [async]; {select (0|$database); [flushdb;] exists $key $key;}",
        "multi; {mset $key 1 $key 2;|move $key $database;|dbsize;|flushdb;} rename $key $key; exec",
        "watch $string! $key; select $database; [append $same x;|move $same $database;|flushdb;] [watch $key;] \
         select $database; multi; append $same y; exec",
        "blpop $list! $timeout; select $database; del $same; rpush $same x; blmove $same $list left left $timeout",
        "sort $list! by string* get string* get # alpha [store $key]; exists {$string!}",
    ]))),
    undamaged(crossing(data(OwnWording, &["eval $crossing_script (0|1 $key) $key $database; type $same"]))),
];
