//! Lists the commands that a ring supports. The refused commands are in `refusal.rs`.

use dynomite_protocol::rescale::OBSTACLES_COMMAND;

use super::Access::{Read, Write};
use super::Class::{
    Blocking, Everywhere, Flush, Function, Keyed, Own, PubSub, Scan, Script, Store, Transaction,
    WholeRing,
};
use super::Keys::{
    All, AllButLast, Counted, CountedPairs, CountedWithDestination, First, FirstAndStore, FirstTwo,
    FromSecond, Pairs, Second, Streams,
};
use super::{Access, Class, Command, Compare, Gather, Scanned, Split};

pub(crate) const fn row(name: &'static str, arity: i16, access: Access, class: Class) -> Command {
    Command {
        name,
        arity,
        access,
        class,
        compare: Compare::Bytes,
        needs_decider: false,
        subcommands: &[],
        categories: &[],
    }
}

/// Builds the table entry of a command that a single store must execute on behalf of all racks.
/// Either the command depends on the store's clock, or engines of older releases do not forward it.
const fn decided(name: &'static str, arity: i16, access: Access, class: Class) -> Command {
    Command {
        needs_decider: true,
        ..row(name, arity, access, class)
    }
}

/// Restricts `command` to these subcommands. A ring refuses its other subcommands.
pub(super) const fn only(subcommands: &'static [&'static str], command: Command) -> Command {
    Command {
        subcommands,
        ..command
    }
}

/// Builds the table entry of a read that returns one value per key or field.
const fn list(name: &'static str, arity: i16, class: Class) -> Command {
    Command {
        compare: Compare::ByElement,
        ..row(name, arity, Read, class)
    }
}

/// Builds the table entry of a read whose elements may come in any order.
const fn set(name: &'static str, arity: i16, class: Class) -> Command {
    Command {
        compare: Compare::AsSets,
        ..row(name, arity, Read, class)
    }
}

/// Marks a read that two stores with the same data may answer differently.
const fn varying(command: Command) -> Command {
    Command {
        compare: Compare::ByPresence,
        ..command
    }
}

pub(super) static HELP: Command = row("help", -2, Read, Store);

/// Subcommands that are routed differently from the rest of their command.
#[rustfmt::skip]
pub(super) static VARIANTS: &[Command] = &[
    only(&["delete", "flush", "load", "restore"], row("function", -2, Write, Function)),
    only(&["genpass"], row("acl", -2, Read, Store)),
    only(&["doctor", "malloc-stats"], row("memory", 2, Read, Store)),
];

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    // Strings
    row("append", 3, Write, Keyed(First)), row("bitcount", -2, Read, Keyed(First)),
    row("bitfield", -2, Write, Keyed(First)), row("bitfield_ro", -2, Read, Keyed(First)),
    row("bitop", -4, Write, Keyed(FromSecond)), row("bitpos", -3, Read, Keyed(First)),
    row("decr", 2, Write, Keyed(First)), row("decrby", 3, Write, Keyed(First)),
    row("get", 2, Read, Keyed(First)), row("getbit", 3, Read, Keyed(First)),
    row("getdel", 2, Write, Keyed(First)), row("getex", -2, Write, Keyed(First)),
    row("getrange", 4, Read, Keyed(First)), row("getset", 3, Write, Keyed(First)),
    row("incr", 2, Write, Keyed(First)), row("incrby", 3, Write, Keyed(First)),
    row("incrbyfloat", 3, Write, Keyed(First)), row("lcs", -3, Read, Keyed(FirstTwo)),
    list("mget", -2, Class::Split(Split::Array)), row("mset", -3, Write, Class::Split(Split::Pairs)),
    row("msetnx", -3, Write, Keyed(Pairs)), row("psetex", 4, Write, Keyed(First)),
    row("set", -3, Write, Keyed(First)), row("setbit", 4, Write, Keyed(First)),
    row("setex", 4, Write, Keyed(First)), row("setnx", 3, Write, Keyed(First)),
    row("setrange", 4, Write, Keyed(First)), row("strlen", 2, Read, Keyed(First)),
    row("substr", 4, Read, Keyed(First)), decided("msetex", -4, Write, Keyed(CountedPairs)),
    // Keys
    row("copy", -3, Write, Keyed(FirstTwo)), row("del", -2, Write, Class::Split(Split::Sum)),
    row("dump", 2, Read, Keyed(First)), row("exists", -2, Read, Class::Split(Split::Sum)),
    row("expire", -3, Write, Keyed(First)), row("expireat", -3, Write, Keyed(First)),
    row("expiretime", 2, Read, Keyed(First)), decided("move", 3, Write, Keyed(First)),
    varying(only(&["encoding", "freq", "idletime", "refcount"], row("object", -3, Read, Keyed(Second)))),
    row("persist", 2, Write, Keyed(First)), row("pexpire", -3, Write, Keyed(First)),
    row("pexpireat", -3, Write, Keyed(First)), row("pexpiretime", 2, Read, Keyed(First)),
    varying(row("pttl", 2, Read, Keyed(First))), row("rename", 3, Write, Keyed(FirstTwo)),
    row("renamenx", 3, Write, Keyed(FirstTwo)), row("restore", -4, Write, Keyed(First)),
    row("sort", -2, Write, Keyed(FirstAndStore)), row("sort_ro", -2, Read, Keyed(First)),
    row("touch", -2, Read, Class::Split(Split::Sum)), varying(row("ttl", 2, Read, Keyed(First))),
    row("type", 2, Read, Keyed(First)), row("unlink", -2, Write, Class::Split(Split::Sum)),
    // Hashes
    row("hdel", -3, Write, Keyed(First)), row("hexists", 3, Read, Keyed(First)),
    row("hget", 3, Read, Keyed(First)), set("hgetall", 2, Keyed(First)),
    row("hincrby", 4, Write, Keyed(First)), row("hincrbyfloat", 4, Write, Keyed(First)),
    set("hkeys", 2, Keyed(First)), row("hlen", 2, Read, Keyed(First)),
    list("hmget", -3, Keyed(First)), row("hmset", -4, Write, Keyed(First)),
    varying(row("hrandfield", -2, Read, Keyed(First))), row("hscan", -3, Read, Scan(Scanned::Key)),
    row("hset", -4, Write, Keyed(First)), row("hsetnx", 4, Write, Keyed(First)),
    row("hstrlen", 3, Read, Keyed(First)), set("hvals", 2, Keyed(First)),
    // Hash fields with a TTL. A store without this feature answers that the command is unknown.
    decided("hexpire", -6, Write, Keyed(First)), decided("hexpireat", -6, Write, Keyed(First)),
    decided("hpexpire", -6, Write, Keyed(First)), decided("hpexpireat", -6, Write, Keyed(First)),
    decided("hpersist", -5, Write, Keyed(First)), decided("hgetdel", -5, Write, Keyed(First)),
    decided("hgetex", -5, Write, Keyed(First)), decided("hsetex", -6, Write, Keyed(First)),
    decided("httl", -5, Read, Keyed(First)), decided("hpttl", -5, Read, Keyed(First)),
    decided("hexpiretime", -5, Read, Keyed(First)), decided("hpexpiretime", -5, Read, Keyed(First)),
    // Lists
    row("lindex", 3, Read, Keyed(First)), row("linsert", 5, Write, Keyed(First)),
    row("llen", 2, Read, Keyed(First)), row("lmove", 5, Write, Keyed(FirstTwo)),
    row("lmpop", -4, Write, Keyed(Counted(1))), row("lpop", -2, Write, Keyed(First)),
    row("lpos", -3, Read, Keyed(First)), row("lpush", -3, Write, Keyed(First)),
    row("lpushx", -3, Write, Keyed(First)), row("lrange", 4, Read, Keyed(First)),
    row("lrem", 4, Write, Keyed(First)), row("lset", 4, Write, Keyed(First)),
    row("ltrim", 4, Write, Keyed(First)), row("rpop", -2, Write, Keyed(First)),
    row("rpoplpush", 3, Write, Keyed(FirstTwo)), row("rpush", -3, Write, Keyed(First)),
    row("rpushx", -3, Write, Keyed(First)),
    // Sets
    row("sadd", -3, Write, Keyed(First)), row("scard", 2, Read, Keyed(First)),
    set("sdiff", -2, Keyed(All)), row("sdiffstore", -3, Write, Keyed(All)),
    set("sinter", -2, Keyed(All)), row("sintercard", -3, Read, Keyed(Counted(1))),
    row("sinterstore", -3, Write, Keyed(All)), row("sismember", 3, Read, Keyed(First)),
    set("smembers", 2, Keyed(First)), list("smismember", -3, Keyed(First)),
    row("smove", 4, Write, Keyed(FirstTwo)), row("spop", -2, Write, Keyed(First)),
    varying(row("srandmember", -2, Read, Keyed(First))), row("srem", -3, Write, Keyed(First)),
    row("sscan", -3, Read, Scan(Scanned::Key)), set("sunion", -2, Keyed(All)),
    row("sunionstore", -3, Write, Keyed(All)),
    // Sorted sets
    row("zadd", -4, Write, Keyed(First)), row("zcard", 2, Read, Keyed(First)),
    row("zcount", 4, Read, Keyed(First)), row("zdiff", -3, Read, Keyed(Counted(1))),
    row("zdiffstore", -4, Write, Keyed(CountedWithDestination)), row("zincrby", 4, Write, Keyed(First)),
    row("zinter", -3, Read, Keyed(Counted(1))), row("zintercard", -3, Read, Keyed(Counted(1))),
    row("zinterstore", -4, Write, Keyed(CountedWithDestination)), row("zlexcount", 4, Read, Keyed(First)),
    row("zmpop", -4, Write, Keyed(Counted(1))), list("zmscore", -3, Keyed(First)),
    row("zpopmax", -2, Write, Keyed(First)), row("zpopmin", -2, Write, Keyed(First)),
    varying(row("zrandmember", -2, Read, Keyed(First))), row("zrange", -4, Read, Keyed(First)),
    row("zrangebylex", -4, Read, Keyed(First)), row("zrangebyscore", -4, Read, Keyed(First)),
    row("zrangestore", -5, Write, Keyed(FirstTwo)), row("zrank", -3, Read, Keyed(First)),
    row("zrem", -3, Write, Keyed(First)), row("zremrangebylex", 4, Write, Keyed(First)),
    row("zremrangebyrank", 4, Write, Keyed(First)), row("zremrangebyscore", 4, Write, Keyed(First)),
    row("zrevrange", -4, Read, Keyed(First)), row("zrevrangebylex", -4, Read, Keyed(First)),
    row("zrevrangebyscore", -4, Read, Keyed(First)), row("zrevrank", -3, Read, Keyed(First)),
    row("zscan", -3, Read, Scan(Scanned::Key)), row("zscore", 3, Read, Keyed(First)),
    row("zunion", -3, Read, Keyed(Counted(1))), row("zunionstore", -4, Write, Keyed(CountedWithDestination)),
    // HyperLogLog, geo
    row("pfadd", -2, Write, Keyed(First)), row("pfcount", -2, Read, Keyed(All)),
    row("pfmerge", -2, Write, Keyed(All)), row("geoadd", -5, Write, Keyed(First)),
    row("geodist", -4, Read, Keyed(First)), row("geohash", -2, Read, Keyed(First)),
    row("geopos", -2, Read, Keyed(First)), row("georadius", -6, Write, Keyed(FirstAndStore)),
    row("georadius_ro", -6, Read, Keyed(First)), row("georadiusbymember", -5, Write, Keyed(FirstAndStore)),
    row("georadiusbymember_ro", -5, Read, Keyed(First)), row("geosearch", -7, Read, Keyed(First)),
    row("geosearchstore", -8, Write, Keyed(FirstTwo)),
    // Streams
    row("xack", -4, Write, Keyed(First)), row("xadd", -5, Write, Keyed(First)),
    row("xdel", -3, Write, Keyed(First)), row("xlen", 2, Read, Keyed(First)),
    row("xrange", -4, Read, Keyed(First)), row("xread", -4, Read, Keyed(Streams)),
    row("xrevrange", -4, Read, Keyed(First)), row("xsetid", -3, Write, Keyed(First)),
    row("xtrim", -4, Write, Keyed(First)), row("xpending", -3, Read, Keyed(First)),
    only(&["create", "createconsumer", "delconsumer", "destroy", "setid"],
        row("xgroup", -2, Write, Keyed(Second))),
    only(&["consumers", "groups", "stream"], row("xinfo", -2, Read, Keyed(Second))),
    decided("xreadgroup", -7, Write, Keyed(Streams)), decided("xclaim", -6, Write, Keyed(First)),
    decided("xautoclaim", -6, Write, Keyed(First)),
    // Blocking
    row("blpop", -3, Write, Blocking(AllButLast)), row("brpop", -3, Write, Blocking(AllButLast)),
    row("bzpopmin", -3, Write, Blocking(AllButLast)), row("bzpopmax", -3, Write, Blocking(AllButLast)),
    row("blmove", 6, Write, Blocking(FirstTwo)), row("brpoplpush", 4, Write, Blocking(FirstTwo)),
    row("blmpop", -5, Write, Blocking(Counted(2))), row("bzmpop", -5, Write, Blocking(Counted(2))),
    // Publish and subscribe
    row("subscribe", -2, Read, PubSub), row("unsubscribe", -1, Read, PubSub),
    row("psubscribe", -2, Read, PubSub), row("punsubscribe", -1, Read, PubSub),
    row("ssubscribe", -2, Read, PubSub), row("sunsubscribe", -1, Read, PubSub),
    row("publish", 3, Read, PubSub), row("spublish", 3, Read, PubSub),
    only(&["channels", "numpat", "numsub", "shardchannels", "shardnumsub"], row("pubsub", -2, Read, PubSub)),
    // Transactions
    row("multi", 1, Read, Transaction), row("exec", 1, Read, Transaction),
    row("discard", 1, Read, Transaction), row("watch", -2, Read, Transaction),
    row("unwatch", 1, Read, Transaction),
    // The commands of the JSON module that Netflix's Dynomite also forwards
    row("json.set", -4, Write, Keyed(First)), row("json.get", -2, Read, Keyed(First)),
    row("json.del", -2, Write, Keyed(First)), row("json.type", -2, Read, Keyed(First)),
    row("json.arrappend", -4, Write, Keyed(First)), row("json.arrinsert", -5, Write, Keyed(First)),
    row("json.arrlen", -2, Read, Keyed(First)), row("json.objkeys", -2, Read, Keyed(First)),
    row("json.objlen", -2, Read, Keyed(First)), row("json.mget", -3, Read, Class::Split(Split::Documents)),
    // Scripts
    row("eval", -3, Write, Script), row("evalsha", -3, Write, Script),
    row("eval_ro", -3, Read, Script), row("evalsha_ro", -3, Read, Script),
    only(&["load", "exists", "flush", "kill"], row("script", -2, Read, Everywhere)),
    decided("fcall", -3, Write, Script), decided("fcall_ro", -3, Read, Script),
    only(&["delete", "dump", "flush", "kill", "list", "load", "restore", "stats"],
        row("function", -2, Read, Function)),
    // Commands that concern the keys of the whole ring
    row("dbsize", 1, Read, WholeRing(Gather::Sum)), row("keys", 2, Read, WholeRing(Gather::Lists)),
    row("randomkey", 1, Read, WholeRing(Gather::Any)), row("scan", -2, Read, Scan(Scanned::Ring)),
    row("flushall", -1, Write, Flush), row("flushdb", -1, Write, Flush),
    // Commands that go only to the store of the contacted node
    row("info", -1, Read, Store), row("ping", -1, Read, Store), row("time", 1, Read, Store),
    row("lastsave", 1, Read, Store), row("lolwut", -1, Read, Store),
    only(&["get", "len", "reset"], row("slowlog", -2, Read, Store)),
    only(&["doctor", "graph", "histogram", "history", "latest", "reset"],
        row("latency", -2, Read, Store)),
    varying(only(&["usage"], row("memory", -2, Read, Keyed(Second)))),
    // Answered by the engine
    only(&["cat", "dryrun", "getuser", "list", "users", "whoami"], row("acl", -2, Read, Own)),
    only(&["list"], row("module", -2, Read, Own)),
    only(&["caching", "capa", "getname", "getredir", "id", "info", "kill", "list", "maint_notifications",
        "no-evict", "no-touch", "reply", "setinfo", "setname", "tracking", "trackinginfo", "unblock", "unpause"],
        row("client", -2, Read, Own)),
    only(&["count", "docs", "getkeys", "getkeysandflags", "info", "list"], row("command", -1, Read, Own)),
    only(&["get", "resetstat", "set"], row("config", -2, Read, Own)),
    row("auth", -2, Read, Own), row("dyno_config:conn_consistency", 2, Read, Own),
    row("echo", 2, Read, Own), row("hello", -1, Read, Own), row("quit", -1, Read, Own),
    row("reset", 1, Read, Own), row("select", 2, Read, Own), row("role", 1, Read, Own),
    row("readonly", 1, Read, Own), row("readwrite", 1, Read, Own),
    row("wait", 3, Read, Own), row("waitaof", 4, Read, Own), row("monitor", 1, Read, Own),
    row(OBSTACLES_COMMAND, 1, Read, Own),
];
