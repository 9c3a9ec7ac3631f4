//! Implements Dynomite's formats and protocols, without IO. This includes key hashes, tokens, RESP,
//! the protocol between engines, `dynomite.yml` and the lists of peers ("seeds").
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `token`, `hash/`, `topology` | from a key to its token and its owners |
//! | `database` | the clients' databases, and their numbers in a store |
//! | `seeds`, `consistency`, `config/` | `dynomite.yml` and its values |
//! | `access` | `access.json`: users and TLS keys |
//! | `hidden/` | users' data and secrets, and the redaction of a store's text for messages |
//! | `acl/` | users and their rules, as in an `aclfile` of Redis |
//! | `resp/` | requests and replies of Redis |
//! | `memcached/` | requests and replies of memcached |
//! | `dnode` | the peer protocol |
//! | `received` | which numbered writes a node has, and which it has missed |
//! | `order` | one order for a token's writes: positions, and an engine's report |
//! | `applied_position` | the position that a store keeps with its data |
//! | `cursor`, `archive` | a reader's position in a log, and the entries that an archive keeps |
//! | `home` | datacenters that follow a home: epochs, and an engine's report |
//! | `ring_map`, `rescale` | rescaling: who owns a key, moves, and an engine's report |
//! | `refusals` | the requests that an engine has refused |
//! | `replication` | the replication stream between a donor and its replica |
//! | `store` | a store's `INFO`, and differences between releases of Redis and Valkey |
//! | `rdb/` | values in the RDB format, and the payloads of `DUMP` |
//! | `certificate` | the common name of a certificate |
//! | `backoff` | exponential backoff between retries |
//! | `limits` | limits of the parsers |
//!
//! Everything here is a pure function or an incremental parser over bytes. No parser allocates
//! memory for a size that a peer has merely declared. Buffers grow only with the bytes that have
//! arrived, and every parser takes its [`limits`] as an argument.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]
#[cfg(feature = "serde")]
pub mod access;
pub mod acl;
pub mod applied_position;
pub mod archive;
pub mod backoff;
#[cfg(feature = "x509")]
pub mod certificate;
pub mod config;
pub mod consistency;
pub mod cursor;
pub mod database;
pub mod dnode;
pub mod hash;
pub mod hidden;
pub mod home;
pub mod limits;
pub mod memcached;
pub mod order;
pub mod rdb;
pub mod received;
pub mod refusals;
pub mod replication;
pub mod rescale;
pub mod resp;
pub mod ring_map;
pub mod seeds;
pub mod store;
pub mod token;
pub mod topology;
