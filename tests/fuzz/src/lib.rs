//! Defines the fuzz targets of `cargo xtask fuzz`. Each target accepts arbitrary bytes, and must
//! not panic.
//!
//! | files | contents |
//! |---|---|
//! | `client_requests`, `memcached_requests`, `peer_messages`, `rdb_files`, `acl_rules` | a target, and its starting inputs |
//! | `memory_ring`, `canned_store` | real engines without sockets, and their stores |

mod acl_rules;
mod canned_store;
mod client_requests;
mod memcached_requests;
mod memory_ring;
mod peer_messages;
mod rdb_files;

use std::path::Path;
use std::{env, fs};

pub struct FuzzTarget {
    run: fn(&[u8]),
    starting_inputs: fn() -> Vec<Vec<u8>>,
}

impl FuzzTarget {
    /// Returns the fuzz target that the environment variable `DYNOMITE_FUZZ_TARGET` names. If
    /// `DYNOMITE_FUZZ_CORPUS` is set, also writes the target's seed inputs into that directory.
    pub fn prepare() -> Self {
        let new = |run, starting_inputs| Self {
            run,
            starting_inputs,
        };
        let target = match env::var("DYNOMITE_FUZZ_TARGET").as_deref() {
            Ok("requests") => new(client_requests::run, client_requests::starting_inputs),
            Ok("memcached") => new(memcached_requests::run, memcached_requests::starting_inputs),
            Ok("peers") => new(peer_messages::run, peer_messages::starting_inputs),
            Ok("rdb") => new(rdb_files::run, rdb_files::starting_inputs),
            Ok("acl") => new(acl_rules::run, acl_rules::starting_inputs),
            _ => panic!("start this program with `cargo xtask fuzz`"),
        };
        if let Some(corpus) = env::var_os("DYNOMITE_FUZZ_CORPUS") {
            for (index, input) in (target.starting_inputs)().iter().enumerate() {
                let file = Path::new(&corpus).join(format!("start-{index}"));
                fs::write(file, input).expect("the corpus can be written");
            }
        }
        target
    }

    pub fn run(&self, input: &[u8]) {
        (self.run)(input);
    }
}
