//! Reserves free ports of 127.0.0.1 for programs that bind them later.
//!
//! A port that the kernel chooses is reserved only while its socket stays open: any outgoing
//! connection may take it afterwards. So these ports lie below the ephemeral range, which outgoing
//! connections use.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, bail};

const ALL: Range<u16> = 11_000..32_000;
const PER_BLOCK: u16 = 1000;

/// Returns `count` consecutive free ports, which no other process on this machine gets from this
/// function while this process runs.
pub fn free(count: u16) -> Result<Range<u16>> {
    static OWN: Mutex<Option<Block>> = Mutex::new(None);
    match &mut *OWN.lock().unwrap_or_else(PoisonError::into_inner) {
        Some(block) => block.take(count),
        none => none.insert(Block::claim()?).take(count),
    }
}

/// The block of ports that one process has reserved.
struct Block {
    ports: Range<u16>,
    next: u16,
    /// A UDP socket bound to the first port. It acts as a lock, which shows other processes that
    /// the block is taken.
    _claim: UdpSocket,
}

impl Block {
    fn claim() -> Result<Self> {
        let found = ALL.step_by(PER_BLOCK.into()).find_map(|first| {
            Some(Self {
                ports: first..first + PER_BLOCK,
                next: first,
                _claim: UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?,
            })
        });
        found.context("all blocks of ports are taken: run fewer test programs at a time")
    }

    fn take(&mut self, count: u16) -> Result<Range<u16>> {
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let Range { start, end } = self.ports;
        for first in (self.next..end).chain(start..self.next) {
            if count <= end - first && (first..first + count).all(is_free) {
                self.next = first + count;
                return Ok(first..self.next);
            }
        }
        bail!("no {count} ports in a row are free from {start} to {end}: end what listens there")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_given_twice_or_while_it_is_bound() -> Result<()> {
        let (mut own, other) = (Block::claim()?, Block::claim()?);
        let (first, second) = (own.take(4)?, own.take(4)?);
        assert!(first.len() == 4 && first.end <= second.start);
        assert!(!other.ports.contains(&first.start));
        let bound = own.next + 1;
        let _held_by_us_or_another = TcpListener::bind((Ipv4Addr::LOCALHOST, bound));
        assert!(own.take(4)?.start > bound);
        own.take(PER_BLOCK).unwrap_err();
        for _ in 0..PER_BLOCK {
            let ports = own.take(3)?;
            assert!(own.ports.start <= ports.start && ports.end <= own.ports.end);
        }
        Ok(())
    }
}
