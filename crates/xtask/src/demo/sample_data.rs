//! Writes numbered keys with predictable values, and checks them later.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};

use super::client::{Client, OK};

/// How many keys one `MSET` or `MGET` has.
const BATCH: usize = 500;
/// How long a key may take to reach a rack that the write did not wait for.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);
const READ_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub(super) struct SampleData {
    /// The start time of this demo, in seconds. It is part of every value, so that the data of an
    /// earlier demo cannot hide a lost write.
    run: u64,
}

impl SampleData {
    pub(super) fn new() -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self { run: now.as_secs() }
    }

    /// Writes one key, and returns whether the ring acknowledged the write.
    pub(super) fn write(self, client: &mut Client, key: u32) -> Result<bool> {
        Ok(client.ask(&format!("SET {}", self.pair(key)))? == OK)
    }

    /// Writes all keys; every write must be acknowledged.
    pub(super) fn fill(self, client: &mut Client, keys: &[u32]) -> Result<()> {
        for batch in keys.chunks(BATCH) {
            let pairs: Vec<_> = batch.iter().map(|&key| self.pair(key)).collect();
            let answer = client.ask(&format!("MSET {}", pairs.join(" ")))?;
            ensure!(answer == OK, "the ring refused a write: {answer}");
        }
        Ok(())
    }

    /// The keys that are missing in the client's rack, or have a wrong value there.
    pub(super) fn missing(self, client: &mut Client, keys: &[u32]) -> Result<Vec<u32>> {
        let begun = Instant::now();
        loop {
            let missing = self.read(client, keys);
            if missing.as_ref().is_ok_and(Vec::is_empty) || begun.elapsed() > REPLICATION_TIMEOUT {
                return missing;
            }
            std::thread::sleep(READ_BACKOFF);
        }
    }

    fn read(self, client: &mut Client, keys: &[u32]) -> Result<Vec<u32>> {
        let mut missing = Vec::new();
        for batch in keys.chunks(BATCH) {
            let names: Vec<_> = batch.iter().copied().map(name).collect();
            let answer = client.ask(&format!("MGET {}", names.join(" ")))?;
            missing.extend(self.wrong(batch, &answer)?);
        }
        Ok(missing)
    }

    /// The keys with an unexpected value in the answer of their `MGET`.
    fn wrong(self, keys: &[u32], answer: &str) -> Result<Vec<u32>> {
        let values: Vec<_> = answer.split(',').map(|it| it.trim_matches('"')).collect();
        ensure!(
            values.len() == keys.len() && !values.contains(&"ERROR"),
            "the ring refused a read: {answer}"
        );
        let pairs = keys.iter().copied().zip(values);
        Ok(pairs
            .filter_map(|(key, value)| (value != self.value(key)).then_some(key))
            .collect())
    }

    fn pair(self, key: u32) -> String {
        format!("{} {}", name(key), self.value(key))
    }

    /// A key's value. It differs for every key, so that an answer for the wrong key is detected.
    fn value(self, key: u32) -> String {
        format!("value-{key}-{}", self.run)
    }
}

fn name(key: u32) -> String {
    format!("demo:{key}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_differ_and_a_wrong_one_is_told() {
        let wrong = |answer| SampleData { run: 7 }.wrong(&[3, 4], answer);
        assert!(wrong(r#""value-3-7","value-4-7""#).unwrap().is_empty());
        assert_eq!(wrong(r#""value-4-7","value-3-7""#).unwrap(), [3, 4]);
        assert_eq!(wrong(r#""value-3-7",NULL"#).unwrap(), [4]);
        assert_eq!(wrong(r#""value-3-6","value-4-7""#).unwrap(), [3]);
        wrong(r#"ERROR,"ERR no quorum""#).unwrap_err();
        wrong(r#""value-3-7""#).unwrap_err();
    }
}
