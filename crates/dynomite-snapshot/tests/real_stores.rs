//! Tests that no key changes when a real store's snapshot is re-sharded or converted to commands,
//! and then loaded again.
//!
//! Runs with every store that `DYNOMITE_STORES` lists (paths separated by colons), or else with the
//! `redis-server` and `valkey-server` on the `PATH`. On a machine without any store, the tests
//! report that and check nothing. The files in `fixtures/` are checked everywhere.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use bytes::BytesMut;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser};
use dynomite_protocol::token::Token;
use dynomite_rig::{Answer, Connection, Dir, Store, stores};
use dynomite_snapshot::commands::Commands;
use dynomite_snapshot::filter::Filter;
use dynomite_snapshot::rdb::{Checksum, Summary, ValueType, Verifier};
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;

/// A Lua script that creates values of every type. Their sizes lie both below and above the
/// thresholds at which stores change the encoding.
const FILL: &str = r"
for i = 1, 400 do
  local n = tostring(i)
  redis.call('SET', 'string:' .. n, string.rep(n, i))
  redis.call('SET', string.rep('long-key-', i % 30) .. n, i)
  redis.call('SET', 'binary:' .. string.char(i % 256, 0, 255, 13, 10) .. n, string.char(0, i % 256))
  redis.call('PEXPIREAT', 'string:' .. n, 4102444800000 + i)
end
for i = 1, 40 do
  for j = 1, i * i do
    local v = (j % 3 == 0) and tostring(j * 1000003) or string.rep('v', j % 90)
    redis.call('RPUSH', 'list:' .. i, v)
    redis.call('SADD', 'set:' .. i, v .. j)
    redis.call('SADD', 'integers:' .. i, j * 2 ^ (i % 40))
    redis.call('HSET', 'hash:' .. i, 'f' .. j, v)
    redis.call('ZADD', 'zset:' .. i, j / 7, v .. j)
    redis.call('PFADD', 'hll:' .. i, j)
    redis.call('XADD', 'stream:' .. i, i .. '-' .. j, 'f', v, 'g' .. (j % 5), j)
  end
  redis.call('XGROUP', 'CREATE', 'stream:' .. i, 'group', '0')
  redis.call('XREADGROUP', 'GROUP', 'group', 'c' .. i, 'COUNT', i, 'STREAMS', 'stream:' .. i, '>')
  redis.call('XDEL', 'stream:' .. i, i .. '-1', i .. '-3')
end
redis.call('RPUSH', 'list:huge', string.rep('x', 3000000), 'y')
redis.call('SETBIT', 'bitmap', 20000000, 1)
return redis.call('DBSIZE')
";

/// A Lua script that lists all keys with their types and expiry times. Before Redis 7, it lists
/// only whether a key expires.
const LIST: &str = r"
local cursor, found = '0', {}
repeat
  local reply = redis.call('SCAN', cursor, 'COUNT', 1000)
  cursor = reply[1]
  for _, key in ipairs(reply[2]) do
    found[#found + 1] = key
    local expiry = redis.pcall('PEXPIRETIME', key)
    if type(expiry) == 'table' then expiry = redis.call('PTTL', key) > 0 end
    found[#found + 1] = redis.call('TYPE', key).ok .. ' ' .. tostring(expiry)
  end
until cursor == '0'
return found
";

/// Starts a server, with a file to load if one is given.
fn start(server: &Path, rdb: Option<&[u8]>) -> (Store, Dir) {
    let dir = Dir::fresh();
    if let Some(rdb) = rdb {
        fs::write(dir.join("store.rdb"), rdb).unwrap();
    }
    (Store::start(server, &dir, "store"), dir)
}

/// Sends a request with binary arguments, and asserts that it succeeds.
fn ask(client: &mut Connection, words: &[&[u8]]) -> Answer {
    client.send_words(&[words]).unwrap();
    let answer = client.next_answer().unwrap().unwrap();
    assert_eq!(answer.error(), None, "{}", words[0].escape_ascii());
    answer
}

/// Each key with its type, its expiry, and a digest of its value.
fn contents(store: &Store) -> BTreeMap<Vec<u8>, [Answer; 2]> {
    let client = &mut store.client();
    let listed = ask(client, &[b"EVAL", LIST.as_bytes(), b"0"]);
    let entries = listed.elements().as_chunks().0.iter().map(|[key, facts]| {
        let key = key.clone().into_bytes();
        let digest = ask(client, &[b"DEBUG", b"DIGEST-VALUE", &key]);
        (key, [facts.clone(), digest])
    });
    entries.collect()
}

fn verify(rdb: &[u8]) -> Summary {
    let mut verifier = Verifier::new(Timestamp::now());
    for piece in rdb.chunks(100_000) {
        verifier.update(piece).expect("a store wrote it");
    }
    verifier.finish().expect("a store wrote it")
}

/// The snapshot as commands, all of which are for database 0.
fn commands(rdb: &[u8]) -> Vec<Request> {
    let mut out = BytesMut::new();
    let mut commands = Commands::new(16 << 20);
    for piece in rdb.chunks(100_000) {
        commands.push(piece, &mut out).expect("in order");
    }
    commands.finish(&mut out).expect("whole");
    let limits = Limits {
        max_bytes: usize::MAX,
        max_args: 1000,
    };
    let mut parser = RequestParser::default();
    let mut all = Vec::new();
    while let Some(request) = parser.parse(&mut out, &limits).expect("RESP") {
        all.push(request);
    }
    all
}

#[test]
fn stores_take_what_was_filtered_or_written_as_commands_and_nothing_is_lost() {
    for server in stores::releases() {
        let (store, dir) = start(&server, None);
        ask(&mut store.client(), &[b"EVAL", FILL.as_bytes(), b"0"]);
        store.client().expect("SAVE", "+OK");
        let dump = fs::read(dir.join("store.rdb")).unwrap();
        let original = contents(&store);
        let summary = verify(&dump);
        assert_eq!(summary.checksum, Checksum::Right);
        let counts = summary.counts();
        assert_eq!(counts.total(), original.len() as u64);
        let value = |key: &str| &original[key.as_bytes()];
        assert_ne!(
            value("list:1"),
            value("list:2"),
            "digests tell values apart"
        );
        assert_eq!(counts.expiring, 400);
        assert_eq!(
            (
                counts.keys[&ValueType::Stream],
                counts.keys[&ValueType::List]
            ),
            (40, 41)
        );

        let (replayed, _dir) = start(&server, None);
        let mut client = replayed.client();
        for command in commands(&dump) {
            ask(&mut client, &command.args_from(0).collect::<Vec<_>>());
        }
        assert!(contents(&replayed) == original, "{server:?}");

        let tokens = [7, 1 << 31, 3 << 30].map(Token);
        let mut found = BTreeMap::new();
        for token in tokens {
            let target = Ownership::new(&tokens, token);
            let mut filter = Filter::new(Placement::default(), target, None, Timestamp::now());
            let mut part = Vec::new();
            for piece in dump.chunks(100_000) {
                filter.push(piece, &mut part).expect("in order");
            }
            filter.finish(&mut part).expect("whole");
            let part = contents(&start(&server, Some(&part)).0);
            assert!(part.len() > original.len() / 10, "{server:?}");
            found.extend(part);
        }
        assert!(found == original, "{server:?}");
    }
}
