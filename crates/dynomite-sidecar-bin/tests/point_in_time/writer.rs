//! Sends numbered writes to the keys of one token, and computes which data a restore to a given
//! time may have. The check relies only on the client's clock and on the replies, never on the
//! archived writes.

use std::sync::Mutex;
use std::time::Duration;

use dynomite_rig::{Connection, Reply, SidecarRing, eventually};
use jiff::Timestamp;

const KEYS: [&str; 12] = [
    "count", "string", "list", "hash", "set", "sorted", "stream", "bits", "odd", "answer", "short",
    "renewed",
];
/// The script that performs write number `n`. It changes keys of many types, so that any lost or
/// duplicated change shows in the data. The client may retry the script after an error. The reply
/// has the values of the two keys with a TTL.
const WRITE: &str = "local n, call = tonumber(ARGV[1]), redis.call
if tonumber(call('GET', KEYS[1]) or 0) < n then
  call('INCR', KEYS[1])
  call('APPEND', KEYS[2], n .. ' ')
  call('RPUSH', KEYS[3], n)
  call('HINCRBY', KEYS[4], n, n)
  call('SADD', KEYS[5], n)
  call('ZINCRBY', KEYS[6], n, n)
  call('XADD', KEYS[7], '*', 'n', n)
  call('SETBIT', KEYS[8], n, 1)
  if call('DEL', KEYS[9]) == 0 then call('SET', KEYS[9], n) end
  local short, renewed = call('INCR', KEYS[11]), call('INCR', KEYS[12])
  if short == 1 then call('PEXPIRE', KEYS[11], 150) end
  call('PEXPIRE', KEYS[12], 700)
  call('SET', KEYS[10], short .. ' ' .. renewed)
end
return call('GET', KEYS[10])";

#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) sent: Timestamp,
    pub(super) acknowledged: Timestamp,
    /// The values of the two keys with a TTL, `short` and `renewed`, after this write.
    expiring: Vec<usize>,
}

pub(super) struct Writer {
    tag: String,
    /// The writes cycle through these databases.
    databases: &'static [u8],
    writes: Mutex<Vec<Write>>,
}

impl Writer {
    pub(super) fn new(ring: &SidecarRing, group: usize, databases: &'static [u8]) -> Self {
        let leader = ring.replicas(group).find(|it| ring.leads(*it)).unwrap();
        let (mut client, mut store) = (ring.client(leader), ring.store(leader));
        let is_own = |tag: &String| {
            client.expect(&format!("SET {tag} 1"), "+OK");
            let is_own = store.ask(&["EXISTS", tag]) == Reply::Number(1);
            client.expect(&format!("DEL {tag}"), ":1");
            is_own
        };
        let tag = ('a'..='z')
            .map(|it| format!("{{{it}}}"))
            .find(is_own)
            .unwrap();
        Self {
            tag,
            databases,
            writes: Mutex::default(),
        }
    }

    pub(super) fn writes(&self) -> Vec<Write> {
        self.writes.lock().unwrap().clone()
    }

    pub(super) fn count(&self) -> usize {
        self.writes.lock().unwrap().len()
    }

    pub(super) fn write(&self, client: &mut Connection) {
        let (at, turn) = (self.count(), self.databases.len());
        client.expect(&format!("SELECT {}", self.databases[at % turn]), "+OK");
        let mut words = vec!["EVAL".to_owned(), WRITE.to_owned(), KEYS.len().to_string()];
        words.extend(KEYS.map(|it| format!("{}{it}", self.tag)));
        words.push((at / turn + 1).to_string());
        let (sent, mut reply) = (Timestamp::now(), Reply::Nil);
        eventually("a write succeeds", || {
            client.send_words(&[&words]).unwrap();
            reply = client.reply().unwrap();
            matches!(reply, Reply::Text(_))
        });
        let acknowledged = Timestamp::now();
        let expiring = numbers(reply.text().split(' '));
        self.writes.lock().unwrap().push(Write {
            sent,
            acknowledged,
            expiring,
        });
        // Sleep between writes, so that most points in time have only one correct restore result.
        std::thread::sleep(Duration::from_millis(5));
    }

    /// Asserts that a server has exactly the writes up to `time`. Unless `keeps_expired` is set,
    /// the keys with a TTL may be missing.
    pub(super) fn check(&self, server: &mut Connection, time: Timestamp, keeps_expired: bool) {
        let writes = self.writes();
        let until = |of: fn(&Write) -> Timestamp| {
            writes.partition_point(|it| of(it).as_millisecond() <= time.as_millisecond())
        };
        let allowed = until(|it| it.acknowledged)..=until(|it| it.sent);
        let mut ask = |database: u8, request: &str| {
            server.expect(&format!("SELECT {database}"), "+OK");
            server.ask(
                &request
                    .replace('@', &self.tag)
                    .split(' ')
                    .collect::<Vec<_>>(),
            )
        };
        let counts = self
            .databases
            .iter()
            .map(|it| ask(*it, "GET @count").text());
        let found: usize = numbers(counts).iter().sum();
        assert!(
            allowed.contains(&found),
            "{time} has {found} writes to {}, not {allowed:?}",
            self.tag
        );
        for (first, database) in self.databases.iter().enumerate() {
            let what = format!("{} in database {database} at {time}", self.tag);
            let turn = self.databases.len();
            let count = (first..found).step_by(turn).count();
            check_lasting_keys(|request| ask(*database, request), count, &what);
            let own: Vec<_> = writes.iter().skip(first).step_by(turn).collect();
            for (at, key) in ["short", "renewed"].into_iter().enumerate() {
                let value = numbers([ask(*database, &format!("GET @{key}")).text()]).pop();
                let expected = own[..count].last().map(|it| it.expiring[at]);
                // If the next write still found the key, the key had not expired at `time`.
                let was_alive = own.get(count).is_some_and(|it| it.expiring[at] > 1);
                if value.is_some() || was_alive && keeps_expired {
                    assert_eq!(value, expected, "{key} of {what}");
                    let lifetime = ask(*database, &format!("PTTL @{key}"));
                    assert_ne!(lifetime, Reply::Number(-1), "{key} of {what}");
                }
            }
        }
    }
}

fn check_lasting_keys(mut ask: impl FnMut(&str) -> Reply, count: usize, what: &str) {
    let all: Vec<_> = (1..=count).collect();
    assert_eq!(numbers(ask("GET @string").text().split(' ')), all, "{what}");
    assert_eq!(numbers(ask("LRANGE @list 0 -1").texts()), all, "{what}");
    for (request, copies) in [
        ("SMEMBERS @set", 1),
        ("HGETALL @hash", 2),
        ("ZRANGE @sorted 0 -1 WITHSCORES", 2),
    ] {
        let (mut found, mut expected) = (numbers(ask(request).texts()), all.repeat(copies));
        found.sort_unstable();
        expected.sort_unstable();
        assert_eq!(found, expected, "{request} of {what}");
    }
    let stream = ask("XRANGE @stream - +");
    let values = stream.list().iter().map(|it| it.list()[1].list()[1].text());
    assert_eq!(numbers(values), all, "{what}");
    let counts = ["BITCOUNT @bits", "EXISTS @odd"].map(|it| ask(it).text());
    assert_eq!(numbers(counts), [count, count % 2], "{what}");
}

fn numbers(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<usize> {
    let present = texts.into_iter().filter(|it| !it.as_ref().is_empty());
    present.map(|it| it.as_ref().parse().unwrap()).collect()
}
