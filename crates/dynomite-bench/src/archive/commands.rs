//! Generates writes with random values for the benchmark of the log archive. The other benchmarks'
//! values repeat one letter, so the archive would compress them to almost nothing.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{Read as _, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_rig::Connection;

use crate::uniform_load::Workload;

/// The commands repeat after this many bytes. That is far larger than the compression window, so
/// the repetition does not help the compression.
const CYCLE_BYTES: usize = 8 << 20;

pub struct Commands {
    load: Workload,
    pipelines: Vec<Vec<u8>>,
}

impl Commands {
    /// Prepares the `SET` commands for a load. Their random values are in Base64, so they compress
    /// by a quarter.
    pub fn new(load: Workload) -> Self {
        let (random, bytes) = (RandomState::new(), load.bytes);
        let pipeline = |first: usize| {
            let mut text = Vec::new();
            for key in first..first + load.pipeline as usize {
                let noise =
                    (0..bytes.div_ceil(8)).flat_map(|it| random.hash_one((key, it)).to_le_bytes());
                let value = &STANDARD.encode(noise.collect::<Vec<_>>())[..bytes];
                write!(
                    text,
                    "*3\r\n$3\r\nSET\r\n$16\r\nkey:{key:012}\r\n${bytes}\r\n{value}\r\n"
                )
                .unwrap();
            }
            text
        };
        let firsts = (0..CYCLE_BYTES / bytes).step_by(load.pipeline as usize);
        Self {
            load,
            pipelines: firsts.map(pipeline).collect(),
        }
    }

    /// Sends writes until `is_enough` returns true for the number of writes sent, and returns that
    /// number.
    pub fn send(&self, connect: impl Fn() -> Connection, is_enough: impl Fn(u32) -> bool) -> u32 {
        let mut clients: Vec<_> = (0..self.load.connections).map(|_| connect()).collect();
        let expected = b"+OK\r\n".repeat(self.load.pipeline as usize);
        let (mut replies, mut pipelines) = (expected.clone(), self.pipelines.iter().cycle());
        let mut sent = 0;
        loop {
            let is_last = is_enough(sent);
            for client in &mut clients {
                if sent > 0 {
                    client.reader().read_exact(&mut replies).unwrap();
                    assert!(
                        replies == expected,
                        "{}{:?}",
                        replies.escape_ascii(),
                        client.line()
                    );
                }
                if !is_last {
                    client.write(pipelines.next().unwrap()).unwrap();
                }
            }
            if is_last {
                return sent;
            }
            sent += self.load.connections * self.load.pipeline;
        }
    }
}
