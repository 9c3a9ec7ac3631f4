//! The access file, and TLS for clients and peers.

mod member;

mod clients;
mod file;
mod peers;
