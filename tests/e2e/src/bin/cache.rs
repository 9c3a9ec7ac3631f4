//! A memcached client that fills a cache, changes it until its standard input closes, and then
//! reads every item through every target address. It prints the counts of successes and failures
//! twice: for the changes, and for the final reads.
//!
//! Half of the items never change. The other half are overwritten or deleted in turn. The changes
//! are slow, so that a later write does not hide a stale value that reappears.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::Parser;
use dynomite_e2e::dial::{Dial, Stream};
use dynomite_e2e::{Tally, stop_flag};

/// The interval between two pipelines of changes.
const PIPELINE_INTERVAL: Duration = Duration::from_millis(25);
const CHANGED_AT_ONCE: usize = 20;
const READ_AT_ONCE: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_TIMEOUT: Duration = Duration::from_mins(1);
const EXAMPLES: usize = 10;

type Connection = BufReader<Box<dyn Stream>>;

#[derive(Parser)]
struct Arguments {
    /// The number of items, in thousands
    thousands: usize,
    #[arg(required = true, value_delimiter = ',')]
    targets: Vec<String>,
}

struct Cache {
    targets: Vec<String>,
    target: usize,
    connection: Option<Connection>,
    /// The version of each item; `None` while it is deleted.
    versions: Vec<Option<usize>>,
    tally: Tally,
}

fn main() -> Result<()> {
    let Arguments { thousands, targets } = Arguments::parse();
    let count = thousands * 1000;
    let all = |step| (0..count).step_by(step).map(move |it| it..it + step);
    let ended = stop_flag::until_input_ends(3600);
    let mut cache = Cache {
        targets,
        target: 0,
        connection: None,
        versions: vec![Some(0); count],
        tally: Tally::default(),
    };
    all(READ_AT_ONCE).try_for_each(|keys| cache.write(&keys.collect::<Vec<_>>()))?;
    cache.tally = Tally::default();
    println!("started");
    for (version, keys) in (1..usize::MAX).zip(all(CHANGED_AT_ONCE).cycle()) {
        if ended.load(Ordering::Relaxed) {
            break;
        }
        cache.check(keys.clone())?;
        let changed: Vec<_> = keys.filter(|key| key % 4 < 2).collect();
        for &key in &changed {
            let deletes = key % 4 == 0 && cache.versions[key].is_some();
            cache.versions[key] = (!deletes).then_some(version);
        }
        cache.write(&changed)?;
        thread::sleep(PIPELINE_INTERVAL);
    }
    let during = std::mem::take(&mut cache.tally);
    for target in std::mem::take(&mut cache.targets) {
        (cache.targets, cache.target, cache.connection) = (vec![target], 0, None);
        all(READ_AT_ONCE).try_for_each(|keys| cache.check(keys))?;
    }
    println!("{}", serde_json::to_string(&[during, cache.tally])?);
    Ok(())
}

impl Cache {
    /// Writes these items, or deletes those that have no version. Each item's value is its version,
    /// and its memcached flags repeat its key.
    fn write(&mut self, keys: &[usize]) -> Result<()> {
        let request = |&key: &usize| match self.versions[key] {
            Some(version) => format!(
                "set {key} {key} {} 100\r\n{version:0100}\r\n",
                key % 2 * 7200
            ),
            None => format!("delete {key}\r\n"),
        };
        let requests: String = keys.iter().map(request).collect();
        self.exchange(&requests, |connection| {
            for _ in keys {
                let reply = line(connection)?;
                ensure!(
                    ["STORED", "DELETED", "NOT_FOUND"].contains(&&*reply),
                    "{reply}"
                );
            }
            Ok(())
        })?;
        self.tally.acknowledged += keys.len() as u64;
        Ok(())
    }

    fn check(&mut self, keys: Range<usize>) -> Result<()> {
        let names: Vec<_> = keys.clone().map(|key| key.to_string()).collect();
        let items = self.exchange(&format!("get {}\r\n", names.join(" ")), items)?;
        for key in keys {
            match (items.get(&key), self.versions[key]) {
                (None, None) => {}
                (None, Some(_)) => self.tally.lost += 1,
                (Some(item), Some(version)) if *item == (key, version) => self.tally.right += 1,
                (Some(item), version) => {
                    self.tally.wrong += 1;
                    self.note(&format!(
                        "item {key} is {item:?}, and has version {version:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Sends the requests, and after a failure retries them through the next target address. Only a
    /// success makes their outcome known.
    fn exchange<T>(
        &mut self,
        requests: &str,
        read: impl Fn(&mut Connection) -> Result<T>,
    ) -> Result<T> {
        let began = Instant::now();
        loop {
            let outcome = self.connect().and_then(|mut connection| {
                connection.get_mut().write_all(requests.as_bytes())?;
                let replies = read(&mut connection)?;
                self.connection = Some(connection);
                Ok(replies)
            });
            match outcome {
                Err(error) if began.elapsed() < RETRY_TIMEOUT => self.note(&error.to_string()),
                outcome => return outcome,
            }
            self.tally.retried += 1;
            self.target = (self.target + 1) % self.targets.len();
            thread::sleep(PIPELINE_INTERVAL);
        }
    }

    fn connect(&mut self) -> Result<Connection> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let dial = Dial {
            address: self.targets[self.target].clone(),
            ..Dial::default()
        };
        dial.connect(TIMEOUT).map(BufReader::new)
    }

    fn note(&mut self, what: &str) {
        if self.tally.examples.len() < EXAMPLES {
            let target = &self.targets[self.target];
            self.tally.examples.push(format!("{target}: {what}"));
        }
    }
}

fn line(connection: &mut Connection) -> Result<String> {
    let mut line = String::new();
    connection.read_line(&mut line)?;
    ensure!(line.ends_with('\n'), "the connection was closed");
    Ok(line.trim_end().to_owned())
}

/// Reads the reply to a `get`, and returns each item's flags and value by key.
fn items(connection: &mut Connection) -> Result<BTreeMap<usize, (usize, usize)>> {
    let mut items = BTreeMap::new();
    loop {
        let head = line(connection)?;
        match head.split(' ').collect::<Vec<_>>()[..] {
            ["END"] => return Ok(items),
            ["VALUE", key, flags, _] => {
                items.insert(key.parse()?, (flags.parse()?, line(connection)?.parse()?))
            }
            _ => bail!("{head}"),
        };
    }
}
