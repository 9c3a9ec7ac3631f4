//! Tests that a ring and a standalone store give the same answers, with the same RESP types, to the
//! same requests.

use dynomite_rig::stores;

use crate::clients::grid::{BOTH_KINDS, Grid};

/// Test cases for transactions. Each line is a pipeline, and `@` is a placeholder for a key prefix.
const TRANSACTIONS: &[&str] = &[
    "SET @a 1; MULTI; SET @a 2; DISCARD; GET @a",
    "MULTI; INCRBY @paid 1; EXEC; MULTI; INCRBY @paid 1; EXEC; MULTI; INCRBY @paid 1; EXEC",
    "MULTI; EXEC; EXEC; DISCARD; UNWATCH",
    "MULTI; PING; ECHO e; SELECT 0; CLIENT SETNAME me; UNWATCH; GET @a; PING p; EXEC; CLIENT GETNAME",
    "MULTI; SET @a x; INCR @a; APPEND @a y; EXEC; GET @a",
    "MULTI; SET @a 3; GET; SET @b 3; EXEC; MGET @a @b",
    "MULTI; HSET @h f v; HGETALL @h; ZADD @z 1.5 m; ZSCORE @z m; GET @none; SMEMBERS @s; EXEC",
    "MULTI; MSET @a 1 @b 2; DEL @a @b @c; EXPIRE @h 100; TTL @h; EVAL return~KEYS[1] 1 @a; EXEC",
    "WATCH @a @b; GET @a; WATCH @c; MULTI; SET @a 4; EXEC; GET @a",
    "WATCH @a; SET @a 5; MULTI; SET @a 6; EXEC; GET @a",
    "WATCH @a; WATCH @b; SET @b 5; DEL @b; MULTI; SET @a 6; EXEC; MULTI; SET @a 7; EXEC",
    "WATCH @a; SET @a 8 NX; MULTI; SET @a 9; EXEC",
    "WATCH @a; SET @a 10; UNWATCH; MULTI; INCR @a; EXEC",
    "WATCH @a; SET @a 12; MULTI; DISCARD; MULTI; INCR @a; EXEC",
    "WATCH @a; EVAL return~redis.call('INCR',ARGV[1]) 1 @b @a; MULTI; PING; EXEC",
];

const GROUPS: &[&str] = &[
    "XADD @x 1-1 f a; XADD @x 2-1 f b; XGROUP CREATE @x block 0",
    "XREADGROUP GROUP block streams COUNT 1 STREAMS @x >; XPENDING @x block",
    "XCLAIM @x block other 0 1-1; XAUTOCLAIM @x block third 0 0 JUSTID",
    "XREADGROUP GROUP block third STREAMS @x 0; XACK @x block 1-1",
    "XREADGROUP GROUP block c STREAMS @x >; XREADGROUP GROUP block c STREAMS @x >",
    "XREADGROUP GROUP nosuch c STREAMS @x >; XINFO GROUPS @x",
];

const BLOCKING: &[&str] = &[
    "RPUSH @q a b c d e; BLPOP @none @q 0; BRPOP @q 1.5; LLEN @q",
    "BLMOVE @q @r LEFT RIGHT 0; BRPOPLPUSH @q @r 0; LRANGE @r 0 -1",
    "ZADD @o 1.5 a 2 b 3 c; BZPOPMIN @none @o 0; BZPOPMAX @o 0",
    "BLPOP @none 0.01; PING; BRPOPLPUSH @none @r 0.01",
    "BLPOP @q x; BLPOP @q -1; BLPOP @q; BLPOP @h 0; BZPOPMIN @q 0; BLMOVE @q @r UP DOWN 0",
    "MULTI; BLPOP @none 0; BLMOVE @none @r LEFT LEFT 0; XREAD BLOCK 0 STREAMS @x $; BLPOP @r 0; EXEC",
    "XREAD COUNT 1 BLOCK 0 STREAMS @x @none 0 $; XREAD BLOCK 10 STREAMS @x $",
    "XREAD BLOCK x STREAMS @x 0; XREAD BLOCK 0 STREAMS @h $",
    "XADD @x 3-1 f c; XREADGROUP GROUP block c BLOCK 0 STREAMS @x >",
];

const MESSAGES: &[&str] = &[
    "PUBLISH @c m; MULTI; SET @a 1; PUBLISH @c m; EXEC",
    "GET @a; SUBSCRIBE @c; SUBSCRIBE @c; PSUBSCRIBE @*; PING; PING p; PING p q; UNSUBSCRIBE @d; UNSUBSCRIBE",
    "PUNSUBSCRIBE @*; GET @a",
];

const OTHERS: &[&str] = &[
    "GEOADD @g 13.4 52.5 m; GEOPOS @g m none; XADD @y 1-1 f v; XINFO STREAM @y",
    "EVAL x -1; EVAL x y; EVAL x 2 @a; ZUNIONSTORE @d x @a; ZUNIONSTORE @d 2 @a",
    "SET @l1 abc; RENAME @l1 @l2; GET @l2",
    "EVAL return~{1,ARGV[1]} 0 x; EVAL return~redis.pcall('INCR',KEYS[1])['err']~and~1 1 @l2",
    "EVAL return~{redis.call('PING'),redis.sha1hex(''),redis.status_reply('x')} 1 @l2",
];

/// Commands that some stores do not have.
const NEWER: &[&str] = &[
    "LCS @l2 @l2 IDX",
    "HEXPIRE @h 100 FIELDS 1 f",
    "BLMPOP 0 2 @none @q LEFT COUNT 2",
    "BZMPOP 0 1 @o MIN",
    "UNSUBSCRIBE; PUNSUBSCRIBE",
];

#[test]
fn a_ring_answers_as_its_store_does() {
    for (program, shape) in stores::each()
        .iter()
        .flat_map(|it| BOTH_KINDS.map(|shape| (it, shape)))
    {
        let grid = Grid::start(program, shape);
        let (_store, mut bare) = grid.bare_store(program, "bare");
        // Test RESP2 and RESP3, both at the node that executes the requests and at another node.
        for (round, (node, protocol)) in [(0, 2), (1, 2), (0, 3), (1, 3)].iter().enumerate() {
            let mut client = grid.client(*node);
            for client in [&mut client, &mut bare] {
                client.ask_text(&format!("HELLO {protocol} AUTH default secret"));
            }
            for line in [TRANSACTIONS, GROUPS, BLOCKING, MESSAGES, OTHERS].concat() {
                let requests = line.replace('@', &format!("{{t}}{round}"));
                client.expect(&requests, &bare.ask_text(&requests));
            }
            for line in NEWER {
                let request = line.replace('@', &format!("{{t}}{round}"));
                match bare.ask_text(&request) {
                    lacks if lacks.contains("unknown command") => {
                        client.expect_error(&request, "unknown command");
                    }
                    // Skip this case, because Valkey 8.0 before 8.0.2 is the only store that
                    // refuses to unsubscribe without a subscription.
                    odd if odd.starts_with("-NOSUB") => {}
                    answer => client.expect(&request, &answer),
                }
            }
        }
        grid.wait_until_equal();
    }
}
