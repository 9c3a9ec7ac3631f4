//! Tests `access.json`, the file with the users and TLS keys, and TLS for clients and peers.

mod member;

mod clients;
mod file;
mod peers;
