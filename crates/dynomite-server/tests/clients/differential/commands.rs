//! Lists the syntax of each command, from which the tests generate random requests. It also says
//! how similar the answers of a ring and a standalone store must be.
//!
//! `syntax.rs` explains the notation. The first word of a syntax is the command that it tests.

use self::Likeness::{AnyOrder, Equal, Outline, OwnWording, Shape};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    Equal,
    /// Equal, except for the order of the elements.
    AnyOrder,
    /// Equal, except for the texts of errors. The engine generates these errors itself, and their
    /// texts also differ between stores.
    OwnWording,
    /// Only the RESP types and the numbers of elements must be equal. This is for answers that are
    /// random or depend on time.
    Shape,
    /// Only the outermost RESP type must be equal. This is for answers that describe the server.
    Outline,
}

#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Group {
    pub(super) likeness: Likeness,
    /// Whether the ring and the standalone store must have the same data after these commands.
    pub(super) same_data: bool,
    /// Whether each test case needs a new connection, because the commands change the connection's
    /// state or cannot be queued in a transaction.
    pub(crate) own_connection: bool,
    /// Whether the commands use databases other than the selected database.
    pub(super) crosses_databases: bool,
    pub(super) may_be_damaged: bool,
    pub(super) protocols: &'static [u8],
    pub(super) syntaxes: &'static [&'static str],
}

pub(super) const fn data(likeness: Likeness, syntaxes: &'static [&'static str]) -> Group {
    Group {
        likeness,
        same_data: true,
        own_connection: false,
        crosses_databases: false,
        may_be_damaged: true,
        protocols: &[2, 3],
        syntaxes,
    }
}

pub(super) const fn random_write(likeness: Likeness, syntaxes: &'static [&'static str]) -> Group {
    Group {
        same_data: false,
        ..data(likeness, syntaxes)
    }
}

pub(super) const fn session(likeness: Likeness, syntaxes: &'static [&'static str]) -> Group {
    Group {
        own_connection: true,
        ..data(likeness, syntaxes)
    }
}

pub(super) const fn undamaged(group: Group) -> Group {
    Group {
        may_be_damaged: false,
        ..group
    }
}

pub(crate) fn name_of(syntax: &str) -> &str {
    syntax.split([' ', ';']).next().unwrap()
}

pub(crate) fn all(groups: &'static [Group]) -> impl Iterator<Item = (Group, &'static str)> {
    let with_group = |group: &'static Group| group.syntaxes.iter().map(move |it| (*group, *it));
    groups.iter().flat_map(with_group)
}

#[rustfmt::skip]
pub(crate) const GROUPS: &[Group] = &[
    // Strings
    data(Equal, &[
        "append $string $value", "bitcount $string [$index $index [byte|bit]]",
        "bitfield $string {get $bits $offset|set $bits $offset $integer|[overflow (sat|fail)] incrby $bits $offset $integer}",
        "bitfield_ro $string {get $bits $offset}", "bitop ((and|or|xor) $key {$string}|not $key $string)",
        "bitpos $string $bit [$index [$index [byte|bit]]]", "decr $number", "decrby $number $integer",
        "get $string", "getbit $string $offset", "getdel $string",
        "getex $string [ex $ttl|px $ttl|exat $moment|pxat $moment_ms|persist]",
        "getrange $string $index $index", "getset $string $value", "incr $number", "incrby $number $integer",
        "incrbyfloat $number $score", "lcs $string $string [len|idx [minmatchlen $count] [withmatchlen]]",
        "mget {$anywhere} {$anywhere}", "mset {$anywhere $value}", "msetnx {$key $value}",
        "psetex $string $ttl $value", "setex $string $ttl $value",
        "set $string $value [nx|xx] [get] [ex $ttl|px $ttl|exat $moment|pxat $moment_ms|keepttl]",
        "setbit $string $offset $bit", "setnx $key $value", "setrange $string $offset $value",
        "msetex (1 $key $value|2 $key $value $key $value) [nx|xx] [ex $ttl|pxat $moment_ms|keepttl]",
        "strlen $string", "substr $string $index $index",
    ]),
    // Keys
    data(Equal, &[
        "copy $key $key [db 0] [replace]", "del {$anywhere} {$anywhere}", "dump $key",
        "exists {$anywhere} {$anywhere}", "expire $key $ttl [nx|xx|gt|lt]", "pexpire $key $ttl [nx|xx|gt|lt]",
        "expireat $key $moment [nx|xx|gt|lt]", "pexpireat $key $moment_ms [nx|xx|gt|lt]",
        "expiretime $string", "pexpiretime $string", "persist $string", "object encoding $key",
        "rename $key $key", "renamenx $key $key", "restore $key (0|$ttl|$moment_ms) $dump [replace] [absttl]",
        "sort ($list|$set|$zset) [by nosort] [limit $count $count] [get #] [asc|desc] [alpha] [store $key]",
        "sort_ro ($list|$set|$zset) [limit $count $count] [asc|desc] [alpha]",
        "touch {$anywhere}", "type ($key|$stream)", "unlink {$anywhere}",
    ]),
    data(Shape, &["ttl $string", "pttl $string", "object (refcount|idletime|freq) $key", "memory usage $key [samples $count]"]),
    // Hashes
    data(Equal, &[
        "hdel $hash {$member}", "hexists $hash $member", "hget $hash $member", "hgetall $hash",
        "hincrby $hash $member $integer", "hincrbyfloat $hash! $member $score", "hkeys $hash", "hlen $hash",
        "hmget $hash {$member}", "hmset $hash {$member $value}", "hset $hash {$member $value}",
        "hsetnx $hash $member $value", "hstrlen $hash $member", "hvals $hash",
        "hexpire $hash $ttl [nx|xx|gt|lt] fields (1 $member|2 1 2)", "hpexpire $hash $ttl [nx|xx] fields 1 $member",
        "hexpireat $hash $moment [nx|xx|gt|lt] fields 1 $member", "hpexpireat $hash $moment_ms fields 2 1 2",
        "hpersist $hash fields 1 $member", "hgetdel $hash fields 2 $member $member",
        "hgetex $hash [ex $ttl|pxat $moment_ms|persist] fields 2 $member $member",
        "hsetex $hash [fnx|fxx] [ex $ttl|pxat $moment_ms|keepttl] fields 1 $member $value",
        "httl $hash fields 2 $member $member", "hpttl $hash fields 1 $member",
        "hexpiretime $hash fields 1 $member", "hpexpiretime $hash fields 1 $member",
    ]),
    data(Shape, &["hrandfield $hash [$signed [withvalues]]"]),
    // Lists
    data(Equal, &[
        "lindex $list $index", "linsert $list (before|after) $member $value", "llen $list",
        "lmove $list $list $side $side", "lmpop (1 $list|2 $missing $list) $side [count $count]",
        "lpop $list [$count]", "rpop $list [$count]", "lpos $list $member [rank $signed] [count $count] [maxlen $count]",
        "lpush $list {$value}", "lpushx $list {$value}", "rpush $list {$value}", "rpushx $list {$value}",
        "lrange $list $index $index", "lrem $list $signed $member", "lset $list $index $value",
        "ltrim $list $index $index", "rpoplpush $list $list",
    ]),
    // Sets
    data(AnyOrder, &[
        "sadd $set {$value}", "scard $set", "sdiff {$set}", "sdiffstore $key {$set}", "sinter {$set}",
        "sintercard (1 $set|2 $set $set) [limit $count]", "sinterstore $key {$set}", "sismember $set $member",
        "smembers $set", "smove $set $set $member", "srem $set {$member}", "sunion {$set}", "sunionstore $key {$set}",
    ]),
    data(Equal, &["smismember $set {$member}"]),
    data(Shape, &["srandmember $set [$signed]"]),
    random_write(Shape, &["spop $set [$count]"]),
    // Sorted sets
    data(Equal, &[
        "zadd $zset [nx|xx] [gt|lt] [ch] ({$score $member}|incr $score $member)", "zcard $zset",
        "zcount $zset $low $high", "zincrby $zset $score $member", "zlexcount $zset $first $last",
        "zdiff (1 $zset|2 $zset $zset) [withscores]", "zdiffstore $key (1 $zset|2 $zset $set)",
        "zinter (1 $zset|2 $zset $set [weights 2 $score]) [aggregate (sum|min|max)] [withscores]",
        "zunion (1 $zset|2 $zset $set [weights 2 $score]) [aggregate (sum|min|max)] [withscores]",
        "zinterstore $key (1 $zset|2 $zset $zset [weights 2 3]) [aggregate (min|max)]",
        "zunionstore $key (1 $zset|2 $zset $zset [weights 2 3]) [aggregate (min|max)]",
        "zintercard (1 $zset|2 $zset $zset) [limit $count]", "zmscore $zset {$member}", "zscore $zset $member",
        "zmpop (1 $zset|2 $missing $zset) (min|max) [count $count]", "zpopmax $zset [$count]", "zpopmin $zset [$count]",
        "zrange $zset ($index $index [rev]|$low $high byscore [limit $count $signed]) [withscores]",
        "zrangestore $key $zset ($index $index [rev]|$low $high byscore|$first $last bylex)",
        "zrangebylex $zset $first $last [limit $count $signed]", "zrevrangebylex $zset $last $first",
        "zrangebyscore $zset $low $high [withscores] [limit $count $signed]",
        "zrevrangebyscore $zset $high $low [withscores] [limit $count $signed]",
        "zrevrange $zset $index $index [withscores]", "zrank $zset $member [withscore]",
        "zrevrank $zset $member [withscore]", "zrem $zset {$member}", "zremrangebylex $zset $first $last",
        "zremrangebyrank $zset $index $index", "zremrangebyscore $zset $low $high",
    ]),
    data(Shape, &["zrandmember $zset [$signed [withscores]]"]),
    // HyperLogLog, geo
    data(Equal, &[
        "pfadd $hll [{$value}]", "pfcount {$hll}", "pfmerge {$hll}",
        "geoadd $geo [nx|xx] [ch] {$longitude $latitude $member}", "geodist $geo $member $member [$unit]",
        "geohash $geo {$member}", "geopos $geo {$member}",
        "georadius $geo $longitude $latitude $radius $unit asc ([withcoord] [withdist] [withhash]|store $key|storedist $key)",
        "georadius_ro $geo $longitude $latitude $radius $unit [withcoord] [withdist] [withhash] [count $count]",
        "georadiusbymember $geo $member $radius $unit desc ([withcoord] [withdist] [withhash]|store $key)",
        "georadiusbymember_ro $geo $member $radius $unit [withcoord] [withdist] [withhash]",
        "geosearch $geo (frommember $member|fromlonlat $longitude $latitude) (byradius $radius|bybox $radius $radius) $unit \
         [asc] [withcoord] [withdist] [withhash]",
        "geosearchstore $key $geo frommember $member byradius $radius $unit [storedist]",
    ]),
    // Streams
    data(Equal, &[
        "xack $stream $group {$id}", "xadd $stream [nomkstream] [maxlen [=] $count|minid $id] $id {f $value}",
        "xdel $stream {$id}", "xlen $stream", "xrange $stream (-|$id) (+|$id) [count $count]",
        "xrevrange $stream (+|$id) (-|$id) [count $count]", "xsetid $stream $id",
        "xread [count $count] (streams $stream ($id|$newest)|[block 1] streams $stream! $stream 0 $id)",
        "xtrim $stream (maxlen [=] $count|minid $id)", "xpending $stream $group", "xinfo groups $stream",
        "xgroup (create $stream $group ($id|$newest) [mkstream]|setid $stream $group $id|destroy $stream $group|\
         (createconsumer|delconsumer) $stream $group $consumer)",
        "xreadgroup group $group $consumer [count $count] [noack] ([block 1] streams $stream! >|streams $stream $stream > $id)",
        "xclaim $stream $group $consumer 0 {$id} [force] [justid]",
        "xautoclaim $stream $group $consumer 0 $id [count $count] [justid]", "xinfo stream $stream",
    ]),
    data(Shape, &["xpending $stream $group - + $count [$consumer]", "xinfo stream $stream full [count $count]", "xinfo consumers $stream $group"]),
    random_write(Shape, &["xadd $stream [maxlen $count] * {f $value}"]),
    // Blocking commands. The last key always has data, so that no case blocks: a store needs up to
    // 100 ms to time out.
    data(Equal, &[
        "blpop [$list] $list! $timeout", "brpop [$missing] $list! $timeout", "bzpopmin [$zset] $zset! $timeout",
        "bzpopmax [$missing] $zset! $timeout", "blmove $list! $list $side $side $timeout",
        "brpoplpush $list! $list $timeout", "blmpop $timeout (1|2 $list) $list! $side [count $count]",
        "bzmpop $timeout (1|2 $zset) $zset! (min|max) [count $count]",
    ]),
    // Scripts. Their error texts are not compared, because they contain the script's digest. That
    // digest differs in a ring, where the engine adds a check of the keys to each script.
    data(OwnWording, &["eval ($reading_script|$writing_script) 1 $key [$value]", "eval_ro ($reading_script|$writing_script) 1 $key [$value]"]),
    session(OwnWording, &[
        "script load $known_script; script exists {$digest}; script kill; script flush [sync|async]; script flush",
        "evalsha 0000000000000000000000000000000000000000 0; script load $known_script; evalsha $digest (0|1 $key)",
        "evalsha_ro 0000000000000000000000000000000000000000 0; script load $known_script; evalsha_ro $digest (0|1 $key)",
        "function flush; function load [replace] $library; function load $library; \
         function stats; function delete (l|none); function kill",
        "fcall none 0; function load replace $library; fcall f 1 $key [$value]",
        "fcall_ro none 0; function load replace $library; fcall_ro f 1 $key [$value]",
    ]),
    // Never corrupt this request. The standalone store would echo a wrong option of `FUNCTION LIST`
    // with its line ends, which is not valid RESP. `line_ends.rs` tests the ring with such options.
    undamaged(session(OwnWording, &["function flush; function load $library; function list [withcode]"])),
    // Never corrupt this request, because the engine forgets its scripts even if the store refuses
    // the `SCRIPT FLUSH`.
    undamaged(session(Equal, &["script load $known_script; script flush; script exists $digest"])),
    // Commands that cover the whole ring, and scans. The values are small, so each scan finishes in
    // one page.
    session(AnyOrder, &["keys $key_pattern; exists {$anywhere} {$anywhere}", "dbsize; exists {$anywhere} {$anywhere}"]),
    session(Shape, &["randomkey; exists [{$anywhere}] $key"]),
    session(Outline, &["scan 0 [match $key_pattern] [count $count] [type list]; exists {$anywhere}"]),
    session(Equal, &[
        "hscan $hash 0 [match $pattern] [count $count] [novalues]", "sscan $set 0 [match $pattern] [count $count]",
        "zscan $zset 0 [match $pattern] [count $count]",
    ]),
    session(OwnWording, &["flushall [sync|async]; exists {$anywhere}", "flushdb [sync|async]; exists {$anywhere}"]),
    // Transactions
    session(OwnWording, &[
        "multi; {incr $number;|hgetall $hash;|zscore $zset $member;|ping;|echo $value;|get;} (exec|discard)",
        "exec; multi; [lpop $list;] exec", "discard; multi; del $key; discard; exec",
        "watch {$string!}; [append $string! x;] multi; set $key $value; exec",
        "unwatch; watch $string!; append $string! x; [unwatch;] multi; get $string!; exec",
    ]),
    // Publish and subscribe
    session(OwnWording, &[
        "subscribe {$channel}; [ping [$value];] [get $string]", "subscribe $channel; unsubscribe {$channel}",
        "psubscribe {$pattern}; [ping]", "psubscribe $pattern; punsubscribe {$pattern}",
        "ssubscribe $channel; [ping;] sunsubscribe $channel",
        "unsubscribe [$channel]", "punsubscribe [$pattern]", "sunsubscribe [$channel]",
    ]),
    // Use pub/sub channels that no test case subscribes to, because other nodes learn only after a
    // moment that an earlier case has unsubscribed.
    session(OwnWording, &[
        "publish unheard $value", "spublish unheard $value",
        "pubsub (channels un*|numsub [{unheard}]|shardchannels un*|shardnumsub [unheard])",
    ]),
    session(Shape, &["pubsub numpat"]),
    // The connection and the server
    session(OwnWording, &[
        "ping [$value]", "echo $value", "select (0|x)", "quit", "reset; get $missing", "acl whoami",
        "auth [default|nobody] secret", "client setname $name; client getname", "client (no-evict|no-touch) (on|off)",
        "client setinfo (lib-name|lib-ver) $name", "config get (appendonly|maxmemory|none)",
        // Send `reply on` twice, so that one copy survives when the test corrupts a request.
        // Otherwise the store would ignore the `QUIT` that ends the case.
        "client reply (off|skip); ping; client reply on; client reply on",
        "latency (latest|history command|reset|doctor)",
    ]),
    // Never corrupt these requests. With fewer arguments they would list all commands, and a ring's
    // list differs from its store's list.
    undamaged(session(Equal, &[
        "command (info|docs) (get|set|xadd|zrange|none)",
        "command (getkeys|getkeysandflags) (get k|mset a 1 b 2|zunion 2 a b|eval s 1 k|ping)",
    ])),
    undamaged(session(Shape, &["command count"])),
    // Never corrupt this request, because the engine ignores extra arguments after `CLIENT TRACKING
    // OFF`.
    undamaged(session(Equal, &[
        "client tracking on [optin|optout|bcast [prefix p]] [noloop]; client trackinginfo; client getredir; client tracking off",
    ])),
    // Never corrupt this request, because stores differ in the filter arguments of `CLIENT LIST`.
    undamaged(session(Outline, &["client list"])),
    session(Shape, &["time", "client id", "lastsave"]),
    session(Outline, &[
        "hello [(2|3|4) [auth default secret] [setname me]]; get $missing", "info [server|keyspace|none]",
        "client info", "command list", "slowlog (get [$count]|len|reset)",
        "latency histogram get", "lolwut", "module list", "role",
    ]),
];
