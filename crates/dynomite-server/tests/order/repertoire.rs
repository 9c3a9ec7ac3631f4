//! Lists test cases for every write command, and for the reads with large answers. The cases work
//! with keys of any size.

use dynomite_rig::{Connection, Reply};

/// The test cases for one type of key, and the code that creates such a key.
pub struct Repertoire {
    /// Lua that adds element `i` to `KEYS[1]`.
    add: &'static str,
    /// The test cases, with `;` between cases and `,` between their requests. Each case starts with
    /// the key `original`, a copy `a` of it, and no key `b`. `#` stands for 90% of the key's number
    /// of elements, and `...` for about as many new numbers as the key has elements.
    cases: &'static str,
}

pub const REPERTOIRES: [Repertoire; 9] = [
    Repertoire {
        add: "redis.call('APPEND', KEYS[1], 'twenty bytes of text')",
        // `MGET` has 32 keys, so that it is too large for a follower to answer from its own store.
        // Otherwise it could run on two stores: a follower could start it, find its store
        // unresponsive, and pass it on to the leader.
        cases: "MGET a a a a a a a a b b b b b b b b b b b b b b b b b b b b b b b b; \
            APPEND a x; BITFIELD a INCRBY u8 # 1; BITOP XOR b a original; \
            DECR b; DECRBY b 2; GETDEL a; GETEX a EX 9000; GETSET a x; INCR b; INCRBY b 2; \
            INCRBYFLOAT b 0.1; MSET ..., DEL ...; MSETNX ..., UNLINK ...; PSETEX a 9000000 x; \
            SET a x GET; SETBIT a # 1; SETEX a 9000 x; SETNX b x; SETRANGE b # x; \
            MSETEX 2 a x b y EX 9000; GET a; GETRANGE a 0 -1; MSET ..., KEYS *, DEL ...",
    },
    Repertoire {
        add: "redis.call('HSET', KEYS[1], i, i)",
        cases: "HINCRBYFLOAT a 1 1.5; HSET a ..., HDEL a ...; HINCRBY a 1 1; HMSET a ...; \
            HSETNX a new x; HEXPIRE a 9000 FIELDS 1 1, HPERSIST a FIELDS 1 1; \
            HEXPIREAT a 9000000000 FIELDS 1 1; HPEXPIRE a 9000000 FIELDS 1 1; \
            HPEXPIREAT a 1 FIELDS 1 1; HGETDEL a FIELDS 1 1; HGETEX a EX 9000 FIELDS 1 1; \
            HSETEX a EX 9000 FIELDS 1 f x; HGETALL a; HKEYS a; HVALS a; HMGET a ...; \
            HRANDFIELD a -# WITHVALUES; HSCAN a 0 COUNT #",
    },
    Repertoire {
        add: "redis.call('RPUSH', KEYS[1], i)",
        cases: "SORT a DESC STORE b; LINSERT a BEFORE # x; LMOVE a b LEFT RIGHT; \
            LMPOP 1 a LEFT COUNT #; LPOP a #; LPUSH a ...; LPUSHX a ...; LREM a 0 #; LSET a # x; \
            LTRIM a # -1; RPOP a #; RPOPLPUSH a b; RPUSH a ...; RPUSHX a ...; BLPOP a 1; BRPOP a 1; \
            BLMOVE a b LEFT LEFT 1; BRPOPLPUSH a b 1; BLMPOP 1 1 a LEFT COUNT #; LRANGE a 0 -1; \
            SORT_RO a ALPHA",
    },
    Repertoire {
        add: "redis.call('SADD', KEYS[1], i)",
        cases: "SPOP a #; SADD a ..., SREM a ...; SDIFFSTORE b a none; SINTERSTORE b a original; \
            SMOVE a b 1; SUNIONSTORE b a original; SMEMBERS a; SUNION a original; SINTER a original; \
            SDIFF a none; SRANDMEMBER a -#; COPY a b; DEL a; UNLINK a; EXPIRE a 9000, PERSIST a; \
            EXPIREAT a 1; PEXPIRE a 9000000; PEXPIREAT a 9000000000000; RENAME a b; RENAMENX a b; \
            DUMP a; MULTI, SPOP a #, SADD b ..., EXEC; WATCH a, MULTI, SPOP a #, EXEC",
    },
    Repertoire {
        add: "redis.call('ZADD', KEYS[1], 0, i)",
        cases: "ZPOPMIN a #; ZADD a ..., ZREM a ...; ZDIFFSTORE b 2 a none; ZINCRBY a 0.1 1; \
            ZINTERSTORE b 2 a original; ZMPOP 1 a MAX COUNT #; ZPOPMAX a #; ZRANGESTORE b a 0 #; \
            ZREMRANGEBYLEX a - (9; ZREMRANGEBYRANK a 0 #; ZREMRANGEBYSCORE a 0 0; \
            ZUNIONSTORE b 2 a original; BZPOPMIN a 1; BZPOPMAX a 1; BZMPOP 1 1 a MIN COUNT #; \
            ZRANGE a 0 -1 WITHSCORES; ZUNION 2 a original; ZRANDMEMBER a -#",
    },
    Repertoire {
        add: "redis.call('GEOADD', KEYS[1], i % 1000 / 1e3, i / 1e6, i)",
        cases: "GEOADD a 1 1 x; GEORADIUS a 0 0 500 km STORE b; GEORADIUSBYMEMBER a 1 500 km STORE b; \
            GEOSEARCHSTORE b a FROMMEMBER 1 BYRADIUS 500 km; \
            GEOSEARCH a FROMMEMBER 1 BYRADIUS 500 km WITHCOORD",
    },
    Repertoire {
        add: "redis.call('PFADD', KEYS[1], i)",
        cases: "PFADD a ..., PFCOUNT a; PFMERGE b a original",
    },
    Repertoire {
        add: "redis.call('XADD', KEYS[1], i, 'f', 'v')",
        cases: "XGROUP CREATE a g 0, XREADGROUP GROUP g w STREAMS a >, XAUTOCLAIM a g x 0 0 COUNT #, \
            XCLAIM a g y 0 1 2 3, XACK a g 1 2, XPENDING a g - + #, XGROUP DELCONSUMER a g w; \
            XADD a MAXLEN ~ 10 * f v; XDEL a 1 #; XSETID a 9000000000000; XTRIM a MINID #; \
            XRANGE a - +; XREAD STREAMS a 0; XINFO STREAM a FULL COUNT 0",
    },
    // Lua code uses tabs instead of spaces, so that it stays one argument.
    Repertoire {
        add: "redis.call('RPUSH', KEYS[1], i)",
        cases: "EVAL for\ti=1,#\tdo\tredis.call('SADD','b',redis.call('LPOP','a'))end 2 a b; \
            EVAL redis.call('RESTORE','b',0,redis.call('DUMP','a')) 2 a b; \
            SCRIPT LOAD return\tredis.call('LPOP','a',ARGV[1]), EVALSHA 0c61b116eb53eac07f5de805e3237adb81531b9e 1 a #; \
            FUNCTION LOAD REPLACE #!lua\tname=l\nredis.register_function('pop',function(k,a)\
            return\tredis.call('LPOP',k[1],a[1])end), FCALL pop 1 a #",
    },
];

impl Repertoire {
    pub fn cases(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.cases.split("; ")
    }

    /// Creates the key `original` with `size` elements, in one expensive request.
    pub fn fill(&self, client: &mut Connection, size: usize) {
        client.ask(&["UNLINK", "original", "a", "b"]).text();
        let script = format!("for i = 1, {size} do {} end", self.add);
        assert_eq!(client.ask(&["EVAL", &script, "1", "original"]), Reply::Nil);
    }
}

/// Resets the keys for a test case: `a` becomes a copy of `original`, and `b` is deleted.
pub fn prepare(client: &mut Connection) {
    client.ask(&["DEL", "a", "b"]).text();
    assert_eq!(client.ask(&["COPY", "original", "a"]), Reply::Number(1));
}

/// Sends one request of a test case, with its placeholders replaced. It may fail only if the
/// leader's store does not have the command.
pub fn play(client: &mut Connection, request: &str, size: usize) -> Reply {
    let most = (size * 9 / 10).to_string();
    let mut text = request
        .replace("#!", "\0")
        .replace('#', &most)
        .replace('\0', "#!");
    if text.ends_with("...") {
        let numbers = (1..=size / 2 * 2).map(|it| (size + it).to_string());
        text = text.replace("...", &numbers.collect::<Vec<_>>().join(" "));
    }
    let reply = client.ask(&text.split(' ').collect::<Vec<_>>());
    if let Reply::Error(error) = &reply {
        assert!(error.contains("unknown command"), "{request}: {error}");
    }
    reply
}

/// The write commands that the engine knows, but that no test case uses.
pub fn missing_writes(client: &mut Connection) -> Vec<String> {
    let is_played = |name: &str| {
        let mut words = REPERTOIRES
            .iter()
            .flat_map(|it| it.cases.split([' ', '\'']));
        words.any(|word| word.eq_ignore_ascii_case(name))
    };
    // Send `COMMAND` inside a transaction, because there the engine answers from its own command
    // table.
    let answers = client
        .pipeline(&[&["MULTI"], &["COMMAND"], &["EXEC"]])
        .unwrap();
    let commands = &answers[2].list()[0];
    let writes = commands.list().iter().map(Reply::list);
    let writes = writes.filter(|it| it[2].list().contains(&Reply::of("write")));
    let mut names: Vec<String> = writes.map(|it| it[0].text()).collect();
    // Ignore the JSON commands, because the tested stores have no modules.
    names.retain(|name| !is_played(name) && !name.starts_with("json."));
    names.sort();
    names
}
