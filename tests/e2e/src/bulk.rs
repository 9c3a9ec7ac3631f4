//! Writes and verifies a large amount of incompressible data. Each value is derived from its key,
//! so a reader can verify it without a copy.

use anyhow::{Context as _, Result, ensure};
use redis::ConnectionLike;

use crate::chaos::ChaosRandom;

const VALUE_BYTES: u64 = 16 << 10;
const KEYS_PER_MEBIBYTE: u64 = (1 << 20) / VALUE_BYTES;

fn entries(mebibyte: u64) -> impl Iterator<Item = (String, Vec<u8>)> {
    (0..KEYS_PER_MEBIBYTE).map(move |index| {
        let mut random = ChaosRandom::new(mebibyte * KEYS_PER_MEBIBYTE + index);
        let key = format!("bulk:{:016x}", random.number());
        let mut value = Vec::new();
        for _ in 0..VALUE_BYTES / 8 {
            value.extend_from_slice(&random.number().to_le_bytes());
        }
        (key, value)
    })
}

/// Writes `mebibytes` of data, with keys in random order.
pub fn write(connection: &mut dyn ConnectionLike, mebibytes: u64) -> Result<()> {
    (0..mebibytes).try_for_each(|mebibyte| {
        let mut requests = redis::pipe();
        for (key, value) in entries(mebibyte) {
            requests.set(key, value);
        }
        requests
            .exec(connection)
            .with_context(|| format!("writing mebibyte {mebibyte}"))
    })
}

/// Fails unless every value of [`write()`] is there.
pub fn check(connection: &mut dyn ConnectionLike, mebibytes: u64) -> Result<()> {
    for mebibyte in 0..mebibytes {
        let (keys, written): (Vec<_>, Vec<_>) = entries(mebibyte).unzip();
        let read: Vec<Vec<u8>> = redis::cmd("MGET").arg(keys).query(connection)?;
        ensure!(read == written, "mebibyte {mebibyte} differs");
    }
    Ok(())
}
