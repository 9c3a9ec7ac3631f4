//! Creates the data that tests and benchmarks migrate between tokens in a rescale.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::{Connection, Groups, NEW, OLD, Reply, StopOnDrop, eventually, tag_of};

/// Writes keys that the rescale will migrate to the token `NEW`. The values are random, so that a
/// store cannot compress them.
pub fn fill_range(mut client: Connection, keys: usize, bytes: usize) {
    let (tag, mut state) = (tag_of(NEW), 1_u64);
    let letter = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        char::from(b'!' + u8::try_from((state >> 33) % 94).unwrap())
    };
    let value: String = (0..bytes).map(letter).collect();
    let names: Vec<_> = (0..keys).map(|it| format!("{tag}value:{it}")).collect();
    for some in names.chunks(64) {
        let pairs = some.iter().flat_map(|name| [name.as_str(), &value]);
        let words: Vec<_> = ["MSET"].into_iter().chain(pairs).collect();
        assert_eq!(client.ask(&words), Reply::of("OK"));
    }
}

/// Waits until each replica of the token `NEW` has the keys that [`fill_range`] has written.
pub fn wait_for_range(groups: &Groups, keys: usize) {
    for member in groups.of(NEW) {
        eventually("the replica has all keys", || {
            member
                .store
                .client()
                .ask(&["KEYS", "*value:*"])
                .list()
                .len()
                == keys
        });
    }
}

/// A list, a sorted set, a hash and a stream that a client edits during a key migration. The field
/// is the number of elements in each.
pub struct BusyCollections(u32);

impl BusyCollections {
    pub fn fill(groups: &Groups, thousands: u32) -> Self {
        const FILL: &str = "for i = ARGV[1] * 1000 + 1, ARGV[1] * 1000 + 1000 do \
            redis.call('RPUSH', KEYS[1], 'element:' .. i) redis.call('ZADD', KEYS[2], i, i) \
            redis.call('HSET', KEYS[3], i, i) redis.call('XADD', KEYS[4], '*', 'field', i) end";
        let mut client = groups.client(OLD);
        for thousand in (0..thousands).map(|it| it.to_string()) {
            let words = [
                "EVAL", FILL, "4", "list", "ranks", "hash", "stream", &thousand,
            ];
            assert_eq!(client.ask(&words), Reply::Nil);
        }
        Self(thousands * 1000)
    }

    /// Migrates all keys to the token `NEW` while a client edits the collections, and checks that
    /// their lengths are unchanged afterwards. Returns the duration of the migration.
    pub fn move_while_edited(self, groups: &mut Groups) -> Duration {
        let (Self(length), mut client, stop) = (self, groups.client(OLD), &AtomicBool::new(false));
        let moved = thread::scope(|scope| {
            let (_stop, start) = (StopOnDrop(stop), Instant::now());
            scope.spawn(move || {
                for it in (length + 1..u32::MAX).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let answers = client.ask_text(&format!(
                        "RPUSH list {it}; LPOP list; ZADD ranks {it} {it}; ZPOPMIN ranks; HSET hash 1 {it}; \
                         XADD stream MAXLEN {length} * field {it}"
                    ));
                    assert!(!answers.split("; ").any(|it| it.starts_with('-')), "{answers}");
                }
            });
            groups.begin(&[NEW]);
            groups.hand_over();
            start.elapsed()
        });
        for request in ["LLEN list", "ZCARD ranks", "HLEN hash", "XLEN stream"] {
            groups.client(NEW).expect(request, &format!(":{length}"));
        }
        moved
    }
}
