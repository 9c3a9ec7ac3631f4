//! Tests the requests with which `RedisShake` copies a server into a ring, as in
//! `docs/guides/migrate.md`. The tool sends them in one pipeline, and stops at the first error.

use dynomite_rig::stores;

use crate::clients::grid::{BOTH_KINDS, Grid};

/// The requests of the initial copy, which sends one request for each element. `@` stands for a
/// hash tag.
const COPY: &str = "ping; info replication; script load return~1; \
    set @text 1; PEXPIRE @text 3600000; rpush @list a; rpush @list b; sadd @set a; sadd @set b; \
    hset @hash f v; zadd @ranks 1.500000 a; \
    xadd @stream 1-1 f v; xsetid @stream 1-1; XGROUP CREATE @stream g 1-1; \
    xclaim @stream g c 0 1-1 TIME 1700000000000 RETRYCOUNT 1 JUSTID FORCE; \
    xadd @empty MAXLEN 0 0-1 x y; xsetid @empty 5-1";

/// The live writes that the tool forwards after the initial copy. They have the form in which a
/// server sends them to its replicas, but without `MULTI` and `EXEC`.
const LIVE: &str = "INCR @text; SET @new v PXAT 4102444800000; PEXPIREAT @hash 4102444800000; \
    SET @new 1.5 KEEPTTL; LPOP @list; SREM @set a; RENAME @new @renamed; DEL @gone; PUBLISH c m; \
    XADD @stream MAXLEN = 2 2-1 f v; XGROUP CREATECONSUMER @stream g d; \
    XCLAIM @stream g d 0 2-1 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 2-1";

const READS: &str = "DBSIZE; MGET @text @renamed; LRANGE @list 0 -1; SMEMBERS @set; HGETALL @hash; \
    ZRANGE @ranks 0 -1 WITHSCORES; XRANGE @stream - +; XPENDING @stream g; TYPE @empty; \
    PERSIST @text; PERSIST @hash; PERSIST @renamed";

#[test]
fn a_ring_takes_the_requests_of_redis_shake_like_a_single_store() {
    let Some(program) = stores::first() else {
        return;
    };
    for shape in BOTH_KINDS {
        let grid = Grid::start(&program, shape);
        let (_store, mut single) = grid.bare_store(&program, "single");
        let (mut client, tags) = (grid.client(1), grid.tags());
        for tag in &tags {
            let writes = format!("{COPY}; {LIVE}").replace('@', tag);
            single.ask_text(&writes);
            client.send_text(&writes);
            for write in writes.split("; ") {
                let answer = client.answer();
                assert!(!answer.starts_with('-'), "{write}: {answer}");
            }
            grid.wait_until_equal();
            let reads = READS.replace('@', tag);
            client.expect(&reads, &single.ask_text(&reads));
        }

        // Check that a request with keys on two nodes fails. The migration guide says that such a
        // request stops the tool.
        if let [one, other] = &tags[..] {
            client.expect_error(&format!("RENAME {one}text {other}text"), "CROSSSLOT");
        }
    }
}
